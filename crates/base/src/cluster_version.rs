//! The versions that a cluster can have, and what each may store.

use std::fmt;

use coterie_protocol::internal::{Capability, OLDEST_SERVER_VERSION};

use crate::redis_version::RedisVersion;

/// The protocol of each version from [`ClusterVersion::OLDEST_WRITTEN`] on.
const PROTOCOLS: &[u16] = &[OLDEST_SERVER_VERSION, 20];

/// A version of Coterie that this build knows. Version 0.1.N has data format N.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ClusterVersion(u32);

impl ClusterVersion {
    /// The version of this build.
    pub const NEWEST: Self = Self(Self::OLDEST_WRITTEN.0 + PROTOCOLS.len() as u32 - 1);
    /// The oldest version for which this build can write. The first start converts older data to it.
    pub const OLDEST_WRITTEN: Self = Self(15);

    /// Returns the version of a data format; `None` if this build does not know it.
    pub fn of_format(format: u32) -> Option<Self> {
        (1..=Self::NEWEST.0)
            .contains(&format)
            .then_some(Self(format))
    }

    pub const fn format(self) -> u32 {
        self.0
    }

    /// Returns the oldest protocol of a program that reads this version's data, as this build writes it.
    pub fn protocol(self) -> u16 {
        PROTOCOLS[self.0.saturating_sub(Self::OLDEST_WRITTEN.0) as usize]
    }

    /// Returns whether a cluster of this version may store data that needs a capability.
    pub fn has(self, capability: Capability) -> bool {
        capability.is_in(self.protocol())
    }

    /// Returns this version's default of `redis-version`.
    pub fn redis_version(self) -> RedisVersion {
        let text = match self.0 {
            ..=3 => "7.0.15",
            4..=10 => "8.2.3",
            11.. => "8.8.0",
        };
        RedisVersion::parse(text).expect("the versions are valid")
    }
}

impl fmt::Display for ClusterVersion {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "0.1.{}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use coterie_protocol::internal::NEWEST_VERSION;

    use super::*;
    use crate::redis_version::REDIS_VERSION;

    /// Nodes know each other's version only by the protocol.
    #[test]
    fn each_written_format_has_a_protocol_of_its_own() {
        assert!(PROTOCOLS.is_sorted_by(|one, next| one < next));
    }

    #[test]
    fn the_newest_version_describes_this_build() {
        assert_eq!(ClusterVersion::NEWEST.protocol(), NEWEST_VERSION);
        assert_eq!(
            ClusterVersion::NEWEST.redis_version().to_string(),
            REDIS_VERSION
        );
    }
}
