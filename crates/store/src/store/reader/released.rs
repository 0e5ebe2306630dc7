//! The released interface for reading a collection in slices. The server does not use it.

use coterie_base::working_memory::MemoryPool;
use coterie_protocol::{DatabaseId, Version};

use super::{Origin, ValueReader};
use crate::store::effect::Effect;
use crate::store::module::Derived;
use crate::store::{Entry, Partition, Slice};

/// Progress of reading a key with a large collection in slices.
pub struct Slices {
    /// Version of the key at the first slice.
    pub version: Version,
    /// Access bits of the key at the first slice.
    pub access: u32,
    reader: Option<ValueReader>,
}

impl Slices {
    /// Starts with an entry. The first slice must be read before the partition is unlocked.
    pub fn of(entry: &Entry) -> Self {
        Slices {
            version: entry.version(),
            access: entry.access(),
            reader: None,
        }
    }
}

/// State of a key after reading a slice.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Sliced {
    /// There are more slices.
    Begun,
    /// The key has been read completely.
    Whole,
    /// The collection of the first slice no longer exists. The key may have the same contents nevertheless,
    /// since undoing a transaction can put a copy in its place.
    Replaced,
}

impl Partition {
    /// Appends effects that recreate the next slice of a key. All slices together recreate it as it was at the
    /// first slice; in a replicated partition they may include later changes.
    pub fn read_slice(
        &mut self,
        database: DatabaseId,
        key: &[u8],
        slices: &mut Slices,
        slice: Slice,
        out: &mut Vec<u8>,
    ) -> Sliced {
        if slices.reader.is_none()
            && let Some((entry, _)) = self.known(database, key).filter(|it| !it.0.is_stub())
        {
            let pool = MemoryPool::unlimited();
            slices.reader = Some(self.state_reader((database, entry), Derived::Omitted, &pool));
        }
        let has_more = slices.reader.as_mut().and_then(|reader| {
            reader.limits = slice;
            reader
                .encode_next(Origin::Partition(self, database), key, out)
                .ok()
        });
        match has_more {
            Some(true) => Sliced::Begun,
            None if !self.is_replicated() => {
                Effect::Delete { key }.encode(out);
                Sliced::Replaced
            }
            _ => Sliced::Whole,
        }
    }
}
