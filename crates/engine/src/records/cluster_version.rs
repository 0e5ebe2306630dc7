//! Decides by the cluster version what may be stored.

use std::sync::atomic::Ordering::Relaxed;

use coterie_base::cluster_version::ClusterVersion;
use coterie_disk::wal::OpenError;
use coterie_protocol::internal::Capability;

use crate::Engine;

impl Engine {
    /// Returns the oldest version that must be able to read what is written.
    pub fn cluster_version(&self) -> ClusterVersion {
        ClusterVersion::of_format(self.cluster_format.load(Relaxed))
            .expect("it was stored from a version")
    }

    /// Returns whether data that needs a capability may be stored.
    pub fn may_write(&self, capability: Capability) -> bool {
        self.cluster_version().has(capability)
    }

    /// Puts an agreed version in force, once older programs refuse the directory. Blocks on the disk.
    pub fn raise_cluster_version(&self, version: ClusterVersion) -> Result<(), OpenError> {
        self.log().raise_format(version)?;
        self.cluster_format.fetch_max(version.format(), Relaxed);
        Ok(())
    }
}
