//! The log record of a transaction's changes: how it is built, and appended or rolled back.

use std::hint::cold_path;

use bytes::Bytes;
use coterie_base::events::EventClasses;
use coterie_disk::wal::{LogOffset, RecordHeader};
use coterie_protocol::{DatabaseId, Version};
use coterie_store::effect::{Effect, Effects, StringEncoding, encode_database, encode_incarnation};
use coterie_store::partition::tap;
use coterie_store::{Expiry, Keyspace, UndoImage};
use smallvec::SmallVec;

use super::Transaction;
use super::moving::Move;
use crate::MANY;
use crate::notices::watch::Notice;
use crate::records::{COORDINATED, EFFECTS, effects_of};

/// Size of the scratch space, in bytes, that is kept after use.
const KEPT_BYTES: usize = 64 * 1024;
/// Size with which it begins. Growing to that would cost a small write more than its change.
const FIRST_BYTES: usize = 256;

/// How a change is rolled back.
pub(super) enum Undo {
    /// Restores the state of a key before a change.
    Key {
        guard: usize,
        database: DatabaseId,
        key: SmallVec<u8, 40>,
        before: UndoImage,
    },
    /// Restores the keys of a database that was cleared in one partition.
    Clear {
        guard: usize,
        database: DatabaseId,
        before: Box<Keyspace>,
    },
    /// Swaps two databases again, in every partition.
    Swap(DatabaseId, DatabaseId),
    /// Gives an entry back to its former key.
    Move(Box<Move>),
}

