//! A large key of a snapshot, which is written to its file in parts.

use std::sync::Arc;

use coterie_base::working_memory::{Consumer, MemoryPool, Reservation};
use coterie_protocol::DatabaseId;

use crate::partition::reader::ValueReader;
use crate::{Attribute, Entry, Kind, Parts};

/// A string or collection as it was at one moment.
pub struct LargeKey {
    pub database: DatabaseId,
    pub kind: Kind,
    /// The key without its value, but with the attributes of a stream.
    pub outline: Entry,
    /// Number of elements, or bytes of a string.
    pub len: usize,
    pub reader: ValueReader,
    /// For a first pass, since the file needs the number of a stream's listpacks, or of unexpired fields, before them.
    pub counter: Option<ValueReader>,
    _reserved: Reservation,
}

impl LargeKey {
    /// May block if the entry has cold pages.
    pub fn of(database: DatabaseId, entry: &Entry, pool: &Arc<MemoryPool>) -> Self {
        let parts = Parts {
            value: &[],
            ..entry.parts()
        };
        let outline = match entry.stream().zip(entry.own_collection()) {
            Some((stream, collection)) => {
                let mut empty = Box::new(collection.attributes_only());
                empty.set_attribute(&Attribute::Mark.encode(), &stream.mark().encode());
                Entry::with_collection(&parts, empty, None)
            }
            None => Entry::new(&parts),
        };
        let mut reserved = pool.reservation(Consumer::Transfer);
        reserved.resize(outline.allocated_bytes());
        let (kind, read) = (entry.kind(), || ValueReader::overdrawing(entry, pool));
        LargeKey {
            database,
            kind,
            outline,
            len: match kind {
                Kind::String => entry.value().len(),
                _ => entry.element_count(),
            },
            reader: read(),
            counter: (kind == Kind::Stream || entry.next_lapse().is_some()).then(read),
            _reserved: reserved,
        }
    }
}
