//! The reader that every entry yields: it returns a snapshot of the value in bounded parts, while the key goes on changing.
//!
//! Nothing is copied when it begins. Writers save what it has yet to read (`value/snapshot/mod.rs`), except in a module value,
//! which is immutable once it is shared.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use coterie_base::test_hooks::Limit;
use coterie_base::working_memory::MemoryPool;
use coterie_protocol::{DatabaseId, Version};

use crate::value::cold::ColdError;
use crate::value::collection::{EncodedSoFar, Slice};
use crate::value::module::{Derived, Transfer};
pub use crate::value::snapshot::item::Item;
pub use crate::value::snapshot::snapshots_exceed_share;
use crate::value::snapshot::text::UnreadText;
use crate::value::snapshot::{Locate, Location, ReadError};
use crate::value::snapshot::{Snapshot, Unread};
use crate::value::state::encode_slice;
use crate::{ColdPage, ConsistencyMode, Entry, Kind, Partition, Store};

/// Memory above which a collection is read in parts, in bytes.
const LARGE_COLLECTION_BYTES: Limit = Limit::new(64 << 10).in_unit_tests(300);
/// The same for a string, which is much faster to copy.
const LARGE_STRING_BYTES: Limit = Limit::new(1 << 20).in_unit_tests(1024);
/// Limits of a part that is read under the lock.
const PART_ELEMENTS: Limit = Limit::new(512).in_unit_tests(1);
const PART_BYTES: Limit = Limit::new(64 << 10).in_unit_tests(64);

