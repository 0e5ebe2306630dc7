//! Executes one request that another node has forwarded, without holding up the thread of the links.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coterie_protocol::internal::LATE_VERSION;
use coterie_protocol::{OwnedRequest, PartitionId};
use tokio::task::JoinError;
use tokio::time::timeout;

use super::aside::{Haste, needs, run_aside};
use super::blocking::Places;
use super::conclude::{conclude, error};
use super::delay::Delay;
use super::error::{CommandError, CommandResult};
use super::execute::Outcome;
use super::lanes::{Claim, Turn};
use super::perform::execute_alone;
use super::record::Pending;
use super::session::Session;
use super::spec::{CommandSpec, Flags, Handler};
use super::table;
use super::time_limit::request_bytes;
use crate::cluster::transport::{CallId, Inbound, sending_time};
use crate::node::Node;
use crate::node::long_commands::{End, Needs};
use crate::seams::has_threads;

/// Age in milliseconds from which a forwarded write is refused, because its sender may have given up on this node and
/// had it executed elsewhere.
const WRITE_AGE_MS_MAX: u64 = 1000;
/// Reply to a write that is too old. Nothing was done.
const TOO_LATE: CommandError =
    CommandError::line("TRYAGAIN The forwarded request arrived too late to be executed");
/// Time from which a script or a transaction is late.
pub(super) const LATE_AFTER: Duration = Duration::from_millis(5);

/// A request, and what has become of it so far.
pub(super) struct Forwarded {
    pub session: Session,
    pub request: OwnedRequest,
    /// When it was sent, in Unix milliseconds; 0 if that does not matter.
    pub sent_ms: u64,
    /// Its place in the queues, if it may block.
    pub place: Option<(Arc<Places>, u64)>,
    pub to: (Arc<Inbound>, CallId),
    pub out: Vec<u8>,
}

/// Where the reply to a request is.
pub(super) enum Executed {
    /// In [`Forwarded::out`].
    Replied,
    /// Still to come.
    Deferred(Pending),
    /// There is none to send: it has panicked or was refused, or nobody waits for one.
    Lost,
}

