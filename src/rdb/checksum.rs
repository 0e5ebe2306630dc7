//! The checksum of a key as `DUMP` and `RESTORE` carry it. Backups store it, so it must not change.

use coterie_protocol::DatabaseId;

use super::encode_exact;
use crate::store::checksum::{Checksum, hash_of_name};
use crate::store::{Entry, Kind};

impl Checksum {
    /// Returns a checksum that a key keeps when it is restored elsewhere; `None` if the key has expired by `now_ms`.
    pub fn of_copy(database: DatabaseId, entry: &Entry, now_ms: u64) -> Option<Self> {
        if entry.is_expired(now_ms) || entry.is_lapsed(now_ms) {
            return None;
        }
        if entry.kind() != Kind::Stream {
            return Some(Checksum::of_entry(database, entry, now_ms));
        }
        // A stream that replicas merge can have attributes that no client sees, such as those of a deleted group.
        let mut hash = hash_of_name(database, entry);
        hash.update(&entry.expire_at().unwrap_or(u64::MAX).to_le_bytes());
        hash.update(&encode_exact(entry));
        Some(Checksum::of(&hash))
    }
}
