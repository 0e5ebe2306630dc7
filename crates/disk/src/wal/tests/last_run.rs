//! The detection of log loss at a start, from the witness, the mount and a failed sync.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use coterie_base::system::calls;

use super::faults::{Faults, FaultyFiles};
use super::*;

/// The contents of some files at one moment.
struct Image(Vec<(PathBuf, Vec<u8>)>);

impl Image {
    fn of(directory: &Path) -> Image {
        let paths = fs::read_dir(directory)
            .unwrap()
            .map(|it| it.unwrap().path());
        let files = paths.flat_map(|path| match path.is_dir() {
            true => Image::of(&path).0,
            false => Vec::from_iter(fs::read(&path).map(|bytes| (path, bytes))),
        });
        Image(files.collect())
    }

    fn put_back(&self) {
        for (path, bytes) in &self.0 {
            fs::write(path, bytes).unwrap();
        }
    }
}

fn witnessed(disk: &Path, memory: &Path) -> Options {
    Options {
        shared_memory: Some(memory.to_owned()),
        ..options(disk, Durability::Os)
    }
}

fn open(disk: &Path, memory: &Path) -> Log {
    let opened = Log::open(witnessed(disk, memory), LogOffset::ZERO);
    opened.unwrap().0
}

/// Appends a record, and returns the disk and the memory as `kill -9` would leave them.
fn write(log: &Log, memory: &Path) -> [Image; 2] {
    acknowledged(log, append(log, 0, b"record"));
    [log.directory(), memory].map(Image::of)
}

#[test]
fn only_the_witness_of_the_last_run_proves_that_nothing_is_missing() {
    let (disk, memory) = (in_memory(), in_memory());
    let (disk, memory) = (disk.path(), memory.path());
    let log = open(disk, memory);
    assert_eq!(log.loss(), None);
    let earlier_run = write(&log, memory);
    drop(log);
    let log = open(disk, memory);
    let (first, second) = (write(&log, memory), write(&log, memory));
    drop(log);
    let closed = [disk, memory].map(Image::of);
    for (files, witness, loss) in [
        (&second, &second, None),
        (&closed, &earlier_run, None),
        (&first, &second, Some(Loss::Reboot)),
        (&second, &earlier_run, Some(Loss::Reboot)),
        (&first, &closed, Some(Loss::Repair)),
    ] {
        let _ = fs::remove_file(disk.join("LOSS"));
        files[0].put_back();
        witness[1].put_back();
        // Where the mount is known, it takes the place of a missing witness.
        let is_doubt = std::ptr::eq(witness, &earlier_run);
        let loss = loss.filter(|_| !is_doubt || calls().mount_id(disk).is_none());
        assert_eq!(open(disk, memory).loss(), loss);
    }
}

#[test]
fn without_a_witness_the_mount_must_be_the_same() {
    for is_same in [true, false] {
        let (disk, memory) = (tempfile::tempdir().unwrap(), in_memory());
        let [killed, _] = write(&open(disk.path(), memory.path()), memory.path());
        killed.put_back();
        if !is_same {
            let mut reached = fs::read(disk.path().join("REACHED")).unwrap();
            reached[24] ^= 1;
            fs::write(disk.path().join("REACHED"), reached).unwrap();
        }
        let is_proven = is_same && calls().mount_id(disk.path()).is_some();
        let log = open(disk.path(), in_memory().path());
        assert_eq!(log.loss(), (!is_proven).then_some(Loss::Reboot));
    }
}

#[test]
fn a_failed_sync_is_a_loss_even_if_the_disk_takes_no_note_of_it() {
    let (disk, memory, faults) = (in_memory(), in_memory(), Arc::new(Faults::default()));
    let options = Options {
        files: Arc::new(FaultyFiles(faults.clone())),
        on_sync_failure: Box::new(drop),
        ..witnessed(disk.path(), memory.path())
    };
    let (log, _) = Log::open(options, LogOffset::ZERO).unwrap();
    let end = append(&log, 0, b"record");
    faults.read_only.store(true, SeqCst);
    faults.sync_fails.store(true, SeqCst);
    log.wait_until_durable(end).unwrap_err();
    drop(log);
    assert_eq!(open(disk.path(), memory.path()).loss(), Some(Loss::Reboot));
}
