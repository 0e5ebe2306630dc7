//! Partitions with cold values against ones without, in both consistency modes.

use super::*;
use crate::cold::testing::{Disk, compress_all, entries, load_all, recovered};
use crate::effect::Effects;
use crate::{Checksum, ConsistencyMode, Entry};

/// Leaves the values on disk, compressed, loaded or as they are.
fn cool(partition: &mut Partition, disk: &Disk, how: u8) {
    match how % 5 {
        0 | 1 => disk.spill(partition),
        2 => compress_all(partition),
        3 => load_all(partition),
        _ => {}
    }
}

/// Returns what `seen` leaves out.
fn details(partition: &Partition) -> BTreeMap<(u16, Vec<u8>), String> {
    let of = |it: &Entry| {
        let header = (it.stamp(), it.watched_version(), it.access(), it.encoding());
        let extent = it
            .small()
            .map(|it| it.extent())
            .or(it.collection().map(|it| it.extent()));
        let extent = extent.map(|it| (it.peak_len, it.longest_bytes, it.has_text));
        format!("{header:?} {extent:?} {:?}", Checksum::of_value(it, 0))
    };
    entries(partition)
        .map(|(database, it)| ((database.0, it.key().to_vec()), of(it)))
        .collect()
}

fn assert_alike(cold: &mut Partition, plain: &Partition) {
    load_all(cold);
    assert_same(cold, plain);
    assert_eq!(details(cold), details(plain));
    let (mut stubs, all) = (recovered(cold), seen(plain));
    load_all(&mut stubs);
    for ((database, key), value) in seen(&stubs) {
        assert_eq!(value, all[&(database, key)]);
    }
    assert_eq!(stubs.cold_totals(), cold.cold_totals());
    cold.unload_all();
}

/// Makes a change as a transaction does, and checks that it reads no more than was announced.
fn make(partition: &mut Partition, disk: &Disk, delta: &Delta, time_ms: u64, is_undone: bool) {
    let mode = if partition.is_eventually_consistent() {
        ConsistencyMode::Eventual
    } else {
        ConsistencyMode::Linearizable
    };
    let database = delta.database;
    let effect = match Effects::new(database, &delta.payload)
        .next()
        .unwrap()
        .unwrap()
        .1
    {
        effect if mode == ConsistencyMode::Eventual => effect,
        Effect::Count { key, delta, .. } => Effect::Splice {
            key,
            offset: delta.unsigned_abs(),
            bytes: b"new",
        },
        Effect::Sketch { key, value, .. } => Effect::PutPadded {
            key,
            offset: 3,
            bytes: value,
        },
        Effect::HashCount { .. } => Effect::Swap {
            with: DatabaseId(1),
        },
        effect => effect,
    };
    let reads_max = disk.reads() + partition.missing_for(database, &effect).iter().count();
    let version = match mode {
        ConsistencyMode::Eventual => delta.stamp.version,
        ConsistencyMode::Linearizable => partition.clock().next(time_ms),
    };
    let undone = effect
        .key()
        .filter(|_| is_undone && mode == ConsistencyMode::Linearizable);
    let undone = undone.map(|key| (key, partition.save_undo_image(database, &effect, version)));
    match mode {
        ConsistencyMode::Eventual => _ = partition.merge(database, &effect, delta.stamp, &access()),
        ConsistencyMode::Linearizable => partition.apply(database, &effect, version, &access()),
    }
    if let Some((key, before)) = undone {
        partition.undo(database, key, before);
    }
    partition.collect_due(100, time_ms - 2);
    assert!(disk.reads() <= reads_max, "{effect:?}");
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn cold_values_make_no_difference(
        steps in prop::collection::vec(step(), 1..50),
        choices in prop::collection::vec(any::<u8>(), 50),
        is_eventual in any::<bool>(),
    ) {
        let subpartition = |is_eventual: bool| if is_eventual { replica() } else { Partition::new(PartitionId(0), 7) };
        let (mut plain, mut cold) = (subpartition(is_eventual), subpartition(is_eventual));
        let disk = Disk::of(&cold);
        for (index, (delta, choice)) in run(&steps).1.iter().zip(choices).enumerate() {
            cool(&mut cold, &disk, choice);
            for partition in [&mut plain, &mut cold] {
                make(partition, &disk, delta, NOW_MS + index as u64 / 2, choice > 200);
            }
            if choice.is_multiple_of(7) {
                assert_alike(&mut cold, &plain);
            }
        }
        assert_alike(&mut cold, &plain);
        disk.spill(&mut cold);
        let reads = disk.reads();
        prop_assert_eq!(digests(&cold), digests(&plain));
        prop_assert_eq!(disk.reads(), reads);
        prop_assert_eq!(state_of(&cold).payload, state_of(&plain).payload);

        // The database changes over to the other consistency mode.
        let [plain, mut cold] = [plain, cold].map(|mut from| {
            let (mut to, database) = (subpartition(!is_eventual), DatabaseId(0));
            to.cold.shared = from.cold.shared.clone();
            if is_eventual {
                let entries = from.give_out(database, Version::new(NOW_MS, 0), Some(NOW_MS));
                to.put_entries(database, entries);
            } else if let Some(keyspace) = from.take_keyspace(database) {
                to.adopt_database(database, keyspace, None);
            }
            to
        });
        assert_alike(&mut cold, &plain);
    }
}
