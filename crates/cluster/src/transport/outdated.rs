//! Keeps out nodes whose version can't work with this cluster, and tells their operator the way forward.

use coterie_base::cluster_version::ClusterVersion;
use coterie_protocol::NodeId;

use super::{Reason, Refusal, Shared, Transport};

const OLDEST: ClusterVersion = ClusterVersion::OLDEST_WRITTEN;
const NEWEST: ClusterVersion = ClusterVersion::NEWEST;

impl Transport {
    /// Disconnects the nodes that are [`outdated`] for a cluster version, and refuses them from now on. Native clients of
    /// any version stay welcome.
    pub fn set_cluster_version(&self, version: Option<ClusterVersion>) {
        *self.shared.cluster_version.write() = version;
        let is_outdated = |protocol| outdated(protocol, version).is_some();
        for link in self.links() {
            if link.is_up() && is_outdated(link.protocol_version()) {
                link.disconnect();
            }
        }
        for inbound in self.inbound() {
            if !inbound.is_client() && is_outdated(inbound.version()) {
                inbound.close();
            }
        }
    }
}

impl Shared {
    /// Checks the protocol version of a node at the end of its handshake.
    pub(super) fn check_version(&self, node: NodeId, protocol: u16) -> Result<(), Refusal> {
        let version = *self.cluster_version.read();
        match outdated(protocol, version) {
            Some(reason) => Err(Refusal::new(
                Reason::Version,
                format!("node {node} {reason}"),
            )),
            None => Ok(()),
        }
    }
}

/// Returns the end of a sentence about a node whose protocol is too old for a cluster version.
///
/// Without a version, the last release would write and expect older formats than this build does, so all nodes must run this one.
pub fn outdated(protocol: u16, version: Option<ClusterVersion>) -> Option<String> {
    let problem = match version {
        _ if protocol < OLDEST.protocol() => format!("runs a version of Coterie before {OLDEST}"),
        None if protocol < NEWEST.protocol() => {
            format!("has not finalized its upgrade to {OLDEST}")
        }
        Some(version) if protocol < version.protocol() => {
            return Some(format!(
                "runs an older version of Coterie than {version}, the version of this cluster, and could not read its data; upgrade it first"
            ));
        }
        _ => return None,
    };
    Some(format!(
        "{problem}. Run {OLDEST} on all nodes and finalize that upgrade first, or stop all nodes and start them with {NEWEST}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_release_is_welcome_only_at_its_own_cluster_version() {
        let refusal = |protocol, version| outdated(protocol, version).unwrap_or_default();
        let last = OLDEST.protocol();
        for version in [None, Some(OLDEST), Some(NEWEST)] {
            assert!(refusal(last - 1, version).contains("stop all nodes"));
            assert_eq!(outdated(NEWEST.protocol(), version), None);
        }
        assert!(refusal(last, None).contains("has not finalized"));
        assert_eq!(outdated(last, Some(OLDEST)), None);
        assert!(refusal(last, Some(NEWEST)).contains("upgrade it first"));
    }
}
