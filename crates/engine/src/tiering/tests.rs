//! Spilling and garbage collection, step by step on one thread.

use std::ops::Range;

use coterie_disk::tier::{MemoryStore, ValueStore};
use coterie_disk::wal;
use coterie_protocol::{DatabaseId, Partitions};
use coterie_store::effect::{Effect, StringEncoding};
use coterie_store::value::cold::Wait;
use tempfile::TempDir;

use super::*;
use crate::recovery::tests::{moment, wait_for_room};
use crate::{Engine, EngineOptions, Scope};

const DATABASE: DatabaseId = DatabaseId::DEFAULT;
const VALUE_BYTES: usize = 4000;
const MEMORY: u64 = 512 << 10;

struct World {
    engine: Engine,
    disk: Arc<MemoryStore>,
    _directory: TempDir,
}

fn value(key: u32, bytes: usize) -> Vec<u8> {
    let word = |at: u32| xxhash_rust::xxh3::xxh3_128_with_seed(&at.to_le_bytes(), key.into());
    let words: Vec<_> = (0..bytes as u32 / 16)
        .map(|at| word(at).to_le_bytes())
        .collect();
    words.into_flattened()
}

impl World {
    fn new() -> World {
        let (directory, disk) = (TempDir::new().unwrap(), Arc::<MemoryStore>::default());
        let mut log = wal::Options::new(directory.path());
        log.segment_bytes = 1 << 20;
        let options = EngineOptions {
            directory: directory.path().to_owned(),
            databases: 2,
            partitions: Partitions::new(4).unwrap(),
            seed: Some(1),
            threads: 1,
            log,
        };
        let settings = TierSettings {
            is_on: true,
            memory_bytes: MEMORY,
            file_bytes_min: 128 << 10,
            ..TierSettings::default()
        };
        let values = Some(disk.clone() as _);
        let opened = Engine::open_tiered(options, TierOptions { settings, values });
        World {
            engine: opened.unwrap().0,
            disk,
            _directory: directory,
        }
    }

    fn apply(&self, effect: &Effect<'_>, idle_ms: u64) {
        wait_for_room(&self.engine, 2 * VALUE_BYTES);
        let (mut payload, moment) = (Vec::new(), moment(Clock::System.now_ms() - idle_ms));
        let scope = Scope::Key(effect.key().unwrap());
        let mut transaction = self.engine.begin(scope, moment, &mut payload);
        transaction.apply(DATABASE, effect);
        transaction.commit();
        self.engine.block_for_memory();
    }

    fn put(&self, key: u32, bytes: usize, idle_ms: u64) {
        let value = value(key, bytes);
        let effect = Effect::Put {
            key: &key.to_le_bytes(),
            value: &value,
            encoding: StringEncoding::of_text(&value),
            expire_at: None,
        };
        self.apply(&effect, idle_ms);
    }

    fn fill(&self, keys: Range<u32>) {
        keys.for_each(|key| self.put(key, VALUE_BYTES, 3_600_000));
    }

    fn delete(&self, keys: impl Iterator<Item = u32>) {
        for key in keys {
            self.apply(
                &Effect::Delete {
                    key: &key.to_le_bytes(),
                },
                0,
            );
        }
    }

    /// Checks the value of a key, and returns where it is on disk.
    #[track_caller]
    fn check(&self, key: u32) -> Option<Address> {
        let (store, name) = (self.engine.store(), key.to_le_bytes());
        let partition = store.lock(store.partition_of(&name));
        let entry = partition.find(DATABASE, &name, 0).unwrap();
        assert!(partition.resident(entry, Wait::Block).unwrap().value() == value(key, VALUE_BYTES));
        entry.cold_address()
    }

    /// Writes up to 30 keys to a closed file of their own, and returns its number.
    fn fill_file(&self, keys: Range<u32>) -> u32 {
        self.fill(keys.clone());
        self.engine.spill_all().unwrap();
        self.engine.tiering.lock_spiller().output.close();
        self.check(keys.start).unwrap().file
    }

    fn leave_free(&self, bytes: u64) {
        let used: u64 = self.disk.list().unwrap().iter().map(|it| it.1).sum();
        self.disk.set_capacity(Some(used + bytes));
    }

