//! Changes of keys and of whole databases.

use coterie_disk::wal::NoRoom;
use coterie_protocol::{DatabaseId, Request, Stamp, Version};
use coterie_store::effect::{Effect, Kind, StringEncoding};
use coterie_store::element_effect;
use coterie_store::partition::tap;
use smallvec::SmallVec;

use super::Transaction;
use super::record::Undo;

/// Number of effects that [`Transaction::apply_each`] has in memory.
const AT_ONCE: usize = 256;

impl Transaction<'_> {
    /// Ensures that the log has room for changes of this many bytes in total. Called before the first change by
    /// commands whose changes are larger than their arguments, such as copying a value.
    pub fn reserve(&mut self, bytes: usize) -> Result<(), NoRoom> {
        debug_assert!(self.may_change());
        let bytes = self.payload.len() + bytes + self.later_bytes;
        if bytes > self.room {
            self.engine.log.room(bytes)?;
            self.room = bytes;
        }
        Ok(())
    }

    /// Returns whether [`Effect::BlockSet`] and [`Effect::RangeDelete`] may be applied: they can't be merged.
    pub fn takes_bulk(&self) -> bool {
        !self.is_eventually_consistent()
    }

    /// Returns whether an effect on one key may [name another](Effect::copied_key) in place of its value.
    pub fn can_copy(&self, from: &[u8], to: &[u8]) -> bool {
        let store = &self.engine.store;
        store.partition_of(from) == store.partition_of(to)
            // Consumers of changes may not have the other key.
            && !self.engine.keeps_changes()
            && !self.is_tentative
            && !self.is_eventually_consistent()
    }

    /// Prepares the locked partitions for new keys; see `Partition::expect_keys`.
    pub fn expect_keys(&mut self, database: DatabaseId, coming: usize, announced: usize) {
        (self.guards.iter_mut()).for_each(|guard| guard.expect_keys(database, coming, announced));
    }

    /// Applies a change to a key.
    #[inline]
    pub fn apply(&mut self, database: DatabaseId, effect: &Effect<'_>) {
        self.apply_all(database, std::slice::from_ref(effect));
    }

    /// Applies a change to a key that consists of several effects.
    pub fn apply_all(&mut self, database: DatabaseId, effects: &[Effect<'_>]) {
        self.apply_counting(database, effects);
    }

    /// Like [`Transaction::apply_all`], for so many effects that they should not be in memory all at once.
    pub fn apply_each<'e>(
        &mut self,
        database: DatabaseId,
        mut effects: impl Iterator<Item = Effect<'e>>,
    ) {
        // Without a rollback, or in an eventually consistent database, a change is made in one piece.
        let is_whole = self.undo.is_none() || self.is_eventually_consistent();
        let at_once = if is_whole { usize::MAX } else { AT_ONCE };
        let mut part: Vec<_> = effects.by_ref().take(at_once).collect();
        self.apply_all(database, &part);
        let index = part
            .first()
            .and_then(Effect::key)
            .map(|key| self.guard(key));
        while let Some(index) = index.filter(|_| part.len() == at_once) {
            part.clear();
            part.extend(effects.by_ref().take(at_once));
            self.change_all(index, database, &part);
        }
    }

    /// Like [`Transaction::apply_all`]. Returns how many [`Effect::ElementSet`]s have added an element; 0 where replicas
    /// merge.
    pub fn apply_counting(&mut self, database: DatabaseId, effects: &[Effect<'_>]) -> usize {
        debug_assert!(self.may_change(), "one change per single-key transaction");
        self.apply_another(database, effects)
    }

    /// The same for one of several changes that are each complete by themselves, so that none has to be rolled back.
    pub fn apply_another(&mut self, database: DatabaseId, effects: &[Effect<'_>]) -> usize {
        let is_plain = self.undo.is_none()
            && self.incarnation.is_none()
            && self.wanted.is_nothing()
            && self.sources.is_none();
        let ([effect], [_], true) = (effects, &self.guards[..], is_plain) else {
            return self.apply_any(database, effects);
        };
        // The usual change: one effect, with nothing to save, to merge or to report.
        debug_assert!(effect.key().is_some_and(|key| self.covers(key)));
        let version = self.record(database, effect);
        let (guard, access) = (&mut *self.guards[0], &self.moment.access);
        debug_assert!(version >= guard.version());
        if let Effect::ElementSet { .. } = effect {
            return guard.set_elements(database, effects, version, access);
        }
        guard.apply(database, effect, version, access);
        0
    }

    /// The same for edits in place of which Redis replicas get the request.
    #[inline]
    pub fn apply_verbatim(
        &mut self,
        database: DatabaseId,
        effects: &[Effect<'_>],
        request: Request<'_>,
    ) {
        let is_tapped = self.guards.iter().any(|it| it.is_tapped());
        let Some(key) = effects.first().filter(|_| is_tapped).and_then(Effect::key) else {
            self.apply_another(database, effects);
            return;
        };
        let index = self.guard(key);
        self.guards[index].begin_verbatim(database, key, &Vec::from_iter(request.iter()));
        self.apply_another(database, effects);
        self.guards[index].end_verbatim();
    }

    #[inline(never)]
    fn apply_any(&mut self, database: DatabaseId, effects: &[Effect<'_>]) -> usize {
        let Some(key) = effects.first().and_then(Effect::key) else {
            debug_assert!(false, "use apply_everywhere");
            return 0;
        };
        debug_assert!(effects.iter().all(|effect| effect.key() == Some(key)));
        let index = self.guard(key);
        let is_new = self.begin_change(database, key);
        if self.sources.is_some() {
            self.note_affected(database, key, effects);
        }
        let (mut added, bytes_before) = (0, self.guards[index].allocated_bytes());
        if let Some(incarnation) = self.incarnation {
            self.merge_all(index, database, effects, incarnation);
        } else {
            added = self.change_all(index, database, effects);
        }
        let bytes = self.guards[index].allocated_bytes();
        self.claim.added_bytes += bytes.saturating_sub(bytes_before);
        if is_new {
            self.note_new(database, key);
        }
        added
    }

    /// Begins a change of a key. Returns whether the key's creation has to be noted afterwards.
    #[inline]
    pub(super) fn begin_change(&mut self, database: DatabaseId, key: &[u8]) -> bool {
        self.has_whole_undo_image = false;
        !self.wanted.is_nothing() && self.note_effects(database, key)
    }

    /// Applies effects to a key of a linearizable database. All are recorded before the first is applied.
    pub(super) fn change_all(
        &mut self,
        index: usize,
        database: DatabaseId,
        effects: &[Effect<'_>],
    ) -> usize {
        let Some(first) = effects.first() else {
            return 0;
        };
        let recorded = self.record(database, first);
        let mut version = self.version_in(index, recorded);
        for effect in &effects[1..] {
            self.record(database, effect);
        }
        let (mut rest, mut added) = (effects, 0);
        while let Some(effect) = rest.first() {
            debug_assert!(
                version >= self.guards[index].version(),
                "versions of a partition never fall"
            );
            self.save_undo_image(index, database, effect, version);
            let (guard, access) = (&mut self.guards[index], &self.moment.access);
            let mut count = 1;
            if let Effect::ElementSet { kind, .. } = effect {
                let is_saved = self.undo.is_none() || self.has_whole_undo_image;
                while is_saved
                    && let Some(Effect::ElementSet { kind: next, .. }) = rest.get(count)
                    && next == kind
                    && version.successor().millis() == version.millis()
                {
                    (count, version) = (count + 1, version.successor());
                }
                added += guard.set_elements(database, &rest[..count], version, access);
            } else {
                guard.apply(database, effect, version, access);
            }
            (rest, version) = (&rest[count..], version.successor());
        }
        added
    }

    /// Saves what the next effect on a key changes, for a rollback, unless the current change has already saved the
    /// whole key.
    #[inline]
    pub(super) fn save_undo_image(
        &mut self,
        index: usize,
        database: DatabaseId,
        effect: &Effect<'_>,
        version: Version,
    ) {
        let Some(undo) = self.undo.as_mut().filter(|_| !self.has_whole_undo_image) else {
            return;
        };
        let before = self.guards[index].save_undo_image(database, effect, version);
        self.has_whole_undo_image = before.is_whole();
        undo.push(Undo::Key {
            guard: index,
            database,
            key: SmallVec::from(effect.key().unwrap_or_default()),
            before,
        });
    }

    /// Records the request that made the changes, an [`Effect::Operation`]. Only in a linearizable replica, after the request's
    /// last change.
    pub fn note_operation(&mut self, database: DatabaseId, operation: &Effect<'_>) {
        debug_assert!(!self.is_eventually_consistent());
        let Some(key) = operation.key() else { return };
        let index = self.guard(key);
        let recorded = self.record(database, operation);
        let version = self.version_in(index, recorded);
        self.guards[index].apply(database, operation, version, &self.moment.access);
    }

    /// Adds `delta` to the number in a key that the caller has looked up, and keeps its expiry. `new` is the result.
    pub fn count_until(
        &mut self,
        database: DatabaseId,
        key: &[u8],
        (delta, new): (i64, i64),
        expire_at: Option<u64>,
    ) {
        if self.is_eventually_consistent() {
            // Base and total are determined by the merge.
            let (base, total) = (Stamp::ZERO, 0);
            return self.apply(
                database,
                &Effect::Count {
                    key,
                    base,
                    total,
                    delta,
                },
            );
        }
        let mut digits = itoa::Buffer::new();
        let put = Effect::Put {
            key,
            value: digits.format(new).as_bytes(),
            encoding: StringEncoding::Int,
            expire_at,
        };
        self.apply(database, &put);
    }

    /// Adds `delta` to the number in a field of a hash. `new` is the result.
    pub fn count_field(
        &mut self,
        database: DatabaseId,
        key: &[u8],
        field: &[u8],
        delta: i64,
        new: i64,
    ) {
        if self.is_eventually_consistent() {
            let (base, total) = (Stamp::ZERO, 0);
            return self.apply(
                database,
                &Effect::HashCount {
                    key,
                    field,
                    base,
                    total,
                    delta,
                },
            );
        }
        let mut digits = itoa::Buffer::new();
        let value = digits.format(new).as_bytes();
        let expire_at = self.field_expiry(database, key, field);
        let set = element_effect(Kind::Hash, key, (field, value, expire_at));
        self.apply(database, &set);
    }

    /// Clears a database in the locked partitions (`FLUSHDB`).
    pub fn clear(&mut self, database: DatabaseId) {
        let version = self.record(database, &Effect::Clear);
        self.note_cleared();
        if self.covers_everything()
            && self.guards.iter().all(|guard| guard.is_tapped())
            && self.incarnation.is_none()
        {
            tap::propagate_to_all(&mut self.guards, database, &Effect::Clear);
        } else {
            (self.guards.iter_mut()).for_each(|guard| guard.propagate_database(database));
        }
        for index in 0..self.guards.len() {
            let (version, guard) = (self.version_in(index, version), &mut self.guards[index]);
            if let Some(incarnation) = self.incarnation {
                debug_assert!(self.undo.is_none(), "refused in a cluster");
                let stamp = Stamp::new(version, incarnation);
                guard.merge(database, &Effect::Clear, stamp, &self.moment.access);
                continue;
            }
            if let Some(undo) = &mut self.undo
                && let Some(before) = guard.take_keyspace(database)
            {
                undo.push(Undo::Clear {
                    guard: index,
                    database,
                    before,
                });
            }
            guard.apply(database, &Effect::Clear, version, &self.moment.access);
        }
    }

    /// Applies a change to a whole database, in a transaction that locks every partition.
    pub fn apply_everywhere(&mut self, database: DatabaseId, effect: &Effect<'_>) {
        debug_assert!(self.covers_everything());
        if let Effect::Clear = effect {
            return self.clear(database);
        }
        if self.is_eventually_consistent() {
            debug_assert!(false, "refused in a cluster");
            return;
        }
        if let (Some(undo), Effect::Swap { with }) = (&mut self.undo, effect) {
            undo.push(Undo::Swap(database, *with));
        }
        let version = self.record(database, effect);
        tap::propagate_to_all(&mut self.guards, database, effect);
        for index in 0..self.guards.len() {
            let version = self.version_in(index, version);
            self.guards[index].apply(database, effect, version, &self.moment.access);
        }
    }
}
