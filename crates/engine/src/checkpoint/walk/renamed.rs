//! Writes the keys that were renamed during a walk, as they were before.

use super::{Interruption, Walk, forget};
use crate::checkpoint::blocks::{begin_plain, encode_entry};

impl Walk<'_, '_> {
    /// Overrides what was written of them. Must follow each slice, once all of its keys are written.
    pub(super) fn write_renamed(&mut self) -> Result<(), Interruption> {
        let all = self.lock()?.take_renamed(self.walker);
        for renamed in all {
            forget(&mut self.gone, renamed.database, &renamed.key);
            self.write_block()?;
            for part in renamed.value.parts() {
                begin_plain(renamed.database, &mut self.block);
                encode_entry(
                    (renamed.version, renamed.access),
                    &mut self.block,
                    |block| block.extend_from_slice(part),
                );
                self.write_block()?;
            }
        }
        Ok(())
    }
}