    /// Collects all that is due, and returns the files that are left.
    fn collect(&self) -> Vec<u32> {
        while self.engine.collect_some().unwrap() {}
        self.engine
            .tiering
            .tier
            .files()
            .iter()
            .map(|it| it.id)
            .collect()
    }
}

#[test]
fn cold_values_go_and_hot_ones_stay() {
    let world = World::new();
    (0..20).for_each(|key| world.put(key, VALUE_BYTES, 0));
    world.fill(20..600);
    let used = world.engine.store().allocated_bytes() as u64;
    assert!((MEMORY * 3 / 4..=MEMORY).contains(&used), "{used}");
    assert!((0..20).all(|key| world.check(key).is_none()));
    assert!((20..600).filter_map(|key| world.check(key)).count() > 450);
}

#[test]
fn the_policy_applies_only_while_small_values_fill_memory() {
    let world = World::new();
    let tiering = world.engine.tiering();
    (0..4500).for_each(|key| world.put(key, 96, 0));
    assert!(!tiering.keeps_limit() && tiering.statistics().is_crowded);
    world.delete(0..4500);
    for key in 0..200 {
        world.fill(key..key + 1);
        assert!(tiering.keeps_limit());
    }
}

#[test]
fn overwriting_takes_bounded_space_and_writes() {
    const KEYS: u32 = 1500;
    let world = World::new();
    world.fill(0..KEYS);
    let data = u64::from(KEYS) * VALUE_BYTES as u64;
    for turn in 0..2 * KEYS {
        let key = xxhash_rust::xxh3::xxh3_64(&turn.to_le_bytes()) as u32 % KEYS;
        world.fill(key..key + 1);
        if turn % 30 == 0 {
            world.collect();
            let bytes = world.engine.tiering.statistics().files.file_bytes;
            assert!(bytes < data * 3 / 2, "{bytes} of {data}");
        }
    }
    let written = world.engine.tiering.statistics().files.written_bytes;
    assert!(written < 3 * 3 * data, "{written} for {data}");
    (0..KEYS).for_each(|key| _ = world.check(key));
}

#[test]
fn a_file_stays_while_a_checkpoint_or_a_reader_may_need_it() {
    let world = World::new();
    let tiering = world.engine.tiering();
    let spilled = || {
        world.fill(0..1);
        world.engine.spill_all().unwrap();
        world.check(0).unwrap().file
    };
    let collected = || {
        world.delete(0..1);
        world.collect()
    };

    let pin = tiering.tier.pin(spilled());
    assert_eq!(collected().len(), 1);
    drop(pin);
    assert!(world.collect().is_empty());

    let (file, running) = (spilled(), tiering.begin_checkpoint());
    assert_eq!(collected(), [file]);
    tiering.checkpointed(running, [file]);
    assert_eq!(world.collect(), [file]);

    let (other, _failed) = (spilled(), tiering.begin_checkpoint());
    assert_eq!(collected(), [file, other]);
    tiering.checkpointed(tiering.begin_checkpoint(), []);
    assert!(world.collect().is_empty());
}

#[test]
fn a_deleted_value_leaves_a_file_that_has_too_little_garbage() {
    let (world, secret) = (World::new(), value(0, 32));
    let is_on_disk = || {
        world.disk.list().unwrap().into_iter().any(|(file, bytes)| {
            let bytes = world.disk.read(file, 0, bytes as usize).unwrap();
            bytes.windows(secret.len()).any(|it| it == secret)
        })
    };
    world.fill_file(0..30);
    world.delete(0..1);
    for _ in 0..collect::OLD_AFTER_MIN - 1 {
        world.fill_file(30..31);
        world.collect();
    }
    assert!(is_on_disk());
    world.fill_file(30..31);
    world.collect();
    assert!(!is_on_disk());
    (1..31).for_each(|key| _ = world.check(key));
}

