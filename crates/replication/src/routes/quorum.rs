//! Which replicas must have a change before it is committed.

use crate::peers::{NodeSet, Peers};

/// This many of these nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Quorum {
    /// Out of which.
    pub members: NodeSet,
    /// How many.
    pub need: u8,
    /// Who counts.
    pub terms: Terms,
}

/// What a database's policy says of who counts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Terms {
    /// No more than are connected have to: for the others the coordinator's log keeps what they miss.
    pub sloppy: bool,
    /// What a node missed while it was away it is not sent, so acknowledgements that pass over it do not tell of it.
    pub unhinted: bool,
    /// They have to have it whatever kind of record it is.
    pub any_kind: bool,
    /// It has to be on the disk of each. What this node sends with that wish, others acknowledge only then.
    pub synced: bool,
}

impl Quorum {
    /// Out of these nodes, this many of them; strictly.
    pub fn strict(members: NodeSet, need: u8) -> Self {
        Quorum {
            members,
            need,
            terms: Terms::default(),
        }
    }

    /// The same, also on their disks if `synced`.
    #[inline]
    pub fn synced(mut self, synced: bool) -> Self {
        self.terms.synced |= synced;
        self
    }

    /// How many have to, as things are.
    pub fn needed(&self, peers: &Peers) -> u8 {
        if self.terms.sloppy {
            self.need
                .min(peers.acknowledging(self.members).count_ones() as u8)
        } else {
            self.need
        }
    }
}
