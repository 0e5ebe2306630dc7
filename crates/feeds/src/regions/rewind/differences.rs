//! The names of the keys in which two regions may differ, in bounded memory (S6, S8).

use std::collections::{BTreeMap, BTreeSet};

use coterie_protocol::{DatabaseId, PartitionId, Partitions};
use coterie_store::effect::Effects;
use coterie_store::linearizable::divergence::{DIVERGED_BYTES_MAX, DivergedKeys};

use super::counted;
use crate::changes::{Batch, ChangesError, Cursor, Item};

/// Reasons to copy a whole partition.
const NO_HISTORY: &str = "the change log does not have the point of the promotion";
const FLUSHED: &str = "a database was flushed or swapped";
const TOO_MANY: &str = "too many keys have changed";

pub(super) struct Differences {
    /// The partitions that can be rewound, with their keys and the memory of those.
    partitions: BTreeMap<PartitionId, (DivergedKeys, usize)>,
    /// Memory that is left for names, in bytes.
    budget: usize,
    /// The number of partitions that were given up, by reason.
    whole: BTreeMap<&'static str, usize>,
}

impl Differences {
    pub fn new(partitions: impl Iterator<Item = PartitionId>) -> Self {
        Differences {
            partitions: partitions.map(|it| (it, Default::default())).collect(),
            budget: DIVERGED_BYTES_MAX,
            whole: BTreeMap::new(),
        }
    }

    /// Returns the number of partitions that can be rewound.
    pub fn len(&self) -> usize {
        self.partitions.len()
    }

    pub fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// Returns a cursor that has its partitions from one cursor, and the rest from another.
    pub fn select(&self, own: &Cursor, rest: &Cursor) -> Cursor {
        let mut cursor = rest.clone();
        for &partition in self.partitions.keys() {
            cursor.set(
                partition,
                own.get(partition)
                    .filter(|_| own.history() == rest.history()),
            );
        }
        cursor
    }

    pub(crate) fn add_batch(&mut self, batch: &Batch) -> Result<(), ChangesError> {
        for item in batch.items() {
            match item? {
                Item::Transaction(sections) => sections
                    .iter()
                    .for_each(|it| self.add(it.partition, it.database, it.effects)),
                Item::Eventual {
                    partition, effects, ..
                } => self.add(partition, DatabaseId::DEFAULT, effects),
                Item::Reset { partition, .. } => self.give_up(partition, NO_HISTORY),
                Item::Snapshot { .. } | Item::SnapshotEnd { .. } => {}
            }
        }
        Ok(())
    }

    fn add(&mut self, partition: PartitionId, database: DatabaseId, effects: &[u8]) {
        let Some((keys, bytes)) = self.partitions.get_mut(&partition) else {
            return;
        };
        let before = self.budget;
        let is_added = keys
            .add((database, effects), |_| true, &mut self.budget)
            .is_some();
        *bytes += before - self.budget;
        if !is_added {
            let is_flushed = Effects::new(database, effects)
                .flatten()
                .any(|(_, it)| it.key().is_none());
            self.give_up(partition, if is_flushed { FLUSHED } else { TOO_MANY });
        }
    }

    fn give_up(&mut self, partition: PartitionId, reason: &'static str) {
        if let Some((_, bytes)) = self.partitions.remove(&partition) {
            self.budget += bytes;
            *self.whole.entry(reason).or_default() += 1;
        }
    }

    /// Returns a sentence for each reason why partitions can't be rewound.
    pub(crate) fn explanations(&self) -> impl Iterator<Item = String> {
        self.whole.iter().map(|(reason, count)| {
            format!(
                "{} must be copied whole, because {reason}.",
                counted(*count, "partition")
            )
        })
    }

    /// Encodes the cursor of the promotion in the new primary's history, then each partition with its keys as deletions.
    pub fn encode(&self, origin: &Cursor) -> Vec<u8> {
        let encoded = postcard::to_vec(origin).and_then(|out| {
            self.partitions
                .iter()
                .try_fold(out, |out, (partition, (keys, _))| {
                    postcard::serialize_with_flavor(&(partition, keys.deletions()), out)
                })
        });
        encoded.expect("plain data can be encoded")
    }

    pub fn decode(bytes: &[u8], layout: Partitions) -> Result<(Self, Cursor), ChangesError> {
        let malformed = |_| ChangesError::Malformed;
        let (origin, mut rest) = postcard::take_from_bytes(bytes).map_err(malformed)?;
        let mut differences = Differences::new(std::iter::empty());
        while !rest.is_empty() {
            let ((partition, deletions), after) =
                postcard::take_from_bytes::<(PartitionId, &[u8])>(rest).map_err(malformed)?;
            let is_valid = Effects::new(DatabaseId::DEFAULT, deletions).all(|effect| {
                let key = effect.ok().and_then(|(_, it)| it.key());
                key.is_some_and(|key| layout.partition_of_key(key) == partition)
            });
            if !is_valid || partition.0 >= layout.count() {
                return Err(ChangesError::Malformed);
            }
            differences.partitions.entry(partition).or_default();
            differences.add(partition, DatabaseId::DEFAULT, deletions);
            rest = after;
        }
        Ok((differences, origin))
    }

    pub(crate) fn into_names(self) -> BTreeMap<PartitionId, BTreeSet<(DatabaseId, Vec<u8>)>> {
        let all = self.partitions.into_iter();
        all.map(|(partition, (keys, _))| (partition, keys.into_names().collect()))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use coterie_store::effect::Effect;
    use proptest::prelude::*;

    use super::*;

    fn add(differences: &mut Differences, partition: u16, key: &[u8]) {
        let mut effects = Vec::new();
        Effect::Delete { key }.encode(&mut effects);
        differences.add(PartitionId(partition), DatabaseId(3), &effects);
    }

    #[test]
    fn a_partition_with_too_many_keys_leaves_its_memory_to_the_others() {
        let mut differences = Differences::new((0..2).map(PartitionId));
        differences.budget = 2500;
        for (partition, byte) in [(0, 1), (0, 2), (0, 3), (0, 4), (1, 5), (1, 5), (1, 6)] {
            add(&mut differences, partition, &[byte; 1000]);
        }
        assert!(
            differences
                .explanations()
                .eq(["1 partition must be copied whole, because too many keys have changed."])
        );
        let keys = BTreeSet::from([5, 6].map(|byte| (DatabaseId(3), vec![byte; 1000])));
        assert_eq!(
            differences.into_names(),
            BTreeMap::from([(PartitionId(1), keys)])
        );
    }

    #[test]
    fn a_request_is_refused_if_it_is_truncated_or_for_other_partitions() {
        let (layout, origin) = (Partitions::new(2).unwrap(), Cursor::new(7, 2));
        let mut sent = Differences::new((0..2).map(PartitionId));
        add(&mut sent, layout.partition_of_key(b"key").0, b"key");
        let bytes = sent.encode(&origin);
        let (received, cursor) = Differences::decode(&bytes, layout).unwrap();
        assert_eq!((received.into_names(), cursor), (sent.into_names(), origin));

        assert!(Differences::decode(&bytes[..bytes.len() - 1], layout).is_err());
        for count in [1, 256] {
            assert!(Differences::decode(&bytes, Partitions::new(count).unwrap()).is_err());
        }
    }

    proptest! {
        #[test]
        fn fuzz_differences(rest in crate::changes::fuzzing::bytes()) {
            let mut bytes = Differences::new(std::iter::empty()).encode(&Cursor::new(1, 1));
            bytes.extend(rest);
            let _ = Differences::decode(&bytes, Partitions::new(1).unwrap());
        }
    }
}
