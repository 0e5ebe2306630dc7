//! Recent requests that have changed an ordered partition, recorded so that none is executed twice if the node that
//! executed it dies before it answers.
//!
//! This follows RIFL (Lee et al., "Implementing Linearizability at Large Scale and Low Latency", SOSP 2015): the change
//! and its reply are kept together, here under the lock of the partition, and the origin of an operation tells which of
//! its operations can be forgotten.

use std::collections::BTreeMap;

use coterie_protocol::{Actor, DatabaseId, Version};

use crate::store::effect::{Effect, OperationId, OperationKind, encode_database};

/// Maximum memory for the operations of a partition, in bytes. Operations in progress hardly ever need more.
const BYTES_MAX: usize = 1 << 20;
/// Memory of an operation besides its key and reply, in bytes.
const ENTRY_BYTES: usize = 96;

/// What this node knows of an operation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Known {
    /// Its effects are part of the state. `None` if the reply was too large to be kept.
    Done(Option<Box<[u8]>>),
    /// It is not recorded.
    Unknown,
    /// It may have been recorded, but was forgotten.
    Forgotten,
}

struct Operation {
    database: DatabaseId,
    key: Box<[u8]>,
    version: Version,
    reply: Box<[u8]>,
}

impl Operation {
    fn bytes(&self) -> usize {
        ENTRY_BYTES + self.key.len() + self.reply.len()
    }
}

/// Table of recent operations.
#[derive(Default)]
pub(super) struct Operations {
    all: BTreeMap<OperationId, Operation>,
    bytes: usize,
    /// For each origin, the number below which its operations are forgotten.
    forgotten: BTreeMap<Actor, u64>,
}

impl Operations {
    /// Returns what is known of an operation.
    pub fn find(&self, id: OperationId) -> Known {
        match self.all.get(&id) {
            Some(found) if found.reply.is_empty() => Known::Done(None),
            Some(found) => Known::Done(Some(found.reply.clone())),
            None if id.number < self.floor(id.origin) => Known::Forgotten,
            None => Known::Unknown,
        }
    }

    fn floor(&self, origin: Actor) -> u64 {
        self.forgotten.get(&origin).copied().unwrap_or(0)
    }

    /// Records an operation that was executed at `version`. Effects other than [`Effect::Operation`] are ignored.
    pub fn note(&mut self, database: DatabaseId, effect: &Effect<'_>, version: Version) {
        let Effect::Operation {
            key,
            id,
            settled,
            reply,
            ..
        } = *effect
        else {
            return;
        };
        self.forget_before(id.origin, settled);
        if id.number < self.floor(id.origin) {
            return;
        }
        let operation = Operation {
            database,
            key: key.into(),
            version,
            reply: reply.into(),
        };
        self.bytes += operation.bytes();
        if let Some(old) = self.all.insert(id, operation) {
            self.bytes -= old.bytes();
        }
        self.make_room();
    }

    fn forget_before(&mut self, origin: Actor, number: u64) {
        let floor = self.forgotten.entry(origin).or_insert(0);
        if number <= *floor {
            return;
        }
        *floor = number;
        let id = |number| OperationId { origin, number };
        while let Some((&first, _)) = self.all.range(id(0)..id(number)).next() {
            self.remove(first);
        }
    }

    fn remove(&mut self, id: OperationId) {
        if let Some(old) = self.all.remove(&id) {
            self.bytes -= old.bytes();
        }
    }

    /// Forgets the older half if the operations take too much memory. Origins that ask for those get
    /// [`Known::Forgotten`].
    fn make_room(&mut self) {
        if self.bytes <= BYTES_MAX {
            return;
        }
        let mut versions: Vec<Version> = self.all.values().map(|found| found.version).collect();
        let middle = versions.len() / 2;
        let middle = *versions.select_nth_unstable(middle).1;
        let old = self.all.iter().filter(|(_, found)| found.version < middle);
        let old: Vec<OperationId> = old.map(|(id, _)| *id).collect();
        for id in old {
            self.remove(id);
            let floor = self.forgotten.entry(id.origin).or_insert(0);
            *floor = (*floor).max(id.number + 1);
        }
    }

