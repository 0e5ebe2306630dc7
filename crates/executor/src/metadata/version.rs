//! The cluster version of a node, which is an agreed value.

use std::convert::Infallible;

use coterie_base::lock::Mutex;
use coterie_cluster::topology::version::{self, Finalized};
use coterie_protocol::internal::Capability;

use super::agreed_value::{AgreedValue, Importance};
use crate::node::Node;

#[derive(Default)]
struct InForce(Mutex<Option<Finalized>>);

pub const VERSION: AgreedValue<Option<Finalized>> = AgreedValue {
    name: version::NAME,
    importance: Importance::Vital,
    if_damaged: "Delete it, and it is written again from the file FORMAT",
    predates_checksum: false,
    side_file: None,
    encode: |value| value.map(Finalized::encode).unwrap_or_default(),
    decode: |bytes| Finalized::decode(bytes).map(Some),
    current: |node| *node.extensions.get::<InForce>().0.lock(),
    apply,
};

fn apply(node: &Node, value: Option<Finalized>) {
    *node.extensions.get::<InForce>().0.lock() = value;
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
        config.keep_defaults_of(created);
        Ok(config)
    });
}

impl Node {
    /// Returns whether data that needs a capability may be stored: the upgrade that brought it is finalized.
    pub fn may_write(&self, capability: Capability) -> bool {
        self.engine.may_write(capability)
    }
}