impl Forwarded {
    fn spec(&self) -> Option<&'static CommandSpec> {
        let command = table::find(self.request.request());
        command.ok().map(|command| command.spec)
    }

    /// Returns whether it is a script or a transaction, of which nobody knows before how long it takes.
    pub fn may_take_long(&self) -> bool {
        let is_unit =
            |it: &CommandSpec| matches!(it.handler, Handler::Script(_) | Handler::Unit(_));
        has_threads() && self.spec().is_some_and(is_unit)
    }

    /// Refuses a write that must not be executed any more.
    pub fn check_age(&self, node: &Node) -> CommandResult {
        let age_ms = node.now_ms().saturating_sub(self.sent_ms);
        // The time limit of the origin allows for the time that sending takes.
        let sending_ms = sending_time(request_bytes(self.request.request())).as_millis() as u64;
        let writes = |it: &CommandSpec| it.flags.intersects(Flags::WRITE | Flags::MAY_REPLICATE);
        let is_old = self.sent_ms > 0 && age_ms > WRITE_AGE_MS_MAX + sending_ms;
        match is_old && self.spec().is_some_and(writes) {
            true => Err(TOO_LATE),
            false => Ok(()),
        }
    }

    pub fn claim(&self, node: &Node) -> Claim {
        let claim = |spec| Claim::of(node.engine.store(), spec, self.request.request());
        self.spec().map(claim).unwrap_or_default()
    }

    fn needs(&self, node: &Node) -> Needs {
        let needs = |spec| needs(node, &self.session, spec, self.request.request());
        self.spec().map_or(Needs::Some(Vec::new()), needs)
    }

    pub fn refuse(&self, refusal: &CommandError) {
        // Its node forgets the place, and others may wait for the end of its turn.
        (self.place.iter()).for_each(|(places, id)| places.leave(*id));
        let reply = error(self.session.origin.resp, &refusal.to_line());
        self.to.0.reply(self.to.1, &reply);
    }

    /// Executes it on this thread.
    ///
    /// # Errors
    /// It takes long, or has to wait for a long command or record. Nothing was done.
    pub async fn execute_short(&mut self, node: &Arc<Node>) -> Result<Executed, Delay> {
        if self.place.is_some() {
            return match self.long_command(node) {
                Some(end) => Err(Delay::Behind(end)),
                None if self.locked_partition(node).is_some() => Err(Delay::Aside(None)),
                None => Ok(Box::pin(self.execute(node)).await),
            };
        }
        loop {
            match self.attempt_here(node) {
                Outcome::Replied => return Ok(Executed::Replied),
                Outcome::Deferred(pending) => return Ok(Executed::Deferred(pending)),
                Outcome::Later(delay @ (Delay::Aside(_) | Delay::Behind(_) | Delay::Append)) => {
                    return Err(delay);
                }
                Outcome::Later(delay) => delay.over(node).await,
            }
        }
    }

    /// Executes it however long that takes, on another thread if necessary.
    pub async fn execute(&mut self, node: &Arc<Node>) -> Executed {
        let (is_unit, mut aside) = (self.may_take_long(), None);
        // This wait comes first, so that the checks below are not out of date at its end.
        if !is_unit && let Some(id) = self.locked_partition(node) {
            wait_for_lock(node.clone(), id).await;
        }
        if let Some(place) = self.place.clone() {
            return self.execute_blocking(node, place).await;
        }
        loop {
            if !self.to.0.room_for_replies().await {
                return Executed::Lost;
            }
            let thread = match (is_unit, &aside) {
                (true, _) => Some(node.long_commands.unit_thread().await),
                (false, Some(_)) => Some(node.long_commands.thread().await),
                (false, None) => None,
            };
            // Its client may have gone on by now, and it must not come behind what that has sent since.
            if !self.to.0.is_open() {
                return Executed::Lost;
            }
            // Those that had a thread before it may have used the room up.
            if !self.to.0.has_room_for_replies() {
                continue;
            }
            // Other writes would lose their place in a pipeline if they were refused now.
            if self.may_be_overtaken(node)
                && let Err(refusal) = self.check_age(node)
            {
                self.refuse(&refusal);
                return Executed::Lost;
            }
            let outcome = match aside.clone() {
                _ if is_unit => self.attempt_unit(node).await,
                Some(needs) => self.attempt_aside(node, needs).await,
                None => Ok(self.attempt_here(node)),
            };
            drop(thread);
            match outcome {
                Ok(Outcome::Replied) => return Executed::Replied,
                Ok(Outcome::Deferred(pending)) => return Executed::Deferred(pending),
                Ok(Outcome::Later(Delay::Aside(needs))) => aside = Some(needs),
                Ok(Outcome::Later(delay)) => delay.over(node).await,
                Err(_) => return Executed::Lost,
            }
        }
    }

    /// Returns whether its node may have given up waiting, and later writes can't declare it over (R10).
    fn may_be_overtaken(&self, node: &Node) -> bool {
        let is_on_all = |it: &CommandSpec| it.locks.covers_everything(self.request.request());
        if !self.spec().is_some_and(is_on_all) {
            // Where replicas merge, this thread may have waited for a lock and missed the silence of the other node.
            return self.session.request.operation.is_none();
        }
        let origin = (node.replication()).and_then(|it| it.peers.find(self.to.0.node()));
        self.to.0.version() < LATE_VERSION || origin.is_none_or(|peer| peer.has_paused())
    }

    /// Executes a command that may block, on this thread.
    async fn execute_blocking(
        &mut self,
        node: &Arc<Node>,
        (places, id): (Arc<Places>, u64),
    ) -> Executed {
        while let Some(end) = self.long_command(node) {
            // It does not wait for the next one, which could go on for ever.
            let is_final = end.is_final();
            end.reached().await;
            if is_final {
                break;
            }
        }
        // Nobody would receive what it takes.
        if !self.to.0.is_open() {
            places.leave(id);
            return Executed::Lost;
        }
        let (session, out) = (&mut self.session, &mut self.out);
        if let Some(answer) = places.execute(node, session, id, &self.request, out).await {
            *out = answer;
            session.outstanding = Default::default();
        }
        Executed::Replied
    }

    fn attempt_here(&mut self, node: &Arc<Node>) -> Outcome {
        if self.locked_partition(node).is_some() {
            return Outcome::Later(Delay::Aside(Some(self.needs(node))));
        }
        self.session.haste = match has_threads() {
            true => Haste::Shared,
            false => Haste::None,
        };
        execute_alone(
            node,
            &mut self.session,
            self.request.request(),
            &mut self.out,
        )
    }

    /// Returns its partition if that stays locked by something that is not known as a long command, such as a script.
    fn locked_partition(&self, node: &Node) -> Option<PartitionId> {
        let store = node.engine.store();
        let id = store.partition_of(self.spec()?.keys.of(self.request.request()).next()?);
        (has_threads() && !node.long_commands.holds(id) && store.lock_briefly(id).is_none())
            .then_some(id)
    }

    /// Returns the end of a long command in its partitions.
    fn long_command(&self, node: &Node) -> Option<End> {
        let needs = node.long_commands.is_any().then(|| self.needs(node))?;
        node.long_commands.holding(&needs)
    }

    /// Tries a script or a transaction, which counts as a long command once it has taken long.
    async fn attempt_unit(&mut self, node: &Arc<Node>) -> Result<Outcome, JoinError> {
        let needs = self.needs(node);
        let mut attempt = pin!(self.attempt_aside(node, None));
        if let Ok(outcome) = timeout(LATE_AFTER, &mut attempt).await {
            return outcome;
        }
        let _running = node.long_commands.begin_locked(needs);
        attempt.await
    }

    async fn attempt_aside(
        &mut self,
        node: &Arc<Node>,
        needs: Option<Needs>,
    ) -> Result<Outcome, JoinError> {
        let request = std::mem::take(&mut self.request);
        let work = move |node: &Arc<Node>, session: &mut Session, out: &mut Vec<u8>| {
            (
                execute_alone(node, session, request.request(), out),
                request,
            )
        };
        let lent = (&mut self.session, &mut self.out);
        let (outcome, request) = run_aside(node, lent, (needs, Bytes::new()), work).await?;
        self.request = request;
        Ok(outcome)
    }

    /// Executes and answers it when its turn has come, and a delay is over.
    pub async fn answer_in_turn(mut self, node: Arc<Node>, mut turn: Turn, delay: Option<Delay>) {
        turn.reached().await;
        if let Some(delay) = delay {
            delay.over(&node).await;
        }
        let executed = self.execute(&node).await;
        self.answer(&node, executed, turn).await;
    }

    /// Sends the reply once its conditions are met.
    pub async fn answer(mut self, node: &Arc<Node>, executed: Executed, turn: Turn) {
        let (outstanding, (from, call)) = (std::mem::take(&mut self.session.outstanding), self.to);
        // A read may have to be executed again, and a later write must wait for that.
        let _turn = Some(turn).filter(|_| !outstanding.reads.is_empty());
        match executed {
            Executed::Replied => {
                conclude(outstanding, node, &self.session.origin, &mut self.out).await;
            }
            Executed::Deferred(pending) => {
                drop(outstanding);
                self.out = pending.wait(node).await;
            }
            Executed::Lost => return,
        }
        node.announce(self.out.len());
        from.reply_when_writable(call, &self.out).await;
    }
}

/// Waits on another thread until a partition's lock is released. Its holder counts as a long command meanwhile, so there is
/// at most one such thread for each partition.
async fn wait_for_lock(node: Arc<Node>, id: PartitionId) {
    let _running = node.long_commands.begin_locked(Needs::Some(vec![id]));
    let _ = tokio::task::spawn_blocking(move || drop(node.engine.store().lock(id))).await;
}
