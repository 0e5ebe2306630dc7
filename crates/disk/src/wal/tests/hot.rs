//! Tests of segments that reach the disk as copies.

use std::collections::BTreeSet;
use std::fs;
use std::sync::{Arc, Weak};

use tempfile::TempDir;

use super::crashing::{Crashing, Remains, State};
use super::*;
use crate::wal::hot::HOT_FILES;
use crate::wal::preparer::next_job;
use crate::wal::segment::{hot_name, is_hot_name};

fn payload(n: u64) -> Vec<u8> {
    vec![n as u8; 5000 + n as usize % 7 * 100]
}

struct Fast {
    log: Log,
    disk: Crashing,
    ends: Vec<LogOffset>,
    directory: TempDir,
}

impl Fast {
    fn open() -> Self {
        let directory = in_memory();
        let disk = Crashing::new(directory.path());
        let options = Options {
            files: Arc::new(disk.clone()),
            boot: Some("first".into()),
            on_sync_failure: Box::new(drop),
            ..options(directory.path(), Durability::Os)
        };
        let log = Log::open(options, LogOffset::ZERO).unwrap().0;
        log.allow_direct_io(true);
        disk.state().log = Arc::downgrade(log.shared());
        Fast {
            log,
            disk,
            ends: Vec::new(),
            directory,
        }
    }

    /// Appends a record, and lets the flusher finish with a segment that has become full.
    fn append(&mut self) {
        let (log, n) = (&self.log, self.ends.len() as u64);
        wait_until("there is a spare", || {
            log.shared().tail.lock().spare.is_some()
        });
        let end = {
            let _nothing_crashes = self.disk.state();
            log.append(header(n), &payload(n))
        };
        self.ends.push(end);
        wait_until("full segments are durable", || {
            log.durable().segment() == end.segment() || log.status().stopped.is_some()
        });
    }

    fn append_until(&mut self, is_done: impl Fn(&State) -> bool) {
        while !is_done(&self.disk.state()) {
            assert!(self.log.appended().segment() < 40, "it never happens");
            self.append();
        }
    }

    fn replace(&mut self, segments: usize) {
        let before = self.disk.state().replaced.len();
        self.append_until(|state| state.replaced.len() >= before + segments);
    }

    fn check_crashes(self) {
        self.log.close().unwrap();
        assert!(!has_hot_file(&self.directory));
        let crashes = std::mem::take(&mut self.disk.state().crashes);
        assert!(crashes.len() > 30);
        crashes.iter().for_each(|remains| self.check(remains));
    }

    fn check(&self, remains: &Remains) {
        let directory = in_memory();
        for (name, bytes) in &remains.files {
            fs::write(directory.path().join(name), &**bytes).unwrap();
        }
        let mut options = options(directory.path(), Durability::Os);
        options.boot = Some(
            if remains.is_rebooted {
                "second"
            } else {
                "first"
            }
            .into(),
        );
        let (_log, recovery) = Log::open(options, LogOffset::ZERO).unwrap();
        let found = contents(&recovery);
        assert!(found.len() >= self.ends.partition_point(|end| *end <= remains.promised));
        assert!(
            (0..)
                .zip(found)
                .all(|(n, record)| record == (n, payload(n)))
        );
        assert!(!has_hot_file(&directory));
    }
}

fn has_hot_file(directory: &TempDir) -> bool {
    let mut entries = fs::read_dir(directory).unwrap();
    entries.any(|entry| is_hot_name(&entry.unwrap().path()))
}

#[test]
fn no_crash_loses_a_record_while_files_go_round() {
    let mut fast = Fast::open();
    fast.append_until(|state| state.replaced.len() > BTreeSet::from_iter(&state.replaced).len());
    // Syncs in the middle of a recycled file, through its map and without.
    for durability in [Durability::Os, Durability::Always] {
        fast.log.set_durability(durability);
        fast.append();
        fast.log.wait_until_durable(fast.log.appended()).unwrap();
    }
    (0..30).for_each(|_| fast.append());
    fast.check_crashes();
}

#[test]
fn a_segment_that_cannot_be_replaced_is_synced_in_place() {
    for operation in [
        "create",
        "allocate",
        "write_direct",
        "exchange",
        "sync_directory",
    ] {
        let mut fast = Fast::open();
        fast.disk.state().failing = Some(operation);
        fast.append_until(|state| state.failing.is_none());
        (0..20).for_each(|_| fast.append());
        fast.check_crashes();
    }
}

