//! The copy-on-write snapshot of a string or collection, which its reader shares with the value's writers.
//!
//! A writer saves what it is about to change, unless that has been read. A value that is removed goes to its readers whole. Both
//! are reserved in the pool. Without room the snapshot is given up, so that a reader neither holds up a writer nor makes it fail.

pub(crate) mod elements;
pub(crate) mod item;
pub(crate) mod text;

use std::sync::{Arc, Weak};

use coterie_base::lock::{Mutex, MutexGuard, place};
use coterie_base::working_memory::{Consumer, MemoryPool, Reservation};
use coterie_protocol::{DatabaseId, PartitionId};
use once_cell::race::OnceBox;

use super::cold::ColdError;
use crate::value::collection::{Collection, Slice};
use crate::{Entry, Pages};
use elements::UnreadElements;
use item::Item;
use text::UnreadText;

/// Snapshots may fill one part in this many of the pool, so that a slow reader leaves room for commands.
const POOL_SHARE: usize = 2;

/// Returns whether snapshots that can't be given up have taken more than their share of a pool.
pub fn snapshots_exceed_share(pool: &MemoryPool) -> bool {
    pool.used_by(Consumer::Transfer) > pool.limit() / POOL_SHARE
}

/// The key to which a value has moved. A step of a distributed transaction keeps it in a foreign partition.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Location {
    pub partition: PartitionId,
    pub database: DatabaseId,
    pub key: Arc<[u8]>,
}

/// Finds the present entry of a snapshot's key, which may have to be locked for that.
pub(crate) trait Locate: Copy {
    fn with_entry<R>(
        self,
        key: &[u8],
        moved_to: Option<&Location>,
        read: impl FnOnce(Option<&Entry>) -> R,
    ) -> R;
}

/// The rest of a snapshot.
pub enum Unread {
    Elements(Box<UnreadElements>),
    Pages(Pages),
    Text(UnreadText),
    /// The snapshot was given up.
    Lost,
}

pub(crate) struct State {
    unread: Unread,
    /// The value, once it is no longer in its partition.
    removed: Option<Arc<Entry>>,
    moved_to: Option<Location>,
    reservation: Reservation,
    may_fail: bool,
}

impl State {
    fn saved_bytes(&self) -> usize {
        match &self.unread {
            Unread::Elements(elements) => elements.saved_bytes(),
            Unread::Pages(pages) => pages.saved_bytes(),
            Unread::Text(text) => text.saved_bytes(),
            Unread::Lost => 0,
        }
    }

    fn bytes_max(&self) -> usize {
        if !self.may_fail {
            return usize::MAX;
        }
        let pool = self.reservation.pool();
        let room = (pool.limit() / POOL_SHARE).saturating_sub(pool.used_by(Consumer::Transfer));
        self.reservation.bytes() + room.min(pool.available())
    }

    /// Reserves the saved bytes and `more`. Returns `false` if it has given up instead, since they exceed `bytes_max`.
    fn reserve(&mut self, more: usize, bytes_max: usize) -> bool {
        let bytes = self.saved_bytes() + more;
        let fits = bytes <= bytes_max;
        if !fits {
            self.unread = Unread::Lost;
        }
        self.reservation.resize(if fits { bytes } else { 0 });
        fits
    }

    /// Returns the memory of what has been read to the pool.
    fn release(&mut self) {
        let removed = self.removed.as_ref().map_or(0, |it| it.allocated_bytes());
        self.reservation.resize(self.saved_bytes() + removed);
    }
}

pub(crate) type Shared = Mutex<State, { place::ENTRY }>;
type Snapshots = Mutex<Vec<Weak<Shared>>, { place::ENTRY }>;

/// See the module. It ends when it is dropped.
pub struct Snapshot(Arc<Shared>);

