//! Recent requests that have changed a linearizable partition, recorded so that none is executed twice if the node that
//! executed it dies before it answers.
//!
//! This follows RIFL (Lee et al., "Implementing Linearizability at Large Scale and Low Latency", SOSP 2015): the change
//! and its reply are kept together, here under the lock of the partition, and the origin of an operation tells which of
//! its operations can be forgotten.

use std::collections::VecDeque;
use std::sync::Arc;

use coterie_protocol::internal::request_id::CLIENT_ORIGIN;
use coterie_protocol::{DatabaseId, Incarnation, Version};
use smallvec::SmallVec;

use crate::effect::{Effect, OperationId, OperationKind, encode_database};
use crate::linearizable::intents::Intents;
use crate::linearizable::replies::{Dictionary, LargeReplies, LargeReply, REPLY_BYTES_MAX};

/// Maximum memory for the operations of a partition, in bytes. Those of native clients, which stay for seconds, may fill it.
const BYTES_MAX: usize = 4 << 20;
/// How many times more room the large replies of nodes get. Those are kept only while their clients wait, and can move to disk.
const NODE_ALLOWANCE: usize = 64;
/// Size of the replies that are encoded together. The encoded table is sent and saved at once.
const ENCODED_BYTES_MAX: usize = 64 << 20;
/// Size of the largest reply that needs no allocation.
const INLINE_REPLY_BYTES: usize = 16;
/// Size of the largest reply that is not among the [`LargeReplies`].
const SMALL_REPLY_BYTES: usize = 128;
/// Memory of an operation besides its key and reply, in bytes.
const ENTRY_BYTES: usize = size_of::<Operation>();
/// Number of operations for which an origin without any keeps memory.
const SPARE_ENTRIES: usize = 16;

/// What this node knows of an operation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Known {
    /// Its effects are part of the state. `None` if the reply is not kept.
    Done(Option<Box<[u8]>>),
    /// It is not recorded.
    Unknown,
    /// It may have been recorded, but was forgotten.
    Forgotten,
}

struct Operation {
    number: u64,
    database: DatabaseId,
    version: Version,
    key: SmallVec<u8, 24>,
    reply: Reply,
}

enum Reply {
    Missing,
    Small(SmallVec<u8, INLINE_REPLY_BYTES>),
    /// With the bytes that it counts for.
    Large(Box<LargeReply>, u32),
}

impl Reply {
    /// Adds a reply to the large ones. Whatever its size, it leaves room for others in its partition.
    fn large(all: &Arc<LargeReplies>, id: OperationId, settled: u64, reply: Vec<u8>) -> Self {
        let bytes = reply.len().min(REPLY_BYTES_MAX);
        let counted = match id.origin.0 & CLIENT_ORIGIN {
            0 => SMALL_REPLY_BYTES.max(bytes / NODE_ALLOWANCE),
            _ => bytes,
        };
        Reply::Large(Box::new(all.add(id, settled, reply)), counted as u32)
    }

    fn bytes(&self) -> usize {
        match self {
            Reply::Missing => 0,
            Reply::Small(reply) => reply.len(),
            Reply::Large(_, counted) => *counted as usize,
        }
    }

    fn get(&self) -> Option<Box<[u8]>> {
        match self {
            Reply::Missing => None,
            Reply::Small(reply) => Some(reply[..].into()),
            Reply::Large(reply, _) => Some(reply.get()?[..].into()),
        }
    }
}

impl Operation {
    fn bytes(&self) -> usize {
        ENTRY_BYTES + self.key.len() + self.reply.bytes()
    }
}

/// The operations of one node's clients.
struct Origin {
    incarnation: Incarnation,
    /// The number below which they are forgotten.
    floor: u64,
    /// By number, in which order they nearly always come.
    kept: VecDeque<Operation>,
}

impl Origin {
    fn place_of(&self, number: u64) -> Result<usize, usize> {
        if self.kept.back().is_none_or(|last| last.number < number) {
            return Err(self.kept.len());
        }
        self.kept
            .binary_search_by_key(&number, |found| found.number)
    }

    /// Forgets the operations below a number. Returns their bytes.
    fn forget_before(&mut self, number: u64) -> usize {
        if number <= self.floor {
            return 0;
        }
        self.floor = number;
        let count = self.kept.partition_point(|found| found.number < number);
        let bytes = self.kept.drain(..count).map(|found| found.bytes()).sum();
        if self.kept.is_empty() {
            self.kept.shrink_to(SPARE_ENTRIES);
        }
        bytes
    }
}

/// Table of recent operations.
#[derive(Default)]
pub(crate) struct Operations {
    origins: Vec<Origin>,
    bytes: usize,
    /// Distributed transactions, which are stored and sent together with the operations.
    pub intents: Intents,
    /// The strings to which the next reply may refer.
    pub dictionary: Dictionary,
}

