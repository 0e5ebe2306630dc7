//! One attempt at a distributed transaction, on the client's node: its steps and its participants.

use std::collections::BTreeMap;
use std::sync::Arc;

use coterie_protocol::PartitionId;
use coterie_store::linearizable::intents::Owner;

use super::courier::Courier;
use super::fetched::Fetched;
use super::message::{
    ABORTED, Action, Handle, LOG, Message, NO_TOKEN, Output, STAGE, Step, Stepped, TOO_MUCH,
};
use crate::CommandError;
use crate::local::transaction::CHANGED_BYTES_MAX;
use crate::node::distributed::Running;
use crate::reply::{Status, decode, error_line};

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

pub(super) struct Participant {
    /// The key by which messages reach it.
    pub anchor: Vec<u8>,
    token: u64,
    pub has_changes: bool,
    pub staged_bytes: usize,
}

/// An attempt. If it is dropped before its end, the participants resolve it by themselves.
pub(super) struct Attempt {
    pub courier: Courier,
    /// Whether it is refused while memory is over its limit; `None` before its first write.
    pub needs_memory: Option<bool>,
    /// Whether each command has its own steps, so that it can ask for linked keys.
    pub is_stepwise: bool,
    pub is_retry: bool,
    pub fetched: Fetched,
    pub participants: BTreeMap<PartitionId, Participant>,
    pub may_be_prepared: bool,
    pub running: Arc<Running>,
    owner: Owner,
    staged_bytes: usize,
}

impl Attempt {
    pub fn begin(courier: Courier, creation: (u64, u64)) -> Self {
        let id = coterie_base::test_hooks::random_range(0..u64::MAX);
        let coordinator = courier
            .node
            .replication()
            .and_then(|it| it.incarnation())
            .unwrap_or_default();
        Attempt {
            running: courier.node.distributed.run(id),
            courier,
            needs_memory: None,
            is_stepwise: false,
            owner: Owner {
                id,
                coordinator,
                creation,
            },
            participants: BTreeMap::new(),
            staged_bytes: 0,
            may_be_prepared: false,
            is_retry: false,
            fetched: Fetched::default(),
        }
    }

    /// Performs each action in the partition of its key, with one message for each partition. Returns their outputs.
    pub async fn step(
        &mut self,
        actions: Vec<(&[u8], Action)>,
        is_dry_run: bool,
    ) -> Result<Vec<Output>, Abort> {
        if is_dry_run {
            Box::pin(self.send_unsent(&actions)).await?;
        }
        let is_first = self.participants.is_empty();
        let mut outputs: Vec<_> = actions.iter().map(|_| Output::default()).collect();
        // With the place of each action's output.
        let mut shares = BTreeMap::<PartitionId, (Vec<Option<usize>>, Vec<Action>)>::new();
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
            let (share, unsent) = (shares.entry(partition), self.fetched.give_back(partition));
            let adoption = unsent.map(|it| (None, Action::Adopt(it.changes, it.events)));
            (share.or_default()).extend(adoption.into_iter().chain([(Some(index), action)]));
        }
        let may_wait = is_first && shares.len() == 1;
        let requests = shares.iter_mut().map(|(partition, (_, actions))| {
            let participant = &self.participants[partition];
            let step = Step {
                owner: self.owner,
                token: participant.token,
                may_wait,
                is_dry_run,
                actions: std::mem::take(actions),
            };
            Message::Step(step).to(STAGE, &participant.anchor)
        });
        let replies = self.courier.send(requests.collect()).await;
        for ((partition, (places, _)), reply) in shares.into_iter().zip(replies.iter()) {
            let own = self.take_reply(partition, reply.bytes)?;
            for (place, output) in places.into_iter().zip(own) {
                if let Some(at) = place {
                    outputs[at] = output;
                }
            }
        }
        Ok(outputs)
    }

    /// Gives the partitions of some actions the changes that they lack, which a dry run would discard.
    async fn send_unsent(&mut self, actions: &[(&[u8], Action)]) -> Result<(), Abort> {
        for (key, _) in actions {
            if self.fetched.has_unsent(self.courier.partition_of(key)) {
                self.lock(key).await?;
            }
        }
        Ok(())
    }

    /// Takes a participant's reply to a step. Returns the outputs of its actions.
    fn take_reply(&mut self, partition: PartitionId, reply: &[u8]) -> Result<Vec<Output>, Abort> {
        match decode(reply).ok_or_else(|| Abort::of(reply))? {
            Stepped::Paused => Err(Abort::Paused),
            Stepped::Conflict(key) => {
                self.courier.node.distributed.note_conflict(partition);
                Err(Abort::Conflict(key))
            }
            Stepped::Done {
                token,
                has_changes,
                added_bytes,
                outputs,
            } => {
                (self.participants.entry(partition)).and_modify(|it| {
                    (it.token, it.has_changes) = (token, has_changes);
                    it.staged_bytes += added_bytes;
                });
                self.staged_bytes = self.staged_bytes.saturating_add(added_bytes);
                (self.staged_bytes <= CHANGED_BYTES_MAX)
                    .then_some(outputs)
                    .ok_or(TOO_MUCH.into())
            }
        }
    }

    /// Locks a key.
    pub async fn lock(&mut self, key: &[u8]) -> Result<(), Abort> {
        let action = Action::Measure(self.courier.origin.database, key.to_vec());
        self.step(vec![(key, action)], false).await.map(drop)
    }

    pub fn handle(&self, participant: &Participant) -> Handle {
        Handle {
            id: self.owner.id,
            token: participant.token,
        }
    }

    /// Releases the locks after an [`Abort`], without waiting for participants that may be unavailable.
    pub fn abort(self) {
        let (id, commits) = (self.owner.id, false);
        let requests =
            self.participants
                .values()
                .map(|it| match self.may_be_prepared && it.has_changes {
                    true => Message::Finish { id, commits }.to(LOG, &it.anchor),
                    false => Message::Release(self.handle(it)).to(STAGE, &it.anchor),
                });
        let (courier, requests) = (self.courier.clone(), requests.collect());
        tokio::spawn(async move { courier.send(requests).await });
    }
}
