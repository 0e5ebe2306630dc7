//! Merges changes into an eventually consistent partition.

use coterie_protocol::{DatabaseId, Incarnation, Stamp, Version};

use crate::Merged;
use crate::access::AccessClock;
use crate::effect::{Effect, Kind, StringEncoding};
use crate::keyspace::Keyspace;
use crate::partition::merge_state::MergeState;
use crate::partition::{Garbage, KeyBefore, Partition};
use crate::value::collection::undo::ElementsBefore;
use crate::value::digest::{Sums, name_of};
use crate::value::entry::Entry;
use crate::value::state::{KeyState, began_anew, latest_of, next_field_part, next_part};

impl Partition {
    /// Whether the partition is eventually consistent.
    pub fn is_eventually_consistent(&self) -> bool {
        self.merge_state.is_some()
    }

    /// Turns eventual consistency on or off, which walks all keys once. When it is turned on, existing data is attributed to
    /// `Incarnation(0)`. When it is turned off, tombstones are dropped.
    pub fn set_eventually_consistent(&mut self, is_eventual: bool) {
        if is_eventual == self.is_eventually_consistent() {
            return;
        }
        let mut merge_state = Box::new(MergeState::new(self.seed));
        for database in self.databases() {
            let Some(old) = self.take_keyspace(database) else {
                continue;
            };
            let context = merge_state.context(database);
            self.make_keyspace(database);
            for mut entry in old.into_entries() {
                if entry.has_cold_pages() || entry.is_stub() && entry.kind() != Kind::String {
                    self.require_to_merge(&mut entry);
                }
                let key = entry.key().to_vec();
                let hash = self.hash(&key);
                let entry = if is_eventual {
                    let state = KeyState::adopt(entry, Incarnation::default(), self.seed);
                    merge_state.change_tree(database, &key, Sums::default(), state.sums(context));
                    state.into_entry(&key, context).map(|(entry, _)| entry)
                } else {
                    KeyState::of(entry, true).into_plain(&key, self.context(database))
                };
                if let Some(entry) = entry {
                    self.change(database, |keyspace, _| keyspace.insert(hash, entry));
                }
            }
        }
        if let Some(old) = self.merge_state.take() {
            self.allocated_bytes -= old.allocated_bytes();
        }
        if is_eventual {
            self.allocated_bytes += merge_state.allocated_bytes();
            self.merge_state = Some(merge_state);
        }
        // A checkpoint must not contain both forms, so one in progress has to start over.
        self.swaps += 1;
    }

    /// Adds a database that was linearizable until now. All of it counts as written by `Incarnation(0)`: at this version, or
    /// when it was, if there is none.
    pub(crate) fn adopt_database(
        &mut self,
        database: DatabaseId,
        keyspace: Box<Keyspace>,
        version: Option<Version>,
    ) {
        self.make_keyspace(database);
        self.change_beside(database, |_| ());
        for mut entry in keyspace.into_entries() {
            if let Some(version) = version {
                entry.set_version(version);
            }
            self.clock.observe(entry.version());
            let (key, access) = (entry.key().to_vec(), entry.access());
            let context = self.context(database);
            let is_known = self.known(database, &key).is_some();
            if entry.has_cold_pages()
                || entry.is_stub() && (is_known || entry.kind() != Kind::String)
            {
                self.require_to_merge(&mut entry);
            }
            let stub = entry.stub();
            let state = KeyState::adopt(entry, Incarnation::default(), self.seed);
            if !is_known {
                let hash = self.hash(&key);
                self.put_back(database, &key, hash, state, Sums::default());
                continue;
            }
            // Another replica was faster, and its changes of the key are here already.
            let mut effects = Vec::new();
            state.encode(database, &key, context, &mut effects);
            let clock = AccessClock::new(self.clock.last().millis(), None);
            let merged = self.merge_state(&effects, stub, access, &clock);
            debug_assert!(merged.is_ok());
        }
        self.swaps += 1;
    }

