//! Keeps nodes that know no layouts or siblings out of a cluster that uses them: they would misread its records.

use std::sync::atomic::Ordering::SeqCst;

use coterie_protocol::NodeId;
use coterie_protocol::internal::Capability;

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
        if version >= self.required_version.load(SeqCst) {
            return Ok(());
        }
        let feature = if !Capability::Layouts.is_in(version) {
            "layouts"
        } else {
            "siblings"
        };
        let detail = format!(
            "node {node} runs an older version of Coterie than this cluster, without {feature}; upgrade it first"
        );
        Err(Refusal::new(Reason::Version, detail))
    }
}
