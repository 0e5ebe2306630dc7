//! Sends the messages of distributed transactions to the leaders of their partitions.

use std::sync::Arc;
use std::time::Duration;

use coterie_protocol::{OwnedRequest, PartitionId, Quorum};

use super::message::{LOG, Message};
use crate::executor::reply::{OK, Replies, decode};
use crate::executor::session::{Origin, Session};
use crate::executor::{Pipeline, execute};
use crate::node::Node;
use crate::node::distributed::Running;

/// How long decisions are collected before their homes are told to forget them.
const FORGET_AFTER: Duration = Duration::from_millis(20);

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

    /// Sends messages for different partitions all at once.
    pub async fn send(&self, requests: Vec<OwnedRequest>) -> Replies {
        self.send_for(requests, false).await
    }

    /// The same, but with the client's write quorum if they carry its `changes`. A majority is enough for all others.
    pub async fn send_for(&self, requests: Vec<OwnedRequest>, changes: bool) -> Replies {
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

    /// Has a home forget a decision soon (X6). No client waits for that, so the decisions of a while share messages and syncs.
    pub fn forget(&self, attempt: Arc<Running>, home: &[u8]) {
        let (id, database, commits) = (attempt.id, self.origin.database, true);
        let mut all = self.node.distributed.to_forget.lock();
        let requests = all.entry(database).or_default();
        requests.push((Message::Finish { id, commits }.to(LOG, home), attempt));
        if requests.len() == 1 {
            let courier = self.clone();
            tokio::spawn(async move {
                tokio::time::sleep(FORGET_AFTER).await;
                let due = courier.node.distributed.to_forget.lock().remove(&database);
                let (requests, attempts): (_, Vec<_>) = due.into_iter().flatten().unzip();
                courier.send(requests).await;
                // Only now may recovery take over. It would ask about decisions that are gone, and so replace fencing tokens.
                drop(attempts);
            });
        }
    }
}
