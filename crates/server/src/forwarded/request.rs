//! Executes one request that another node has forwarded, without holding up its thread.

use std::ops::ControlFlow;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use coterie_base::offload::offload;
use coterie_base::test_hooks::has_threads;
use coterie_base::working_memory::Consumer;
use coterie_cluster::transport::{CallId, Inbound, sending_time};
use coterie_engine::transaction::long_commands::{End, Needs};
use coterie_executor::batch::Batch;
use coterie_executor::blocking::Places;
use coterie_executor::call::offload_policy::OffloadPolicy;
use coterie_executor::call::size::request_bytes;
use coterie_executor::delay::Delay;
use coterie_executor::node::Node;
use coterie_executor::offload::needs;
use coterie_executor::pipeline::attempt::{Outcome, attempt, attempt_offloaded};
use coterie_executor::reply::error;
use coterie_executor::retry::{Retry, Thread, retry};
use coterie_executor::session::Session;
use coterie_executor::spec::{CommandSpec, Handler};
use coterie_executor::statistics::Pending;
use coterie_executor::waiting::message::Answer;
use coterie_executor::{CommandError, CommandResult, table, working_memory};
use coterie_protocol::{OwnedRequest, PartitionId};
use tokio::sync::oneshot;
use tokio::task::JoinError;
use tokio::time::timeout;

use super::lanes::{Claim, Turn};
use super::replies::wait_for_single;

/// Age in milliseconds from which a forwarded write is refused, because its sender may have given up on this node and
/// had it executed elsewhere.
const WRITE_AGE_MS_MAX: u64 = 1000;
/// Reply to a write that is too old. Nothing was done.
const TOO_LATE: CommandError =
    CommandError::line("TRYAGAIN The forwarded request arrived too late to be executed");
/// Time from which a script or a transaction is late.
pub(super) const LATE_AFTER: Duration = Duration::from_millis(5);

/// Longest time that a pause holds a blocking command here. Its node then routes it anew, since the leader may have changed.
const PAUSE_CHECK: Duration = Duration::from_secs(1);

/// A request, and what has become of it so far.
pub(super) struct Forwarded {
    pub session: Box<Session>,
    pub request: OwnedRequest,
    /// When it was sent, in Unix milliseconds; 0 if that does not matter.
    pub sent_ms: u64,
    /// Its place in the queues, if it may block.
    pub place: Option<(Arc<Places>, u64)>,
    pub to: (Arc<Inbound>, CallId),
    pub out: Vec<u8>,
    /// Dropped once it waits for the disk tier, which makes it late.
    pub on_time: Option<oneshot::Sender<()>>,
}

/// Where the reply to a request is.
pub(super) enum Executed {
    /// In [`Forwarded::out`].
    Replied,
    /// Still to come.
    Deferred(Box<Pending>),
    /// There is none to send: it has panicked or was refused, or nobody waits for one.
    Lost,
}

