//! Sends the messages of distributed transactions to the leaders of their partitions.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use coterie_base::test_hooks::inject_bug;
use coterie_protocol::{OwnedRequest, PartitionId, Quorum};
use coterie_store::linearizable::intents::phase::Answer;
use serde::de::DeserializeOwned;

use super::message::{LOG, Message};
use crate::cluster::time_limit::time_limit;
use crate::node::Node;
use crate::node::distributed::Cleanup;
use crate::reply::{OK, Replies, decode};
use crate::session::{Origin, Session};
use crate::turns::in_turn;
use crate::{Pipeline, execute};

/// How long committed transactions are collected before their intents are ended.
const CLEAN_UP_AFTER: Duration = Duration::from_millis(100);

/// Sends messages on behalf of a client.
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

    /// Sends messages for different partitions all at once. They share their packets with those of the thread's other clients.
    pub async fn send(&self, requests: Vec<OwnedRequest>) -> Replies {
        self.send_for(requests, false).await
    }

    /// The same, but with the client's write quorum if they carry its `changes`. A majority is enough for all others.
    pub(crate) async fn send_for(&self, requests: Vec<OwnedRequest>, changes: bool) -> Replies {
        if requests.is_empty() {
            return Replies::default();
        }
        let mut session = Session::of(self.origin.clone());
        if !changes {
            session.origin.consistency.write = Some(Quorum::Majority);
        }
        let sending = Box::pin(execute(&self.node, &mut session, Pipeline::new(requests)));
        in_turn(&self.node, self.origin.client.id, sending).await
    }

    /// Sends one message that logs to each of some partitions, and decodes their answers.
    async fn ask<T: DeserializeOwned>(
        &self,
        message: Message,
        anchors: &[Vec<u8>],
    ) -> Vec<Option<T>> {
        let requests = anchors.iter().map(|key| message.to(LOG, key));
        let replies = self.send(requests.collect()).await;
        replies.iter().map(|reply| decode(reply.bytes)).collect()
    }

    /// Returns whether an attempt has committed, once its home has synced that. It can't commit later (X5).
    /// `None` if the home or a vote that it depends on can't be reached.
    pub async fn resolve(&self, id: u64, home: &[u8]) -> Option<bool> {
        let home = [home.to_vec()];
        let others = match self.ask(Message::Resolve(id), &home).await.pop()?? {
            Answer::Absent => return Some(false),
            Answer::Decided => return Some(true),
            Answer::Voted(others) => others,
        };
        let commits = self.have_voted(id, &others).await?;
        let conclusion = Message::Conclude { id, commits };
        self.ask(conclusion, &home).await.pop()?
    }

    async fn have_voted(&self, id: u64, participants: &[Vec<u8>]) -> Option<bool> {
        inject_bug!(CommitsUnprepared, return Some(true));
        inject_bug!(AbortsPrepared, return Some(false));
        Answer::are_unanimous(&self.ask(Message::Resolve(id), participants).await)
    }

    /// Has partitions apply the changes that all have voted for, and release their locks (X12). The cleanup makes up for a failure.
    pub async fn apply(&self, id: u64, anchors: &[Vec<u8>]) {
        let requests = anchors.iter().map(|key| Message::Apply(id).to(LOG, key));
        self.send(requests.collect()).await;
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

    /// Has the intents of a committed attempt ended soon (X6). No client waits for that, so the attempts of a while share
    /// messages and syncs.
    pub(crate) fn clean_up(&self, cleanup: Cleanup) {
        let (database, mut all) = (self.origin.database, self.node.distributed.cleanups.lock());
        let waiting = all.entry(database).or_default();
        waiting.push(cleanup);
        if waiting.len() == 1 {
            let courier = self.clone();
            tokio::spawn(async move {
                tokio::time::sleep(CLEAN_UP_AFTER).await;
                let due = courier.node.distributed.cleanups.lock().remove(&database);
                let mut due = due.unwrap_or_default();
                let attempts = Vec::from_iter(due.iter_mut().map(|it| it.attempt.take()));
                let (mut ending, limit) =
                    (pin!(courier.end_intents(due)), time_limit(&courier.node, 0));
                // One partition without a leader must not keep recovery away from the others.
                if tokio::time::timeout(limit / 2, &mut ending).await.is_err() {
                    drop(attempts);
                    ending.await;
                }
            });
        }
    }

    /// The homes decide, the participants finish, and the homes forget. Recovery takes over where one of these fails.
    async fn end_intents(&self, all: Vec<Cleanup>) {
        let (mut finished, undecided): (Vec<_>, Vec<_>) =
            all.iter().partition(|it| it.unfinished.is_empty());
        let commits = true;
        let finish = |id, key: &Vec<u8>| Message::Finish { id, commits }.to(LOG, key);
        let conclude = |id, key: &Vec<u8>| Message::Conclude { id, commits }.to(LOG, key);
        let requests = undecided.iter().map(|it| conclude(it.id, &it.home));
        let decisions = self.send(requests.collect()).await;
        let decided = undecided.into_iter().zip(decisions.iter());
        let decided = Vec::from_iter(decided.filter(|it| decode(it.1.bytes) == Some(true)));

        let ends = decided
            .iter()
            .flat_map(|(it, _)| (it.unfinished.iter()).map(|key| finish(it.id, key)));
        let replies = self.send(ends.collect()).await;
        let mut replies = replies.iter();
        for (cleanup, _) in decided {
            let own = replies.by_ref().take(cleanup.unfinished.len());
            if own.filter(|reply| reply.bytes != OK).count() == 0 {
                finished.push(cleanup);
            }
        }
        let requests = finished.iter().map(|it| finish(it.id, &it.home));
        self.send(requests.collect()).await;
    }
}
