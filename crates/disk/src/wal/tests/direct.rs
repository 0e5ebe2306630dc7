//! Tests of direct writes with `always`.

use std::sync::Arc;

use super::crashing::Crashing;
use super::*;

fn start(options: Options) -> Log {
    let log = Log::open(options, LogOffset::ZERO).unwrap().0;
    log.allow_direct_io(true);
    log
}

/// Writes chunks of many sizes, some through the map, and reads them back.
fn write_and_read(open: impl Fn() -> Options) {
    let payload = |n: u64| match n % 100 {
        50 => vec![n as u8; 20_000],
        90 => vec![n as u8; 9000],
        _ => vec![n as u8; n as usize * 37 % 700],
    };
    let mut log = start(open());
    for n in 0..400 {
        match n {
            180 => {
                drop(log);
                log = start(open());
            }
            230 => log.set_durability(Durability::Os),
            235 => log.set_durability(Durability::Always),
            // A reader brings pages into the cache, which must not stay as they are.
            30 | 40 | 130 => assert!(
                log.tail(LogOffset::ZERO).unwrap().read(|_| true).unwrap() >= log.appended()
            ),
            _ => {}
        }
        acknowledged(&log, append(&log, n, &payload(n)));
    }
    drop(log);
    let (_log, recovery) = Log::open(open(), LogOffset::ZERO).unwrap();
    assert!(
        contents(&recovery)
            .into_iter()
            .eq((0..400).map(|n| (n, payload(n))))
    );
    assert_eq!(recovery.torn_tail(), None);
}

#[test]
fn blocks_that_are_written_again_keep_their_records() {
    let directory = in_memory();
    let disk = Crashing::new(directory.path());
    write_and_read(|| Options {
        files: Arc::new(disk.clone()),
        // It does not end with a whole block.
        segment_bytes: MIN_SEGMENT_BYTES + 2000,
        ..options(directory.path(), Durability::Always)
    });
    assert!(disk.state().direct_writes > 100);
}

#[test]
#[ignore = "needs ext4: tests/run faults"]
fn direct_and_cached_writes_take_turns_on_a_real_disk() {
    let directory = tempfile::tempdir().unwrap();
    write_and_read(|| options(directory.path(), Durability::Always));
    let log = start(options(directory.path(), Durability::Always));
    assert!(log.has_direct_io(), "TMPDIR must be on ext4");
}

#[test]
fn segments_that_are_needed_or_were_mapped_are_written_through_the_cache() {
    let directory = in_memory();
    let disk = Crashing::new(directory.path());
    let log = start(Options {
        files: Arc::new(disk.clone()),
        ..options(directory.path(), Durability::Os)
    });
    log.set_durability(Durability::Always);
    let is_direct = || {
        let before = disk.state().direct_writes;
        (0..10).for_each(|n| acknowledged(&log, append(&log, n, &[1; 5000])));
        disk.state().direct_writes > before
    };
    assert!(!is_direct(), "the first segment was mapped");
    assert!(is_direct());
    let _hold = log.hold(LogOffset::ZERO);
    // A sync mark may be on its way.
    is_direct();
    assert!(!is_direct());
}
