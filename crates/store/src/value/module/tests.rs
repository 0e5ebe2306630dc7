//! Large module values, with a type whose edits must each be applied exactly once.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use coterie_protocol::{DatabaseId, PartitionId, Partitions, Version};
use coterie_types::chunks::{ChunkBytes, Chunks};
use coterie_types::codec::Reader;
use coterie_types::{Command, Event, RdbField, RdbPlace, Slices};

use super::*;
use crate::cold::testing::Disk;
use crate::effect::Effect;
use crate::partition::maintenance::Turn;
use crate::partition::tap::{Broken, Outlet, Payload, Propagated};
use crate::value::cold::ColdError;
use crate::{AccessClock, Checksum, Store};

const DATABASE: DatabaseId = DatabaseId::DEFAULT;
const PARTITION: PartitionId = PartitionId(0);
const TAG: Tag = Tag(31);
const KEY: &[u8] = b"k";
const PUSH: u8 = 1;
const LINK: u8 = 2;

#[derive(Clone, Default)]
struct Tape {
    items: Vec<u8>,
    chunks: Chunks,
    /// The derived state: how many items are linked.
    linked: Arc<AtomicUsize>,
}

struct TapeType;

impl DataType for TapeType {
    fn tag(&self) -> Tag {
        TAG
    }

    fn name(&self) -> &'static str {
        "test-tape"
    }

    fn decode(&self, bytes: &[u8]) -> Result<Arc<dyn Value>, Malformed> {
        Ok(Arc::new(Reader(bytes).complete(Tape::default())?))
    }

    fn rdb_version(&self) -> u16 {
        0
    }

    fn read_rdb(&self, _: u16, _: &[RdbField<'_>]) -> Result<Arc<dyn Value>, Malformed> {
        Err(Malformed)
    }

    fn describe(&self, _: Change<'_>) -> Result<Vec<Event>, Malformed> {
        Ok(Vec::new())
    }
}

impl Value for Tape {
    fn data_type(&self) -> &'static dyn DataType {
        &TapeType
    }

    fn allocated_bytes(&self) -> usize {
        self.items.len() + self.chunks.allocated_bytes()
    }

    fn encoded_bytes_max(&self) -> usize {
        1 << 10
    }

    fn encode_head(&self, _: &mut Vec<u8>) {}

    fn slices(&self) -> Slices {
        Box::new(self.items.clone().into_iter().map(|it| vec![PUSH, it]))
    }

    fn derived_slices(&self) -> Slices {
        Box::new((0..self.linked.load(Relaxed)).map(|it| vec![LINK, it as u8]))
    }

    fn chunks(&self) -> Option<&Chunks> {
        Some(&self.chunks)
    }

    fn chunks_mut(&mut self) -> Option<&mut Chunks> {
        Some(&mut self.chunks)
    }

    fn snapshot(&self) -> Arc<dyn Value> {
        Arc::new(self.clone())
    }

    fn apply(&mut self, edit: &[u8]) -> Result<(), Malformed> {
        match *edit {
            [Chunk::INSERT, ref rest @ ..] => self.chunks.insert(Chunk::decode(&mut Reader(rest))?),
            [PUSH, item] => self.items.push(item),
            [LINK, rank] if self.linked.fetch_add(1, Relaxed) == usize::from(rank) => {}
            _ => return Err(Malformed),
        }
        Ok(())
    }

    fn to_rdb(&self, _: RdbPlace<'_>) -> Vec<RdbField<'_>> {
        Vec::new()
    }

    fn commands_for(&self, _: &[u8]) -> Option<Vec<Command>> {
        None
    }

    fn needs_maintenance(&self) -> bool {
        self.linked.load(Relaxed) < self.items.len()
    }

    fn maintain(&self) {
        self.linked.fetch_add(1, Relaxed);
    }
}

fn store() -> Store {
    register(&TapeType);
    Store::new(Partitions::new(1).unwrap(), 2, 0)
}

fn apply(store: &Store, effect: Effect<'_>) {
    let mut partition = store.lock(PARTITION);
    let version = partition.version().successor();
    partition.apply(DATABASE, &effect, version, &AccessClock::new(0, None));
}

fn push(store: &Store) {
    apply(
        store,
        Effect::ModuleEdit {
            tag: TAG,
            key: KEY,
            edit: &[PUSH, 99],
        },
    );
}

