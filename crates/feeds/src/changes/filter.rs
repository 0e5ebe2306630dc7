//! Encodes a consumer's items, without the effects that are outside its scope or on keys that its snapshot still lacks.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use coterie_consensus::Position;
use coterie_protocol::{DatabaseId, PartitionId, Version};
use coterie_store::Store;
use coterie_store::effect::{Effect, Effects, Timing, encode_database, encode_expiry, is_expiry};

use super::{Copied, Cursor, Item, Mark, Scope, Section};

/// A `SWAPDB` would bring in keys that the consumer has not got.
pub(super) struct Swapped;

pub(super) struct Filter {
    /// Named keys leave it as they are copied.
    pub scope: Scope,
    /// The consumer's progress after the encoded items.
    pub cursor: Cursor,
    /// For each partition, the last change that was left out, unless a later one is encoded.
    skipped: BTreeMap<PartitionId, (Position, Version)>,
    items: Vec<u8>,
    kept: Vec<u8>,
}

impl Filter {
    pub fn new(scope: Scope, cursor: Cursor) -> Filter {
        Filter {
            scope,
            cursor,
            skipped: BTreeMap::new(),
            items: Vec::new(),
            kept: Vec::new(),
        }
    }

    /// Returns the size of the encoded items.
    pub fn bytes(&self) -> usize {
        self.items.len()
    }

    /// Adds the sections of a transaction that the consumer lacks. After an error, only [`Filter::take`] may follow.
    pub fn transaction<'a>(
        &mut self,
        store: &Store,
        sections: impl Iterator<Item = Section<'a>>,
    ) -> Result<(), Swapped> {
        let start = self.items.len();
        for mut section in sections {
            // Consumers are told what has expired, so they need no time.
            section.effects = Timing::split(section.effects).1;
            let Section {
                partition,
                position,
                mut effects,
                ..
            } = section;
            let Some(progress) = self
                .cursor
                .get(partition)
                .filter(|it| it.position < position)
            else {
                continue;
            };
            if progress.snapshot.is_some() || !self.scope.is_everything() {
                if let Err(error) = self.select(store, &section, progress.snapshot) {
                    self.items.truncate(start);
                    self.skipped.clear();
                    return Err(error);
                }
                if self.kept.is_empty() {
                    self.skip(partition, position, section.version);
                    continue;
                }
                effects = &self.kept;
            }
            let previous = progress.position;
            Section {
                previous,
                effects,
                ..section
            }
            .encode(self.items.len() > start, &mut self.items);
            self.cursor.change(partition, |it| it.position = position);
        }
        Ok(())
    }

    /// Leaves the wanted effects of a section in `kept`.
    fn select(
        &mut self,
        store: &Store,
        section: &Section<'_>,
        copied: Option<Copied>,
    ) -> Result<(), Swapped> {
        let (scope, mut last) = (&self.scope, section.database);
        let named = scope.named.get(&section.partition);
        self.kept.clear();
        for (database, effect) in Effects::new(section.database, section.effects).flatten() {
            let has = |key: &[u8]| {
                scope.keys.contains(key) && is_copied(store, copied, named, (database, key))
            };
            let is_wanted = match effect {
                Effect::Operation { .. } => scope.is_replica,
                Effect::Swap { with }
                    if !scope.has_database(database) && !scope.has_database(with) =>
                {
                    false
                }
                Effect::Swap { .. } if scope.database.is_some() || copied.is_some() => {
                    return Err(Swapped);
                }
                _ => scope.has_database(database) && effect.key().is_none_or(has),
            };
            if !is_wanted {
                continue;
            }
            if self.kept.is_empty() && is_expiry(section.effects) {
                encode_expiry(section.version, &mut self.kept);
            }
            if std::mem::replace(&mut last, database) != database {
                encode_database(database, &mut self.kept);
            }
            effect.encode(&mut self.kept);
        }
        Ok(())
    }

    /// Returns the partitions that need a snapshot after [`Swapped`].
    pub fn swapped(&self) -> Vec<PartitionId> {
        let all = self.cursor.iter();
        let affected = all.filter(|(_, it)| self.scope.database.is_some() || it.snapshot.is_some());
        affected.map(|(partition, _)| partition).collect()
    }

    /// Notes that a partition has nothing more for the consumer up to a position.
    pub fn skip(&mut self, partition: PartitionId, position: Position, version: Version) {
        if self.cursor.get(partition).is_some() {
            self.skipped.insert(partition, (position, version));
        }
    }

    /// Adds values of eventually consistent databases, in a partition that is complete.
    pub fn eventual(&mut self, store: &Store, partition: PartitionId, mark: Mark, effects: &[u8]) {
        let section = Section {
            partition,
            previous: Position::ZERO,
            position: Position::ZERO,
            version: Version::ZERO,
            database: DatabaseId::DEFAULT,
            effects,
        };
        // These databases can't be swapped.
        let _ = self.select(store, &section, None);
        let item = Item::Eventual {
            partition,
            mark,
            effects: &self.kept,
        };
        item.encode(&mut self.items);
        self.cursor.advance(&item);
    }

    /// Adds an item other than a transaction.
    pub fn item(&mut self, item: &Item<'_>) {
        // A consumer that resumes must not get a skipped change to a key that it has been sent since.
        self.flush_skipped();
        item.encode(&mut self.items);
        self.cursor.advance(item);
    }

    /// Moves each partition past its skipped changes, with one empty section.
    fn flush_skipped(&mut self) {
        for (partition, (position, version)) in std::mem::take(&mut self.skipped) {
            let previous = self.cursor.get(partition).map(|it| it.position);
            if let Some(previous) = previous.filter(|it| *it < position) {
                let database = DatabaseId::DEFAULT;
                let section = Section {
                    partition,
                    previous,
                    position,
                    version,
                    database,
                    effects: &[],
                };
                section.encode(false, &mut self.items);
                self.cursor.change(partition, |it| it.position = position);
            }
        }
    }

    /// Takes the encoded items.
    pub fn take(&mut self) -> Bytes {
        self.flush_skipped();
        self.kept = Vec::new();
        std::mem::take(&mut self.items).into()
    }
}

fn is_copied(
    store: &Store,
    copied: Option<Copied>,
    named: Option<&BTreeSet<(DatabaseId, Vec<u8>)>>,
    (database, key): (DatabaseId, &[u8]),
) -> bool {
    match (copied, named) {
        (None, _) => true,
        (Some(_), Some(named)) => !named.contains(&(database, key.to_vec())),
        (Some(copied), None) => (database, store.place_of(key)) < copied.next,
    }
}