/// The place where a reader finds its key.
#[derive(Clone, Copy)]
pub enum Origin<'a> {
    Entry(&'a Entry),
    Partition(&'a Partition, DatabaseId),
    /// The partition is locked for one part, if that needs it. The reader follows a value that is renamed.
    Store(&'a Store, DatabaseId),
}

impl Locate for Origin<'_> {
    fn with_entry<R>(
        self,
        key: &[u8],
        moved_to: Option<&Location>,
        read: impl FnOnce(Option<&Entry>) -> R,
    ) -> R {
        match (self, moved_to) {
            (Origin::Entry(entry), _) => read(Some(entry)),
            (Origin::Partition(partition, database), _) => read(partition.entry(database, key)),
            (Origin::Store(store, database), None) => {
                read(store.lock(store.partition_of(key)).entry(database, key))
            }
            (Origin::Store(store, _), Some(to)) => {
                read(store.lock(to.partition).entry(to.database, &to.key))
            }
        }
    }
}

/// See the module.
pub struct ValueReader {
    key: Box<[u8]>,
    kind: Kind,
    version: Version,
    /// The expiry that has to follow the last part.
    expire_at: Option<u64>,
    limits: Slice,
    cursor: Cursor,
}

enum Cursor {
    /// A copy of a value that is one part.
    Small(Entry, Derived),
    /// A string or collection, and the attributes of a stream.
    Shared(Snapshot, Option<Snapshot>),
    /// With a copy of the entry, for the addresses of its chunks.
    Module(Box<Transfer>, Entry),
    /// An eventually consistent collection, with effects that were read and not returned. Its progress is `None` at the end.
    Stamped(Vec<u8>, Option<Box<EncodedSoFar>>),
}

impl Entry {
    /// Whether the value should be read in parts. That of a stub is loaded whole.
    pub fn is_large(&self) -> bool {
        self.is_collection_above(LARGE_COLLECTION_BYTES.get())
            || self.is_large_module()
            || self.is_large_string()
    }

    /// Whether it is large and a string.
    pub fn is_large_string(&self) -> bool {
        self.text_readers().is_some() && self.value().len() > LARGE_STRING_BYTES.get()
    }
}

impl Partition {
    /// Whether an entry is large, and may be copied in parts. In an eventually consistent database, strings and module values
    /// are only merged whole.
    pub fn has_parts(&self, entry: &Entry) -> bool {
        entry.is_large() && (!self.is_eventually_consistent() || entry.own_collection().is_some())
    }

    /// Returns a reader of the state that recovery needs of such an entry. In an eventually consistent database, that consists
    /// of stamped effects, which need no snapshot and may include later changes.
    pub fn state_reader(
        &self,
        (database, entry): (DatabaseId, &Entry),
        derived: Derived,
        pool: &Arc<MemoryPool>,
    ) -> ValueReader {
        if !self.is_eventually_consistent() {
            return ValueReader::new(entry, derived, pool);
        }
        // The stamps of the key itself come with the first part, which has to be read now.
        let mut first = Vec::new();
        let rest = self.read_stamped((database, entry.key()), None, part_limits(), &mut first);
        ValueReader::with_cursor(entry, Cursor::Stamped(first, rest))
    }

    /// Appends stamped effects. Returns the progress if there are more.
    fn read_stamped(
        &self,
        (database, key): (DatabaseId, &[u8]),
        mut so_far: Option<EncodedSoFar>,
        limits: Slice,
        out: &mut Vec<u8>,
    ) -> Option<Box<EncodedSoFar>> {
        let ((entry, _), context) = (self.known(database, key)?, self.context(database));
        let has_more = encode_slice((database, entry), &mut so_far, (limits, context), out);
        so_far.filter(|_| has_more).map(Box::new)
    }
}

fn part_limits() -> Slice {
    Slice {
        elements: PART_ELEMENTS.get(),
        bytes: PART_BYTES.get(),
    }
}

impl ValueReader {
    /// Takes a snapshot of a locked entry. A stub must be loaded, and an eventually consistent key must stay locked to the end.
    pub fn new(entry: &Entry, derived: Derived, pool: &Arc<MemoryPool>) -> Self {
        // No other way could read a value that is larger than memory.
        Self::begin(entry, derived, pool, !entry.has_cold_pages())
    }

    /// The same for a job that can't begin again. It has to read on at once while [`snapshots_exceed_share`].
    pub(crate) fn overdrawing(entry: &Entry, pool: &Arc<MemoryPool>) -> Self {
        Self::begin(entry, Derived::Omitted, pool, false)
    }

    fn begin(entry: &Entry, derived: Derived, pool: &Arc<MemoryPool>, may_fail: bool) -> Self {
        let cursor = if let Some(collection) = entry.own_collection() {
            let attributes = collection.attributes();
            Cursor::Shared(
                collection.snapshot(pool, may_fail),
                attributes.map(|it| it.snapshot(pool, may_fail)),
            )
        } else if let Some(readers) = entry.text_readers().filter(|_| entry.is_large_string()) {
            let unread = Unread::Text(UnreadText::new(entry.value().len()));
            Cursor::Shared(readers.add(unread, pool, may_fail), None)
        } else if let Some(transfer) = entry.transfer(derived) {
            Cursor::Module(Box::new(transfer), entry.duplicate())
        } else {
            Cursor::Small(entry.duplicate(), derived)
        };
        Self::with_cursor(entry, cursor)
    }

    /// Returns a reader of an entry that stays unchanged to the end, so that nothing has to be saved.
    pub fn of_unchanging(entry: &Entry, derived: Derived) -> Self {
        Self::new(entry, derived, &MemoryPool::unlimited())
    }

    fn with_cursor(entry: &Entry, cursor: Cursor) -> Self {
        ValueReader {
            key: entry.key().into(),
            kind: entry.kind(),
            version: entry.version(),
            expire_at: (entry.expire_at()).filter(|_| matches!(cursor, Cursor::Shared(..))),
            limits: part_limits(),
            cursor,
        }
    }

    /// Returns the key's version in the snapshot.
    pub fn version(&self) -> Version {
        self.version
    }

    /// Like [`ValueReader::read_next`], but appends effects, which together give a missing `key` the value and expiry. Blocks stay whole.
    pub fn encode_next(
        &mut self,
        origin: Origin<'_>,
        key: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<bool, ReadError> {
        if let Cursor::Module(transfer, _) = &mut self.cursor {
            // A document is one part, which an item would copy once more.
            return Ok(transfer.encode_next(key, out)?);
        }
        let kind = self.kind;
        self.read_next(origin, &mut |item| item.encode((kind, key), out))
    }

    /// Visits the next part. Returns whether there are more; the last one is not empty. Blocks for a part that is on disk.
    pub fn read_next(
        &mut self,
        origin: Origin<'_>,
        visit: &mut dyn FnMut(Item<'_>),
    ) -> Result<bool, ReadError> {
        let (key, limits) = (&*self.key, self.limits);
        let has_more = match &mut self.cursor {
            Cursor::Small(entry, derived) => {
                visit(Item::Whole(entry, *derived));
                false
            }
            Cursor::Shared(value, attributes) => {
                value.read_next(attributes.as_ref(), (origin, key), limits, visit)?
            }
            Cursor::Module(transfer, _) => {
                let mut effects = Vec::new();
                let has_more = transfer.encode_next(key, &mut effects)?;
                visit(Item::Effects(&effects));
                has_more
            }
            Cursor::Stamped(effects, rest) => {
                if let Some(so_far) = rest.take_if(|_| effects.is_empty()) {
                    *rest = read_stamped((origin, key), *so_far, limits, effects)?;
                }
                visit(Item::Effects(&std::mem::take(effects)));
                rest.is_some()
            }
        };
        if let Some(at) = self.expire_at.filter(|_| !has_more) {
            visit(Item::Expiry(at));
        }
        Ok(has_more)
    }

    /// Visits the pages or chunks on disk that come next, instead of reading them. A checkpoint calls this before each part
    /// and after the last, which may then be empty.
    pub fn skip_cold<E>(
        &mut self,
        visit: &mut dyn FnMut(&ColdPage) -> Result<(), E>,
    ) -> Result<(), E> {
        match &mut self.cursor {
            Cursor::Shared(value, _) => {
                while let Some(page) = value.take_page_if(|it| it.next_cold().is_some()) {
                    page.next_cold().map_or(Ok(()), &mut *visit)?;
                }
            }
            Cursor::Module(transfer, entry) => {
                transfer.skip_cold();
                if transfer.is_done() {
                    entry.cold_pages().try_for_each(visit)?;
                }
            }
            Cursor::Small(..) | Cursor::Stamped(..) => {}
        }
        Ok(())
    }

    /// Checks that about this many parts on disk can be read. Blocks.
    pub fn verify(&self, parts: usize) -> Result<(), ColdError> {
        match &self.cursor {
            Cursor::Shared(value, _) => value
                .cold_pages(parts)
                .map_or(Ok(()), |it| it.verify(parts)),
            Cursor::Module(transfer, _) => transfer.verify(parts),
            Cursor::Small(..) | Cursor::Stamped(..) => Ok(()),
        }
    }
}

fn read_stamped(
    (origin, key): (Origin<'_>, &[u8]),
    so_far: EncodedSoFar,
    limits: Slice,
    out: &mut Vec<u8>,
) -> Result<Option<Box<EncodedSoFar>>, ReadError> {
    match origin {
        Origin::Entry(_) => Err(ReadError::Interrupted),
        Origin::Partition(partition, database) => {
            Ok(partition.read_stamped((database, key), Some(so_far), limits, out))
        }
        Origin::Store(store, database) => {
            let mut partition = store.lock(store.partition_of(key));
            partition.show(ConsistencyMode::Eventual);
            Ok(partition.read_stamped((database, key), Some(so_far), limits, out))
        }
    }
}