impl Operations {
    /// Returns what is known of an operation.
    pub fn find(&self, id: OperationId) -> Known {
        let Some(origin) = self.origins.iter().find(|it| it.incarnation == id.origin) else {
            return Known::Unknown;
        };
        match origin.place_of(id.number) {
            Ok(at) => Known::Done(origin.kept[at].reply.get()),
            Err(_) if id.number < origin.floor => Known::Forgotten,
            Err(_) => Known::Unknown,
        }
    }

    fn all(&self) -> impl Iterator<Item = (&Origin, &Operation)> {
        self.origins
            .iter()
            .flat_map(|origin| origin.kept.iter().map(move |found| (origin, found)))
    }

    /// Records an operation that was executed at `version`. Effects other than [`Effect::Operation`] are ignored.
    pub fn note(
        &mut self,
        database: DatabaseId,
        effect: &Effect<'_>,
        version: Version,
        large: &Arc<LargeReplies>,
    ) {
        if self.intents.note(effect) {
            return;
        }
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
        let dictionary = std::mem::take(&mut self.dictionary);
        let known = self
            .origins
            .iter()
            .position(|it| it.incarnation == id.origin);
        let index = known.unwrap_or_else(|| {
            self.origins.push(Origin {
                incarnation: id.origin,
                floor: 0,
                kept: VecDeque::new(),
            });
            self.origins.len() - 1
        });
        let origin = &mut self.origins[index];
        self.bytes -= origin.forget_before(settled);
        if id.number < origin.floor {
            return;
        }
        let (place, reply) = (origin.place_of(id.number), dictionary.decode(reply));
        // A checkpoint has the replies that a replay over its later values can't rebuild.
        if place.is_ok() && reply.is_none() {
            return;
        }
        let operation = Operation {
            number: id.number,
            database,
            version,
            key: SmallVec::from(key),
            reply: match reply.filter(|it| !it.is_empty()) {
                None => Reply::Missing,
                Some(reply) if reply.len() <= SMALL_REPLY_BYTES => {
                    Reply::Small(SmallVec::from(&*reply))
                }
                Some(reply) => Reply::large(large, id, settled, reply.into_owned()),
            },
        };
        self.bytes += operation.bytes();
        match place {
            Ok(at) => self.bytes -= std::mem::replace(&mut origin.kept[at], operation).bytes(),
            Err(at) => origin.kept.insert(at, operation),
        }
        self.make_room();
    }

    /// Drops the oldest replies if replies take most of the memory, and returns whether they did. Unlike a higher floor,
    /// that refuses no request that a later one has overtaken.
    fn drop_replies(&mut self) -> bool {
        let all = self.origins.iter_mut().flat_map(|origin| &mut origin.kept);
        let mut large = Vec::from_iter(all.filter(|it| it.reply.bytes() > INLINE_REPLY_BYTES));
        if large.iter().map(|it| it.reply.bytes()).sum::<usize>() <= BYTES_MAX / 2 {
            return false;
        }
        large.sort_by_key(|it| it.version);
        for operation in large {
            if self.bytes <= BYTES_MAX / 4 * 3 {
                break;
            }
            self.bytes -= std::mem::replace(&mut operation.reply, Reply::Missing).bytes();
        }
        self.bytes <= BYTES_MAX
    }

    /// Forgets the older half if the operations take too much memory. Origins that ask for those get
    /// [`Known::Forgotten`].
    fn make_room(&mut self) {
        if self.bytes <= BYTES_MAX || self.drop_replies() {
            return;
        }
        let mut versions: Vec<Version> = self.all().map(|(_, found)| found.version).collect();
        let middle = versions.len() / 2;
        let middle = *versions.select_nth_unstable(middle).1;
        // All that came with a snapshot transfer have the same version. If those stayed, every write would search in vain.
        let has_newer = versions.iter().any(|version| *version > middle);
        let is_old = |version: Version| version < middle || has_newer && version == middle;
        for origin in &mut self.origins {
            if let Some(last) = origin.kept.iter().rfind(|found| is_old(found.version)) {
                self.bytes -= origin.forget_before(last.number.saturating_add(1));
            }
        }
    }

    /// Appends all recorded operations as effects, and which ones are forgotten.
    pub(crate) fn encode_all(&self, out: &mut Vec<u8>) {
        self.encode_since(Version::ZERO, out);
        self.encode_floors(out);
        self.intents.encode_all(out);
    }

    /// Appends the operations from a version on.
    pub(crate) fn encode_since(&self, first: Version, out: &mut Vec<u8>) {
        let (mut last, mut room) = (DatabaseId::DEFAULT, ENCODED_BYTES_MAX);
        for (origin, found) in self.all().filter(|(_, it)| it.version >= first) {
            if found.database != last {
                encode_database(found.database, out);
                last = found.database;
            }
            let reply = match &found.reply {
                Reply::Large(reply, _) if reply.length > room => None,
                reply => reply.get(),
            };
            let reply = reply.unwrap_or_default();
            room = room.saturating_sub(reply.len());
            let effect = Effect::Operation {
                key: &found.key,
                id: OperationId {
                    origin: origin.incarnation,
                    number: found.number,
                },
                settled: origin.floor,
                kind: OperationKind::default(),
                reply: &reply,
            };
            effect.encode(out);
        }
    }

