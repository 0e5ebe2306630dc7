//! Crashes while values are spilled, checkpointed and collected: nothing is lost, and nothing returns.

mod interrupted;

use std::{fs, io};

use coterie_base::lock::Mutex;
use coterie_disk::tier::{MemoryStore, ValueStore};
use coterie_disk::wal::checkpoint::Checkpoint;
use proptest::strategy::ValueTree;
use proptest::test_runner::{RngAlgorithm, TestRng, TestRunner};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tempfile::TempDir;

use super::*;
use crate::tiering::{TierOptions, TierSettings};

/// A rule that is left out, to show that the tests depend on it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum InjectedBug {
    SkipsSync,
    DeletesListedFiles,
}

/// A store whose power losses follow from a seed, and which remembers its removed files.
#[derive(Default)]
struct Disk {
    files: MemoryStore,
    synced: Mutex<BTreeMap<u32, u64>>,
    removed: Mutex<Vec<u32>>,
    bug: Option<InjectedBug>,
    free_bytes: Mutex<Option<u64>>,
}

impl ValueStore for Disk {
    fn append(&self, file: u32, offset: u64, bytes: &[u8]) -> io::Result<()> {
        assert!(
            !self.removed.lock().contains(&file),
            "number {file} is used again"
        );
        self.files.append(file, offset, bytes)
    }

    fn sync(&self, file: u32) -> io::Result<()> {
        self.files.sync(file)?;
        let length = self.list()?.into_iter().find(|it| it.0 == file);
        self.synced
            .lock()
            .extend(length.filter(|_| file == 0 || self.bug != Some(InjectedBug::SkipsSync)));
        Ok(())
    }

    fn read(&self, file: u32, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        self.files.read(file, offset, length)
    }

    fn remove(&self, file: u32) -> io::Result<()> {
        self.removed.lock().push(file);
        self.files.remove(file)
    }

    fn list(&self) -> io::Result<Vec<(u32, u64)>> {
        self.files.list()
    }

    fn free_bytes(&self) -> Option<u64> {
        *self.free_bytes.lock()
    }
}

/// The files of a node.
struct Machine {
    directory: TempDir,
    disk: Arc<Disk>,
}

impl Machine {
    fn new(bug: Option<InjectedBug>) -> Self {
        Machine {
            directory: TempDir::new().unwrap(),
            disk: Arc::new(Disk {
                bug,
                ..Disk::default()
            }),
        }
    }

    /// Starts with so little memory that recovery has to spill.
    fn start(&self, now_ms: u64) -> Result<World<'_>, RecoveryError> {
        let settings = TierSettings {
            is_on: true,
            memory_bytes: 16 << 10,
            file_bytes_min: 0,
            ..TierSettings::default()
        };
        let (directory, values) = (self.directory.path(), Some(self.disk.clone() as _));
        let options = EngineOptions {
            seed: Some(1),
            ..options(directory)
        };
        let (engine, _) = Engine::open_tiered(options, TierOptions { settings, values })?;
        Ok(World {
            directory,
            engine: engine.into(),
            now_ms,
            cycle: ExpiryCycle::default(),
        })
    }

    /// Returns what a kill or a power loss would leave now, if all writes have been acknowledged with `durability always`.
    fn crash(&self, world: &World<'_>, rng: &mut StdRng) -> Machine {
        let (log, image) = (world.engine.log(), Machine::new(self.disk.bug));
        log.wait_until_durable(log.appended()).unwrap();
        let names = fs::read_dir(world.directory)
            .unwrap()
            .map(|it| it.unwrap().file_name());
        for name in names.filter(|name| name != "REACHED") {
            // The log goes on preparing segments, which renames files.
            let copied = fs::copy(
                world.directory.join(&name),
                image.directory.path().join(&name),
            );
            assert!(
                copied
                    .err()
                    .is_none_or(|it| it.kind() == io::ErrorKind::NotFound)
            );
        }
        let synced = self.disk.synced.lock().clone();
        for (file, length) in self.disk.list().unwrap() {
            let least = synced.get(&file).copied().unwrap_or(0);
            let kept = [least, rng.random_range(least..=length), length][rng.random_range(0..3)];
            if kept > 0 {
                let bytes = self.disk.read(file, 0, kept as usize).unwrap();
                image.disk.append(file, 0, &bytes).unwrap();
            }
        }
        let removed = self.disk.removed.lock().clone();
        *image.disk.removed.lock() = removed;
        *image.disk.synced.lock() = synced;
        image
    }
}

