//! The messages by which leaders renew their leases, in postcard's encoding. No I/O.

use coterie_consensus::Grant;
use serde::{Deserialize, Serialize};

/// A message about leases.
#[derive(Debug, Serialize, Deserialize)]
pub enum Renewal {
    /// "Do you still follow me in these partitions?" A report on the topology follows it (see `peers/staleness.rs`), and then
    /// whether this is only a heartbeat, and the wanted extension.
    Asked(Grant, Health),
    /// "I do in these." The given extension follows it.
    Granted(Grant),
    /// "A value of this many bytes is under way." Earlier versions ignore it.
    Large(u64),
    /// "The changes of this node wait for my disk." Earlier versions ignore it.
    BackPressure(coterie_protocol::NodeId),
}

impl Renewal {
    /// Returns it as a datagram, which begins with [`LEASE`].
    pub fn encode(&self) -> Vec<u8> {
        postcard::serialize_with_flavor(self, LEASE.to_vec()).expect("a vector takes everything")
    }
}

/// First bytes of datagrams about leases. Leases are asked for by datagrams because on a link they would wait behind large
/// frames; and on the link if those do not arrive.
pub const LEASE: &[u8; 8] = b"\0\0LEASE\0";

/// A node's own report, which comes with each of its requests for a lease.
#[derive(Clone, Copy, Default, Debug, Serialize, Deserialize)]
pub struct Health {
    /// How long it takes to reach a majority of the nodes, in microseconds.
    pub round_trip_us: u32,
    /// Whether it can lead.
    pub fitness: Fitness,
    /// Its limit for data, for each partition that it holds; 0 if it has none.
    pub bytes_per_partition: u64,
}

/// Whether a node can lead.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Fitness {
    /// It can.
    #[default]
    Fit,
    /// It goes on with its partitions, but is given no others: a new term would wait for its disk, or for a long change
    /// that it is applying.
    Slow,
    /// It hands its partitions over: it is about to stop, reaches no majority, or its log waits for disk space.
    Leaving,
    /// Its log takes no writes, or too slowly, or its topology is stale. Others take its partitions, since it may not be
    /// able to hand them over.
    Unable,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_transport_recognizes_grants() {
        let message = Renewal::Granted(Grant::default()).encode();
        assert_eq!(
            message[LEASE.len()],
            coterie_cluster::transport::LEASE_GRANT
        );
    }
}
