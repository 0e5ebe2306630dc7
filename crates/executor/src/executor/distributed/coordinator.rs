//! One attempt at a distributed transaction, on the client's node: its steps, and two-phase commit.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use coterie_base::working_memory::SMALL_BYTES;
use coterie_protocol::internal::Capability;
use coterie_protocol::{OwnedRequest, PartitionId};
use tokio::time::Instant;

use super::courier::Courier;
use super::message::{
    ABORTED, Action, GROW, Handle, LOG, Message, NO_TOKEN, Output, STAGE, Step, Stepped, TOO_MUCH,
};
use crate::executor::CommandError;
use crate::executor::forward::linearizable::execute_again;
use crate::executor::forward::time_limit::time_limit;
use crate::executor::local::transaction::CHANGED_BYTES_MAX;
use crate::executor::reply::{OK, Reply, Status, WRITE_UNKNOWN, error, error_line};
use crate::node::distributed::{Breakpoint, Running};
use crate::replication::Operation;
use crate::store::Half;
use crate::store::intents::Owner;

/// Why an attempt has ended without any effect.
pub(super) enum Abort {
    /// An older transaction has locked this key.
    Conflict(Vec<u8>),
    /// A participant has lost the locks.
    Lost,
    /// A participant's writes are paused.
    Paused,
    /// A command needs linked keys, but its step has gone on without it.
    Unlinked,
    /// A participant has no leader.
    Unavailable,
    /// Another attempt would end with the same error.
    Failed(CommandError),
}

impl Abort {
    /// Interprets the error that a participant has answered with.
    pub fn of(reply: &[u8]) -> Abort {
        match error_line(reply) {
            Some(line) if line == ABORTED.as_bytes() => Abort::Lost,
            Some(line) if !Status::of(reply).needs_leader() || line.starts_with(b"NOREPLICAS") => {
                Abort::Failed(CommandError::Bytes(line.to_vec()))
            }
            _ => Abort::Unavailable,
        }
    }
}

impl From<CommandError> for Abort {
    fn from(error: CommandError) -> Self {
        Abort::Failed(error)
    }
}

struct Participant {
    /// The key by which messages reach it.
    anchor: Vec<u8>,
    token: u64,
    has_changes: bool,
    staged_bytes: usize,
}

/// The home of an attempt whose other participants prepare with its only step (X11).
#[derive(Clone, Copy)]
struct EarlyPrepare {
    home: PartitionId,
    /// The home's token from before the attempt.
    fencing_token: u64,
}

/// An attempt. If it is dropped before its end, the participants resolve it by themselves.
pub(super) struct Attempt {
    pub courier: Courier,
    /// Whether it is refused while memory is over its limit; `None` before its first write.
    pub needs_memory: Option<bool>,
    /// Whether each command has its own steps, so that it can ask for linked keys.
    pub is_stepwise: bool,
    owner: Owner,
    running: Arc<Running>,
    participants: BTreeMap<PartitionId, Participant>,
    staged_bytes: usize,
    may_be_prepared: bool,
    early: Option<EarlyPrepare>,
}

impl Attempt {
    pub fn begin(courier: Courier, birth: (u64, u64)) -> Self {
        let id = crate::seams::random_range(0..u64::MAX);
        let coordinator = courier
            .node
            .replication()
            .and_then(|it| it.actor())
            .unwrap_or_default();
        Attempt {
            running: courier.node.distributed.run(id),
            courier,
            needs_memory: None,
            is_stepwise: false,
            owner: Owner {
                id,
                coordinator,
                birth,
            },
            participants: BTreeMap::new(),
            staged_bytes: 0,
            may_be_prepared: false,
            early: None,
        }
    }

