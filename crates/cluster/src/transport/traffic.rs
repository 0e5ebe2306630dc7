//! Traffic counters.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use coterie_protocol::internal::{Frame, Kind, Service};

/// First byte of the pushes in `Service::Consensus` that grant a lease.
pub const LEASE_GRANT: u8 = 1;
/// Minimum throughput that is expected between nodes, in bytes per millisecond: 10 MiB/s.
const BYTES_PER_MS: usize = 10 * 1024 * 1024 / 1000;

/// Returns how long sending this many bytes may take. Zero for what fits into a few packets.
pub fn sending_time(bytes: usize) -> Duration {
    Duration::from_millis((bytes / BYTES_PER_MS) as u64)
}

/// Returns whether a frame is of a kind that timers send. Those of Raft are, even if they carry an entry.
fn is_periodic(frame: &Frame, body: &[u8]) -> bool {
    let is = |service: Service| frame.service == service as u8;
    match frame.kind {
        Kind::Ping | Kind::Pong => true,
        // Heartbeats, and the leases that a busy node asks for on its links.
        Kind::Send if is(Service::Consensus) => true,
        Kind::Push if is(Service::Consensus) => body.first() == Some(&LEASE_GRANT),
        _ => is(Service::Raft) || is(Service::Membership),
    }
}

/// Bytes over TCP with one peer, which are also added to a total.
#[derive(Debug, Default)]
pub(super) struct Traffic {
    received: AtomicU64,
    sent: AtomicU64,
    /// The frames that are not periodic. Counted only in the total.
    messages_received: AtomicU64,
    total: Option<Arc<Traffic>>,
}

impl Traffic {
    /// Creates counters that also count into `total`.
    pub(super) fn within(total: &Arc<Traffic>) -> Traffic {
        Traffic {
            total: Some(total.clone()),
            ..Traffic::default()
        }
    }

    pub(super) fn add_received(&self, bytes: usize) {
        self.received.fetch_add(bytes as u64, Relaxed);
        if let Some(total) = &self.total {
            total.add_received(bytes);
        }
    }

    pub(super) fn add_sent(&self, bytes: usize) {
        self.sent.fetch_add(bytes as u64, Relaxed);
        if let Some(total) = &self.total {
            total.add_sent(bytes);
        }
    }

    pub(super) fn add_frame(&self, frame: &Frame, body: &[u8]) {
        if !is_periodic(frame, body) {
            Counts::one(&self.total.as_deref().unwrap_or(self).messages_received);
        }
    }

    pub(super) fn messages_received(&self) -> u64 {
        self.messages_received.load(Relaxed)
    }

    pub(super) fn received(&self) -> u64 {
        self.received.load(Relaxed)
    }

    pub(super) fn sent(&self) -> u64 {
        self.sent.load(Relaxed)
    }
}

/// Live counters of a transport, except for bytes over TCP.
#[derive(Debug, Default)]
pub(super) struct Counts {
    pub(super) accepted: AtomicU64,
    pub(super) refused: AtomicU64,
    pub(super) datagrams_received: AtomicU64,
    pub(super) datagram_bytes_received: AtomicU64,
    pub(super) datagrams_sent: AtomicU64,
    pub(super) datagram_bytes_sent: AtomicU64,
    pub(super) datagrams_malformed: AtomicU64,
    pub(super) datagrams_forged: AtomicU64,
    pub(super) datagrams_foreign: AtomicU64,
    pub(super) datagrams_replayed: AtomicU64,
}

impl Counts {
    pub(super) fn one(counter: &AtomicU64) {
        counter.fetch_add(1, Relaxed);
    }
}

/// Snapshot of all counters since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Bytes received over TCP.
    pub bytes_received: u64,
    /// Bytes sent over TCP.
    pub bytes_sent: u64,
    /// Connections accepted whose handshake succeeded.
    pub connections_accepted: u64,
    /// Connections that this node refused, opened by either side.
    pub connections_refused: u64,
    /// Datagrams handed to the handler.
    pub datagrams_received: u64,
    /// Their bytes, headers included.
    pub datagram_bytes_received: u64,
    /// Datagrams sent.
    pub datagrams_sent: u64,
    /// Their bytes, headers included.
    pub datagram_bytes_sent: u64,
    /// Datagrams dropped because they are not of this protocol, or of another version.
    pub datagrams_malformed: u64,
    /// Datagrams dropped because their signature is wrong, or because they are not from loopback
    /// while there is no secret.
    pub datagrams_forged: u64,
    /// Datagrams dropped because they are of another cluster, from an unknown node, for another
    /// node, or from or to an earlier run of a node.
    pub datagrams_foreign: u64,
    /// Datagrams dropped because they were received before, or are too old to tell.
    pub datagrams_replayed: u64,
}

impl Counters {
    pub(super) fn read(traffic: &Traffic, counts: &Counts) -> Counters {
        Counters {
            bytes_received: traffic.received(),
            bytes_sent: traffic.sent(),
            connections_accepted: counts.accepted.load(Relaxed),
            connections_refused: counts.refused.load(Relaxed),
            datagrams_received: counts.datagrams_received.load(Relaxed),
            datagram_bytes_received: counts.datagram_bytes_received.load(Relaxed),
            datagrams_sent: counts.datagrams_sent.load(Relaxed),
            datagram_bytes_sent: counts.datagram_bytes_sent.load(Relaxed),
            datagrams_malformed: counts.datagrams_malformed.load(Relaxed),
            datagrams_forged: counts.datagrams_forged.load(Relaxed),
            datagrams_foreign: counts.datagrams_foreign.load(Relaxed),
            datagrams_replayed: counts.datagrams_replayed.load(Relaxed),
        }
    }
}
