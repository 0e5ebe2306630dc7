//! Counts a prepared transaction as working memory, on each replica.
//!
//! That includes the large values which it replaces. The home commits first, so the value of a `RENAME` exists twice for a while,
//! and would evict other keys if both counted as data.

use coterie_base::working_memory::SMALL_BYTES;

use super::Partition;
use crate::Entry;

impl Partition {
    /// Stops counting the intents, whose ends this replica will not see.
    pub(crate) fn release_intents(&mut self) {
        self.replaced_bytes = 0;
        if let Some(intents) = self.intents_mut() {
            intents.release_all();
        }
    }

    /// Must follow each logged phase of an intent.
    #[inline(never)]
    pub(crate) fn account_intent(&mut self, id: u64) {
        let (mut staged_bytes, mut replaced_bytes) = (0, 0);
        for (key, databases) in self.intent(id).into_iter().flat_map(|it| &it.changes) {
            for (&database, staged) in databases {
                staged_bytes += staged.effects.len();
                let old = self.entry(database, key).filter(|_| staged.replaces);
                replaced_bytes += old.map_or(0, Entry::allocated_bytes);
            }
        }
        if replaced_bytes <= SMALL_BYTES {
            replaced_bytes = 0;
        }
        let pool = self.working_memory.clone();
        if let Some(intents) = self.intents_mut() {
            intents.reserve(id, &pool, staged_bytes);
            // New keys take the place of these values, and the transaction may stay in doubt.
            intents.reserve_replaced(id, replaced_bytes.min(pool.available()));
            self.replaced_bytes = intents.replaced_bytes();
        }
    }
}
