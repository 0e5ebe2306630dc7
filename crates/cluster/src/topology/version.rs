//! The cluster version among the agreed entries.

use coterie_base::cluster_version::ClusterVersion;

use super::{Topic, Topology};

/// The name of the entry. Versions before 0.1.12 store none, nor does 0.1.15 while an upgrade from them is held.
pub const NAME: &str = "cluster-version";

/// The outcome of the last upgrade.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Finalized {
    pub version: ClusterVersion,
    /// The version whose default of `redis-version` the cluster keeps.
    pub created: ClusterVersion,
}

impl Finalized {
    /// Returns both data formats in decimal.
    pub fn encode(self) -> Vec<u8> {
        format!("{} {}", self.version.format(), self.created.format()).into()
    }

    /// Returns `None` also for a version after this build.
    pub fn decode(bytes: &[u8]) -> Option<Finalized> {
        let (version, created) = str::from_utf8(bytes).ok()?.split_once(' ')?;
        let parse = |text: &str| ClusterVersion::of_format(text.parse().ok()?);
        Some(Finalized {
            version: parse(version)?,
            created: parse(created)?,
        })
    }
}

impl Topology {
    pub(super) fn finalized(&self) -> Option<Finalized> {
        Finalized::decode(self.common.get(Topic::Setting, NAME.as_bytes())?)
    }

    /// Returns the cluster version; `None` if it is older than this build can write, and has yet to be raised.
    pub fn version(&self) -> Option<ClusterVersion> {
        let version = self.finalized()?.version;
        (version >= ClusterVersion::OLDEST_WRITTEN).then_some(version)
    }
}
