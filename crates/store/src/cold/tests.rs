//! Particular cases of cold values. Random histories are in `eventual/tests/cold.rs`.

use std::sync::Arc;

use coterie_protocol::{DatabaseId, Incarnation, PartitionId, Partitions, Stamp, Version};

use super::testing::{Disk, load_all, recovered};
use super::*;
use crate::effect::{Effect, StringEncoding};
use crate::value::cold::{ColdError, Wait};
use crate::{
    AccessClock, Attribute, Entry, Kind, Merged, Partition, Score, Store, StreamId, element_effect,
};

const DATABASE: DatabaseId = DatabaseId(0);
const ID: PartitionId = PartitionId(0);
const KEY: &[u8] = b"sixteen-byte-key";

fn clock() -> AccessClock {
    AccessClock::new(0, None)
}

fn put(value: &[u8]) -> Effect<'_> {
    Effect::Put {
        key: KEY,
        value,
        encoding: StringEncoding::of(value),
        expire_at: None,
    }
}

fn field(name: &[u8]) -> Effect<'_> {
    element_effect(Kind::Hash, KEY, (name, b"value", None))
}

fn apply(partition: &mut Partition, effect: Effect<'_>) {
    let version = partition.clock().next(1);
    partition.apply(DATABASE, &effect, version, &clock());
}

fn entry(partition: &Partition) -> &Entry {
    partition.find(DATABASE, KEY, 0).unwrap()
}

fn spilled(effect: Effect<'_>) -> (Partition, Arc<Disk>) {
    let mut partition = Partition::new(ID, 7);
    let disk = Disk::of(&partition);
    apply(&mut partition, effect);
    disk.spill(&mut partition);
    (partition, disk)
}

#[test]
#[should_panic = "a cold string was read"]
fn a_stub_is_small_and_never_passes_for_an_empty_value() {
    let (partition, _) = spilled(put(&[1; 5000]));
    let entry = entry(&partition);
    assert_eq!((entry.allocated_bytes(), entry.value_bytes()), (48, 5000));
    assert!(entry.hash().is_none());
    entry.value();
}

#[test]
#[should_panic = "a cold collection was read"]
fn a_cold_hash_never_passes_for_another_type() {
    entry(&spilled(field(b"f")).0).hash();
}

#[test]
fn a_large_hash_keeps_its_order_also_after_further_changes() {
    let [mut plain, mut cold] = [7, 7].map(|seed| Partition::new(ID, seed));
    let disk = Disk::of(&cold);
    for number in 0..4000u32 {
        let (new, old) = (number.to_le_bytes(), (number / 3).to_le_bytes());
        for partition in [&mut plain, &mut cold] {
            apply(partition, field(&new));
            apply(
                partition,
                Effect::ElementDelete {
                    kind: Kind::Hash,
                    key: KEY,
                    element: &old,
                },
            );
        }
        if number % 500 == 499 {
            disk.spill(&mut cold);
            // A node that has joined a cluster has another seed.
            let reseeded = entry(&cold)
                .to_resident(cold.source(), 8, Wait::Block)
                .unwrap();
            assert!(reseeded.collection().unwrap().get(&new).is_some());
            load_all(&mut cold);
            let [cold, plain] = [&cold, &plain].map(|it| entry(it).collection().unwrap().iter());
            assert!(cold.eq(plain));
        }
    }
}

#[test]
fn a_copy_is_not_installed_over_another_value_with_its_version() {
    let mut partition = Partition::new(ID, 7);
    let version = Version::new(5, 0);
    partition.apply(DATABASE, &put(b"one"), version, &clock());
    partition.apply(DatabaseId(1), &put(b"two"), version, &clock());
    let copy = partition.copy_value(DATABASE, KEY).unwrap();
    let address = Disk::default().write(&copy);
    for is_back in [false, true] {
        partition.swap(DATABASE, DatabaseId(1));
        assert_eq!(partition.install_stub(&copy, address), is_back);
    }
}