    fn encode_floors(&self, out: &mut Vec<u8>) {
        // An origin may have no operation left that tells its floor. One below the floor does, and is not recorded itself.
        // Its key only has to be of this partition.
        let keys = self.all().map(|(_, found)| &found.key);
        let Some(key) = keys.min_by_key(|key| key.len()) else {
            return;
        };
        for origin in self.origins.iter().filter(|origin| origin.floor > 0) {
            let effect = Effect::Operation {
                key,
                id: OperationId {
                    origin: origin.incarnation,
                    number: 0,
                },
                settled: origin.floor,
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
    use crate::effect::Effects;

    const KEY: &[u8] = b"key";

    fn id(origin: u16, number: u64) -> OperationId {
        OperationId {
            origin: Incarnation(origin),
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
        operations.note(
            DatabaseId(0),
            &effect,
            Version::from_bits(at),
            &Arc::default(),
        );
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
        // A snapshot transfer may bring it once more.
        note(&mut operations, id(1, 5), 0, b"r", 13);
        assert_eq!(operations.find(id(1, 5)), Known::Forgotten);
    }

    #[test]
    fn memory_is_bounded_and_what_did_not_fit_is_not_taken_for_undone() {
        let mut operations = Operations::default();
        let reply = vec![b'x'; 1000];
        for number in 0..40_000 {
            note(
                &mut operations,
                id(CLIENT_ORIGIN, number),
                0,
                &reply,
                number + 1,
            );
            assert!(operations.bytes <= BYTES_MAX);
        }
        assert_eq!(operations.find(id(CLIENT_ORIGIN, 0)), Known::Forgotten);
        assert!(matches!(
            operations.find(id(CLIENT_ORIGIN, 39_999)),
            Known::Done(Some(_))
        ));
        let kept: usize = operations.all().map(|(_, found)| found.bytes()).sum();
        assert_eq!(kept, operations.bytes);
    }

    #[test]
    fn memory_is_bounded_if_most_operations_have_one_version() {
        let mut operations = Operations::default();
        for number in 0..70_000 {
            note(&mut operations, id(1, number), 0, b"r", number.max(40_000));
            assert!(operations.bytes <= BYTES_MAX);
        }
        assert_eq!(operations.find(id(1, 40_000)), Known::Forgotten);
        assert!(matches!(
            operations.find(id(1, 40_001)),
            Known::Done(Some(_))
        ));
    }

    #[test]
    fn large_replies_do_not_fence_an_earlier_request() {
        let (mut operations, reply) = (Operations::default(), vec![b'x'; 100_000]);
        for number in 1..=100 {
            note(
                &mut operations,
                id(CLIENT_ORIGIN, number),
                0,
                &reply,
                number,
            );
            assert!(operations.bytes <= BYTES_MAX);
        }
        assert_eq!(operations.find(id(CLIENT_ORIGIN, 0)), Known::Unknown);
        assert_eq!(operations.find(id(CLIENT_ORIGIN, 1)), Known::Done(None));
        assert!(matches!(
            operations.find(id(CLIENT_ORIGIN, 100)),
            Known::Done(Some(_))
        ));
    }

    #[test]
    fn the_large_replies_of_a_node_stay_until_it_has_them() {
        let (mut operations, reply) = (Operations::default(), vec![b'x'; BYTES_MAX + 1]);
        (1..=3).for_each(|number| note(&mut operations, id(1, number), 0, &reply, number));
        assert!(operations.find(id(1, 1)) == Known::Done(Some(reply.into())));
    }

    proptest! {
        /// After a snapshot transfer, a replica knows the same operations as the leader.
        #[test]
        fn replicas_know_the_same_operations(
            steps in prop::collection::vec((1u16..4, 0u64..20, 0u64..10, 1u64..100), 0..40),
        ) {
            let mut leader = Operations::default();
            for (origin, number, settled, at) in steps {
                note(&mut leader, id(origin, number), settled, b"r", at);
            }
            let mut encoded = Vec::new();
            leader.encode_all(&mut encoded);
            let mut replica = Operations::default();
            for effect in Effects::new(DatabaseId::DEFAULT, &encoded) {
                let (database, effect) = effect.unwrap();
                replica.note(database, &effect, Version::from_bits(100), &Arc::default());
            }
            prop_assert_eq!(replica.all().count(), leader.all().count());
            for (origin, found) in leader.all() {
                let id = id(origin.incarnation.0, found.number);
                prop_assert_eq!(replica.find(id), leader.find(id));
            }
        }
    }
}