#[test]
fn a_failed_writeback_of_a_hot_file_stops_the_log() {
    let mut fast = Fast::open();
    fast.replace(1);
    fast.disk.state().failing = Some("sync_before");
    fast.append_until(|state| state.failing.is_none());
    assert!(fast.log.status().stopped.is_some());
    assert!(fast.log.durable().segment() < fast.log.appended().segment());
}

#[test]
fn a_file_that_is_being_read_is_not_recycled() {
    let mut fast = Fast::open();
    fast.replace(2);
    let mut reader = fast.log.tail(LogOffset::ZERO).unwrap();
    let number = reader.read(|_| true).unwrap().segment();
    while fast.log.appended().segment() == number {
        fast.append();
    }
    // The preparer would remove it, too, but it may come too early to see the reader.
    let is_removed = fast
        .disk
        .state()
        .removed_by_flusher
        .contains(&fast.directory.path().join(hot_name(number)));
    assert!(is_removed || fast.disk.state().replaced.len() == 2);
    let end = reader.read(|record| record.payload == payload(record.version.to_bits()));
    assert!(end.unwrap() >= fast.log.appended());
}

#[test]
fn a_file_that_a_tool_reads_is_not_recycled() {
    let mut fast = Fast::open();
    fast.replace(2);
    fast.append();
    let inspection = inspect(fast.directory.path(), LogOffset::ZERO).unwrap();
    let expected = (0..fast.ends.len() as u64).map(payload);
    fast.replace(5);
    let records = inspection.segments.iter().flat_map(SegmentReader::records);
    assert!(records.map(|record| record.payload).eq(expected));
}

#[test]
fn writers_wait_for_the_disk_when_all_files_are_in_use() {
    let mut fast = Fast::open();
    fast.replace(2);
    let (log, gate) = (&fast.log, fast.disk.state().gate.clone());
    fast.disk.state().log = Weak::new();
    let closed = gate.lock().unwrap();
    let is_stuck = || {
        let tail = log.shared().tail.lock();
        tail.spare.is_none() && next_job(&tail, MIN_SEGMENT_BYTES).is_none()
    };
    wait_until("no segment is prepared any more", || {
        if log.room(5000).is_ok() {
            log.append(header(0), &payload(0));
        }
        is_stuck()
    });
    assert!(log.appended().segment() + 1 >= log.durable().segment() + HOT_FILES);
    drop(closed);
    wait_until("there is room", || log.room(50_000).is_ok() && !is_stuck());
}

#[test]
fn a_log_that_is_held_or_may_not_use_direct_io_is_synced_in_place() {
    for is_held in [true, false] {
        let mut fast = Fast::open();
        let _hold = is_held.then(|| fast.log.hold(LogOffset::ZERO));
        fast.log.allow_direct_io(is_held);
        (0..80).for_each(|_| fast.append());
        assert!(fast.disk.state().replaced.is_empty());
    }
}

#[test]
#[ignore = "needs ext4: tests/run faults"]
fn copies_overwrite_old_segments_on_a_real_disk() {
    let directory = tempfile::tempdir().unwrap();
    let open = |start| Log::open(options(directory.path(), Durability::Os), start).unwrap();
    let log = open(LogOffset::ZERO).0;
    log.allow_direct_io(true);
    assert!(
        log.has_direct_io() && !log.shared().takes_space,
        "TMPDIR must be on ext4"
    );
    let mut ends = Vec::new();
    let mut go_on = || ends.push(append(&log, ends.len() as u64, &payload(ends.len() as u64)));
    wait_until("a segment is hot", || {
        go_on();
        log.shared().tail.lock().is_hot()
    });
    log.wait_until_durable(log.appended()).unwrap();
    assert!(log.remove_before(log.appended()).unwrap() > 0);
    (0..200).for_each(|_| go_on());
    assert!(log.has_direct_io(), "the file system has refused a step");
    let start = log.oldest();
    drop(log);
    let kept = ends.partition_point(|end| *end <= start) as u64..ends.len() as u64;
    assert!(
        contents(&open(start).1)
            .into_iter()
            .eq(kept.map(|n| (n, payload(n))))
    );
}
