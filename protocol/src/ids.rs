//! Identifiers of databases, nodes and clusters, and the numbers of epochs and incarnations.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The number of a logical database, as in `SELECT n`.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct DatabaseId(pub u16);

impl DatabaseId {
    /// Database that a new connection starts in.
    pub const DEFAULT: DatabaseId = DatabaseId(0);

    /// The number as an index.
    pub const fn index(self) -> usize {
        self.0 as usize
    }
}

impl fmt::Display for DatabaseId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Identifier of a node, kept for the lifetime of its data directory: 20 random bytes, written as 40 hexadecimal
/// digits.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NodeId(pub [u8; 20]);

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The first digits tell nodes apart in a log.
        self.0[..4]
            .iter()
            .try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// Error for a text that is not a node id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a node id has 40 hexadecimal digits")]
pub struct InvalidNodeId;

impl FromStr for NodeId {
    type Err = InvalidNodeId;

    fn from_str(text: &str) -> Result<Self, InvalidNodeId> {
        if text.len() != 40 || !text.is_ascii() {
            return Err(InvalidNodeId);
        }
        let mut bytes = [0; 20];
        for (index, byte) in bytes.iter_mut().enumerate() {
            *byte = u8::from_str_radix(&text[2 * index..2 * index + 2], 16)
                .map_err(|_| InvalidNodeId)?;
        }
        Ok(NodeId(bytes))
    }
}

/// Identifier of a cluster, chosen when its first node founds it.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct ClusterId(pub u128);

impl ClusterId {
    /// Returns the id of a new cluster with this [`seed`](Self::seed). `unique` is random, so that no two clusters have
    /// the same id.
    pub fn new(unique: u64, seed: u64) -> ClusterId {
        ClusterId(u128::from(unique) << 64 | u128::from(seed))
    }

    /// Returns the hash seed for keys. All nodes use the same one, so that a `SCAN` cursor means the same on each of
    /// them.
    pub fn seed(self) -> u64 {
        self.0 as u64
    }

    /// Returns the id that the cluster has after a recovery from a lost majority. The seed stays, the highest 16 bits
    /// count the recoveries, and `unique` tells rival recoveries apart.
    #[must_use]
    pub fn successor(self, unique: u64) -> ClusterId {
        let generation = u64::from(self.generation().wrapping_add(1));
        ClusterId::new(generation << 48 | unique >> 16, self.seed())
    }

    /// Returns whether both clusters have the same origin, and this one has been through more recoveries.
    pub fn succeeds(self, other: ClusterId) -> bool {
        // The count begins at a random number, so it may wrap.
        let ahead = self.generation().wrapping_sub(other.generation());
        self.seed() == other.seed() && ahead.cast_signed() > 0
    }

    fn generation(self) -> u16 {
        (self.0 >> 112) as u16
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

/// Number of a topology revision; each change of the topology increments it.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Epoch(pub u64);

impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Number that identifies one lifetime of a node's data, and breaks ties between equal versions. 0 is a node that has not
/// joined a cluster yet.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Incarnation(pub u16);

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_ids_are_40_hexadecimal_digits() {
        let id = NodeId(std::array::from_fn(|index| index as u8 * 13));
        assert_eq!(id.to_string().parse(), Ok(id));
        assert_eq!(id.to_string().len(), 40);
        for wrong in ["", "00", &"g".repeat(40), &"é".repeat(20), &"0".repeat(41)] {
            assert_eq!(wrong.parse::<NodeId>(), Err(InvalidNodeId));
        }
    }
}
