//! Moves a key's entry to another name or database, and logs either its former name or its value.

use coterie_base::working_memory::Consumer;
use coterie_protocol::{DatabaseId, Version};
use coterie_store::PartitionGuard;
use coterie_store::effect::{Effect, EncodedValue, MovedFrom, ValueEncoder};

use super::Transaction;
use super::record::Undo;

type Name<'k> = (DatabaseId, &'k [u8]);

/// A move to roll back.
pub(super) struct Move {
    from: (DatabaseId, Vec<u8>),
    to: (DatabaseId, Vec<u8>),
    /// The entry's version before it.
    version: Version,
}

impl Transaction<'_> {
    /// Returns an encoder for the most compact form that the database takes.
    pub fn value_encoder<'k>(&self, key: &'k [u8]) -> ValueEncoder<'k> {
        ValueEncoder::new(
            key,
            self.takes_bulk(),
            self.engine.working_memory().reservation(Consumer::Command),
        )
    }

    /// Returns whether [`Transaction::move_by_name`] may be used.
    pub fn can_move_by_name(&self, from: &[u8], to: &[u8]) -> bool {
        self.can_copy(from, to)
            // A walk would need the source, whose state may yet be rolled back.
            && !self.guards[self.guard(from)].is_walked()
            && !self.engine.is_sending_snapshot()
    }

    /// Returns whether [`Transaction::move_by_value`] may be used for an entry that is in memory.
    pub fn can_move_by_value(&self, to: &[u8]) -> bool {
        // A step may keep its own keys as working copies, so that its rollback could not move them back.
        !(self.is_eventually_consistent() || self.is_tentative && self.covers(to))
    }

    /// Moves an existing key within its partition, and logs only the names.
    pub fn move_by_name(&mut self, source @ (within, from): Name<'_>, to @ (_, key): Name<'_>) {
        let mut rename = Vec::with_capacity(Effect::encoded_bytes_max(key.len(), from.len()));
        Effect::Rename { key, within, from }.encode(&mut rename);
        self.move_entry(source, to, None, &[rename], 1);
    }

    /// Moves an existing key, and logs its value, which was encoded under the new name.
    pub fn move_by_value(&mut self, from: Name<'_>, to: Name<'_>, value: &EncodedValue) {
        let marker = MovedFrom {
            database: from.0,
            key: from.1,
            effects: value.count(),
        };
        let is_marked = self.is_clustered() && self.moves_everywhere(from);
        self.move_entry(
            from,
            to,
            is_marked.then_some(marker),
            value.parts(),
            value.count(),
        );
    }

    /// Returns whether no in-sync replica has to build the value of such a move beside its source.
    pub fn moves_everywhere(&self, from: Name<'_>) -> bool {
        !self.is_clustered() || !self.is_tentative && self.is_unchanged(from)
    }

    /// Returns whether a key is as the transaction has found it.
    fn is_unchanged(&self, (database, key): Name<'_>) -> bool {
        let has_swapped = || {
            self.undo
                .iter()
                .flatten()
                .any(|it| matches!(it, Undo::Swap(..)))
        };
        let partition = &self.guards[self.guard(key)];
        self.find(database, key)
            .is_some_and(|it| partition.precedes_journal(it.version()))
            && !(self.covers_everything() && has_swapped())
    }

    /// Logs `count` effects that give `to` the value of `from`, between deletions of both, and moves the entry instead of applying them.
    fn move_entry(
        &mut self,
        from: Name<'_>,
        to @ (database, key): Name<'_>,
        marker: Option<MovedFrom<'_>>,
        encoded: &[Vec<u8>],
        count: usize,
    ) {
        debug_assert!(self.is_of_several() && from != to);
        let (source, target) = (self.guard(from.1), self.guard(key));
        let is_new = self.begin_change(database, key);
        self.change_all(target, database, &[Effect::Delete { key }]);
        if let Some(marker) = marker {
            marker.encode(self.payload);
        }
        for part in encoded {
            self.payload.extend_from_slice(part);
        }
        let mut version = Version::ZERO;
        for _ in 0..count {
            let recorded = self.take_version();
            version = self.version_in(target, recorded);
            self.guards[target].clock().observe(version);
        }
        let entry = self.guards[source].take_to_move(from.0, from.1);
        let entry = entry.expect("the source exists");
        PartitionGuard::account_move(&mut self.guards, (source, target), entry.allocated_bytes());
        self.undo
            .get_or_insert_default()
            .push(Undo::Move(Box::new(Move {
                from: (from.0, from.1.to_vec()),
                to: (database, key.to_vec()),
                version: entry.version(),
            })));
        self.guards[target].put_moved(to, entry, version);
        if is_new {
            self.note_new(database, key);
        }
        self.apply(from.0, &Effect::Delete { key: from.1 });
    }

    pub(super) fn move_back(&mut self, Move { from, to, version }: Move) {
        let (source, target) = (self.guard(&from.1), self.guard(&to.1));
        if let Some(entry) = self.guards[target].detach(to.0, &to.1) {
            PartitionGuard::account_move(
                &mut self.guards,
                (target, source),
                entry.allocated_bytes(),
            );
            self.guards[source].put_as((from.0, &from.1), entry, version);
        }
    }
}
