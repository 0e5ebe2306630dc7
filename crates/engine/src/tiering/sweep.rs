//! Visits all entries of a store, with a partition locked for only one slice of them at a time.

use coterie_protocol::{DatabaseId, PartitionId};
use coterie_store::{ConsistencyMode, Entry, Keyspace, PartitionGuard, Store};
use smallvec::SmallVec;

/// A way to lock a partition, or to pass it over.
pub(super) type Lock<'l, 's> = &'l dyn Fn(PartitionId) -> Option<PartitionGuard<'s>>;

/// A key that a sweep has found.
pub(super) struct Found {
    pub partition: PartitionId,
    pub database: DatabaseId,
    pub key: SmallVec<u8, 32>,
}

/// The position of a sweep. It can repeat keys, and miss those that `SWAPDB` moves,
/// so nothing but speed may depend on its completeness.
#[derive(Clone, Copy, Default)]
pub(super) struct Sweep {
    partition: u16,
    database: u32,
    position: u64,
    /// Whether a partition was passed over, or keys that a long command holds.
    pub has_skipped: bool,
}

impl Sweep {
    pub(crate) fn from_partition(id: PartitionId) -> Self {
        Sweep {
            partition: id.0,
            ..Sweep::default()
        }
    }

    /// Returns the partition of the next slice; `None` at the end.
    pub fn partition(&self, store: &Store) -> Option<PartitionId> {
        (self.partition < store.layout().count()).then_some(PartitionId(self.partition))
    }

    /// Appends those keys of the next slice for which `select` returns something. Returns `false` at the end.
    pub fn next<T>(
        &mut self,
        data: (&Store, Lock<'_, '_>),
        found: &mut Vec<(Found, T)>,
        mut select: impl FnMut(&Entry) -> Option<T>,
    ) -> bool {
        self.next_with_mode(data, found, |entry, _| select(entry))
    }

    /// The same, but `select` also learns the key's consistency mode.
    pub(crate) fn next_with_mode<T>(
        &mut self,
        (store, lock): (&Store, Lock<'_, '_>),
        found: &mut Vec<(Found, T)>,
        mut select: impl FnMut(&Entry, ConsistencyMode) -> Option<T>,
    ) -> bool {
        let Some(id) = self.partition(store) else {
            return false;
        };
        let mut partition = lock(id);
        self.has_skipped |= partition.as_ref().is_none_or(|it| !it.is_whole());
        while let Some(partition) = &mut partition
            && self.database < store.databases()
        {
            let database = DatabaseId(self.database as u16);
            let mode = partition.mode_of(database);
            partition.show(mode);
            let Some(keyspace) = partition.keyspace(database).filter(|it| !it.is_empty()) else {
                (self.database, self.position) = (self.database + 1, 0);
                continue;
            };
            let select = |entry: &Entry| select(entry, mode);
            let next = select_slice(keyspace, (id, database, self.position), found, select);
            self.position = next.unwrap_or(0);
            self.database += u32::from(next.is_none());
            return true;
        }
        (self.partition, self.database, self.position) = (id.0 + 1, 0, 0);
        true
    }
}

/// Appends the selected keys of the slice at a position. Returns the position of the next slice; `None` at the end.
pub(super) fn select_slice<T>(
    keyspace: &Keyspace,
    (partition, database, position): (PartitionId, DatabaseId, u64),
    found: &mut Vec<(Found, T)>,
    mut select: impl FnMut(&Entry) -> Option<T>,
) -> Option<u64> {
    keyspace.scan_segment(position, |entry| {
        if let Some(selected) = select(entry) {
            let key = entry.key().into();
            found.push((
                Found {
                    partition,
                    database,
                    key,
                },
                selected,
            ));
        }
    })
}