impl Snapshot {
    /// This lock comes after that of [`Readers`].
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock_nth(1)
    }

    fn has_more(&self) -> Result<bool, ReadError> {
        match &self.lock().unread {
            Unread::Elements(elements) => Ok(!elements.is_empty()),
            Unread::Pages(pages) => Ok(pages.has_more()),
            Unread::Text(text) => Ok(!text.is_empty()),
            Unread::Lost => Err(ReadError::Interrupted),
        }
    }

    /// Takes the next page of a list or stream, to read it without a lock.
    pub(crate) fn take_page_if(&self, is_wanted: impl Fn(&Pages) -> bool) -> Option<Pages> {
        let mut state = self.lock();
        let page = match &mut state.unread {
            Unread::Pages(pages) if is_wanted(pages) => pages.take_next()?,
            _ => return None,
        };
        state.release();
        Some(page)
    }

    pub(crate) fn cold_pages(&self, count: usize) -> Option<Pages> {
        match &self.lock().unread {
            Unread::Pages(pages) => Some(pages.first_cold(count)),
            _ => None,
        }
    }

    /// Visits the next part of the value, or after that of its attributes. Returns whether there are more.
    pub(crate) fn read_next(
        &self,
        attributes: Option<&Snapshot>,
        (origin, key): (impl Locate, &[u8]),
        limits: Slice,
        visit: &mut dyn FnMut(Item<'_>),
    ) -> Result<bool, ReadError> {
        let has_attributes = || attributes.map_or(Ok(false), Snapshot::has_more);
        if let Some(mut page) = self.take_page_if(|_| true) {
            page.read_next(&mut |block| visit(Item::Block(block)))?;
        } else if self.has_more()? {
            self.with_value(origin, key, |entry| self.read_value(entry, limits, visit))?;
        } else if let Some(snapshot) = attributes
            && snapshot.has_more()?
        {
            self.with_value(origin, key, |entry| {
                let present = entry.own_collection()?.attributes()?;
                snapshot.read_elements(present, limits, |it| {
                    visit(Item::Attribute(it.key(), it.value()))
                })
            })?;
        }
        Ok(self.has_more()? || has_attributes()?)
    }

    /// Calls `read` with the present state of the value that the snapshot began with.
    fn with_value(
        &self,
        origin: impl Locate,
        key: &[u8],
        mut read: impl FnMut(&Entry) -> Option<()>,
    ) -> Result<(), ReadError> {
        loop {
            let moved_to = self.lock().moved_to.clone();
            let outcome = origin.with_entry(key, moved_to.as_ref(), |found| {
                // It may have moved again while this thread waited for the partition.
                let state = Some(self.lock()).filter(|it| it.moved_to == moved_to)?;
                let removed = state.removed.clone();
                drop(state);
                let is_it = |entry: &&Entry| entry.readers().is_some_and(|it| it.contains(self));
                let entry = removed.as_deref().or(found).filter(is_it);
                Some(entry.and_then(&mut read).ok_or(ReadError::Interrupted))
            });
            if let Some(outcome) = outcome {
                return outcome;
            }
        }
    }

    fn read_value(
        &self,
        entry: &Entry,
        limits: Slice,
        visit: &mut dyn FnMut(Item<'_>),
    ) -> Option<()> {
        if let Some(present) = entry.own_collection() {
            return self.read_elements(present, limits, |it| {
                visit(Item::Element(it.key(), it.value(), it.expire_at()));
            });
        }
        let mut state = self.lock();
        let Unread::Text(text) = &mut state.unread else {
            return None;
        };
        text.read(entry.value(), limits.bytes, visit);
        state.release();
        Some(())
    }

    fn read_elements(
        &self,
        present: &Collection,
        limits: Slice,
        visit: impl FnMut(&Entry),
    ) -> Option<()> {
        let mut state = self.lock();
        let Unread::Elements(elements) = &mut state.unread else {
            return None;
        };
        elements.read(present, limits, visit);
        state.release();
        Some(())
    }
}

/// The snapshots of a value. Those that have ended are removed by its next change or reader.
#[derive(Default)]
pub struct Readers(OnceBox<Snapshots>);

impl Readers {
    /// Begins a snapshot. Unless it `may_fail`, it overdraws a full pool.
    pub fn add(&self, unread: Unread, pool: &Arc<MemoryPool>, may_fail: bool) -> Snapshot {
        let shared = Arc::new(Mutex::new(State {
            unread,
            removed: None,
            moved_to: None,
            reservation: pool.reservation(Consumer::Transfer),
            may_fail,
        }));
        let mut all = self.0.get_or_init(Box::default).lock();
        all.retain(|it| it.strong_count() > 0);
        all.push(Arc::downgrade(&shared));
        Snapshot(shared)
    }

    fn contains(&self, snapshot: &Snapshot) -> bool {
        let is_it = |it: &Weak<Shared>| it.as_ptr() == Arc::as_ptr(&snapshot.0);
        self.0.get().is_some_and(|all| all.lock().iter().any(is_it))
    }

    #[inline]
    pub fn is_any(&self) -> bool {
        (self.0.get()).is_some_and(|all| all.lock().iter().any(|it| it.strong_count() > 0))
    }

    /// Lets each snapshot save what is about to change. It is given up if it then holds more than the bytes that `save` is told.
    #[inline]
    pub(crate) fn before_change(&mut self, mut save: impl FnMut(&mut Unread, usize)) {
        if self.0.get().is_some() {
            self.save_in_each(&mut save);
        }
    }

    #[cold]
    fn save_in_each(&mut self, save: &mut dyn FnMut(&mut Unread, usize)) {
        let is_any = self.retain(|snapshot| {
            let mut state = snapshot.lock();
            let bytes_max = state.bytes_max();
            save(&mut state.unread, bytes_max);
            state.reserve(0, bytes_max)
        });
        if !is_any {
            *self = Readers::default();
        }
    }

    /// Returns whether any snapshot is left.
    fn retain(&self, mut keeps: impl FnMut(Snapshot) -> bool) -> bool {
        self.0.get().is_some_and(|all| {
            let mut all = all.lock();
            all.retain(|it| it.upgrade().map(Snapshot).is_some_and(&mut keeps));
            !all.is_empty()
        })
    }
}

impl Entry {
    #[inline]
    fn readers(&self) -> Option<&Readers> {
        (self.own_collection().map(Collection::readers)).or_else(|| self.text_readers())
    }

    /// Whether a reader depends on the value staying in memory.
    #[inline]
    pub(crate) fn is_being_read(&self) -> bool {
        self.readers().is_some_and(Readers::is_any)
    }

    /// Moves the value of an entry that is about to be freed to its readers, if it has any with room for it.
    #[inline]
    pub(crate) fn leave_to_readers(&mut self) {
        if self.is_being_read() {
            self.move_to_readers();
        }
    }

    /// Tells its readers that the value is under this entry's key now. Its former partition must still be locked.
    pub(crate) fn redirect_readers(&self, partition: PartitionId, database: DatabaseId) {
        let redirect = |snapshot: Snapshot| {
            let key = self.key().into();
            snapshot.lock().moved_to = Some(Location {
                partition,
                database,
                key,
            });
            true
        };
        if let Some(readers) = self.readers() {
            readers.retain(redirect);
        }
    }

    #[cold]
    fn move_to_readers(&mut self) {
        let (bytes, mut heirs) = (self.allocated_bytes(), Vec::new());
        let reserve = |snapshot: Snapshot| {
            let mut state = snapshot.lock();
            let bytes_max = state.bytes_max();
            let fits = state.reserve(bytes, bytes_max);
            drop(state);
            heirs.extend(fits.then_some(snapshot));
            fits
        };
        if self.readers().is_some_and(|it| it.retain(reserve)) {
            let removed = self.take_value().map(Arc::new);
            for snapshot in heirs {
                snapshot.lock().removed.clone_from(&removed);
            }
        }
    }
}

/// The reason why a reader can't go on.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error(transparent)]
    Cold(#[from] ColdError),
    /// The snapshot is lost, but a new one may succeed.
    #[error(
        "while it was read, its database was flushed or swapped, or it changed by more than 'max-working-memory' has room for"
    )]
    Interrupted,
}