#[test]
fn a_value_stays_loaded_from_its_second_read_and_keeps_its_address() {
    let store = Store::new(Partitions::default(), 2, 7);
    let disk = Disk::of(&store.lock(ID));
    apply(&mut store.lock(ID), put(&[1; 5000]));
    let copy = store.lock(ID).copy_value(DATABASE, KEY).unwrap();
    let (address, moved) = (disk.write(&copy), disk.write(&copy));
    assert!(store.lock(ID).install_stub(&copy, address));
    let cold_bytes = store.allocated_bytes();
    for (used, stays) in [
        (None, false),
        (Some(clock()), false),
        (None, false),
        (Some(clock()), true),
    ] {
        let mut guard = store.lock(ID);
        assert_eq!(
            guard.load(DATABASE, KEY, 0, Wait::No, None),
            Err(ColdError::NotLoaded(address))
        );
        store.narrow(&mut guard, &[KEY], false);
        guard
            .load(DATABASE, KEY, 0, Wait::Block, used.as_ref())
            .unwrap();
        assert_eq!(entry(&guard).value(), [1; 5000]);
        drop(guard);
        assert_eq!(store.allocated_bytes() > cold_bytes, stays);
    }
    assert!(store.lock(ID).copy_value(DATABASE, KEY).is_none());
    assert_eq!(store.allocated_bytes(), cold_bytes);

    let mut guard = store.lock(ID);
    assert_eq!(guard.cold_totals().misses, 2);
    guard.swap(DATABASE, DatabaseId(1));
    assert!(guard.relocate(KEY, address, moved));
    assert!(guard.refers_to(KEY, moved) && !guard.refers_to(KEY, address));
    guard.swap(DATABASE, DatabaseId(1));
    load_all(&mut guard);
    assert!(!guard.mark_damaged(KEY, moved) && !entry(&guard).is_stub());
}

#[test]
fn a_change_of_a_lost_value_leaves_it_damaged_until_it_is_overwritten() {
    let removal = Effect::ElementDelete {
        kind: Kind::Hash,
        key: KEY,
        element: b"f",
    };
    let splice = Effect::Splice {
        key: KEY,
        offset: 0,
        bytes: b"x",
    };
    for (first, second) in [
        (field(b"f"), field(b"g")),
        (field(b"f"), removal),
        (put(b"v"), splice),
    ] {
        let (mut partition, disk) = spilled(first);
        disk.lose_all();
        let at = Some(9000);
        apply(&mut partition, Effect::ExpireAt { key: KEY, at });
        apply(&mut partition, second);
        assert_eq!(entry(&partition).expire_at().is_none(), second == removal);
        assert_eq!(entry(&partition).version(), partition.version());
        let mut partition = recovered(&partition);
        apply(&mut partition, second);
        assert_eq!(
            partition.load(DATABASE, KEY, 0, Wait::Block, None),
            Err(ColdError::Damaged)
        );
        assert_eq!(partition.cold_totals().damaged, 1);
        apply(&mut partition, put(b"new"));
        assert_eq!(partition.cold_totals(), ColdTotals::default());
    }
}

#[test]
fn another_replica_repairs_a_damaged_counter() {
    let mut partition = Partition::new(ID, 7);
    partition.set_eventually_consistent(true);
    let (disk, stamp) = (Disk::of(&partition), |ms| {
        Stamp::new(Version::new(ms, 0), Incarnation(1))
    });
    partition.merge(DATABASE, &put(b"40"), stamp(1), &clock());
    disk.spill(&mut partition);
    disk.lose_all();
    let count = partition.next_count(DATABASE, KEY, Incarnation(1), 2);
    partition.merge(DATABASE, &count, stamp(2), &clock());
    let (mut partition, mut state) = (recovered(&partition), Vec::new());
    assert_eq!(
        partition.try_encode_state(DATABASE, KEY, Wait::Block, &mut state),
        Err(ColdError::Damaged)
    );
    assert!(state.is_empty());
    assert_eq!(
        partition.merge(DATABASE, &put(b"40"), stamp(1), &clock()),
        Merged::New
    );
    assert_eq!(entry(&partition).value(), b"42");
}

