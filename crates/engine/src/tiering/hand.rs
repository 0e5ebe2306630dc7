//! The clock hand of spilling. It crosses all tables at once, so that each stretch of a round is a fair sample of the keys.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use coterie_protocol::{DatabaseId, PartitionId};
use coterie_store::{ConsistencyMode, Entry, POSITION_BITS, Store};

use super::sweep::{Found, Lock, select_slice};

/// The usual number of keys in a slice of a large table.
const SLICE_KEYS: usize = 256;

/// The next slice of a table.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Cursor {
    /// The position plus a part of a slice's width, which spreads the tables with a single slice over the round.
    due: u64,
    position: u64,
    partition: PartitionId,
    database: DatabaseId,
}

#[derive(Default)]
pub(super) struct Hand(BinaryHeap<Reverse<Cursor>>);

impl Hand {
    /// Appends those keys of the next slice for which `select` returns something. Returns `false` if that ends a round.
    pub fn advance<T>(
        &mut self,
        (store, lock): (&Store, Lock<'_, '_>),
        found: &mut Vec<(Found, T)>,
        mut select: impl FnMut(&Entry, ConsistencyMode) -> Option<T>,
    ) -> bool {
        if self.0.is_empty() {
            self.begin_round(store, lock);
        }
        if let Some(Reverse(at)) = self.0.pop()
            && let Some(mut partition) = lock(at.partition)
        {
            let mode = partition.mode_of(at.database);
            partition.show(mode);
            let place = (at.partition, at.database, at.position);
            if let Some(keyspace) = partition.keyspace(at.database)
                && let Some(position) = select_slice(keyspace, place, found, |it| select(it, mode))
            {
                let due = at.due + (position - at.position);
                self.0.push(Reverse(Cursor {
                    due,
                    position,
                    ..at
                }));
            }
        }
        !self.0.is_empty()
    }

    fn begin_round(&mut self, store: &Store, lock: Lock<'_, '_>) {
        let partitions = u64::from(store.layout().count());
        for mut guard in store.ids().filter_map(lock) {
            for mode in guard.consistency_modes() {
                guard.show(mode);
                self.0.extend(guard.databases().filter_map(|database| {
                    let slices = guard.keyspace(database)?.len().div_ceil(SLICE_KEYS);
                    let width = (1u64 << POSITION_BITS).checked_div(slices as u64)?;
                    Some(Reverse(Cursor {
                        due: width * u64::from(guard.id().0) / partitions,
                        position: 0,
                        partition: guard.id(),
                        database,
                    }))
                }));
            }
        }
    }
}