/// A random history over several starts, each from a crash at a random moment of the one before.
struct History {
    rng: StdRng,
    runner: TestRunner,
    /// Number of steps until the crash.
    left: u32,
    crashed: Option<Crashed>,
}

/// The files after a crash, with its time and the state that they must have.
type Crashed = (Machine, u64, BTreeMap<(u16, Vec<u8>), Seen>);

impl History {
    /// Returns the bytes of the files that garbage collection has deleted.
    fn run(seed: u8, bug: Option<InjectedBug>) -> u64 {
        let chance = TestRng::from_seed(RngAlgorithm::ChaCha, &[seed; 32]);
        let mut history = History {
            rng: StdRng::seed_from_u64(seed.into()),
            runner: TestRunner::new_with_rng(ProptestConfig::default(), chance),
            left: 0,
            crashed: Some((Machine::new(bug), START_MS, BTreeMap::new())),
        };
        let mut reclaimed = 0;
        for starts_left in (0..6).rev() {
            let (machine, now_ms, state) = history.crashed.take().unwrap();
            let mut world = machine.start(now_ms).expect("no value is lost");
            assert!(
                world.state() == state,
                "seed {seed}, {starts_left} starts left"
            );
            history.left = history.rng.random_range(1..300);
            while starts_left > 0 && history.crashed.is_none() {
                history.step(&machine, &mut world);
            }
            reclaimed += world.engine.tiering().statistics().reclaimed_bytes;
        }
        reclaimed
    }

    /// Returns a change of a list or stream that is long enough to be spilled in parts.
    fn change_of_long_key(&mut self) -> Step {
        let (key, first) = (
            self.rng.random_range(0..2u8),
            self.rng.random_range(0..60u8),
        );
        let kind = [coterie_store::Kind::List, coterie_store::Kind::Stream][usize::from(key)];
        let elements = (first..first + 20)
            .map(|it| (it, 300 + usize::from(first)))
            .collect();
        let kind = match self.rng.random_bool(0.7) {
            true => Kind::Set { kind, elements },
            false => Kind::Cut(first, first + 20),
        };
        Step::One(Change {
            database: 0,
            key,
            kind,
        })
    }

    fn step(&mut self, machine: &Machine, world: &mut World<'_>) {
        let engine = world.engine.clone();
        match self.rng.random_range(0..100) {
            _ if self.crashed.is_some() => return,
            0..2 => {
                if let Ok(claim) = engine.checkpoints().claim() {
                    engine
                        .checkpoint_with(claim, &mut || self.step(machine, world))
                        .unwrap();
                }
            }
            2..30 => engine.spill_all().unwrap(),
            30..50 => {
                if machine.disk.bug == Some(InjectedBug::DeletesListedFiles)
                    && !engine.checkpoints().status().running
                {
                    engine
                        .tiering()
                        .checkpointed(engine.tiering().begin_checkpoint(), []);
                }
                engine.collect_some().unwrap();
            }
            50..60 => world.take(&self.change_of_long_key()),
            _ => world.take(&step().new_tree(&mut self.runner).unwrap().current()),
        }
        self.left = self.left.saturating_sub(1);
        if self.left == 0 && self.crashed.is_none() {
            self.crashed = Some((
                machine.crash(world, &mut self.rng),
                world.now_ms,
                world.state(),
            ));
        }
    }
}

fn run_seeds(bug: Option<InjectedBug>) {
    let seeds = (ProptestConfig::default().cases / 32).clamp(8, 255) as u8;
    let reclaimed: u64 = (0..seeds).map(|seed| History::run(seed, bug)).sum();
    assert!(reclaimed > 0);
}

#[test]
fn crashes_lose_nothing_and_revive_nothing() {
    run_seeds(None);
}

#[test]
#[should_panic(expected = "no value is lost")]
fn value_files_must_be_synced_before_a_checkpoint() {
    run_seeds(Some(InjectedBug::SkipsSync));
}

#[test]
#[should_panic(expected = "no value is lost")]
fn value_files_must_outlive_the_checkpoints_that_list_them() {
    run_seeds(Some(InjectedBug::DeletesListedFiles));
}

