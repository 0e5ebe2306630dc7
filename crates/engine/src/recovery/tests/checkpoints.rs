//! Changes at each step of a checkpoint that is being written.

use coterie_disk::wal::checkpoint::Checkpoint;

use super::*;

fn change(key: u8, kind: Kind) -> Step {
    Step::One(Change {
        database: 0,
        key,
        kind,
    })
}

/// Sets long fields of a hash.
fn hash(key: u8, elements: std::ops::Range<u8>) -> Step {
    let kind = coterie_store::Kind::Hash;
    let elements = elements.map(|element| (element, 900)).collect();
    change(key, Kind::Set { kind, elements })
}

fn expire(key: u8, ttl: u64) -> Step {
    change(key, Kind::Expire { ttl: Some(ttl) })
}

#[test]
fn what_expired_during_a_checkpoint_does_not_come_back() {
    // The keys are written in a different order each time.
    for _ in 0..8 {
        let directory = tempfile::tempdir().expect("a directory");
        let mut world = World::new(directory.path());
        for key in 0..KEYS {
            world.take(&hash(key, 0..1));
            world.take(&expire(key, 5));
        }
        // Each key is written once more and expires; some are then created again.
        let mut steps: Vec<_> = (0..KEYS).map(|key| hash(key, 1..2)).collect();
        steps.push(Step::Pass(10));
        steps.extend((0..KEYS).map(|key| Step::Look(0, key)));
        steps.extend((0..KEYS / 3).map(|key| hash(key, 2..3)));
        world.checkpoint(&steps, steps.len());
        let before = world.state();
        assert_eq!(before.len(), usize::from(KEYS / 3));
        world.restart();
        assert_eq!(world.state(), before);
    }
}

#[test]
fn a_renamed_checkpoint_is_superseded_by_the_next_one() {
    let directory = tempfile::tempdir().expect("a directory");
    let files = || Checkpoint::list(directory.path()).expect("a listing");
    let mut world = World::new(directory.path());
    world.checkpoint(&[hash(0, 0..1)], 1);
    let renamed = directory.path().join(format!("checkpoint-{:020}.ckpt", 7));
    std::fs::rename(&files()[0], &renamed).expect("a new name");
    world.restart();
    world.checkpoint(&[hash(1, 0..1)], 1);
    assert!(!files().contains(&renamed), "recovery would take it again");
    let before = world.state();
    world.restart();
    assert_eq!(world.state(), before);
}

#[test]
fn a_large_collection_is_written_as_it_was_at_one_moment() {
    let elements = || (0..8).collect();
    let remove = || {
        change(
            0,
            Kind::Remove {
                elements: elements(),
            },
        )
    };
    // Rolling the change back replaces the key by a copy.
    let undone = Act::Change(Change {
        database: 0,
        key: 0,
        kind: Kind::Expire { ttl: Some(90) },
    });
    let ways = [
        vec![Step::Transaction(vec![undone.clone()], false)],
        vec![Step::Transaction(vec![undone], false); 9],
        vec![hash(0, 0..3), hash(0, 5..9)],
        vec![remove()],
        vec![remove(), hash(0, 7..9)],
        vec![change(0, Kind::Delete)],
        vec![change(0, Kind::Delete), hash(0, 7..9)],
        vec![Step::Pass(200), Step::Look(0, 0), hash(0, 7..9)],
        vec![Step::Swap(0, 1)],
        vec![Step::Clear(0)],
    ];
    for steps in ways {
        for slices in 0..12 {
            let directory = tempfile::tempdir().expect("a directory");
            let mut world = World::new(directory.path());
            world.take(&hash(0, 0..8));
            world.take(&expire(0, 100));
            // The changes are made after this many slices.
            let mut all = vec![Step::Pass(0); slices];
            all.extend(steps.iter().cloned());
            world.checkpoint(&all, 1);
            let before = world.state();
            world.restart();
            assert_eq!(world.state(), before, "{steps:?} after {slices} slices");
        }
    }
}
