//! The slots that a node answers for when clients take it for one master of a Redis Cluster.
//!
//! Such clients send commands without keys to every master of their slot map, which may be outdated. Redis gives no slots
//! back to a node that returns, but Coterie does, and a client would then leave that master out.
//!
//! In the sharded layout, `CLUSTER SLOTS` names each partition's preferred leader, which may not be its leader after a failure.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coterie_base::lock::Mutex;
use coterie_protocol::{DatabaseId, PartitionId};
use tokio::time::Instant;

use super::ClusterView;
use crate::node::Node;
use crate::telemetry::key_count::count_keys;

/// Time for which a client may go by an outdated slot map, and still scan or flush all keys.
const SCANS_FORMER_SLOTS_FOR: Duration = Duration::from_mins(10);

/// When this node was last seen to be the master of each partition.
#[derive(Default)]
struct LastMastered {
    at: BTreeMap<PartitionId, Instant>,
    has_had_keys: bool,
}

impl LastMastered {
    /// Notes partitions, given the number of keys if that is known. Those that a cluster hands out while it forms have no
    /// keys to miss, so they are forgotten once that is certain.
    fn note(&mut self, keys: Option<usize>, partitions: impl Iterator<Item = PartitionId>) {
        self.has_had_keys |= keys.is_some_and(|count| count > 0);
        if keys != Some(0) {
            let now = Instant::now();
            self.at.extend(partitions.map(|id| (id, now)));
        } else if !self.has_had_keys {
            self.at.clear();
        }
    }
}

/// Returns whether clients treat this node as one of several masters.
pub fn is_one_of_masters(node: &Node) -> bool {
    node.config.load().redirects() && node.others().is_some()
}

/// Returns the partitions whose keys this node counts and lists, in order; `None` for all.
pub fn own_share(node: &Node) -> Option<Arc<[PartitionId]>> {
    is_one_of_masters(node).then(|| mastered(&ClusterView::of(node)).collect())
}

fn mastered(view: &ClusterView) -> impl Iterator<Item = PartitionId> {
    let partitions = view.partitions().iter();
    partitions.filter(|id| view.master(*id) == view.own)
}

/// Remembers this node's partitions in a view for [`scanned_share`]. It may block briefly.
pub fn note_share(node: &Node, view: &ClusterView) {
    // A node that reaches no other takes itself for the master of all its replicas.
    if view.has_quorum {
        let keys = count_keys(node);
        let mut last = node.extensions.get::<Mutex<LastMastered>>().lock();
        last.note(keys, mastered(view));
    }
}

/// Returns the partitions that `SCAN` and flushes cover: also those that this node has had lately. They may come to a key
/// twice, but must miss none.
pub fn scanned_share(node: &Node) -> Option<Arc<[PartitionId]>> {
    let mut share = own_share(node)?.to_vec();
    let last = node.extensions.get::<Mutex<LastMastered>>().lock();
    let recent = (last.at)
        .iter()
        .filter(|(_, at)| at.elapsed() < SCANS_FORMER_SLOTS_FOR);
    share.extend(recent.map(|(id, _)| *id));
    share.sort_unstable();
    share.dedup();
    Some(share.into())
}

/// Returns whether this node publishes the events of a key to its subscribers.
pub(crate) fn publishes_events(node: &Node, database: DatabaseId, key: &[u8]) -> bool {
    let Some(replication) = node.others().filter(|_| node.config.load().redirects()) else {
        return true;
    };
    let master = replication.master(node.engine.store().partition_of(key), database);
    master.is_none_or(|peer| peer.index == 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns what is remembered after partition N was noted with the Nth count of keys.
    fn remembered(counts: &[Option<usize>]) -> Vec<u16> {
        let mut last = LastMastered::default();
        for (id, keys) in (0..).zip(counts) {
            last.note(*keys, [PartitionId(id)].into_iter());
        }
        last.at.keys().map(|id| id.0).collect()
    }

    #[test]
    fn a_locked_partition_in_a_new_cluster_leaves_no_former_slots() {
        assert_eq!(remembered(&[None, Some(0), Some(1)]), [2]);
    }

    #[test]
    fn former_slots_stay_if_they_may_have_had_keys() {
        assert_eq!(remembered(&[None, Some(1), None, Some(0)]), [0, 1, 2]);
    }
}