    /// Removes a database, and returns its keys in the form that a linearizable database has. With a time, it returns exactly the
    /// keys and fields that have not expired by then. Its changes that arrive later are ignored if they have this version or
    /// an earlier one.
    pub(crate) fn give_out(
        &mut self,
        database: DatabaseId,
        version: Version,
        time_ms: Option<u64>,
    ) -> Vec<Entry> {
        let context = self.context(database);
        let entries = self.take_keyspace(database).into_iter();
        let entries = entries.flat_map(|keyspace| keyspace.into_entries());
        let entries = entries.filter(|entry| time_ms.is_none_or(|it| !entry.is_expired(it)));
        let plain = entries.filter_map(|entry| {
            let key = entry.key().to_vec();
            let state = KeyState::of(entry, true);
            match time_ms {
                Some(time_ms) => state.with_fields_at(time_ms)?.into_plain(&key, context),
                None => state.into_plain(&key, context),
            }
        });
        let plain = plain.collect();
        let floor = Stamp::new(version, Incarnation::default());
        self.merge_clear(database, floor, Version::ZERO);
        self.clock.observe(version);
        self.swaps += 1;
        plain
    }

    /// Returns a digest of what clients will see of a database at a time, which is the same on replicas that know the same.
    pub fn digest_of(&self, database: DatabaseId, time_ms: u64) -> u64 {
        let Some(merge_state) = &self.merge_state else {
            return 0;
        };
        let entries = self.keyspace(database).into_iter();
        let entries = entries.flat_map(|keyspace| keyspace.iter());
        let entries = entries.filter(|entry| !entry.is_expired(time_ms));
        entries.fold(0, |digest, entry| {
            let sums = merge_state.sums(database, Some(entry), true);
            digest ^ sums.live_digest(name_of(database, entry.key()))
        })
    }

    /// Drops what is known of a database. Its floor stays, so writes at or before that are still ignored.
    pub(crate) fn drop_known(&mut self, database: DatabaseId) {
        let keyspace = self.take_keyspace(database);
        self.garbage.extend(keyspace.map(Garbage::Keyspace));
        let floor = self.context(database).floor;
        if let Some(merge_state) = &mut self.merge_state {
            let before = merge_state.allocated_bytes();
            drop(merge_state.clear(database, floor));
            self.allocated_bytes = self.allocated_bytes + merge_state.allocated_bytes() - before;
        }
    }

    /// Prepares for a database of which nothing is known here yet, although others may know it.
    pub(crate) fn begin_unknown(&mut self, database: DatabaseId) {
        let keyspace = self.take_keyspace(database);
        self.garbage.extend(keyspace.map(Garbage::Keyspace));
        if let Some(merge_state) = &mut self.merge_state {
            let before = merge_state.allocated_bytes();
            merge_state.begin_unknown(database);
            self.allocated_bytes = self.allocated_bytes + merge_state.allocated_bytes() - before;
        }
    }

