//! Logs on file systems where writing over a prepared segment may take space.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::faults::{Faults, FaultyFiles};
use super::*;

const PLENTY: u64 = 1 << 30;

fn open(
    directory: &std::path::Path,
    durability: Durability,
    free: u64,
) -> (Log, Recovery, Arc<Faults>) {
    let faults = Arc::new(Faults {
        free_bytes: Some(AtomicU64::new(free)),
        ..Faults::default()
    });
    let mut options = options(directory, durability);
    options.files = Arc::new(FaultyFiles(faults.clone()));
    let (log, recovery) = Log::open(options, LogOffset::ZERO).unwrap();
    (log, recovery, faults)
}

fn set_free(faults: &Faults, free: u64) {
    let bytes = faults.free_bytes.as_ref().unwrap();
    bytes.store(free, Ordering::SeqCst);
}

#[test]
fn records_are_written_and_never_stored_through_a_map() {
    for durability in Durability::ALL {
        let directory = tempfile::tempdir().unwrap();
        let (log, _, _) = open(directory.path(), durability, PLENTY);
        for n in 0..1500_u64 {
            let end = append(&log, n, &[n as u8; 100]);
            assert_ne!(log.stored(), LogOffset::MAX, "mapped");
            if n % 100 == 0 {
                acknowledged(&log, end);
            }
        }
        acknowledged(&log, log.appended());
        drop(log);
        let (_log, recovery, _) = open(directory.path(), durability, PLENTY);
        let expected: Vec<_> = (0..1500_u64).map(|n| (n, vec![n as u8; 100])).collect();
        assert_eq!(contents(&recovery), expected, "{durability:?}");
    }
}

/// Records that are acknowledged immediately are not synced at each write.
#[test]
fn writes_wait_for_no_sync() {
    let directory = tempfile::tempdir().unwrap();
    let (log, _, faults) = open(directory.path(), Durability::Os, PLENTY);
    wait_until("the spare is ready", || log.status().segments >= 2);
    faults.syncs_hang.store(true, Ordering::SeqCst);
    for n in 0..50 {
        let end = append(&log, n, b"payload");
        acknowledged(&log, end);
    }
    faults.syncs_hang.store(false, Ordering::SeqCst);
}

#[test]
fn a_disk_that_is_nearly_full_is_refused_before_anything_is_appended() {
    for durability in Durability::ALL {
        let directory = tempfile::tempdir().unwrap();
        let (log, _, faults) = open(directory.path(), durability, PLENTY);
        let end = append(&log, 1, b"payload");
        acknowledged(&log, end);
        set_free(&faults, 1000);
        wait_until("it is refused", || {
            matches!(log.room(1), Err(NoRoom::Failed(_)))
        });
        let failure = log.status().room_failure.unwrap();
        assert!(failure.contains("1000 bytes left"), "{failure}");
        set_free(&faults, PLENTY);
        // The space is checked again without a request.
        let end = append(&log, 2, b"payload");
        acknowledged(&log, end);
    }
}

#[test]
fn a_record_larger_than_what_is_left_is_refused_and_others_are_not() {
    let directory = tempfile::tempdir().unwrap();
    let (log, _, faults) = open(directory.path(), Durability::Everysec, PLENTY);
    set_free(&faults, 100_000);
    let refused = |bytes| matches!(log.room(bytes), Err(NoRoom::Failed(_)));
    wait_until("it is refused", || refused(40_000));
    wait_until("others are not", || log.room(100).is_ok());
}

#[test]
fn what_a_full_disk_left_unwritten_comes_when_there_is_space() {
    let directory = tempfile::tempdir().unwrap();
    let (log, _, faults) = open(directory.path(), Durability::Everysec, PLENTY);
    wait_until("the spare is ready", || log.status().segments >= 2);
    faults.no_space.store(true, Ordering::SeqCst);
    let end = log.append(header(1), b"payload");
    wait_until("others are refused", || {
        matches!(log.room(1), Err(NoRoom::Failed(_)))
    });
    assert!(!log.acknowledged_when(end));
    faults.no_space.store(false, Ordering::SeqCst);
    acknowledged(&log, end);
    wait_until("there is room", || log.room(1).is_ok());
}

#[test]
fn closing_on_a_full_disk_reports_what_is_lost() {
    let directory = tempfile::tempdir().unwrap();
    let (log, _, faults) = open(directory.path(), Durability::Everysec, PLENTY);
    wait_until("the spare is ready", || log.status().segments >= 2);
    faults.no_space.store(true, Ordering::SeqCst);
    log.append(header(1), b"payload");
    // The process is stopping already, and nothing acknowledged is lost: no reason to abort it.
    let error = log.close().unwrap_err();
    assert!(error.to_string().contains("space"), "{error}");
}

/// Writes to recycled segments make the next checkpoint larger, too.
#[test]
fn recycled_segments_are_left_to_a_checkpoint_that_needs_their_space() {
    let directory = tempfile::tempdir().unwrap();
    let (log, _, faults) = open(directory.path(), Durability::Everysec, PLENTY);
    let kept = Arc::new(AtomicU64::new(0));
    let asked = kept.clone();
    log.keep_free(Box::new(move || asked.load(Ordering::SeqCst)));
    let mut number = 0;
    // A segment that is still being prepared is no reason to stop writing.
    let has_room = || {
        let mut room = Ok(());
        wait_until("there is room or a refusal", || {
            room = log.room(100);
            matches!(room, Ok(()) | Err(NoRoom::Failed(_)))
        });
        room.is_ok()
    };
    let mut fill = |segments: u32| {
        let last = log.appended().segment() + segments;
        while log.appended().segment() < last && has_room() {
            number += 1;
            acknowledged(&log, log.append(header(number), &[0; 100]));
        }
    };
    fill(4);
    log.remove_before(log.appended()).unwrap();
    let recycled = || log.free_bytes().unwrap() - PLENTY;
    assert!(recycled() > 0);
    kept.store(PLENTY, Ordering::SeqCst);
    fill(4);
    wait_until("it is refused", || {
        matches!(log.room(100), Err(NoRoom::Failed(_)))
    });
    assert!(recycled() > 0, "taken all the same");
    set_free(&faults, PLENTY / 2);
    log.give_back().unwrap();
    assert_eq!(log.free_bytes().unwrap(), PLENTY / 2);
}
