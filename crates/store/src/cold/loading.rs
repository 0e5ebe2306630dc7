//! Brings cold values back: for a read, or for an effect that changes them.

use coterie_disk::tier::Address;
use coterie_protocol::{DatabaseId, Version};
use smallvec::SmallVec;

use crate::effect::{Effect, Kind};
use crate::partition::discard;
use crate::value::cold::{ColdError, ColdSource, Wait};
use crate::value::stub::Stub;
use crate::{AccessClock, Entry, Keyspace, Partition};

/// An entry whose value can be read: the one in the table, or a temporary copy.
pub enum Resident<'a> {
    Borrowed(&'a Entry),
    Owned(Entry),
}

impl std::ops::Deref for Resident<'_> {
    type Target = Entry;

    fn deref(&self) -> &Entry {
        match self {
            Resident::Borrowed(entry) => entry,
            Resident::Owned(entry) => entry,
        }
    }
}

impl Effect<'_> {
    /// Whether the result may depend on the former value of its key.
    pub fn needs_value(&self) -> bool {
        self.edited_kind().is_some()
    }

    /// Returns the type of value that it changes in part. A key of another type is replaced or left alone.
    pub(crate) fn edited_kind(&self) -> Option<Kind> {
        match *self {
            Effect::Splice { .. }
            | Effect::ModuleEdit { .. }
            | Effect::Copy { .. }
            | Effect::Count { .. }
            | Effect::Sketch { .. } => Some(Kind::String),
            Effect::ElementSet { kind, .. }
            | Effect::FieldUntil { kind, .. }
            | Effect::ElementDelete { kind, .. }
            | Effect::BlockSet { kind, .. }
            | Effect::RangeDelete { kind, .. } => Some(kind),
            Effect::FieldExpireAt { .. } | Effect::HashCount { .. } => Some(Kind::Hash),
            Effect::AttributeSet { .. }
            | Effect::AttributeDelete { .. }
            | Effect::StreamTrim { .. } => Some(Kind::Stream),
            Effect::Put { .. }
            | Effect::PutPadded { .. }
            | Effect::ModulePut { .. }
            | Effect::Rename { .. }
            | Effect::ExpireAt { .. }
            | Effect::Assertion { .. }
            | Effect::Lapsed { .. }
            | Effect::Anew { .. }
            | Effect::Operation { .. }
            | Effect::Delete { .. }
            | Effect::Clear
            | Effect::Swap { .. } => None,
        }
    }
}

impl Partition {
    /// Returns the entry of a key if it is a stub, expired or not.
    #[inline]
    pub(crate) fn find_stub(&self, database: DatabaseId, key: &[u8]) -> Option<&Entry> {
        let keyspace = self
            .keyspace(database)
            .filter(|it| it.usage().has_stubs())?;
        keyspace.find(key, self.hash(key)).filter(|it| it.is_stub())
    }

    pub(crate) fn source(&self) -> Option<&dyn ColdSource> {
        Some(&**self.cold_source()?)
    }

    /// Changes how a key's value is kept, which is no change that anyone is told of.
    pub(crate) fn convert<R>(
        &mut self,
        database: DatabaseId,
        key: &[u8],
        change: impl FnOnce(&mut Entry) -> R,
    ) -> Option<R> {
        let hash = self.hash(key);
        self.change(database, |keyspace, _| keyspace.convert(key, hash, change))?
    }

    /// Returns the address that [`Partition::load`] would read.
    pub fn missing(&self, database: DatabaseId, key: &[u8]) -> Option<Address> {
        self.find_stub(database, key)?.missing()
    }

    /// Returns the address that applying or merging an effect would read.
    pub fn missing_for(&self, database: DatabaseId, effect: &Effect<'_>) -> Option<Address> {
        let kind = effect.edited_kind()?;
        let Some(entry) = self.find_stub(database, effect.key()?) else {
            return self
                .cold_pages_for(database, effect)
                .first()
                .map(|it| it.address());
        };
        entry.missing().filter(|_| entry.kind() == kind)
    }

    /// Makes the value of a key readable until the partition is unlocked. It stays loaded if it is `used` twice in a short time.
    pub fn load(
        &mut self,
        database: DatabaseId,
        key: &[u8],
        now_ms: u64,
        wait: Wait,
        used: Option<&AccessClock>,
    ) -> Result<(), ColdError> {
        let found = self.find_stub(database, key);
        let Some(entry) = found.filter(|it| it.is_cold() && !it.is_expired(now_ms)) else {
            self.cold.hits += u64::from(used.is_some());
            return Ok(());
        };
        let value = entry.read_value(self.source(), self.seed, wait)?;
        let stays = entry.summary().is_some_and(|it| it.was_read)
            && used.is_some_and(|clock| clock.is_recent(entry.access()))
            && (entry.compressed().is_none() || self.cold.shared.reserve_copy(entry.value_bytes()));
        match entry.cold_address() {
            Some(_) => self.cold.misses += u64::from(used.is_some()),
            None => self.cold.hits += u64::from(used.is_some()),
        }
        self.convert(database, key, |entry| {
            entry.edit_stub(|stub| {
                stub.summary.was_read |= used.is_some();
                stub.loaded = Some(if stays { value.detached() } else { value });
            })
        });
        if !stays {
            self.cold.loaded.push((database, SmallVec::from(key)));
        }
        Ok(())
    }