impl Transaction<'_> {
    /// Returns whether anything was changed so far.
    pub fn has_changes(&self) -> bool {
        !self.payload.is_empty()
    }

    /// Returns the size of the changes so far, in bytes.
    pub fn changed_bytes(&self) -> usize {
        self.payload.len() + self.large_value.as_ref().map_or(0, |value| value.len())
    }

    /// Makes room for changes of about this many bytes, which spares a long record the copies of a growing buffer.
    pub fn expect_bytes(&mut self, bytes: usize) {
        self.payload.reserve(bytes);
    }

    /// Sets a key to a long string. Neither the entry nor the record copies it, unless the database is eventually consistent or
    /// the change may be undone.
    pub fn put_large(
        &mut self,
        database: DatabaseId,
        key: &[u8],
        value: Bytes,
        expire_at: Option<u64>,
    ) {
        let put = |value| Effect::Put {
            key,
            value,
            encoding: StringEncoding::Raw,
            expire_at,
        };
        if self.is_eventually_consistent() || self.is_of_several() || self.has_sections() {
            return self.apply(database, &put(&value));
        }
        self.apply(database, &put(&[]));
        let index = self.guard(key);
        self.guards[index].adopt_value(database, key, value.clone());
        self.large_value = Some(Box::new(value));
    }

    /// Returns the bytes that have to follow the payload.
    #[inline(always)]
    fn take_large_value(&mut self) -> Option<Box<Bytes>> {
        let bytes = self.large_value.as_ref()?.len();
        cold_path();
        Effect::announce_value(self.payload, bytes);
        self.large_value.take()
    }

    /// Returns whether all changes so far are in this database.
    pub fn changes_only(&self, database: DatabaseId) -> bool {
        !self.mixed && (self.record_database == database || !self.has_changes())
    }

    /// Adds an effect to the record. Returns its version.
    pub(super) fn record(&mut self, database: DatabaseId, effect: &Effect<'_>) -> Version {
        self.begin_record(database);
        effect.encode(self.payload);
        self.take_version()
    }

    /// Returns the version of the record's next effect, and counts that effect.
    #[inline(always)]
    pub(super) fn take_version(&mut self) -> Version {
        let version = self.next;
        self.next = version.successor();
        version
    }

    /// Begins the record if necessary, and sets the database of the next effects.
    #[inline(always)]
    pub(super) fn begin_record(&mut self, database: DatabaseId) {
        if let Some(value) = self.take_large_value() {
            self.payload.extend_from_slice(&value);
        }
        if self.version == Version::ZERO {
            self.payload.reserve(FIRST_BYTES);
            if self.undo.is_some() {
                self.guards.iter_mut().for_each(|it| it.begin_journal());
            }
            let (now_ms, has_sections) = (self.moment.now_ms, self.has_sections());
            let guards = self.guards.iter_mut().map(|guard| match has_sections {
                // Followers learn the time only of the partitions that change.
                true => guard.next_version(now_ms),
                false => guard.clock().next(now_ms),
            });
            self.version = guards.max().unwrap_or(Version::ZERO);
            self.next = self.version;
            let timing = self.engine.timing(self.version, now_ms);
            for guard in &mut self.guards {
                // Each section has a version of its own, and so states its own time.
                let own =
                    has_sections.then(|| self.engine.timing(guard.next_version(now_ms), now_ms));
                guard.set_change_time(own.unwrap_or(timing).time_ms);
            }
            match self.incarnation {
                Some(incarnation) => encode_incarnation(incarnation, self.payload),
                None => self.stated_timing(timing).encode(self.payload),
            }
            self.record_database = database;
        } else if database != self.last_database {
            encode_database(database, self.payload);
            self.mixed = true;
        }
        self.last_database = database;
    }

    /// Appends the record to the log while the partitions are still locked. Returns the end of the record; `None` if
    /// nothing was changed.
    #[inline]
    pub fn commit(mut self) -> Option<LogOffset> {
        self.commit_in_place()
    }

    /// The same without a move. The transaction may only be dropped afterwards.
    #[inline]
    pub fn commit_in_place(&mut self) -> Option<LogOffset> {
        if self.undo.is_some() {
            self.keep_changes();
        }
        self.has_changes().then(|| self.append())
    }

    /// Publishes the journals, and discards what a rollback would need.
    #[inline(never)]
    fn keep_changes(&mut self) {
        assert!(!self.is_tentative, "tentative work is never committed");
        self.guards.iter_mut().for_each(|it| it.commit_journal());
        for change in self.undo.take().into_iter().flatten() {
            match change {
                Undo::Key { guard, before, .. } => self.guards[guard].discard(before),
                Undo::Clear { guard, before, .. } => self.guards[guard].discard_keyspace(before),
                Undo::Swap(..) | Undo::Move(_) => {}
            }
        }
    }

    /// Rolls a change back.
    fn undo(&mut self, change: Undo) {
        match change {
            Undo::Key {
                guard,
                database,
                key,
                before,
            } => self.guards[guard].undo(database, &key, before),
            Undo::Clear {
                guard,
                database,
                before,
            } => self.guards[guard].put_keyspace(database, before),
            Undo::Move(moved) => self.move_back(*moved),
            Undo::Swap(one, other) => self.guards.iter_mut().for_each(|it| it.swap(one, other)),
        }
    }

    /// Empties the scratch space, and releases most of a large one.
    fn give_payload_back(&mut self) {
        self.payload.clear();
        self.payload.shrink_to(KEPT_BYTES);
    }

    /// Logs the expiries that precede the record in one of its partitions, where it has this version.
    #[cold]
    pub(super) fn log_expiries(&mut self, index: usize, version: Version) {
        let mut expired = self.guards[index].take_unlogged(version);
        if self.covers_everything() {
            // Their databases need the numbers from before the record.
            let swaps =
                Effects::new(self.record_database, self.payload).filter_map(|it| match it {
                    Ok((database, Effect::Swap { with })) => Some((database, with)),
                    _ => None,
                });
            for (one, other) in Vec::from_iter(swaps).into_iter().rev() {
                expired.iter_mut().for_each(|it| it.swap(one, other));
            }
        }
        self.engine.log_expiries(
            &mut self.guards[index],
            (version, self.moment.now_ms),
            &expired,
        );
    }

    fn append(&mut self) -> LogOffset {
        let guards = match self.first_versions {
            None => 0..self.guards.len(),
            Some(_) => self.end_long_write(),
        };
        let partition = match &self.guards[guards.clone()] {
            [only] => only.id(),
            _ => MANY,
        };
        let header = RecordHeader {
            version: self.version,
            partition,
            database: self.record_database,
            kind: match self.incarnation {
                Some(_) => COORDINATED,
                None => EFFECTS,
            },
        };
        if let Some((_, effects)) = effects_of(header.kind, self.payload) {
            self.engine
                .waited_keys
                .changed(self.record_database, effects);
        }
        if partition == MANY && self.has_sections() {
            let end = self.append_sections();
            self.give_payload_back();
            return end;
        }
        for index in guards.clone() {
            if self.guards[index].has_unlogged() {
                self.log_expiries(index, self.version);
            }
        }
        let large = self.take_large_value();
        let offset = self.engine.log.append_parts(
            header,
            [self.payload, large.as_ref().map_or(&[], |value| value)],
        );
        for guard in &mut self.guards[guards] {
            guard.reach_time(self.moment.now_ms);
            if guard.is_linearizable_replica() {
                let kept = (partition != MANY && large.is_none()).then_some(&self.payload[..]);
                self.engine.wrote(guard, header, offset, kept);
            }
        }
        self.give_payload_back();
        offset
    }
}

