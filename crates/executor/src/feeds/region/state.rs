//! The role of a cluster in a pair of regions, as all its nodes agree on it.

use std::fmt;

use coterie_config::Address;
use serde::{Deserialize, Serialize};

/// The user as which each side logs in at the other. It is in no ACL, so no change of users breaks a link.
pub const LINK_USER: &str = "coterie-region";

/// The role of one side. Only a primary accepts writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum Role {
    #[default]
    Primary,
    /// A primary that has stopped writing for a switchover.
    Sealed,
    /// A former primary whose standby was promoted.
    Fenced,
    Standby,
    /// A standby that stops applying changes in order to become the primary.
    Promoting,
    /// A primary whose partitions may still be sealed.
    Opening,
}

impl Role {
    pub fn name(self) -> &'static str {
        match self {
            Role::Primary => "primary",
            Role::Sealed => "sealed",
            Role::Fenced => "fenced",
            Role::Standby => "standby",
            Role::Promoting => "promoting",
            Role::Opening => "opening",
        }
    }
}

/// The durable state of one side. The default is that of a cluster that was never linked.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Region {
    pub role: Role,
    /// Rises with each promotion and switchover. A standby has that of its primary.
    pub generation: u64,
    /// Rises with each change of this side's role. It is the fencing token of operations on partitions.
    pub epoch: u64,
    /// Number of switchovers that the standby has aborted in this generation, as far as this side knows.
    pub aborts: u64,
    /// Whether the promotion under way is part of a switchover.
    pub is_planned: bool,
    /// Whether the standby has had a complete copy in this generation. `region-max-lag-ms` applies from then on.
    pub has_standby: bool,
    pub link: Option<Link>,
    /// The point at which this side became the primary.
    pub fork: Option<Fork>,
    /// Set if this standby is a former primary that may have diverged.
    pub rewind: Option<Rewind>,
    /// The cursor from which this standby follows after a switchover, without a copy.
    pub start: Option<Vec<u8>>,
}

/// The other side, and how to log in there.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    /// A random number that both sides have.
    pub id: u64,
    /// The password of [`LINK_USER`] on both sides.
    pub secret: String,
    /// The ID of the other side's history.
    pub peer_id: u64,
    /// The addresses of its nodes. The first is the one by which it became known.
    pub peer: Vec<Address>,
}

impl Link {
    /// Returns the user and the password.
    pub fn credentials(&self) -> (&str, &str) {
        (LINK_USER, &self.secret)
    }
}

/// Leaves the secret out.
impl fmt::Debug for Link {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Link({} to {:?})", self.id, self.peer)
    }
}

/// The last state that a new primary has in common with the former one.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Fork {
    /// The ID of the link to the former primary.
    pub link: u64,
    /// Whether the former primary was sealed at this state.
    pub is_planned: bool,
    /// Its cursor in the history of the former primary.
    pub applied: Vec<u8>,
    /// Its cursor in the history of the new primary.
    pub origin: Vec<u8>,
    /// It includes all that was committed before this time, in Unix milliseconds by the former primary's clock.
    pub applied_until_ms: u64,
    /// Time of the promotion, in Unix milliseconds.
    pub promoted_ms: u64,
}

/// The return of a former primary.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Rewind {
    pub fork: Fork,
    /// Says where its unsent writes are, once they are saved.
    pub saved: Option<String>,
}