fn create(store: &Store, key: &[u8], items: u8) {
    let mut tape = Tape {
        items: Vec::from_iter(0..items),
        ..Tape::default()
    };
    for first in 0..3 {
        let bytes = ChunkBytes::Resident([first as u8; 20].into());
        tape.chunks.insert(Chunk {
            first,
            last: first,
            count: 1,
            bytes,
        });
    }
    let value = &(&tape as &dyn Value).encoded();
    apply(
        store,
        Effect::ModulePut {
            tag: TAG,
            key,
            value,
            expire_at: Some(1 << 40),
        },
    );
}

fn entry(store: &Store) -> Entry {
    store
        .lock(PARTITION)
        .find(DATABASE, KEY, 0)
        .unwrap()
        .duplicate()
}

fn checksum(store: &Store) -> Result<Checksum, ColdError> {
    Checksum::try_of_value(&entry(store), 0)
}

fn steps(store: &Store) -> Vec<Vec<u8>> {
    let (mut transfer, mut all) = (
        entry(store).transfer(Derived::Included).unwrap(),
        vec![Vec::new()],
    );
    while transfer.encode_next(KEY, all.last_mut().unwrap()).unwrap() {
        all.push(Vec::new());
    }
    all
}

fn restore(store: &Store, steps: &[Vec<u8>]) {
    for step in steps {
        let restored = store.lock(PARTITION).restore(
            DATABASE,
            step,
            Version::ZERO,
            0,
            &AccessClock::new(0, None),
        );
        assert_eq!(restored, Ok(()));
    }
}

/// Returns the length of each value in the order of their turns.
fn maintain(store: &Store) -> Vec<usize> {
    let mut turns = Vec::new();
    while let Turn::Values(values) = store.next_maintenance() {
        for value in values {
            value.maintain();
            turns.push(value.downcast::<Tape>().unwrap().items.len());
        }
    }
    turns
}

#[test]
fn a_copy_is_replayed_over_a_checkpoint_from_any_of_its_moments() {
    let leader = store();
    create(&leader, KEY, 20);
    maintain(&leader);
    let log = steps(&leader);
    for saved in 1..=log.len() {
        let follower = store();
        restore(&follower, &log[..saved]);
        assert_eq!(entry(&follower).is_partial(), saved < log.len());
        assert_eq!(follower.unmaintained_keys(), 0);
        for replayed in 0..=saved {
            let recovered = store();
            restore(&recovered, &steps(&follower));
            restore(&recovered, &log[replayed..]);
            assert_eq!(
                checksum(&recovered),
                checksum(&leader),
                "{saved} {replayed}"
            );
        }
    }
}

/// With a lower version, recovery would apply the later edit again.
#[test]
fn replayed_parts_leave_the_version_of_a_finished_value() {
    let store = store();
    create(&store, KEY, 20);
    let log = steps(&store);
    push(&store);
    let before = (entry(&store).version(), checksum(&store));
    restore(&store, &log[1..]);
    assert_eq!((entry(&store).version(), checksum(&store)), before);
}

#[test]
fn cold_chunks_are_copied_moved_and_lost_one_by_one() {
    let (store, copy, disk) = (store(), store(), Arc::<Disk>::default());
    store.set_cold_source(disk.clone());
    create(&store, KEY, 1);
    let before = checksum(&store);
    let pages = Vec::from_iter(entry(&store).page_copies(0));
    let write = |it: usize| disk.append(KEY, &pages[it].encode());
    let install = |it: usize, address| {
        store
            .lock(PARTITION)
            .install_page(DATABASE, KEY, &pages[it], address)
    };
    let (first, last, moved) = (write(0), write(2), write(2));
    assert!(install(2, last) && install(0, first) && !install(2, moved));
    assert_eq!(
        Vec::from_iter(entry(&store).page_copies(0).map(|it| it.encode())),
        [[1; 20]]
    );
    assert!(store.lock(PARTITION).copy_value(DATABASE, KEY).is_none());

    let (snapshot, source) = (entry(&store), store.page_source().unwrap());
    assert!(store.lock(PARTITION).relocate(KEY, last, moved));
    assert!(source.live_bytes().contains_key(&last.file));
    drop(snapshot);
    assert!(!source.live_bytes().contains_key(&last.file));
    restore(&copy, &steps(&store));
    assert!(checksum(&copy) == before && checksum(&store) == before);
    assert_eq!(source.loaded_bytes(), 0);

    assert!(store.lock(PARTITION).mark_damaged(KEY, moved));
    assert_eq!(checksum(&store), Err(ColdError::Damaged));
    store.lock(PARTITION).set_eventually_consistent(true);
    assert!(entry(&store).is_damaged() && source.live_bytes().is_empty());
}

