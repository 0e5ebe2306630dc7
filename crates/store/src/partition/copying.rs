//! The effect that gives a key the value of another key of its partition, which may be larger than memory.
//!
//! All other effects on a key depend on that key alone. So whoever copies a partition key by key may have to begin again after
//! this one, as after [`Effect::Swap`].

use coterie_protocol::{DatabaseId, Version};

use super::Partition;
use crate::effect::Effect;
use crate::{AccessClock, Entry};

impl<'a> Effect<'a> {
    /// Returns the other key of the partition whose value and expiry the effect copies or takes, if it does that.
    #[inline]
    pub fn copied_key(&self) -> Option<(DatabaseId, &'a [u8])> {
        match *self {
            Effect::Copy { within, from, .. } | Effect::Rename { within, from, .. } => {
                Some((within, from))
            }
            _ => None,
        }
    }

    /// Returns whether it gives keys the values of others, so that it can't be applied to only some keys.
    pub fn moves_values(&self) -> bool {
        matches!(self, Effect::Swap { .. }) || self.copied_key().is_some()
    }

    /// Returns whether it may give a key that an incomplete replica `has` the value of one that it lacks.
    pub fn needs_missing_key(
        &self,
        database: DatabaseId,
        has: impl Fn(DatabaseId, &[u8]) -> bool,
    ) -> bool {
        match self.copied_key().zip(self.key()) {
            Some(((within, source), key)) => has(database, key) && !has(within, source),
            None => self.moves_values(),
        }
    }
}

impl Partition {
    /// Applies an [`Effect::Copy`]. Blocks are shared, in memory as on disk.
    #[cold]
    pub(crate) fn copy_key(
        &mut self,
        (within, source): (DatabaseId, &[u8]),
        target: (DatabaseId, &[u8]),
        version: Version,
        access: &AccessClock,
    ) {
        self.swaps += 1;
        self.require_source(within, source);
        if let Some(mut copy) = self.find(within, source, 0).map(Entry::duplicate) {
            copy.set_access(access.initial());
            self.put_moved(target, copy, version);
        }
    }

    /// Loads a value that is about to get another key: garbage collection finds a stub only under the key of its record.
    pub(crate) fn require_source(&mut self, database: DatabaseId, key: &[u8]) {
        if let Some(kind) = self.find_stub(database, key).map(Entry::kind) {
            self.require(database, key, kind);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_copy_from_a_missing_to_a_present_key_needs_a_restart() {
        let (present, missing) = (DatabaseId(0), DatabaseId(1));
        let restarts = |within, to| {
            let (key, from) = (b"b", b"a");
            Effect::Copy { key, within, from }.needs_missing_key(to, |it, _| it == present)
        };
        assert!(restarts(missing, present));
        assert!(
            !restarts(present, present)
                && !restarts(present, missing)
                && !restarts(missing, missing)
        );
        assert!(Effect::Swap { with: missing }.needs_missing_key(present, |_, _| true));
    }
}