impl Forwarded {
    fn spec(&self) -> Option<&'static CommandSpec> {
        let command = table::find(self.request.request());
        command.ok().map(|command| command.spec)
    }

    /// See [`may_take_long`].
    pub fn may_take_long(&self) -> bool {
        self.spec().is_some_and(may_take_long)
    }

    /// Refuses a write that must not be executed any more.
    pub(crate) fn check_age(&self, node: &Node) -> CommandResult {
        let writes = |it: &CommandSpec| it.flags.may_write();
        let is_old = is_too_old(node, self.sent_ms, request_bytes(self.request.request()));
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
        self.send_back(&error(self.session.origin.resp, &refusal.to_line()));
    }

    /// Answers it without executing it.
    fn send_back(&self, answer: &[u8]) {
        // Its node forgets the place, and others may wait for the end of its turn.
        (self.place.iter()).for_each(|(places, id)| places.leave(*id));
        self.to.0.reply(self.to.1, answer);
    }

    /// Returns the pause that holds it, if it is a blocking command.
    pub(crate) fn pause_of_blocking(&self, node: &Node) -> Option<Delay> {
        self.place.as_ref()?;
        let writes = self.spec()?.flags.may_write();
        node.pause.holds(writes, node.now_ms()).map(Delay::Pause)
    }

    /// Has its node send a blocking command again after a pause, so that nothing is popped for a client that has left.
    pub(crate) async fn send_back_after(self, node: Arc<Node>, pause: Delay) {
        let _ = timeout(PAUSE_CHECK, pause.over(&node)).await;
        self.send_back(&Answer::Gone.encode());
    }

    /// Executes it on this thread.
    ///
    /// # Errors
    /// It takes long, or has to wait for a long command, a long record, the disk tier or a pause. Nothing was done.
    pub(crate) async fn execute_short(&mut self, node: &Arc<Node>) -> Result<Executed, Delay> {
        if self.place.is_some() {
            return match self.long_command(node) {
                Some(end) => Err(Delay::Behind(end)),
                None if self.locked_partition(node).is_some() => Err(Delay::Offload(None)),
                None if node.distributed.may_hold_locks()
                    || node.engine.store().may_have_stubs() =>
                {
                    Err(Delay::EarlierReplies)
                }
                None => Ok(Box::pin(self.execute(node)).await),
            };
        }
        // A flush would block at each lock, and nobody would check its age afterwards.
        let is_flush = |it: &CommandSpec| it.locks.is_all() && it.flags.is_write();
        if let Some(end) = self.long_command(node)
            && self.spec().is_some_and(is_flush)
        {
            return Err(Delay::Behind(end));
        }
        retry(node, &mut Short(self), Thread::Current).await
    }

    /// Executes it however long that takes, on another thread if necessary.
    pub async fn execute(&mut self, node: &Arc<Node>) -> Executed {
        let _memory =
            working_memory::charge(node, Consumer::Command, self.request.allocated_bytes());
        // This wait comes first, so that the checks of the attempt are not out of date at its end.
        if !self.may_take_long()
            && let Some(id) = self.locked_partition(node)
        {
            wait_for_lock(node.clone(), id).await;
        }
        if let Some(place) = self.place.clone() {
            return self.execute_blocking(node, place).await;
        }
        retry(node, self, Thread::Current).await
    }

    /// Returns whether its node may have given up waiting, and later writes can't declare it over (R10).
    fn may_be_overtaken(&self, node: &Node) -> bool {
        let is_on_all = |it: &CommandSpec| it.locks.covers_everything(self.request.request());
        if !self.spec().is_some_and(is_on_all) {
            // In an eventually consistent database, this thread may have waited for a lock and missed the silence of the other
            // node.
            return self.session.request.operation.is_none();
        }
        let origin = (node.replication()).and_then(|it| it.peers.find(self.to.0.node()));
        origin
            .is_none_or(|peer| peer.has_paused() || !peer.link().is_some_and(|it| it.is_watched()))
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
            return Outcome::Later(Delay::Offload(Some(self.needs(node))));
        }
        self.session.offload_policy = OffloadPolicy::offloading();
        let (session, request) = (&mut self.session, self.request.request());
        Batch::with(node, |batch| {
            attempt(node, session, request, &mut self.out, batch)
        })
    }

    /// Returns the first of its partitions that [stays locked](stays_locked).
    fn locked_partition(&self, node: &Node) -> Option<PartitionId> {
        first_locked(node, self.spec()?.keys.of(self.request.request()))
    }

    /// Returns the end of a long command in its partitions.
    fn long_command(&self, node: &Node) -> Option<End> {
        let needs = node.long_commands.is_any().then(|| self.needs(node))?;
        node.long_commands.holding(&needs)
    }

    /// Tries a script or a transaction, which counts as a long command once it has taken long.
    async fn attempt_transaction(&mut self, node: &Arc<Node>) -> Result<Outcome, JoinError> {
        let needs = self.needs(node);
        let mut attempt = pin!(self.attempt_offloaded(node, None));
        if let Ok(outcome) = timeout(LATE_AFTER, &mut attempt).await {
            return outcome;
        }
        let _running = node.long_commands.begin_locked(needs);
        attempt.await
    }

    async fn attempt_offloaded(
        &mut self,
        node: &Arc<Node>,
        needs: Option<Needs>,
    ) -> Result<Outcome, JoinError> {
        let lent = (&mut *self.session, &mut self.out);
        attempt_offloaded(node, lent, (&mut self.request, usize::MAX), needs).await
    }

    /// Executes and answers it when its turn has come, and a delay is over.
    pub(crate) async fn answer_in_turn(
        mut self,
        node: Arc<Node>,
        mut turn: Turn,
        delay: Option<Delay>,
    ) {
        turn.reached().await;
        // In a task of its own, a blocking command can wait for key locks.
        self.session.request.has_given_way |= self.place.is_some();
        if let Some(delay) = delay {
            delay.over(&node).await;
        }
        let executed = self.execute(&node).await;
        self.answer(&node, executed, turn).await;
    }

    /// Sends the reply once its conditions are met.
    pub async fn answer(mut self, node: &Arc<Node>, executed: Executed, turn: Turn) {
        let mut memory = std::mem::take(&mut self.session.outstanding.memory);
        let (outstanding, (from, call)) = (std::mem::take(&mut self.session.outstanding), self.to);
        // A read may have to be executed again, and a later write must wait for that.
        let _turn = (!outstanding.reads.is_empty()).then_some(turn);
        match executed {
            Executed::Replied => {
                let origin = (&self.session.origin, &*from);
                wait_for_single(outstanding, node, origin, &mut self.out).await;
            }
            Executed::Deferred(pending) => {
                drop(outstanding);
                self.out = pending.wait(node).await;
            }
            Executed::Lost => return,
        }
        memory.track(node.engine.working_memory(), &self.out);
        node.announce(self.out.len());
        from.reply_when_writable(call, &self.out).await;
    }
}