impl Drop for Transaction<'_> {
    #[inline]
    fn drop(&mut self) {
        let is_over = self.undo.is_none() && !self.has_changes();
        let is_quiet = self.wanted.is_nothing() && self.notices.is_empty();
        if !(is_over && is_quiet && matches!(&self.guards[..], [only] if !only.has_garbage())) {
            self.wind_up();
        }
    }
}

impl Transaction<'_> {
    /// Rolls back what can be rolled back. Returns the expiries whose notices it has dropped, latest first.
    pub(super) fn undo_all(&mut self) -> Vec<Expiry> {
        let Some(undo) = self.undo.take() else {
            return Vec::new();
        };
        undo.into_iter().rev().for_each(|change| self.undo(change));
        self.give_payload_back();
        self.version = Version::ZERO;

        self.note_departed();
        let mut outcomes = Vec::from_iter(self.guards.iter_mut().map(|it| it.roll_back_journal()));
        let (mut details, mut undone) = (std::mem::take(&mut self.expiries), Vec::new());
        // Only misses and some expiries remain true. A journal has the last expiries of its partition.
        for mut notice in std::mem::take(&mut self.notices).into_iter().rev() {
            match &mut notice {
                Notice::Event { class, .. } if *class == EventClasses::MISS => {}
                Notice::Expired {
                    database,
                    key,
                    what,
                    ..
                } => {
                    let detail = details.pop().unwrap_or_default();
                    let outcome = outcomes[self.search_guard(key)].pop();
                    let Some(within) = outcome.unwrap_or(Some(*database)) else {
                        undone.push((*database, std::mem::take(key), *what, detail));
                        continue;
                    };
                    *database = within;
                    self.expiries.push(detail);
                }
                _ => continue,
            }
            self.notices.push(notice);
        }
        self.notices.reverse();
        self.expiries.reverse();
        undone
    }

    /// Rolls back or logs what was not committed, and passes garbage and notices on.
    #[inline(never)]
    fn wind_up(&mut self) {
        self.undo_all();
        // A single change that was applied but not committed is complete: memory and log must agree on it.
        if self.has_changes() {
            self.append();
        }
        if self.guards.len() > 1 && self.guards.iter().any(|guard| guard.is_tapped()) {
            tap::send_together(&mut self.guards);
        }
        for guard in self.guards.iter_mut().filter(|guard| guard.has_garbage()) {
            self.engine.reclaimer.free(guard.take_garbage());
        }
        if !self.wanted.is_nothing() || !self.notices.is_empty() {
            // Still locked, so that notices have the order of the changes.
            self.send_notices();
            self.guards.clear();
            self.engine.notify_expired();
        }
    }
}
