//! One attempt at a distributed transaction, on the client's node: its steps, and two-phase commit.

use std::collections::BTreeMap;
use std::sync::Arc;

use coterie_protocol::{OwnedRequest, PartitionId, Quorum};
use tokio::time::Instant;

use super::message::{
    ABORTED, Action, GROW, Handle, LOG, Message, NO_TOKEN, Output, STAGE, Step, Stepped, TOO_MUCH,
    decode,
};
use crate::executor::forward::linearizable::execute_again;
use crate::executor::forward::time_limit::time_limit;
use crate::executor::local::transaction::CHANGED_BYTES_MAX;
use crate::executor::reply::{Replies, Reply, Status, WRITE_UNKNOWN, error, error_line};
use crate::executor::session::{Origin, Session};
use crate::executor::{CommandError, Pipeline, execute};
use crate::node::Node;
use crate::node::distributed::Breakpoint;
use crate::replication::Operation;
use crate::store::Half;
use crate::store::intents::Owner;

const OK: &[u8] = b"+OK\r\n";

/// Why an attempt has ended without any effect.
pub(super) enum Abort {
    /// An older transaction has locked this key.
    Conflict(Vec<u8>),
    /// A participant has lost the locks.
    Lost,
    /// A participant's writes are paused.
    Paused,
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

/// Sends messages to the leaders of partitions.
#[derive(Clone)]
pub(super) struct Courier {
    pub node: Arc<Node>,
    pub origin: Origin,
}

impl Courier {
    pub fn new(node: &Arc<Node>, origin: &Origin) -> Self {
        Courier {
            node: node.clone(),
            origin: Origin {
                tries: 0,
                deadline: None,
                ..origin.internal()
            },
        }
    }

    pub fn partition_of(&self, key: &[u8]) -> PartitionId {
        self.node.engine.store().partition_of(key)
    }

    /// Sends messages for different partitions all at once.
    pub async fn send(&self, requests: Vec<OwnedRequest>) -> Replies {
        self.send_for(requests, false).await
    }

    /// The same, but with the client's write quorum if they carry its `changes`. A majority is enough for all others.
    async fn send_for(&self, requests: Vec<OwnedRequest>, changes: bool) -> Replies {
        let mut session = Session::of(self.origin.clone());
        if !changes {
            session.origin.consistency.write = Some(Quorum::Majority);
        }
        Box::pin(execute(&self.node, &mut session, Pipeline::new(requests))).await
    }

    /// Returns whether an attempt has committed; `None` if its home does not answer. It can't commit later (X5).
    pub async fn resolve(&self, id: u64, home: &[u8]) -> Option<bool> {
        decode(
            &self
                .send(vec![Message::Resolve(id).to(LOG, home)])
                .await
                .into_bytes(),
        )
    }

    /// Ends the intents of an attempt. Returns whether that is committed in all these partitions.
    pub async fn finish(&self, id: u64, commits: bool, anchors: &[Vec<u8>]) -> bool {
        let requests = anchors
            .iter()
            .map(|key| Message::Finish { id, commits }.to(LOG, key))
            .collect();
        self.send_for(requests, commits)
            .await
            .iter()
            .all(|reply| reply.bytes == OK)
    }
}

struct Participant {
    /// The key by which messages reach it.
    anchor: Vec<u8>,
    token: u64,
    has_changes: bool,
}

/// An attempt. If it is dropped before its end, the participants resolve it by themselves.
pub(super) struct Attempt {
    pub courier: Courier,
    /// Whether it is refused while memory is over its limit; `None` before its first write.
    pub needs_memory: Option<bool>,
    owner: Owner,
    participants: BTreeMap<PartitionId, Participant>,
    staged_bytes: usize,
    may_be_prepared: bool,
}

impl Drop for Attempt {
    fn drop(&mut self) {
        self.courier
            .node
            .distributed
            .running
            .lock()
            .remove(&self.owner.id);
    }
}

impl Attempt {
    pub fn begin(courier: Courier, birth: (u64, u64)) -> Self {
        let id = crate::seams::random_range(0..u64::MAX);
        let coordinator = courier
            .node
            .replication()
            .and_then(|it| it.actor())
            .unwrap_or_default();
        courier.node.distributed.running.lock().insert(id);
        Attempt {
            courier,
            needs_memory: None,
            owner: Owner {
                id,
                coordinator,
                birth,
            },
            participants: BTreeMap::new(),
            staged_bytes: 0,
            may_be_prepared: false,
        }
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
                });
            shares
                .entry(partition)
                .or_default()
                .extend([(index, action)]);
        }
        let (owner, may_wait) = (self.owner, is_first && shares.len() == 1);
        let requests = shares
            .iter_mut()
            .map(|(partition, (_, actions))| {
                let (to, actions) = (&self.participants[partition], std::mem::take(actions));
                Message::Step(Step {
                    owner,
                    token: to.token,
                    may_wait,
                    is_dry_run,
                    actions,
                })
                .to(STAGE, &to.anchor)
            })
            .collect();
        let replies = self.courier.send(requests).await;
        for ((partition, (indices, _)), reply) in shares.into_iter().zip(replies.iter()) {
            match decode(reply.bytes).ok_or_else(|| Abort::of(reply.bytes))? {
                Stepped::Paused => return Err(Abort::Paused),
                Stepped::Conflict(key) => return Err(Abort::Conflict(key)),
                Stepped::Done {
                    token,
                    has_changes,
                    added_bytes,
                    outputs: own,
                } => {
                    self.staged_bytes = self.staged_bytes.saturating_add(added_bytes);
                    if self.staged_bytes > CHANGED_BYTES_MAX {
                        return Err(TOO_MUCH.into());
                    }
                    self.participants
                        .entry(partition)
                        .and_modify(|it| (it.token, it.has_changes) = (token, has_changes));
                    indices
                        .into_iter()
                        .zip(own)
                        .for_each(|(index, output)| outputs[index] = output);
                }
            }
        }
        Ok(outputs)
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
        let mut home = self
            .participants
            .iter()
            .find(|(_, it)| it.has_changes)
            .map(|(id, _)| *id);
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
            requests.push(match home.filter(|_| other.has_changes) {
                Some(home) => {
                    prepared.push(other.anchor.clone());
                    let home = self.participants[&home].anchor.clone();
                    Message::Prepare { handle, home }.to(self.log_command(), &other.anchor)
                }
                None => Message::Release(handle).to(STAGE, &other.anchor),
            });
        }
        self.may_be_prepared = !prepared.is_empty();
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
        let (courier, id, home) = (self.courier.clone(), self.owner.id, [home.to_vec()]);
        if courier.finish(id, commits, prepared).await && commits {
            tokio::spawn(async move { courier.finish(id, true, &home).await });
        }
    }

    /// Releases the locks after an [`Abort`], without waiting for participants that may be unavailable.
    pub fn abort(self) {
        let requests =
            self.participants
                .values()
                .map(|it| match self.may_be_prepared && it.has_changes {
                    true => Message::Finish {
                        id: self.owner.id,
                        commits: false,
                    }
                    .to(LOG, &it.anchor),
                    false => Message::Release(self.handle(it)).to(STAGE, &it.anchor),
                });
        let (courier, requests) = (self.courier.clone(), requests.collect());
        tokio::spawn(async move { courier.send(requests).await });
    }
}
