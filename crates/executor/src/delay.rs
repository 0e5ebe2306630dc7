//! Conditions that a request waits for before it can be executed. Nothing of it has been done until then.

use std::sync::Arc;
use std::time::Duration;

use coterie_engine::transaction::loads::Load;
use coterie_engine::transaction::long_commands::{End, Needs};
use coterie_protocol::PartitionId;
use coterie_replication::Peer;
use coterie_replication::commit::waiters::Ticket;

use crate::node::Node;
use crate::telemetry::request_latency::Phase;

/// Pause before a request is tried again whose partition is moving.
const MOVING_PAUSE: Duration = Duration::from_millis(10);

/// Pause before a request is tried again whose partition has no leader.
const LEADER_PAUSE: Duration = Duration::from_millis(5);
/// Maximum number of times that a request waits for a leader.
pub(crate) const LEADER_WAITS_MAX: u8 = 200;
/// Pause before a write is tried again that would block behind a large one.
const APPEND_PAUSE: Duration = Duration::from_millis(2);

/// Condition that has to be met before a request is tried again.
pub enum Delay {
    /// The log must prepare room for this many bytes, and spilling must keep up.
    Room(usize),
    /// `CLIENT PAUSE` ends, at this time in Unix milliseconds.
    Pause(u64),
    /// Earlier replies of the connection must be completed.
    EarlierReplies,
    /// The partition is moving to a replica that is not connected yet.
    Moving,
    /// The partition's leader can't take the request at the moment.
    Leader,
    /// This partition has no leader.
    Election(PartitionId),
    /// This leader must tell how far a follower has to be for a read.
    ReadIndex(Arc<Peer>, Ticket),
    /// A long command must end, or a distributed transaction that has locked a key, or a load of cold values.
    Behind(End),
    /// A large record is being appended, an index lags far behind its keys, or the node catches up on metadata.
    Append,
    /// The request must move to another thread; with its partitions if it holds them for long.
    Offload(Option<Needs>),
}

impl Delay {
    /// Returns whether the request is a long command, or waits for one.
    pub fn is_for_long_command(&self) -> bool {
        matches!(self, Delay::Offload(_) | Delay::Behind(_) | Delay::Append) && !self.is_load()
    }

    /// Returns whether the request waits for cold values.
    pub fn is_load(&self) -> bool {
        matches!(self, Delay::Behind(end) if end.is_of_load())
    }

    /// Returns whether the wait is part of a usual read, so that its client does not count as blocked.
    pub fn is_for_data(&self) -> bool {
        self.is_load() || matches!(self, Delay::ReadIndex(..))
    }

    /// Returns whether the request waits for the disk tier, which the requests of other clients need not do.
    pub fn is_for_tier(&self, node: &Node) -> bool {
        self.is_load() || matches!(self, Delay::Room(_)) && node.engine.tiering().must_wait()
    }

    /// Returns the phase of the request that the wait belongs to.
    pub fn phase(&self) -> Phase {
        match self {
            Delay::Room(_) => Phase::Disk,
            Delay::Behind(_) if self.is_load() => Phase::Disk,
            Delay::Moving | Delay::Leader | Delay::Election(_) | Delay::ReadIndex(..) => {
                Phase::Forwarding
            }
            Delay::Pause(_)
            | Delay::EarlierReplies
            | Delay::Behind(_)
            | Delay::Append
            | Delay::Offload(_) => Phase::Execution,
        }
    }

    pub(crate) fn load_mut(&mut self) -> Option<&mut Load> {
        match self {
            Delay::Behind(end) => end.load_mut(),
            _ => None,
        }
    }

    /// Waits until the request can be tried again.
    pub async fn over(self, node: &Node) {
        match self {
            Delay::Room(bytes) => {
                node.announce(bytes);
                Box::pin(node.engine.log().wait_for_room(bytes)).await;
                Box::pin(node.engine.wait_for_memory()).await;
            }
            Delay::Pause(until_ms) => Box::pin(node.pause.wait(until_ms, node.now_ms())).await,
            // The caller sees to these.
            Delay::EarlierReplies | Delay::Offload(_) => {}
            Delay::Append => tokio::time::sleep(APPEND_PAUSE).await,
            Delay::Behind(end) => Box::pin(end.reached()).await,
            Delay::Moving => tokio::time::sleep(MOVING_PAUSE).await,
            Delay::Election(partition) => {
                if let Some(it) = node.replication() {
                    // All waits together must outlast a failover. Each ends as soon as this node learns of a leader.
                    let pause = LEADER_PAUSE
                        + it.transport.request_tolerance() / u32::from(LEADER_WAITS_MAX);
                    Box::pin(it.linearizable.leaders.wait_for_change(partition, pause)).await;
                }
            }
            Delay::ReadIndex(leader, ticket) => {
                if let Some(it) = node.replication() {
                    it.await_read_index(leader, ticket).await;
                }
            }
            Delay::Leader => tokio::time::sleep(LEADER_PAUSE).await,
        }
    }
}
