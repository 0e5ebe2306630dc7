//! The cluster version among the agreed entries, and the protocol that it demands of members.

use coterie_base::cluster_version::ClusterVersion;
use coterie_protocol::internal::{Capability, OLDEST_VERSION};

use super::{Topic, Topology};

/// The name of the entry. A cluster has none until it has finalized an upgrade to 0.1.12 or later.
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

    /// Returns the protocol below which a member would misread the cluster's data, and is refused.
    #[doc(hidden)]
    pub fn required_protocol(&self) -> u16 {
        match self.finalized() {
            Some(finalized) => finalized.version.protocol(),
            // Earlier versions have recorded only the features that they use.
            None if self.common.region().is_some() => Capability::Regions.since(),
            None if self.common.uses_siblings() => Capability::Siblings.since(),
            None if self.uses_layouts() => Capability::Layouts.since(),
            None => OLDEST_VERSION,
        }
    }
}