impl Retry for Forwarded {
    type Done = Executed;

    async fn attempt(&mut self, node: &Arc<Node>, thread: &Thread) -> Result<Executed, Delay> {
        if !self.to.0.room_for_replies().await {
            return Ok(Executed::Lost);
        }
        let is_transaction = self.may_take_long();
        let _permit = match thread {
            _ if is_transaction => Some(node.long_commands.transaction_thread().await),
            Thread::Offloaded(_) => Some(node.long_commands.thread().await),
            Thread::Current => None,
        };
        // Its client may have gone on by now, and it must not come behind what that has sent since.
        if !self.to.0.is_open() {
            return Ok(Executed::Lost);
        }
        // Those that had a thread before it may have used the room up.
        if !self.to.0.has_room_for_replies() {
            return Err(Delay::EarlierReplies);
        }
        // Other writes would lose their place in a pipeline if they were refused now.
        if self.may_be_overtaken(node)
            && let Err(refusal) = self.check_age(node)
        {
            self.refuse(&refusal);
            return Ok(Executed::Lost);
        }
        let outcome = match thread {
            _ if is_transaction => self.attempt_transaction(node).await,
            Thread::Offloaded(needs) => self.attempt_offloaded(node, needs.clone()).await,
            Thread::Current => Ok(self.attempt_here(node)),
        };
        outcome.map_or(Ok(Executed::Lost), executed)
    }

    async fn wait(&mut self, node: &Arc<Node>, delay: Delay) -> ControlFlow<Executed> {
        self.on_time.take_if(|_| delay.is_for_tier(node));
        delay.over(node).await;
        ControlFlow::Continue(())
    }
}

/// A request that holds up the later ones of its node, and so gives up rather than wait for long.
struct Short<'f>(&'f mut Forwarded);

impl Retry for Short<'_> {
    type Done = Result<Executed, Delay>;

    async fn attempt(&mut self, node: &Arc<Node>, _: &Thread) -> Result<Self::Done, Delay> {
        match executed(self.0.attempt_here(node)) {
            Err(pause @ Delay::Pause(_)) => Ok(Err(pause)),
            Err(delay) if delay.is_for_long_command() || delay.is_for_tier(node) => Ok(Err(delay)),
            other => other.map(Ok),
        }
    }
}

/// Returns whether a command is a script or a transaction, of which nobody knows before how long it takes.
pub(super) fn may_take_long(spec: &CommandSpec) -> bool {
    matches!(spec.handler, Handler::Script(_) | Handler::Transaction(_)) && has_threads()
}

/// Returns whether writes of this size were sent so long ago that they must not be executed.
pub(super) fn is_too_old(node: &Node, sent_ms: u64, bytes: usize) -> bool {
    // The time limit of the origin allows for the time that sending takes.
    let sending_ms = sending_time(bytes).as_millis() as u64;
    sent_ms > 0 && node.now_ms().saturating_sub(sent_ms) > WRITE_AGE_MS_MAX + sending_ms
}

/// Returns whether a partition stays locked by something that is not known as a long command, such as a script.
pub(super) fn stays_locked(node: &Node, id: PartitionId) -> bool {
    has_threads() && !node.long_commands.holds(id) && node.engine.store().lock_briefly(id).is_none()
}

pub(super) fn first_locked<'k>(
    node: &Node,
    keys: impl Iterator<Item = &'k [u8]>,
) -> Option<PartitionId> {
    let mut partitions = keys.map(|key| node.engine.store().partition_of(key));
    partitions.find(|id| stays_locked(node, *id))
}

fn executed(outcome: Outcome) -> Result<Executed, Delay> {
    let deferred = outcome.into_result()?;
    Ok(deferred.map_or(Executed::Replied, Executed::Deferred))
}

/// Waits on another thread until a partition's lock is released. Its holder counts as a long command meanwhile, so there is
/// at most one such thread for each partition.
async fn wait_for_lock(node: Arc<Node>, id: PartitionId) {
    let _running = node.long_commands.begin_locked(Needs::Some(vec![id]));
    offload(move || drop(node.engine.store().lock(id))).await;
}