    /// Merges a change. This is commutative and idempotent: order and repetition of changes make no difference.
    pub fn merge(
        &mut self,
        database: DatabaseId,
        effect: &Effect<'_>,
        stamp: Stamp,
        access: &AccessClock,
    ) -> Merged {
        debug_assert!(self.is_eventually_consistent());
        if let Some((key, field)) = effect.item()
            && self.marks_items(database, key)
        {
            let merge = |it: &mut Self| it.merge(database, effect, stamp, access);
            return self.changing_items((database, key), field.as_slice(), merge);
        }
        let latest = self.clock.last();
        self.clock.observe(stamp.version);
        let key = match *effect {
            Effect::Clear => return self.merge_clear(database, stamp, latest),
            Effect::Swap { .. } => {
                debug_assert!(false, "refused in a cluster");
                return Merged::Known;
            }
            // Earlier versions have recorded requests here, too.
            Effect::Operation { .. } => return Merged::Known,
            _ => effect.key().unwrap_or_default(),
        };
        self.propagate_key(database, key);
        self.make_keyspace(database);
        self.change_beside(database, |_| ());
        if let Effect::Put {
            value,
            encoding,
            expire_at,
            ..
        } = *effect
            && let Some(merged) =
                self.overwrite(database, key, (value, encoding, expire_at), stamp, access)
        {
            return merged;
        }
        self.require_for(database, effect);
        let context = self.context(database);
        let hash = self.hash(key);
        let (mut state, before, was_there) = match self.take(database, key, hash) {
            Some((entry, is_live)) => {
                let was_there = is_live && !entry.is_expired(stamp.version.millis());
                let state = KeyState::of(entry, is_live);
                let before = state.sums(context);
                (state, before, was_there)
            }
            None if stamp.version <= context.watermark => return Merged::Known,
            None => {
                let before = Sums::default();
                (KeyState::unknown(access.initial(), context), before, false)
            }
        };
        let lacked_value = state.lacks_value();
        let mut merged = state.merge(effect, stamp, context);
        if matches!(effect, Effect::ModulePut { .. }) && state.lacks_value() {
            // Its type could not read the value, which has left a damaged stub.
            self.expect_stubs();
        }
        let is_same = state.sums(context) == before && state.lacks_value() == lacked_value;
        if merged == Merged::New && is_same {
            merged = Merged::Known;
        }
        if !was_there {
            state.begin_use(access);
        } else if merged == Merged::New && effect.is_write() {
            state.note_use(access);
        }
        self.put_back(database, key, hash, state, before);
        if let Effect::ModulePut { .. } = effect {
            self.note_module(database, key);
        }
        coterie_base::test_hooks::inject_bug!(
            MergesWithoutMarks,
            self.change(database, |it, _| it.subscribers.forget(key))
        );
        merged
    }

    /// Fast path for the common case, an overwritten string. Returns `None` if the key needs a full merge.
    fn overwrite(
        &mut self,
        database: DatabaseId,
        key: &[u8],
        (value, encoding, expire_at): (&[u8], StringEncoding, Option<u64>),
        stamp: Stamp,
        access: &AccessClock,
    ) -> Option<Merged> {
        let hash = self.hash(key);
        let entry = self.keyspace(database)?.find(key, hash)?;
        let is_plain = entry.metadata().is_none() && entry.kind() == Kind::String;
        if !is_plain || entry.is_costly_to_free() || entry.is_damaged() {
            return None;
        }
        if entry.stamp() == stamp {
            return Some(Merged::Known);
        }
        if entry.stamp() > stamp {
            return Some(Merged::Superseded);
        }
        let merge_state = self.merge_state.as_ref()?;
        let before = merge_state.sums(database, Some(entry), true);
        let after = self.change(database, |keyspace, _| {
            keyspace.update(key, hash, |entry| {
                let was_over = entry.is_expired(stamp.version.millis());
                entry.replace(value, encoding, expire_at);
                entry.set_stamp(stamp);
                Keyspace::touch_written(entry, was_over, access);
            })?;
            keyspace.find(key, hash).map(Entry::stamp)
        })?;
        debug_assert_eq!(after, Some(stamp));
        let merge_state = self.merge_state.as_mut()?;
        let entry = self.databases.get(database.index())?.as_deref()?;
        let after = merge_state.sums(database, entry.find(key, hash), true);
        merge_state.change_tree(database, key, before, after);
        Some(Merged::New)
    }

    pub(crate) fn take(
        &mut self,
        database: DatabaseId,
        key: &[u8],
        hash: u64,
    ) -> Option<(Entry, bool)> {
        let live = self.change(database, |keyspace, _| keyspace.remove(key, hash));
        if let Some(entry) = live.flatten() {
            return Some((entry, true));
        }
        let entry = self.change_beside(database, |remembered| remembered.remove(key, hash))?;
        Some((entry, false))
    }

