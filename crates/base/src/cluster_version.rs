//! The versions that a cluster can have, and what each may store.

use std::fmt;

use coterie_protocol::internal::Capability;

use crate::redis_version::RedisVersion;

/// For each data format from 1: the protocol that its programs speak, and the version of Redis that they report.
const FORMATS: &[(u16, &str)] = &[
    (1, "7.0.15"),
    (1, "7.0.15"),
    (2, "7.0.15"),
    (5, "8.2.3"),
    (7, "8.2.3"),
    (8, "8.2.3"),
    (9, "8.2.3"),
    (10, "8.2.3"),
    (11, "8.2.3"),
    (12, "8.2.3"),
    (14, "8.8.0"),
    (15, "8.8.0"),
    (16, "8.8.0"),
    (18, "8.8.0"),
    (19, "8.8.0"),
    (20, "8.8.0"),
];

/// A version of Coterie that this build knows. Version 0.1.N has data format N.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ClusterVersion(u32);

impl ClusterVersion {
    /// The version of this build.
    pub const NEWEST: Self = Self(FORMATS.len() as u32);
    /// The oldest version for which this build can write. The first start converts older data to it.
    pub const OLDEST_WRITTEN: Self = Self(11);

    /// Returns the version of a data format; `None` if this build does not know it.
    pub fn of_format(format: u32) -> Option<Self> {
        (1..=Self::NEWEST.0)
            .contains(&format)
            .then_some(Self(format))
    }

    /// Returns the newest version that a program with this protocol supports.
    pub fn of_protocol(protocol: u16) -> Option<Self> {
        Self::of_format(FORMATS.partition_point(|it| it.0 <= protocol) as u32)
    }

    pub const fn format(self) -> u32 {
        self.0
    }

    /// Returns the oldest protocol of a program that reads this version's data.
    pub fn protocol(self) -> u16 {
        FORMATS[self.0 as usize - 1].0
    }

    /// Returns whether a cluster of this version may store data that needs a capability.
    pub fn has(self, capability: Capability) -> bool {
        capability.is_in(self.protocol())
    }

    /// Returns this version's default of `redis-version`.
    pub fn redis_version(self) -> RedisVersion {
        RedisVersion::parse(FORMATS[self.0 as usize - 1].1).expect("the table has valid versions")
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
        for format in ClusterVersion::OLDEST_WRITTEN.0..=ClusterVersion::NEWEST.0 {
            let version = ClusterVersion(format);
            assert_eq!(
                ClusterVersion::of_protocol(version.protocol()),
                Some(version)
            );
        }
    }

    #[test]
    fn the_last_row_describes_this_build() {
        assert_eq!(
            ClusterVersion::of_protocol(NEWEST_VERSION),
            Some(ClusterVersion::NEWEST)
        );
        assert_eq!(
            ClusterVersion::NEWEST.redis_version().to_string(),
            REDIS_VERSION
        );
    }
}
