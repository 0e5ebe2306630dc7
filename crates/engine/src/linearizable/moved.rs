//! Lets an in-sync follower move an entry as its leader has, instead of building the logged value beside it.

use std::collections::BTreeMap;

use coterie_protocol::DatabaseId;
use coterie_store::effect::{Effects, MovedFrom};
use coterie_store::{Entry, Partition, PartitionGuard, Store};

use crate::linearizable::group::Part;

/// The entries that one record moves between partitions.
#[derive(Default)]
pub(crate) struct Moved<'r>(BTreeMap<(DatabaseId, &'r [u8]), Entry>);

impl<'r> Moved<'r> {
    /// Takes them out before any section is applied, as far as both partitions are going to take theirs.
    pub fn take_all(store: &Store, parts: &[Part<'r>], guards: &mut [PartitionGuard<'_>]) -> Self {
        let mut moved = Moved::default();
        for (target, part) in parts.iter().enumerate().filter(|it| it.1.checked.has_moves) {
            let takes = |guard: &PartitionGuard<'_>| {
                guard
                    .replica()
                    .is_some_and(|it| it.would_take(part.change.from, part.change.end))
            };
            let mut effects = Effects::new(part.change.database, part.effects);
            while effects.next().is_some() {
                if let Some(from) = effects.moved_from()
                    && let Ok(source) =
                        guards.binary_search_by_key(&store.partition_of(from.key), |it| it.id())
                    && source != target
                    && takes(&guards[source])
                    && takes(&guards[target])
                    && let Some(entry) = take_from(&mut guards[source], from)
                {
                    PartitionGuard::account_move(guards, (source, target), entry.allocated_bytes());
                    moved.0.insert((from.database, from.key), entry);
                }
            }
        }
        moved
    }

    /// Returns one of them, or else takes the entry out of the partition that gets it.
    #[cold]
    pub fn take(&mut self, partition: &mut Partition, from: MovedFrom<'r>) -> Option<Entry> {
        (self.0.remove(&(from.database, from.key))).or_else(|| take_from(partition, from))
    }
}

fn take_from(partition: &mut Partition, from: MovedFrom<'_>) -> Option<Entry> {
    partition
        .entry(from.database, from.key)
        .filter(|it| it.is_in_memory())?;
    partition.take_to_move(from.database, from.key)
}