    fn change_beside<R>(
        &mut self,
        database: DatabaseId,
        change: impl FnOnce(&mut Keyspace) -> R,
    ) -> R {
        let seed = self.seed;
        let merge_state = self
            .merge_state
            .get_or_insert_with(|| Box::new(MergeState::new(seed)));
        let before = merge_state
            .get(database)
            .map_or(0, |b| b.remembered.allocated_bytes());
        let remembered = &mut merge_state.get_mut(database).remembered;
        let result = change(remembered);
        self.allocated_bytes = self.allocated_bytes + remembered.allocated_bytes() - before;
        result
    }

    pub(crate) fn put_back(
        &mut self,
        database: DatabaseId,
        key: &[u8],
        hash: u64,
        state: KeyState,
        before: Sums,
    ) {
        let context = self.context(database);
        let after = state.sums(context);
        let is_thinned = state.has_hidden_elements();
        match state.into_entry(key, context) {
            Some((entry, true)) => {
                self.change(database, |keyspace, _| keyspace.insert(hash, entry));
            }
            Some((entry, false)) => {
                self.change_beside(database, |remembered| remembered.insert(hash, entry));
            }
            None => {}
        }
        if let Some(merge_state) = &mut self.merge_state {
            if is_thinned {
                let thinned = &mut merge_state.get_mut(database).thinned;
                if !thinned.contains(key) {
                    thinned.insert(key.into());
                }
            }
            merge_state.change_tree(database, key, before, after);
        }
    }

    /// Rolls back merged changes of a key.
    pub(crate) fn undo_merge(&mut self, database: DatabaseId, key: &[u8], before: KeyBefore) {
        let hash = self.hash(key);
        let changed = self.take(database, key, hash);
        let Some(merge_state) = &mut self.merge_state else {
            return;
        };
        let (entry, is_live) = changed.map_or((None, false), |(entry, live)| (Some(entry), live));
        let now = match &entry {
            Some(entry) => merge_state.sums(database, Some(entry), is_live),
            None => Sums::default(),
        };
        let (old, was_live) = match (&before.live, &before.remembered) {
            (Some(entry), _) => (Some(entry), true),
            (None, entry) => (entry.as_ref(), false),
        };
        let then = match old {
            Some(entry) => merge_state.sums(database, Some(entry), was_live),
            None => Sums::default(),
        };
        merge_state.change_tree(database, key, now, then);
        if let Some(entry) = before.live {
            self.change(database, |keyspace, _| keyspace.insert(hash, entry));
        }
        if let Some(entry) = before.remembered {
            self.change_beside(database, |remembered| remembered.insert(hash, entry));
        }
    }

    /// Rolls back merged changes of elements.
    pub(crate) fn undo_merged_elements(
        &mut self,
        database: DatabaseId,
        key: &[u8],
        before: ElementsBefore,
    ) {
        let hash = self.hash(key);
        let Some((entry, is_live)) = self.take(database, key, hash) else {
            debug_assert!(false, "what has elements is known");
            return;
        };
        let mut state = KeyState::of(entry, is_live);
        let sums = state.sums(self.context(database));
        state.put_back(before);
        self.put_back(database, key, hash, state, sums);
    }

    fn merge_clear(&mut self, database: DatabaseId, stamp: Stamp, latest: Version) -> Merged {
        self.propagate_database(database);
        let Some(merge_state) = &mut self.merge_state else {
            return Merged::Known;
        };
        let floor = merge_state.context(database).floor;
        if stamp == floor {
            return Merged::Known;
        }
        if stamp < floor {
            return Merged::Superseded;
        }
        let mut all = Vec::new();
        let total = merge_state.allocated_bytes();
        let remembered = merge_state.clear(database, stamp);
        self.allocated_bytes = self.allocated_bytes + merge_state.allocated_bytes() - total;
        let live = self.take_keyspace(database);
        if latest < stamp.version {
            // No change is newer than the `Clear`.
            self.garbage.push(Garbage::Keyspace(Box::new(remembered)));
            self.garbage.extend(live.map(Garbage::Keyspace));
            return Merged::New;
        }
        all.extend(remembered.into_entries().map(|entry| (entry, false)));
        if let Some(live) = live {
            all.extend(live.into_entries().map(|entry| (entry, true)));
        }
        self.make_keyspace(database);
        let context = self.context(database);
        let mut winner = None;
        for (entry, is_live) in all {
            let key = entry.key().to_vec();
            let highest = entry.stamp();
            let mut state = KeyState::of(entry, is_live);
            state.normalize(context);
            let hash = self.hash(&key);
            if state.sums(context).live != 0 {
                winner = winner.max(Some(highest));
            }
            self.put_back(database, &key, hash, state, Sums::default());
        }
        match winner {
            Some(winner) if winner > stamp => Merged::Superseded,
            _ => Merged::New,
        }
    }

