//! The cluster version of a node.

use coterie_protocol::internal::Capability;

use super::Node;

impl Node {
    /// Returns whether data that needs a capability may be stored: the upgrade that brought it is finalized.
    #[doc(hidden)]
    pub fn may_write(&self, capability: Capability) -> bool {
        self.engine.may_write(capability)
    }
}
