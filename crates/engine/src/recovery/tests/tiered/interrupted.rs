//! Starts after work on the value files was cut short.

use super::*;

#[test]
fn a_torn_claim_is_repeated() {
    let disk = Arc::new(MemoryStore::default());
    disk.append(0, 0, b"torn").unwrap();
    let tier = coterie_disk::tier::Tier::open(disk).unwrap();
    assert_eq!(
        [1, 2, 1].map(|id| tier.claim(id).is_ok()),
        [true, false, true]
    );
}

#[test]
fn a_start_keeps_the_files_that_a_repair_did_not_get_to() {
    let temporary = TempDir::new().unwrap();
    let directory = temporary.path();
    let (engine, _) = Engine::open(options(directory)).unwrap();
    engine
        .checkpoint(engine.checkpoints().claim().unwrap())
        .unwrap();
    engine.close().unwrap();
    drop(engine);
    let path = crate::recovery::value_files::local_files(directory).path(1);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(&path, "values").unwrap();
    fs::write(Checkpoint::list(directory).unwrap().remove(0), "damaged").unwrap();
    // Only the first half of `coterie-ctl wal repair`.
    wal::repair(directory).unwrap();
    assert!(Engine::open(options(directory)).is_ok());
    assert_eq!(
        fs::read(path.with_extension("values.removed")).unwrap(),
        b"values"
    );
}

#[test]
fn crashes_during_write_back_lose_nothing() {
    let (machine, mut rng) = (Machine::new(None), StdRng::seed_from_u64(1));
    let mut world = machine.start(START_MS).unwrap();
    let engine = world.engine.clone();
    engine
        .tiering()
        .writes_back
        .store(true, std::sync::atomic::Ordering::Relaxed);
    let mut check = |world: &World<'_>| {
        let image = machine.crash(world, &mut rng);
        assert!(image.start(START_MS).unwrap().state() == world.state());
    };
    let mut written = 0;
    // The second round appends to a file that the first checkpoint lists.
    for round in 1..=2u8 {
        for key in 0..8u8 {
            let kind = Kind::Put {
                bytes: 40_000,
                fill: 8 * round + key,
                ttl: None,
            };
            world.take(&Step::One(Change {
                database: 0,
                key,
                kind,
            }));
        }
        let (before, claim) = (written, engine.checkpoints().claim().unwrap());
        let mut between = || {
            let now = engine.tiering().statistics().spilled_values;
            if std::mem::replace(&mut written, now) != now {
                check(&world);
            }
        };
        engine.checkpoint_with(claim, &mut between).unwrap();
        assert!(written > before, "no crash followed a write-back");
        check(&world);
    }
}