    /// If a key is absent only because it expired, returns the version before which everything known of it is gone. A
    /// write that depends on earlier contents has to emit an [`Effect::Anew`] with this version first. This also
    /// applies if only the expiry is left.
    pub fn lapsed(&self, database: DatabaseId, key: &[u8], now_ms: u64) -> Option<Version> {
        let (entry, is_live) = self.known(database, key)?;
        let items = self
            .merge_state
            .as_ref()?
            .sums(database, Some(entry), false);
        let expiry = entry.metadata().and_then(|metadata| metadata.expiry);
        let is_over = expiry.is_some_and(|(_, at)| at.is_some_and(|at| at < now_ms));
        let is_lapsed = !is_live && (items.live != 0 || is_over);
        is_lapsed.then(|| latest_of(entry).successor())
    }

    /// Returns the GC watermark if a key is absent and nothing from before the watermark is known of it. A write that
    /// depends on earlier contents has to emit an [`Effect::Anew`] with this version first.
    pub fn begins_anew(&self, database: DatabaseId, key: &[u8]) -> Option<Version> {
        let watermark = self.gc_watermark();
        let is_new = match self.known(database, key) {
            Some((entry, is_live)) => !is_live && began_anew(entry),
            None => true,
        };
        (is_new && watermark > Version::ZERO).then_some(watermark)
    }

    /// Returns the effect with which an incarnation adds `delta` to a counter.
    pub fn next_count<'k>(
        &self,
        database: DatabaseId,
        key: &'k [u8],
        incarnation: Incarnation,
        delta: i64,
    ) -> Effect<'k> {
        let known = self.known(database, key);
        let (base, total) = next_part(known, incarnation, delta, self.context(database));
        Effect::Count {
            key,
            base,
            total,
            delta,
        }
    }

    /// Returns the effect with which an incarnation adds `delta` to a counter in a hash field.
    pub fn next_field_count<'k>(
        &self,
        database: DatabaseId,
        key: &'k [u8],
        field: &'k [u8],
        incarnation: Incarnation,
        delta: i64,
    ) -> Effect<'k> {
        let known = self.known(database, key);
        let (base, total) =
            next_field_part(known, field, incarnation, delta, self.context(database));
        Effect::HashCount {
            key,
            field,
            base,
            total,
            delta,
        }
    }

    /// Sets the access bits of a live key.
    pub fn set_access(&mut self, database: DatabaseId, key: &[u8], access: u32) {
        let hash = self.hash(key);
        self.change(database, |keyspace, _| {
            keyspace.convert(key, hash, |entry| entry.set_access(access))
        });
    }

    /// Drops all data, after the partition has moved to other nodes.
    pub fn clear_all(&mut self) {
        self.break_tap();
        for database in self.databases() {
            let keyspace = self.take_keyspace(database);
            self.garbage.extend(keyspace.map(Garbage::Keyspace));
        }
        if let Some(old) = self.merge_state.take() {
            self.allocated_bytes -= old.allocated_bytes();
            self.merge_state = Some(Box::new(MergeState::new(self.seed)));
        }
        self.swaps += 1;
    }
}