/// Writes a value, and spills it.
fn spill(world: &mut World<'_>, fill: u8) {
    let kind = Kind::Put {
        bytes: 500,
        fill,
        ttl: None,
    };
    world.take(&Step::One(Change {
        database: 0,
        key: 0,
        kind,
    }));
    world.engine.spill_all().unwrap();
}

#[test]
fn recovery_heeds_free_space_and_collects_its_garbage() {
    let machine = Machine::new(None);
    let mut world = machine.start(START_MS).unwrap();
    for fill in 0..150u8 {
        let kind = Kind::Put {
            bytes: 20_000,
            fill,
            ttl: None,
        };
        // The first value stays, and has to be moved.
        world.take(&Step::One(Change {
            database: 0,
            key: fill.min(1),
            kind,
        }));
    }
    let state = world.state();
    world.engine.close().unwrap();
    drop(world);

    *machine.disk.free_bytes.lock() = Some(0);
    assert!(machine.start(START_MS).unwrap().state() == state);
    assert_eq!(machine.disk.list().unwrap().len(), 1, "only the owner");

    *machine.disk.free_bytes.lock() = None;
    assert!(machine.start(START_MS).unwrap().state() == state);
    assert!(machine.disk.removed.lock().contains(&1));
}

#[test]
fn a_failed_sync_fails_checkpoints_until_the_values_are_moved() {
    let machine = Machine::new(None);
    let mut world = machine.start(START_MS).unwrap();
    spill(&mut world, 1);
    let engine = &world.engine;
    let checkpoint = || engine.checkpoint(engine.checkpoints().claim().unwrap());
    machine.disk.files.fail_syncs(true);
    assert!(checkpoint().is_err());
    machine.disk.files.fail_syncs(false);
    assert!(checkpoint().is_err());
    while engine.collect_some().unwrap() {}
    checkpoint().unwrap();
}

#[test]
fn the_files_of_an_older_checkpoint_stay_while_it_exists() {
    let machine = Machine::new(None);
    let save = |fill| {
        let mut world = machine.start(START_MS).unwrap();
        spill(&mut world, fill);
        world.checkpoint(&[], 1);
        (
            Checkpoint::list(world.directory).unwrap().remove(0),
            world.state(),
        )
    };
    let (older, _) = save(1);
    let bytes = fs::read(&older).unwrap();
    let (newer, state) = save(2);
    // As after a crash between the renaming of one checkpoint and the removal of the other.
    fs::write(older, bytes).unwrap();
    let world = machine.start(START_MS).unwrap();
    while world.engine.collect_some().unwrap() {}
    drop(world);
    fs::write(newer, "damaged").unwrap();
    wal::repair(machine.directory.path()).unwrap();
    assert_eq!(machine.start(START_MS).unwrap().state(), state);
    assert_eq!(*machine.disk.removed.lock(), [2]);
}

#[test]
fn failed_starts_destroy_no_value() {
    let machine = Machine::new(None);
    let mut world = machine.start(START_MS).unwrap();
    spill(&mut world, 1);
    let kind = Kind::Splice {
        offset: 1,
        bytes: 1,
        fill: 2,
    };
    world.checkpoint(&[], 1);
    world.take(&Step::One(Change {
        database: 0,
        key: 0,
        kind,
    }));
    let state = world.state();
    world.engine.close().unwrap();
    drop(world);
    let refusal = |machine: &Machine| machine.start(START_MS).err().unwrap().to_string();

    machine.disk.files.fail_reads(true);
    assert!(refusal(&machine).contains("an injected failure"));
    machine.disk.files.fail_reads(false);
    let elsewhere = Machine {
        disk: machine.disk.clone(),
        ..Machine::new(None)
    };
    for _ in 0..2 {
        assert!(refusal(&elsewhere).contains("no write-ahead log"));
    }
    let mut other = Machine::new(None);
    other.start(START_MS).unwrap().engine.close().unwrap();
    other.disk = machine.disk.clone();
    assert!(refusal(&other).contains("another data directory"));
    machine.disk.files.damage(0, 20);
    assert!(refusal(&other).contains("file 0"));
    machine.disk.files.remove(0).unwrap();
    assert_eq!(machine.start(START_MS).unwrap().state(), state);
}

#[test]
fn an_unrelated_file_named_values_stops_no_start() {
    let directory = TempDir::new().unwrap();
    fs::write(directory.path().join("values"), "notes").unwrap();
    assert!(Engine::open(options(directory.path())).is_ok());
}