    /// Has its only step also prepare, if that is likely to succeed. It uses these keys, and may have to be `recorded` with one.
    pub fn prepare_early<'k>(
        &mut self,
        keys: impl Iterator<Item = &'k [u8]>,
        recorded: Option<&[u8]>,
    ) {
        let (courier, node) = (&self.courier, &self.courier.node);
        let partitions = Vec::from_iter(keys.map(|key| courier.partition_of(key)));
        let is_known = (node.replication())
            .is_some_and(|it| !it.has_peer_before(Capability::EarlyPrepare.since()));
        // It would have no such point.
        let pauses = matches!(
            *node.distributed.breakpoint.lock(),
            Some((Breakpoint::Executed, _))
        );
        let recorded = recorded.map(|key| courier.partition_of(key));
        if let Some(home) = recorded.or(partitions.iter().min().copied())
            && is_known
            && !pauses
            && !node.distributed.is_contended(&partitions)
            && let Some(fencing_token) = node.distributed.fencing_token(home)
        {
            self.early = Some(EarlyPrepare {
                home,
                fencing_token,
            });
        }
    }

    /// Returns whether it prepares with its step.
    pub fn is_early(&self) -> bool {
        self.early.is_some()
    }

    /// Performs each action in the partition of its key, with one message for each partition. Returns their outputs.
    pub async fn step(
        &mut self,
        actions: Vec<(&[u8], Action)>,
        is_dry_run: bool,
    ) -> Result<Vec<Output>, Abort> {
        let is_first = self.participants.is_empty();
        let mut outputs: Vec<_> = actions.iter().map(|_| Output::default()).collect();
        let mut shares = BTreeMap::<PartitionId, (Vec<usize>, Vec<Action>)>::new();
        for (index, (key, action)) in actions.into_iter().enumerate() {
            let partition = self.courier.partition_of(key);
            self.participants
                .entry(partition)
                .or_insert_with(|| Participant {
                    anchor: key.to_vec(),
                    token: NO_TOKEN,
                    has_changes: false,
                    staged_bytes: 0,
                });
            shares
                .entry(partition)
                .or_default()
                .extend([(index, action)]);
        }
        debug_assert!(is_first || self.early.is_none());
        (self.early).take_if(|it| shares.len() == 1 || !shares.contains_key(&it.home));
        self.may_be_prepared |= self.early.is_some();
        let may_wait = is_first && shares.len() == 1;
        let mut shares = Vec::from_iter(shares);
        // In a pipeline, the prepares would wait for the reply to a read before them.
        shares.sort_by_key(|(partition, _)| self.early.is_some_and(|it| it.home == *partition));
        let requests = shares.iter_mut().map(|(partition, (_, actions))| {
            let step = Step {
                owner: self.owner,
                token: self.participants[partition].token,
                may_wait,
                is_dry_run,
                actions: std::mem::take(actions),
            };
            self.request_for(*partition, step)
        });
        let requests = requests.collect();
        let replies = self.courier.send_for(requests, self.is_early()).await;
        for ((partition, (indices, _)), reply) in shares.into_iter().zip(replies.iter()) {
            let own = self.take_reply(partition, reply.bytes)?;
            (indices.into_iter().zip(own)).for_each(|(index, output)| outputs[index] = output);
        }
        Ok(outputs)
    }

    fn request_for(&self, partition: PartitionId, step: Step) -> OwnedRequest {
        let anchor = |partition| &self.participants[&partition].anchor;
        match self.early {
            None => Message::Step(step).to(STAGE, anchor(partition)),
            Some(early) if early.home == partition => {
                Message::OnlyStep { step, home: None }.to(STAGE, anchor(partition))
            }
            Some(early) => {
                let home = Some(anchor(early.home).clone());
                Message::OnlyStep { step, home }.to(self.log_command(), anchor(partition))
            }
        }
    }

    /// Takes a participant's reply to a step. Returns the outputs of its actions.
    fn take_reply(&mut self, partition: PartitionId, reply: &[u8]) -> Result<Vec<Output>, Abort> {
        let (stepped, fencing_token) = Stepped::decode(reply).ok_or_else(|| Abort::of(reply))?;
        let shared = &self.courier.node.distributed;
        shared.note_fencing_token(partition, fencing_token);
        let (token, has_changes, added_bytes, outputs) = match stepped {
            Stepped::Paused => return Err(Abort::Paused),
            Stepped::Conflict(key) => {
                shared.note_conflict(partition);
                return Err(Abort::Conflict(key));
            }
            Stepped::Done {
                token,
                has_changes,
                added_bytes,
                outputs,
            } => (token, has_changes, added_bytes, outputs),
        };
        self.staged_bytes = self.staged_bytes.saturating_add(added_bytes);
        if self.staged_bytes > CHANGED_BYTES_MAX {
            return Err(TOO_MUCH.into());
        }
        (self.participants.entry(partition)).and_modify(|it| {
            (it.token, it.has_changes) = (token, has_changes);
            it.staged_bytes += added_bytes;
        });
        match self.early {
            // A prepare without a request id may be executed again after the commit.
            Some(_) if !self.records_requests(&self.participants[&partition]) => Err(Abort::Lost),
            Some(early)
                if early.home == partition && Some(early.fencing_token) != fencing_token =>
            {
                crate::seams::plant!(IgnoresFencingToken, return Ok(outputs));
                Err(Abort::Lost)
            }
            _ => Ok(outputs),
        }
    }

    /// Locks a key.
    pub async fn lock(&mut self, key: &[u8]) -> Result<(), Abort> {
        let action = Action::Measure(self.courier.origin.database, key.to_vec());
        self.step(vec![(key, action)], false).await.map(drop)
    }

    /// Commits. Returns another reply for the client if the outcome is unknown, or if the request was executed before.
    ///
    /// A request that has an id already is `recorded` with its reply in the partition of a key, like any other (R10).
    pub async fn commit(
        &mut self,
        reply: &[u8],
        recorded: Option<(&Operation, &[u8])>,
    ) -> Result<Option<Vec<u8>>, Abort> {
        // The home logs its changes only once, and after the others have prepared to delete what moves there.
        let mut home = self
            .participants
            .iter()
            .filter(|(_, it)| it.has_changes)
            .min_by_key(|(_, it)| Reverse(it.staged_bytes / SMALL_BYTES))
            .map(|(id, _)| self.early.map_or(*id, |early| early.home));
        if let Some((_, key)) = recorded
            && !self
                .participants
                .contains_key(home.insert(self.courier.partition_of(key)))
        {
            self.lock(key).await?;
        }
        let node = self.courier.node.clone();
        node.distributed.pass(Breakpoint::Executed).await;
        let mut prepared = self.prepare(home).await?;
        let Some(home) = home.map(|id| &self.participants[&id]) else {
            return Ok(None);
        };
        node.distributed.pass(Breakpoint::Prepared).await;
        if !self.records_requests(home) {
            return Err(Abort::Unavailable);
        }
        // Only a logged decision tells this attempt from an earlier execution with the same reply.
        let is_resent = recorded.is_some_and(|(operation, _)| operation.is_given_up());
        if is_resent && prepared.is_empty() {
            prepared.push(home.anchor.clone());
        }
        let decided = self
            .decide(
                home,
                &prepared,
                recorded.map(|(operation, _)| (operation, reply)),
            )
            .await;
        if decided.error() == Some(ABORTED.as_bytes()) && decided.bytes != reply {
            return Err(Abort::Lost);
        }
        node.distributed.pass(Breakpoint::Decided).await;
        let commits = match recorded {
            None if decided.bytes == OK => Some(true),
            Some(_) if prepared.is_empty() && decided.bytes == reply => Some(true),
            // The reply may be an error, or that of an earlier execution.
            _ => self.courier.resolve(self.owner.id, &home.anchor).await,
        };
        if let Some(commits) = commits.filter(|_| !prepared.is_empty()) {
            self.finish(commits, &prepared, &home.anchor).await;
        }
        Ok(
            (commits != Some(true) && (is_resent || decided.bytes != reply))
                .then_some(decided.bytes),
        )
    }

    fn handle(&self, participant: &Participant) -> Handle {
        Handle {
            id: self.owner.id,
            token: participant.token,
        }
    }

    fn log_command(&self) -> &'static str {
        if self.needs_memory == Some(true) {
            GROW
        } else {
            LOG
        }
    }

    /// Has all participants but the home vote (X3). Returns those that wait for the decision.
    async fn prepare(&mut self, home: Option<PartitionId>) -> Result<Vec<Vec<u8>>, Abort> {
        let (mut requests, mut prepared) = (Vec::new(), Vec::new());
        for (_, other) in self
            .participants
            .iter()
            .filter(|(id, _)| Some(**id) != home)
        {
            let handle = self.handle(other);
            let Some(home) = home.filter(|_| other.has_changes) else {
                requests.push(Message::Release(handle).to(STAGE, &other.anchor));
                continue;
            };
            prepared.push(other.anchor.clone());
            if !self.is_early() {
                let home = self.participants[&home].anchor.clone();
                let prepare = Message::Prepare { handle, home };
                requests.push(prepare.to(self.log_command(), &other.anchor));
            }
        }
        self.may_be_prepared = !prepared.is_empty();
        if requests.is_empty() {
            return Ok(prepared);
        }
        let votes = self.courier.send_for(requests, self.may_be_prepared).await;
        let refusal = votes.iter().find(|vote| vote.bytes != OK);
        refusal.map_or(Ok(prepared), |vote| Err(Abort::of(vote.bytes)))
    }

    /// Asks the home to commit, exactly once and across a failover.
    async fn decide(
        &self,
        home: &Participant,
        prepared: &[Vec<u8>],
        recorded: Option<(&Operation, &[u8])>,
    ) -> Reply {
        let (operation, reply) = recorded.unzip();
        let message = Message::Decide {
            handle: self.handle(home),
            participants: prepared.to_vec(),
            reply: reply.unwrap_or(OK).to_vec(),
        };
        let request = message.to(self.log_command(), &home.anchor);
        let Courier { node, origin } = &self.courier;
        let deadline = Instant::now() + 2 * time_limit(node, request.allocated_bytes());
        let reply = Box::pin(execute_again(
            node,
            origin,
            (&request, operation.cloned()),
            deadline,
        ))
        .await;
        // If it was resent without its id, the first copy may have committed.
        match reply.error() == Some(ABORTED.as_bytes()) && !self.records_requests(home) {
            true => Reply::new(error(origin.resp, WRITE_UNKNOWN)),
            false => reply,
        }
    }

    /// Returns whether requests to a participant have ids. Those in an eventually consistent database don't.
    fn records_requests(&self, participant: &Participant) -> bool {
        let (partition, database) = (
            self.courier.partition_of(&participant.anchor),
            self.courier.origin.database,
        );
        self.courier
            .node
            .replication()
            .is_some_and(|it| it.half_of(partition, database) == Half::Ordered)
    }

    /// Tells the outcome. The home forgets it once all participants have it (X6), which the client does not wait for.
    async fn finish(&self, commits: bool, prepared: &[Vec<u8>], home: &[u8]) {
        if self.courier.finish(self.owner.id, commits, prepared).await && commits {
            self.courier.forget(self.running.clone(), home);
        }
    }

    /// Releases the locks after an [`Abort`], without waiting for participants that may be unavailable.
    pub fn abort(self) {
        let (id, commits) = (self.owner.id, false);
        let requests = self.participants.values().map(|it| {
            let is_unanswered = it.token == NO_TOKEN;
            match self.may_be_prepared && (it.has_changes || is_unanswered) {
                true => Message::Finish { id, commits }.to(LOG, &it.anchor),
                false => Message::Release(self.handle(it)).to(STAGE, &it.anchor),
            }
        });
        let (courier, requests) = (self.courier.clone(), requests.collect());
        tokio::spawn(async move { courier.send(requests).await });
    }
}
