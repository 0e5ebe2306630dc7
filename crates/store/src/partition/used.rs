//! Notes the keys that clients read at a follower, since its leader decides what is evicted (F5).

use coterie_protocol::DatabaseId;

use super::Partition;
use crate::access::AccessClock;
use crate::value::entry::Entry;

/// Size of a partition's notes from which it wants no more.
const BYTES_MAX: usize = 16 * 1024;

/// For each use of a key: its database `u16`, and its name as `u32` and bytes. Integers are little-endian.
#[derive(Default)]
pub(crate) struct UsedKeys(Vec<u8>);

impl Partition {
    /// Like [`Partition::get`], but removes nothing.
    #[inline(never)]
    pub(crate) fn get_followed(
        &mut self,
        database: DatabaseId,
        key: &[u8],
        now_ms: u64,
        clock: &AccessClock,
    ) -> Option<&Entry> {
        let hash = self.hash(key);
        let keyspace = self.databases.get_mut(database.index())?.as_deref_mut()?;
        let entry = keyspace.find_again(key, hash)?;
        if entry.is_expired(now_ms) || entry.is_lapsed(now_ms) {
            return None;
        }
        let access = clock.touched(entry.access());
        // The time of the last use has whole seconds, so once in each is enough.
        if (access != entry.access() || clock.counts_uses()) && self.used.0.len() < BYTES_MAX {
            entry.set_access(access);
            self.used.0.extend(database.0.to_le_bytes());
            self.used.0.extend((key.len() as u32).to_le_bytes());
            self.used.0.extend_from_slice(key);
        }
        Some(entry)
    }

    /// Returns whether it can note the use of another key.
    #[inline]
    pub fn has_room_for_uses(&self) -> bool {
        self.used.0.len() < BYTES_MAX
    }

    /// Takes the notes of used keys.
    pub fn take_uses(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.used.0)
    }
}
