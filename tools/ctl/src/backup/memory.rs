//! Compares what a restore needs with the room that `maxmemory` leaves on the nodes of its target.

use super::error::BackupError;
use super::nodes::{Cluster, Node};
use crate::output::size;

/// A full restore may exceed a node's capacity by this fraction of its data, since no two servers have the same overhead.
const TOLERANCE: u64 = 20;

/// The memory of the reachable nodes at one moment.
pub struct Memory {
    /// Number of keys that they have evicted so far.
    pub evicted: u64,
    limited: Vec<Limited>,
}

/// A node with a limit. Sizes are those of keys and indexes, in bytes.
struct Limited {
    address: String,
    used: u64,
    capacity: u64,
    partitions: Vec<usize>,
}

/// The bytes that the restored keys of a partition take.
#[derive(Clone, Default)]
pub struct Need {
    pub growth: u64,
    pub largest_request: u64,
}

impl Memory {
    pub fn of(cluster: &mut Cluster) -> Memory {
        let (nodes, topology) = (cluster.nodes(), &cluster.topology);
        let limited = |node: &Node| {
            let index = topology.members.iter().position(|it| it.id == node.id);
            let holds = |id: &usize| {
                let placement = topology.partitions.get(*id).zip(index);
                placement.is_none_or(|(holders, index)| holders.contains(&(index as i64)))
            };
            Some(Limited {
                address: node.target.address.clone(),
                used: node.state.used,
                capacity: node.state.capacity?,
                partitions: (0..usize::from(cluster.partitions.count()))
                    .filter(holds)
                    .collect(),
            })
        };
        Memory {
            evicted: nodes.iter().map(|it| it.state.evicted).sum(),
            limited: nodes.iter().filter_map(limited).collect(),
        }
    }

    pub fn is_limited(&self) -> bool {
        !self.limited.is_empty()
    }

    /// Whether a node is about to evict keys, or refuses writes.
    pub fn is_exceeded(&self) -> bool {
        self.limited.iter().any(|it| it.used > it.capacity)
    }

    /// Fails unless each node has room for its partitions' needs, beside its present keys or, if it `evicts`, in their place.
    pub fn check_room(&self, needs: &[Need], evicts: bool) -> Result<(), BackupError> {
        for node in &self.limited {
            let own = || node.partitions.iter().map(|id| &needs[*id]);
            // A request is in memory twice while it is decoded.
            let buffers = 2 * own().map(|it| it.largest_request).max().unwrap_or_default();
            let needed = own().map(|it| it.growth).sum::<u64>() + buffers;
            let room = node
                .capacity
                .saturating_sub(if evicts { 0 } else { node.used });
            if needed > room {
                return Err(BackupError::NoRoom {
                    address: node.address.clone(),
                    needed: size(needed),
                    room: size(room),
                });
            }
        }
        Ok(())
    }

    /// Returns whether the data fits only with the headroom, and says so. The capacity is that from `before` the restore,
    /// whose buffers lower it.
    pub fn warn_of_excess(&self, before: &Memory) -> bool {
        let mut has_excess = false;
        for node in &self.limited {
            let earlier = before.limited.iter().find(|it| it.address == node.address);
            let excess = node.used.saturating_sub(earlier.unwrap_or(node).capacity);
            if excess > node.used / TOLERANCE {
                has_excess = true;
                eprintln!(
                    "The maxmemory of {} is {} too small for its {} of data, so it now evicts keys or refuses writes. Raise \
                     it, and restore again if keys were evicted.",
                    node.address,
                    size(excess),
                    size(node.used)
                );
            }
        }
        has_excess
    }
}