#[test]
fn a_lost_hash_that_begins_to_merge_is_repaired_and_deletes_nothing() {
    for is_switch in [true, false] {
        let [mut sound, mut lost] = [false, true].map(|is_lost| {
            let (mut partition, disk) = spilled(field(b"f"));
            if is_lost {
                disk.lose_all();
            }
            let keyspace = is_switch.then(|| partition.take_keyspace(DATABASE).unwrap());
            partition.set_eventually_consistent(true);
            if let Some(keyspace) = keyspace {
                partition.adopt_database(DATABASE, keyspace, Some(Version::new(9, 0)));
            }
            partition
        });
        assert!(entry(&lost).is_damaged());
        let send = |from: &Partition, to: &mut Partition| {
            let mut state = Vec::new();
            from.encode_state(DATABASE, KEY, &mut state);
            to.merge_state(&state, None, 0, &clock()).unwrap();
            assert_eq!(entry(to).hash().unwrap().len(), 1);
        };
        send(&sound, &mut lost);
        send(&lost, &mut sound);
        assert_eq!(lost.digest(DATABASE, KEY), sound.digest(DATABASE, KEY));
    }
}

#[test]
fn a_polled_stream_keeps_its_watched_version() {
    let [group, consumer] =
        [Attribute::Group(b"g"), Attribute::Consumer(b"g", b"c")].map(|it| it.encode());
    let (mut partition, disk) = spilled(Effect::AttributeSet {
        key: KEY,
        name: &group,
        value: &[0; 24],
    });
    let watched = partition.version();
    for _ in 0..2 {
        apply(
            &mut partition,
            Effect::AttributeSet {
                key: KEY,
                name: &consumer,
                value: &[0; 16],
            },
        );
        assert_eq!(entry(&partition).duplicate().watched_version(), watched);
        disk.spill(&mut partition);
        assert_eq!(entry(&partition).watched_version(), watched);
    }
}

/// Value files outlive releases. If this fails, the old bytes need a reader, and the new ones another form.
#[test]
fn the_encoding_of_collections_is_stable() {
    let mut hash = xxhash_rust::xxh3::Xxh3::new();
    for kind in [Kind::Hash, Kind::Set, Kind::SortedSet, Kind::List] {
        let mut partition = Partition::new(ID, 7);
        for number in 0..500 {
            let (text, score) = (
                format!("{}{number}", ["", "x"][number % 2]),
                Score::encode(number as f64 / 2.0),
            );
            let position = format!("{number:08}..");
            let (element, value) = match kind {
                Kind::Set => (text.as_bytes(), &[][..]),
                Kind::SortedSet => (text.as_bytes(), &score[..]),
                _ => (position.as_bytes(), text.as_bytes()),
            };
            apply(
                &mut partition,
                element_effect(kind, KEY, (element, value, None)),
            );
            if [0, 1, 499].contains(&number) {
                hash.update(&partition.copy_value(DATABASE, KEY).unwrap().bytes);
            }
        }
    }
    assert_eq!(hash.digest(), 59_179_235_894_047_904);
}

#[test]
fn a_damaged_page_that_is_in_memory_is_saved_in_every_database() {
    let store = Store::new(Partitions::default(), 2, 7);
    let disk = Arc::<Disk>::default();
    store.set_cold_source(disk.clone());
    let mut guard = store.lock(ID);
    for ms in 1..=3 {
        let id = StreamId::new(ms, 0).to_bytes();
        apply(
            &mut guard,
            element_effect(Kind::Stream, KEY, (&id[..], &[0u8; 8][..], None)),
        );
    }
    let copy = entry(&guard).page_copies(0).next().unwrap();
    let address = disk.append(KEY, &copy.encode());
    assert!(guard.install_page(DATABASE, KEY, &copy, address));
    guard.swap(DATABASE, DatabaseId(1));
    apply(
        &mut guard,
        Effect::Copy {
            key: KEY,
            within: DatabaseId(1),
            from: KEY,
        },
    );
    for database in [DATABASE, DatabaseId(1)] {
        for page in guard.find_paged(database, KEY).unwrap().cold_pages() {
            page.load(Wait::Block).unwrap();
        }
    }
    assert!(!guard.mark_damaged(KEY, address));
    assert!(!guard.refers_to(KEY, address));
}
