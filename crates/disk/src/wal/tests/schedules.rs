//! Writers, readers, the flusher and the preparer in many schedules: no mark is ahead of the disk, no wakeup is lost.

use coterie_base::lock::schedule::{InjectedBug, preempt};
use shuttle::future::block_on;
use shuttle::rand::{Rng, thread_rng};
use shuttle::thread;

use super::*;
use crate::wal::record::HEADER_BYTES;
use crate::wal::scheduled::Scene;
use crate::wal::segment::{SEAL_BYTES, SEGMENT_HEADER_BYTES};
use Durability::{Always, Os};

/// Two of these don't fit into a segment.
const HALF: usize = MIN_SEGMENT_BYTES as usize / 2;
/// This leaves no room for a sync mark.
const WHOLE: usize =
    (MIN_SEGMENT_BYTES - SEGMENT_HEADER_BYTES - SEAL_BYTES) as usize - HEADER_BYTES;

/// `Everysec` is `Os` with a timer, and schedules have no time.
fn holds(scenario: fn(&Scene)) {
    for durability in [Always, Os] {
        assert_eq!(
            Scene::explore(durability, None, scenario),
            Ok(()),
            "{durability:?}"
        );
    }
}

/// Runs `work` on three threads, each with its number.
fn together(scene: &Scene, work: fn(&Scene, u8)) {
    let threads = [1, 2, 3].map(|number| {
        let scene = scene.clone();
        thread::spawn(move || work(&scene, number))
    });
    threads
        .into_iter()
        .for_each(|thread| thread.join().unwrap());
}

/// Appends a record of one of these sizes as a command does.
fn write(log: &Log, number: u8, sizes: &[usize]) -> (LogOffset, Vec<u8>) {
    let payload = vec![number; sizes[thread_rng().gen_range(0..sizes.len())]];
    while let Err(reason) = log.room(payload.len()) {
        assert_eq!(reason, NoRoom::Preparing);
        block_on(log.wait_for_room(payload.len()));
    }
    (log.append(header(number.into()), &payload), payload)
}

fn write_acknowledged(scene: &Scene, number: u8) {
    let (end, payload) = write(&scene.log, number, &[8, HALF, HALF]);
    let is_always = scene.log.durability() == Always;
    block_on(scene.log.wait_until_acknowledged(end));
    assert!(
        scene.is_stored(end, &payload),
        "acknowledged, but not stored"
    );
    if is_always && scene.log.durability() == Always {
        assert!(
            scene.is_synced(end, &payload),
            "acknowledged, but not synced"
        );
    }
}

#[test]
fn acknowledged_records_are_on_the_disk() {
    holds(|scene| together(scene, write_acknowledged));
}

#[test]
fn a_herald_wakes_the_tasks_of_its_worker() {
    coterie_base::wakeups::become_worker();
    holds(|scene| together(scene, write_acknowledged));
}

#[test]
fn the_durability_changes_under_writers() {
    holds(|scene| {
        together(scene, |scene, number| {
            match (number, scene.log.durability()) {
                (3, Always) => scene.log.set_durability(Os),
                (3, _) => scene.log.set_durability(Always),
                _ => (0..2).for_each(|_| write_acknowledged(scene, number)),
            }
        });
    });
}

#[test]
fn a_requested_sync_comes() {
    holds(|scene| {
        together(scene, |scene, number| {
            let (end, payload) = write(&scene.log, number, &[8, HALF, HALF]);
            match number {
                1 => scene.log.wait_until_durable(end).unwrap(),
                _ => block_on(scene.log.wait_until_synced(end)),
            }
            assert!(scene.is_synced(end, &payload));
        });
    });
}

#[test]
fn large_records_get_their_room() {
    holds(|scene| {
        together(scene, |scene, number| {
            for _ in 0..2 {
                let (end, payload) = write(&scene.log, number, &[HALF, 2 * HALF, 3 * HALF]);
                block_on(scene.log.wait_until_acknowledged(end));
                assert!(scene.is_stored(end, &payload));
            }
        });
    });
}

#[test]
fn a_log_closes_with_a_full_segment() {
    holds(|scene| {
        let end = scene.log.append(header(1), &[1; WHOLE]);
        scene.log.close().unwrap();
        assert!(scene.is_synced(end, &[1; WHOLE]));
    });
}

#[test]
fn readers_get_every_record_once() {
    holds(|scene| {
        together(scene, |Scene { log, .. }, number| {
            if number == 1 {
                return (1..=3).for_each(|number| drop(write(log, number, &[8, HALF, HALF])));
            }
            let (mut reader, mut seen) = (log.tail(log.started_at()).unwrap(), Vec::new());
            while seen.len() < 3 {
                assert!(block_on(log.wait_for_growth(reader.position())));
                let read = reader.read(|record| {
                    preempt();
                    seen.extend(record.payload.last().copied());
                    true
                });
                read.unwrap();
            }
            assert_eq!(seen, [1, 2, 3]);
        });
    });
}

#[test]
fn a_lone_writer_is_woken() {
    holds(lone_writer);
}

/// No other record's progress makes up for a lost wakeup here.
fn lone_writer(scene: &Scene) {
    let end = scene.log.append(header(1), b"payload");
    block_on(scene.log.wait_until_synced(end));
    assert!(scene.is_synced(end, b"payload"));
}

#[test]
fn injected_bugs_are_found() {
    let writers = |scene: &Scene| together(scene, write_acknowledged);
    let failure = Scene::explore(Os, Some(InjectedBug::StoredWithoutSegment), writers).unwrap_err();
    assert!(failure.contains("not stored"), "{failure}");
    let failure = Scene::explore(Os, Some(InjectedBug::WatchesTooLate), lone_writer).unwrap_err();
    assert!(failure.contains("deadlock"), "{failure}");
}
