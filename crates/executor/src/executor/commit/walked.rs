//! Holds back the reply of a command that walks over whole partitions, such as `SCAN`, until what it has seen is committed.

use std::sync::Arc;

use coterie_protocol::{DatabaseId, PartitionId};

use super::conditions::await_commit;
use crate::executor::routing::router::Levels;
use crate::executor::session::Origin;
use crate::lock::{Mutex, place};
use crate::node::Node;
use crate::node::outstanding::Outstanding;
use crate::store::{Partition, View};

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

    fn note(&self, partition: &Partition) {
        let led = partition.copy().filter(|it| it.leads());
        let (Some(copy), Some(replication)) = (led, self.node.replication()) else {
            return;
        };
        let (id, position) = (partition.id(), copy.position());
        let synced = replication.is_synced(self.origin.database);
        if synced || !replication.ordered.leaders.was_committed(id, position.end) {
            let levels = Levels {
                term: Some(position.term),
                ..Levels::default()
            };
            let cluster = (&**replication, &*replication.routes());
            let seen = (None, Some(position.end));
            await_commit(cluster, &mut self.seen.lock(), (id, &levels), synced, seen);
        }
    }

    /// Returns the reply once that is committed, or else an error.
    pub async fn confirm(&self, mut reply: Vec<u8>) -> Vec<u8> {
        let mut seen = self.seen.lock().take();
        seen.writes.push(0..reply.len());
        super::wait_for_quorum(&mut seen, &self.node, &self.origin, &mut reply).await;
        reply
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