    /// Returns a live string that is in memory. A cold key is not touched: [`Partition::load`] needs its previous use.
    #[inline]
    pub fn get_hot_string(
        &mut self,
        database: DatabaseId,
        key: &[u8],
        now_ms: u64,
        touch: Option<&AccessClock>,
    ) -> Option<&[u8]> {
        let (hash, touch) = (self.hash(key), touch.filter(|_| self.is_led()));
        let keyspace = self.databases.get_mut(database.index())?.as_deref_mut()?;
        let entry = keyspace.find_again(key, hash)?;
        if entry.is_cold() || entry.stored_type() != Kind::String || entry.is_expired(now_ms) {
            return None;
        }
        if let Some(clock) = touch {
            Keyspace::touch(entry, clock);
        }
        self.cold.hits += 1;
        Some(entry.value())
    }

    /// Counts the use of a value that is in memory.
    #[inline]
    pub fn count_hit(&mut self) {
        self.cold.hits += 1;
    }

    /// Drops the values that were loaded for the holder of the lock.
    pub fn unload_all(&mut self) {
        for (database, key) in std::mem::take(&mut self.cold.loaded) {
            self.convert(database, &key, |entry| {
                entry.edit_stub(|stub| stub.loaded = None)
            });
        }
    }

    /// Makes a key's entry a stub, or another one. A large value is left to the reclaimer.
    pub(crate) fn replace_by_stub(&mut self, database: DatabaseId, key: &[u8], stub: Stub) {
        self.expect_stubs();
        if let Some(old) = self.convert(database, key, |entry| entry.set_stub(stub)) {
            discard(&mut self.garbage, old);
        }
    }

    /// Replaces a key's stub by its value.
    pub fn promote(
        &mut self,
        database: DatabaseId,
        key: &[u8],
        wait: Wait,
    ) -> Result<(), ColdError> {
        if let Some(entry) = self.find_stub(database, key) {
            let value = entry.read_value(self.source(), self.seed, wait)?;
            self.convert(database, key, |entry| entry.promote(value));
        }
        Ok(())
    }

    /// Promotes the value that an effect is about to edit, or leaves it damaged.
    #[inline]
    pub(crate) fn require_for(&mut self, database: DatabaseId, effect: &Effect<'_>) {
        if self.may_have_stubs()
            && let Some((kind, key)) = effect.edited_kind().zip(effect.key())
        {
            self.require(database, key, kind);
            self.require_pages(database, effect);
        }
    }

    /// The same for a key, if it has this type.
    #[inline]
    pub(crate) fn require(&mut self, database: DatabaseId, key: &[u8], kind: Kind) {
        if self
            .find_stub(database, key)
            .is_some_and(|it| it.kind() == kind)
            && self.promote(database, key, Wait::Required).is_err()
        {
            self.convert(database, key, |entry| entry.edit_stub(Stub::damage));
        }
    }

    /// The same for an entry on its way to the eventually consistent subpartition. Only strings are stubs there, so a damaged
    /// one becomes a string.
    pub(crate) fn require_to_merge(&self, entry: &mut Entry) {
        let loaded = match entry.is_stub() {
            true => (entry.read_value(self.source(), self.seed, Wait::Required))
                .map(|value| entry.promote(value)),
            false if entry.own_chunks().is_some() => entry.promote_chunks(Wait::Required),
            false => entry
                .cold_pages()
                .try_for_each(|it| it.load(Wait::Required)),
        };
        if loaded.is_ok() {
            return;
        }
        if entry.own_chunks().is_some() {
            return drop(entry.set_stub(crate::value::stub::damaged(entry.stored_type())));
        }
        if entry.kind() == Kind::String {
            return entry.edit_stub(Stub::damage);
        }
        // It must lose to the collection at other replicas: two types with one stamp would delete each other.
        entry.set_version(Version(entry.version().0.saturating_sub(1)));
        entry.set_stub(crate::value::stub::damaged(Kind::String));
    }

    /// Returns an entry in a form whose value can be read, and changes nothing.
    pub fn resident<'e>(&self, entry: &'e Entry, wait: Wait) -> Result<Resident<'e>, ColdError> {
        match entry.is_cold() {
            true => entry
                .to_resident(self.source(), self.seed, wait)
                .map(Resident::Owned),
            false => Ok(Resident::Borrowed(entry)),
        }
    }
}
