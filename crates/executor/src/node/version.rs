//! The cluster version of a node, which is an agreed value.

use std::convert::Infallible;

use coterie_base::lock::Mutex;
use coterie_cluster::topology::version::{self, Finalized};
use coterie_protocol::internal::Capability;

use super::Node;
use super::agreed_value::AgreedValue;

#[derive(Default)]
pub struct AgreedVersion(Mutex<Option<Finalized>>);

impl AgreedValue for AgreedVersion {
    type Value = Option<Finalized>;

    const NAME: &str = version::NAME;
    const IF_DAMAGED: &str = "It is written again from the file FORMAT";
    const IS_EXPENDABLE: bool = true;

    fn encode(value: &Self::Value) -> Vec<u8> {
        value.map(Finalized::encode).unwrap_or_default()
    }

    fn decode(bytes: &[u8]) -> Option<Self::Value> {
        Finalized::decode(bytes).map(Some)
    }

    fn current(node: &Node) -> Self::Value {
        *node.extensions.get::<Self>().0.lock()
    }

    fn apply(node: &Node, value: Self::Value) {
        *node.extensions.get::<Self>().0.lock() = value;
        let Some(Finalized { version, created }) = value else {
            return;
        };
        if let Err(error) = node.engine.raise_cluster_version(version) {
            node.fail(format!(
                "can't record the cluster version {version}: {error}"
            ));
        }
        let Ok(()) = node.change_config::<Infallible>(|current| {
            let mut config = current.clone();
            config.keep_redis_version(created.redis_version());
            Ok(config)
        });
    }

    fn report_unreadable(node: &Node, _: String) {
        node.fail(
            "the cluster has finalized an upgrade to a later version; upgrade this node".to_owned(),
        );
    }
}

impl Node {
    /// Returns whether data that needs a capability may be stored: the upgrade that brought it is finalized.
    #[doc(hidden)]
    pub fn may_write(&self, capability: Capability) -> bool {
        self.engine.may_write(capability)
    }

    /// Returns whether a connected node lacks a capability.
    #[doc(hidden)]
    pub fn has_peer_without(&self, capability: Capability) -> bool {
        self.others()
            .is_some_and(|it| it.has_peer_before(capability.since()))
    }
}