    /// Appends all recorded operations as effects, and which ones are forgotten.
    pub fn encode_all(&self, out: &mut Vec<u8>) {
        let mut last = DatabaseId::DEFAULT;
        for (id, found) in &self.all {
            if found.database != last {
                encode_database(found.database, out);
                last = found.database;
            }
            let effect = Effect::Operation {
                key: &found.key,
                id: *id,
                settled: self.floor(id.origin),
                kind: OperationKind::default(),
                reply: &found.reply,
            };
            effect.encode(out);
        }
        // An origin may have no operation left that tells its floor. One below the floor does, and is not recorded itself.
        // Its key only has to be of this partition.
        let keys = self.all.values().map(|found| &found.key);
        let Some(key) = keys.min_by_key(|key| key.len()) else {
            return;
        };
        for (&origin, &settled) in self.forgotten.iter().filter(|(_, floor)| **floor > 0) {
            let effect = Effect::Operation {
                key,
                id: OperationId { origin, number: 0 },
                settled,
                kind: OperationKind::default(),
                reply: &[],
            };
            effect.encode(out);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::store::effect::Effects;

    const KEY: &[u8] = b"key";

    fn id(origin: u16, number: u64) -> OperationId {
        OperationId {
            origin: Actor(origin),
            number,
        }
    }

    fn note(operations: &mut Operations, id: OperationId, settled: u64, reply: &[u8], at: u64) {
        let effect = Effect::Operation {
            key: KEY,
            id,
            settled,
            kind: OperationKind::default(),
            reply,
        };
        operations.note(DatabaseId(0), &effect, Version::from_bits(at));
    }

    fn done() -> Known {
        Known::Done(Some(b"r".as_slice().into()))
    }

    #[test]
    fn what_is_settled_is_forgotten_and_stays_so() {
        let mut operations = Operations::default();
        note(&mut operations, id(1, 5), 0, b"r", 10);
        note(&mut operations, id(2, 5), 0, b"r", 11);
        assert_eq!(operations.find(id(1, 5)), done());
        assert_eq!(operations.find(id(1, 6)), Known::Unknown);
        note(&mut operations, id(1, 8), 7, b"r", 12);
        assert_eq!(operations.find(id(1, 5)), Known::Forgotten);
        assert_eq!(operations.find(id(1, 6)), Known::Forgotten);
        assert_eq!(operations.find(id(1, 7)), Known::Unknown);
        assert_eq!(operations.find(id(2, 5)), done());
        // With a copy that is filled, it may come once more.
        note(&mut operations, id(1, 5), 0, b"r", 13);
        assert_eq!(operations.find(id(1, 5)), Known::Forgotten);
    }

    #[test]
    fn memory_is_bounded_and_what_did_not_fit_is_not_taken_for_undone() {
        let mut operations = Operations::default();
        let reply = vec![b'x'; 1000];
        for number in 0..2000 {
            note(&mut operations, id(1, number), 0, &reply, number + 1);
            assert!(operations.bytes <= BYTES_MAX);
        }
        assert_eq!(operations.find(id(1, 0)), Known::Forgotten);
        assert!(matches!(operations.find(id(1, 1999)), Known::Done(Some(_))));
        let kept: usize = operations.all.values().map(Operation::bytes).sum();
        assert_eq!(kept, operations.bytes);
    }

    proptest! {
        /// A copy that is filled knows the same operations as the leader.
        #[test]
        fn copies_know_the_same_operations(
            steps in prop::collection::vec((1u16..4, 0u64..20, 0u64..10, 1u64..100), 0..40),
        ) {
            let mut leader = Operations::default();
            for (origin, number, settled, at) in steps {
                note(&mut leader, id(origin, number), settled, b"r", at);
            }
            let mut encoded = Vec::new();
            leader.encode_all(&mut encoded);
            let mut copy = Operations::default();
            for effect in Effects::new(DatabaseId::DEFAULT, &encoded) {
                let (database, effect) = effect.unwrap();
                copy.note(database, &effect, Version::from_bits(100));
            }
            prop_assert_eq!(copy.all.len(), leader.all.len());
            for id in leader.all.keys() {
                prop_assert_eq!(copy.find(*id), leader.find(*id));
            }
        }
    }
}
