//! The entry among the cluster-wide settings that holds the cluster's role as a primary or a standby.

use super::{Common, Topic};

/// Name of the entry, and of the file that a standalone server has instead.
pub const NAME: &str = "region";

impl Common {
    /// Returns the encoded role if the cluster was ever linked.
    pub fn region(&self) -> Option<&[u8]> {
        self.get(Topic::Setting, NAME.as_bytes())
    }
}
