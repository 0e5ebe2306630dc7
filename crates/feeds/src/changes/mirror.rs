//! A consumer for tests: it applies items to a store of its own, and panics if they break a rule of the feed.

use std::collections::BTreeSet;

use coterie_consensus::Position;
use coterie_executor::node::Node;
use coterie_protocol::{DatabaseId, PartitionId, Version};
use coterie_store::effect::{Effect, Effects};
use coterie_store::{AccessClock, Checksum, Store};

use super::{Batch, Cursor, Item, Scope, Start, start};

pub struct Mirror {
    store: Store,
    pub cursor: Cursor,
    /// Number of resets that have dropped keys.
    pub resets: usize,
    /// The records of grouped terms so far.
    grouped: BTreeSet<Position>,
}

impl Mirror {
    pub fn new(node: &Node) -> Mirror {
        let source = node.engine.store();
        Mirror {
            store: Store::new(source.layout(), source.databases(), 1),
            cursor: start::empty(node),
            resets: 0,
            grouped: BTreeSet::new(),
        }
    }

    /// Returns its cursor as a user would bring it back.
    pub fn start(&self) -> Start {
        Start::Token(self.cursor.token(0).to_string().parse().unwrap())
    }

    /// Applies a batch, after which its subscription has this cursor.
    pub fn apply(&mut self, batch: &Batch, cursor: &Cursor) {
        for item in batch.items().map(Result::unwrap) {
            match item {
                Item::Transaction(sections) => {
                    for it in sections.iter() {
                        let own = self.cursor.get(it.partition).unwrap().position;
                        // The token of a single server rounds positions up.
                        assert!(
                            own == it.previous || own.term.counter() == 0,
                            "a gap: {own:?}, {it:?}"
                        );
                        assert!(own < it.position, "a repetition: {it:?}");
                        self.write(it.partition, it.database, it.effects);
                    }
                    let grouped = sections
                        .iter()
                        .find(|it| it.position.term.is_grouped() && !it.effects.is_empty());
                    assert!(
                        grouped.is_none_or(|it| self.grouped.insert(it.position)),
                        "a split record: {grouped:?}"
                    );
                }
                Item::Reset {
                    partition,
                    keeps_keys: false,
                    ..
                } => {
                    self.store.lock(partition).empty();
                    self.resets += 1;
                }
                Item::Snapshot {
                    partition,
                    database,
                    effects,
                    ..
                } => self.write(partition, database, effects),
                Item::Eventual {
                    partition, effects, ..
                } => self.write(partition, DatabaseId::DEFAULT, effects),
                Item::Reset { .. } | Item::SnapshotEnd { .. } => {}
            }
            self.cursor.advance(&item);
        }
        self.cursor = cursor.clone();
    }

    /// Applies effects. Its time stands still, so keys expire only by the feed (C9).
    pub fn write(&self, partition: PartitionId, database: DatabaseId, effects: &[u8]) {
        let mut guard = self.store.lock(partition);
        for (database, effect) in Effects::new(database, effects).map(Result::unwrap) {
            if !matches!(effect, Effect::Operation { .. }) {
                let version = guard.adopt(Version::ZERO);
                guard.apply(database, &effect, version, &AccessClock::new(0, None));
            }
        }
    }

    pub fn contents(&self, partition: PartitionId) -> BTreeSet<String> {
        contents(&self.store, partition, &Scope::default())
    }

    /// Returns the keys of a partition in which it differs from a scope of a node's data.
    pub fn differences(&self, node: &Node, partition: PartitionId, scope: &Scope) -> Vec<String> {
        let own = self.contents(partition);
        let expected = contents(node.engine.store(), partition, scope);
        own.symmetric_difference(&expected).cloned().collect()
    }
}

/// Returns the keys of a partition, with checksums of their values.
pub fn contents(store: &Store, partition: PartitionId, scope: &Scope) -> BTreeSet<String> {
    let (guard, mut all) = (store.lock(partition), BTreeSet::new());
    for database in guard.databases().filter(|it| scope.has_database(*it)) {
        guard.scan_entries(database, 0, |entry| {
            if scope.keys.contains(entry.key()) {
                let checksum = Checksum::of_value(entry, 0).short();
                all.insert(format!(
                    "{} {} {checksum:x}",
                    database.0,
                    entry.key().escape_ascii()
                ));
            }
            false
        });
    }
    all
}
