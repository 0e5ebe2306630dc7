//! Support for a checkpoint that walks a partition while it changes: it reads large collections in slices, and
//! is told which keys have expired.
//!
//! Removals by expiry are not logged. If a collection expires before the checkpoint has reached it, a replay of
//! the log over that checkpoint could take an earlier change of an element for the creation of a key without an
//! expiry. The checkpoint therefore records such keys.

use coterie_protocol::{DatabaseId, Version};

use super::Partition;
use super::observers::{Cause, Removal};
use crate::store::Departure;
use crate::store::collection::{Reader, Slice, Told};
use crate::store::effect::{Effect, Kind};
use crate::store::entry::{Entry, element_effect};
use crate::store::state::encode_slice;

/// A key that expired during a checkpoint.
pub struct Gone {
    /// Database of the key.
    pub database: DatabaseId,
    /// Name of the key.
    pub key: Box<[u8]>,
    /// Version of its last change.
    pub version: Version,
    expire_at: u64,
}

impl Gone {
    /// Appends effects that create the key as an expired one, for the log records that are replayed on it.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let key = &self.key[..];
        element_effect(Kind::Hash, key, (b"", b"", None)).encode(out);
        let at = Some(self.expire_at);
        Effect::ExpireAt { key, at }.encode(out);
    }
}

/// The walks that a partition can have at the same time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Walker {
    Checkpoint,
    Backup,
}

/// The walks of a partition, by [`Walker`].
#[derive(Default)]
pub(super) struct Walks {
    are_running: [bool; 2],
    /// The keys that have expired; `None` without a walk, or if the partition is replicated.
    gone: [Option<Vec<Gone>>; 2],
}

impl Walks {
    /// Records an expired key. Strings don't matter, since only effects that add elements create a missing key.
    pub fn add(&mut self, removal: &Removal) {
        let is_collection = removal.what == Departure::Key && removal.kind != Kind::String;
        let matters = is_collection && removal.cause != Cause::Overwrite;
        for gone in self.gone.iter_mut().flatten().filter(|_| matters) {
            gone.push(Gone {
                database: removal.database,
                version: removal.version,
                key: removal.key[..].into(),
                expire_at: removal.detail.deadline,
            });
        }
    }

    pub fn split_off(&self) -> Walks {
        Walks {
            are_running: self.are_running,
            gone: self.are_running.map(|it| it.then(Vec::new)),
        }
    }

    pub fn join(&mut self, part: &mut Walks) {
        for pair in self.gone.iter_mut().zip(&mut part.gone) {
            if let (Some(own), Some(other)) = pair {
                own.append(other);
            }
        }
    }
}

/// Progress of reading a key with a large collection in slices.
pub struct Slices {
    /// Version of the key at the first slice.
    pub version: Version,
    /// Access bits of the key at the first slice.
    pub access: u32,
    expire_at: Option<u64>,
    reader: Option<Reader>,
    told: Option<Told>,
}

impl Slices {
    /// Starts with an entry. The first slice must be read before the partition is unlocked.
    pub fn of(entry: &Entry) -> Self {
        Slices {
            version: entry.version(),
            access: entry.access(),
            expire_at: entry.expire_at(),
            reader: None,
            told: None,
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
    /// Prepares for a checkpoint: until [`Partition::end_walk`] tombstones are kept and expired keys are
    /// recorded.
    pub fn begin_walk(&mut self) {
        self.set_walking(Walker::Checkpoint, true);
    }

    /// Ends the checkpoint's walk.
    pub fn end_walk(&mut self) {
        self.set_walking(Walker::Checkpoint, false);
    }

    /// Begins or ends any walk.
    pub fn set_walking(&mut self, walker: Walker, is_running: bool) {
        self.observers.walks.are_running[walker as usize] = is_running;
        self.observers.walks.gone[walker as usize] =
            (is_running && !self.is_replicated()).then(Vec::new);
        self.hold_tombstones(self.observers.walks.are_running.contains(&true));
    }

    /// Returns the keys that expired since the last call, or since the checkpoint's walk began.
    pub fn take_gone(&mut self) -> Vec<Gone> {
        self.take_gone_for(Walker::Checkpoint)
    }

    /// The same for any walk.
    pub fn take_gone_for(&mut self, walker: Walker) -> Vec<Gone> {
        let gone = self.observers.walks.gone[walker as usize].as_mut();
        gone.map(std::mem::take).unwrap_or_default()
    }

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
        let left = |has_more| {
            if has_more {
                Sliced::Begun
            } else {
                Sliced::Whole
            }
        };
        if self.is_replicated() {
            let context = self.context(database);
            let told = &mut slices.told;
            return left(self.known(database, key).is_some_and(|(entry, _)| {
                encode_slice((database, entry), told, (slice, context), out)
            }));
        }
        let hash = self.hash(key);
        let read = self.change(database, |keyspace, _| {
            keyspace.convert(key, hash, |entry| {
                read_plain((key, entry), slices, slice, out)
            })
        });
        read.flatten().flatten().map_or_else(
            || {
                Effect::Delete { key }.encode(out);
                Sliced::Replaced
            },
            left,
        )
    }
}

/// Returns whether there are more slices; `None` if this is not the collection of the first slice.
fn read_plain(
    (key, entry): (&[u8], &mut Entry),
    slices: &mut Slices,
    slice: Slice,
    out: &mut Vec<u8>,
) -> Option<bool> {
    let kind = entry.kind();
    let collection = entry.collection_mut()?;
    let reader = slices.reader.get_or_insert_with(|| {
        let mut reader = Reader::default();
        collection.begin_reading(&mut reader);
        reader
    });
    let has_more = collection.read(reader, slice, |element, value, at| {
        element_effect(kind, key, (element, value, at)).encode(out);
    })?;
    let has_more = has_more
        || reader.read_blocks(slice, |block| block.encode_effect(key, out))
        || collection.read_attributes(reader, slice, |name, value| {
            Effect::AttributeSet { key, name, value }.encode(out);
        });
    if !has_more {
        collection.end_reading(reader);
        if let at @ Some(_) = slices.expire_at {
            Effect::ExpireAt { key, at }.encode(out);
        }
    }
    Some(has_more)
}