#[test]
fn keys_take_turns_at_maintenance_in_any_database() {
    let store = store();
    create(&store, b"a", 4);
    create(&store, b"b", 2);
    create(&store, b"c", 9);
    apply(&store, Effect::Delete { key: b"c" });
    apply(
        &store,
        Effect::Swap {
            with: DatabaseId(1),
        },
    );
    assert_eq!(maintain(&store), [4, 2, 4, 2, 4, 4]);
    assert_eq!(store.unmaintained_keys(), 0);
}

#[test]
fn a_tap_sends_a_value_once_for_successive_edits_and_never_a_part() {
    let store = store();
    create(&store, KEY, 20);
    let dump = |it: &Entry| {
        let length = it.module().unwrap().downcast::<Tape>().unwrap().items.len();
        Payload {
            bytes: format!("items={length}").into(),
            lacks_entries: false,
        }
    };
    let outlet = Arc::new(Outlet::new(1 << 20, dump));
    store.lock(PARTITION).attach(&outlet);
    restore(&store, &steps(&store));
    (0..5).for_each(|_| push(&store));
    apply(&store, Effect::ExpireAt { key: KEY, at: None });
    push(&store);
    let sent = outlet
        .load(outlet.cut().unwrap(), &store, 0, usize::MAX)
        .unwrap();
    let (mut rest, mut commands) = (&sent[..], Vec::new());
    while !rest.is_empty() {
        rest = Propagated::split(rest, &mut commands).unwrap();
    }
    assert_eq!(commands.len(), 4);
    for (command, word) in commands
        .iter()
        .zip(["DEL", "items=25", "PERSIST", "items=26"])
    {
        assert!(
            String::from_utf8_lossy(command.arguments).contains(word),
            "{word}"
        );
    }
}

#[test]
fn a_tap_encodes_no_value_that_the_machine_has_no_room_for() {
    let store = store();
    create(&store, KEY, 25);
    let outlet = Arc::new(Outlet::new(1 << 20, |_| unreachable!()));
    store.lock(PARTITION).attach(&outlet);
    push(&store);
    let sent = outlet.load(outlet.cut().unwrap(), &store, 0, store.allocated_bytes());
    assert!(sent.unwrap_err().to_string().contains("free memory"));
}

#[test]
fn waiting_values_beyond_the_first_count_against_the_limit_of_a_tap() {
    let store = store();
    create(&store, KEY, 1);
    (0..5000).for_each(|_| push(&store));
    let outlet = Arc::new(Outlet::new(4000, |_| unreachable!()));
    store.lock(PARTITION).attach(&outlet);
    for (snapshots, end) in [(1, None), (1, None), (2, Some(Broken::Overflow))] {
        for _ in 0..snapshots {
            (0..3).for_each(|_| push(&store));
            apply(
                &store,
                Effect::ExpireAt {
                    key: KEY,
                    at: Some(1 << 41),
                },
            );
        }
        assert_eq!(outlet.cut().err(), end);
    }
}

#[test]
fn fuzz_damaged_parts_are_refused_or_applied() {
    let store = store();
    create(&store, KEY, 8);
    let mut transfer = entry(&store).transfer(Derived::Omitted).unwrap();
    let (Ok(Step::Head(_, head)), Ok(Step::Part(part))) =
        (transfer.next_step(8), transfer.next_step(40))
    else {
        panic!("it has several steps");
    };
    let intact = [&head[..], &part].concat();
    for (at, byte) in (0..intact.len()).flat_map(|at| [0, 1, 2, 127, 255].map(|byte| (at, byte))) {
        let mut bytes = intact.clone();
        bytes[at] = byte;
        let (head, part) = bytes.split_at(head.len());
        if let Ok(mut value) = PartialType.decode(head)
            && edit(&mut value, part).is_ok()
        {
            assert_eq!(
                value
                    .data_type()
                    .decode(&value.encoded())
                    .unwrap()
                    .encoded(),
                value.encoded()
            );
        }
    }
}
