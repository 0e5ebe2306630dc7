//! Holds back the reply of a command that walks over whole partitions, such as `SCAN`, until what it has seen is committed.

use std::sync::Arc;

use coterie_base::lock::{Mutex, place};
use coterie_consensus::Term;
use coterie_disk::wal::LogOffset;
use coterie_protocol::{DatabaseId, PartitionId};
use coterie_store::{Partition, View};

use crate::clients::outstanding::Outstanding;
use crate::conditions::{Basis, await_commit, await_own_log};
use crate::node::Node;
use crate::routing::router::{Levels, LocalRoute};
use crate::session::Origin;

/// A node's data, and the changes that a walk has met in the partitions that it leads.
pub struct Walked {
    node: Arc<Node>,
    origin: Origin,
    seen: Mutex<Outstanding, { place::TABLE }>,
}

impl Walked {
    pub fn new(node: &Arc<Node>, origin: &Origin) -> Arc<Self> {
        Arc::new(Walked {
            node: node.clone(),
            origin: origin.clone(),
            seen: Mutex::default(),
        })
    }

    /// Notes the changes of a locked partition.
    pub fn note(&self, partition: &Partition) {
        let led = partition.replica().filter(|it| it.leads());
        if let Some(position) = led.map(|replica| replica.position()) {
            self.note_changes([(partition.id(), position.term, position.end)]);
        }
    }

    /// Notes that the reply may be based on changes of partitions, which this node has logged as their leader.
    pub fn note_changes(&self, changes: impl IntoIterator<Item = (PartitionId, Term, LogOffset)>) {
        let Some(replication) = self.node.replication() else {
            return;
        };
        let synced = replication.is_synced(self.origin.database);
        for (id, term, end) in changes {
            if !synced && replication.linearizable.leaders.was_committed(id, end) {
                continue;
            }
            let levels = Levels {
                term: Some(term),
                ..Levels::default()
            };
            let cluster = (&**replication, &*replication.routes());
            let route = LocalRoute {
                partition: id,
                levels,
            };
            await_commit(
                cluster,
                &mut self.seen.lock(),
                &route,
                synced,
                Basis::read(Some(end)),
            );
        }
    }

    /// Notes that the reply may be based on anything in this node's own log, as that of a standalone server or a follower is.
    pub fn note_own_log(&self) {
        let synced = (self.node).is_synced(&self.node.config.load(), self.origin.database);
        if synced || self.node.others().is_some() {
            await_own_log(&self.node, &mut self.seen.lock(), synced);
        }
    }

    /// Returns the reply once that is committed, or else an error.
    pub async fn confirm(&self, mut reply: Vec<u8>) -> Vec<u8> {
        let mut seen = self.seen.lock().take();
        seen.hold_whole(&reply);
        super::wait_for_quorum(&mut seen, &self.node, &self.origin, &mut reply).await;
        reply
    }

    /// The same, but it also waits for this node's own log, and corrects the reply in place.
    pub async fn settle(&self, reply: &mut Vec<u8>) {
        let mut seen = self.seen.lock().take();
        if !seen.is_empty() {
            seen.hold_whole(reply);
            Box::pin(super::wait(seen, &self.node, &self.origin, reply)).await;
        }
    }
}

impl View for Walked {
    fn look(&self, id: PartitionId, database: DatabaseId, visit: &mut dyn FnMut(&Partition)) {
        self.node.look(id, database, &mut |partition| {
            self.note(partition);
            visit(partition);
        });
    }

    fn look_at_all(&self, id: PartitionId, visit: &mut dyn FnMut(&Partition)) {
        self.node.look_at_all(id, &mut |partition| {
            self.note(partition);
            visit(partition);
        });
    }
}
