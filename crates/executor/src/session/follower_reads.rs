//! How a follower treats the reads of a connection.

use coterie_replication::commit::waiters::Ticket;

/// How a follower treats the linearizable reads that a connection has sent so far.
#[derive(Clone, Copy, Default)]
pub enum FollowerReads {
    /// None has needed a read index yet.
    #[default]
    Unasked,
    Asked(Ticket),
    /// Only further queries of indexes may share this one, since a query can turn to the leader after it was routed.
    Queried(Ticket),
    /// One could not be answered here, so the others are not likely to.
    Forwarded,
}

impl FollowerReads {
    /// Notes that more requests have arrived, which need a later read index (F1).
    #[inline]
    pub fn renew(&mut self) {
        *self = FollowerReads::Unasked;
    }

    /// Notes a request that may take effect on another node. Later reads need a read index from after it (F5).
    pub(crate) fn interrupt(&mut self) {
        coterie_base::test_hooks::inject_bug!(OvertakesOwnWrite, return);
        if let FollowerReads::Asked(_) | FollowerReads::Queried(_) = self {
            self.renew();
        }
    }

    pub(crate) fn note_query(&mut self) {
        if let FollowerReads::Asked(ticket) = *self {
            *self = FollowerReads::Queried(ticket);
        }
    }
}