#[test]
fn values_are_moved_after_their_database_was_swapped() {
    let world = World::new();
    let store = world.engine.store();
    let swap = || {
        store
            .ids()
            .for_each(|id| store.lock(id).swap(DATABASE, DatabaseId(1)))
    };
    world.fill(0..200);
    world.engine.spill_all().unwrap();
    let before = Vec::from_iter((0..40).map(|key| world.check(key)));
    world.delete(40..200);
    swap();
    world.collect();
    swap();
    assert_ne!(Vec::from_iter((0..40).map(|key| world.check(key))), before);
}

#[test]
fn the_scrub_finds_damage_and_read_errors_destroy_nothing() {
    let world = World::new();
    let engine = &world.engine;
    let scrubbed = || {
        let mut scrub = Scrub::begin(engine);
        while scrub.step(engine).is_some() {}
        Vec::from_iter(
            engine
                .store()
                .ids()
                .flat_map(|id| engine.damaged_keys(id, 9)),
        )
    };
    world.fill(0..100);
    engine.spill_all().unwrap();
    world.delete(20..100);
    world.disk.fail_reads(true);
    world.collect();
    assert!(scrubbed().is_empty());
    world.disk.fail_reads(false);

    for (file, length) in world.disk.list().unwrap().into_iter().filter(|it| it.0 > 0) {
        let bytes = world.disk.read(file, 0, length as usize).unwrap();
        world.disk.remove(file).unwrap();
        assert!(scrubbed().is_empty());
        world.disk.append(file, 0, &bytes).unwrap();
    }

    let address = world.check(0).unwrap();
    engine.tiering.tier.clear_cache();
    world.disk.damage(address.file, address.offset + 100);
    assert_eq!(scrubbed(), [(DATABASE, vec![0; 4])]);
    assert!((1..20).all(|key| world.check(key).is_some()));
}

#[test]
fn a_checkpoint_amid_garbage_has_stubs_for_values_that_stay_in_memory() {
    let world = World::new();
    let engine = &world.engine;
    world.fill(0..500);
    world.delete(0..60);
    world.collect();
    let before = engine.store().allocated_bytes();
    engine
        .checkpoint(engine.checkpoints().claim().unwrap())
        .unwrap();
    assert!(engine.checkpoints().status().last_bytes.unwrap() < MEMORY / 4);
    assert!(engine.store().allocated_bytes() >= before);
    (60..500).for_each(|key| _ = world.check(key));
}

#[test]
fn other_files_make_room_for_one_whose_sync_has_failed() {
    let world = World::new();
    let tier = world.engine.tiering.tier();
    let sparse = world.fill_file(0..30);
    tier.sync().unwrap();
    let failed = world.fill_file(30..60);
    world.disk.fail_syncs(true);
    assert!(tier.sync().is_err());
    world.delete(0..28);
    world.leave_free(48 << 10);
    let left = world.collect();
    assert!(!left.contains(&sparse) && !left.contains(&failed));
    assert!((28..60).all(|key| world.check(key).is_some()));
}

#[test]
fn a_file_that_cannot_be_deleted_holds_up_no_other() {
    let world = World::new();
    world.fill_file(0..30);
    let sparse = world.fill_file(30..60);
    world.delete(0..59);
    world.leave_free(48 << 10);
    world.disk.fail_removals(true);
    while world.engine.collect_some().unwrap_or(false) {}
    assert!(world.engine.collect_some().is_err());
    let moved = world.check(59).unwrap().file;
    assert_ne!(moved, sparse);
    world.disk.fail_removals(false);
    assert_eq!(world.collect(), [moved]);
}

#[test]
fn values_are_loaded_back_only_below_the_limit_for_eviction() {
    let world = World::new();
    let (tiering, store) = (world.engine.tiering(), world.engine.store());
    world.fill(0..80);
    world.engine.spill_all().unwrap();
    tiering.configure(TierSettings {
        is_on: false,
        ..tiering.settings()
    });
    tiering.set_overhead(MEMORY / 2);
    world.collect();
    let used = store.allocated_bytes() as u64;
    assert!((MEMORY / 4..=MEMORY / 2).contains(&used), "{used}");
    tiering.set_overhead(0);
    // This ends the sweep that has passed values over.
    world.collect();
    assert!(world.collect().is_empty());
    assert!((0..80).all(|key| world.check(key).is_none()));
}
