//! Does the slow work for a large change before it takes its place in the log, where all later changes wait for it.

use std::sync::Weak;

use coterie_protocol::{PartitionId, Version};

use crate::Engine;

/// To be called with the version of a change whose payload was copied, before it is logged.
pub type Precopied = Box<dyn FnOnce(Version)>;

/// Copies the payloads of large changes to followers.
pub trait Precopier: Send + Sync {
    /// Blocks until the followers of a partition have a payload, or are too slow to wait for.
    fn precopy(&self, partition: PartitionId, payload: [&[u8]; 2]) -> Precopied;
}

impl Engine {
    /// Sets the precopier for large changes. Only the first call counts.
    pub fn set_precopier(&self, precopier: Weak<dyn Precopier>) {
        self.precopier.get_or_init(|| precopier);
    }

    /// If a payload is large, copies it to the followers and prepares its place in the log. Blocks meanwhile.
    pub(crate) fn precopy(&self, partition: PartitionId, payload: [&[u8]; 2]) -> Option<Precopied> {
        let bytes =
            Some(payload[0].len() + payload[1].len()).filter(|it| *it > LONG_CHANGE_BYTES)?;
        let precopied = self.precopier.get()?.upgrade()?.precopy(partition, payload);
        self.log.prefault(bytes);
        Some(precopied)
    }
}

/// A change with more bytes than this is a long one.
pub(crate) const LONG_CHANGE_BYTES: usize = 4 << 20;
