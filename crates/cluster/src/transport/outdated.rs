//! Keeps nodes out of a cluster whose records they would misread.

use std::sync::atomic::Ordering::SeqCst;

use coterie_base::cluster_version::ClusterVersion;
use coterie_protocol::NodeId;

use super::{Reason, Refusal, Shared, Transport};

impl Transport {
    /// Disconnects nodes below a protocol version, and refuses them from now on. Native clients of any version stay welcome.
    pub fn require_version(&self, required: u16) {
        self.shared.required_version.fetch_max(required, SeqCst);
        for link in self.links() {
            if (1..required).contains(&link.status().version) {
                link.disconnect();
            }
        }
        for inbound in self.inbound() {
            if !inbound.is_client() && inbound.version() < required {
                inbound.close();
            }
        }
    }
}

impl Shared {
    /// Checks the protocol version of a node at the end of its handshake.
    pub(super) fn check_version(&self, node: NodeId, version: u16) -> Result<(), Refusal> {
        match outdated(version, self.required_version.load(SeqCst)) {
            Some(reason) => Err(Refusal::new(
                Reason::Version,
                format!("node {node} {reason}"),
            )),
            None => Ok(()),
        }
    }
}

/// Returns the end of a sentence about a node whose protocol is below the required one.
pub fn outdated(protocol: u16, required: u16) -> Option<String> {
    let version = ClusterVersion::of_protocol(required).filter(|_| protocol < required)?;
    Some(format!(
        "runs an older version of Coterie than {version}, the version of this cluster, and could not read its data; upgrade it first"
    ))
}
