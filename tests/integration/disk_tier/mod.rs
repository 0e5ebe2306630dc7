//! The disk tier: servers whose values are on disk.

mod backups;
mod commands;
mod deleted;
mod imports;
mod in_memory;
mod limits;
mod monitoring;
mod queues;
mod renames;
mod replicas;
mod restarts;
mod slow_reads;
mod value_store;

use std::os::unix::fs::FileExt;
use std::path::Path;

use coterie_harness::cold::{self, assert_never_blocked, reads};
use coterie_harness::{Connection, Options, Program, Setup};

/// Returns the options of a server that spills every value.
fn tiered() -> Options {
    let add = |options: Options, (name, value)| options.flag(name, value);
    (cold::FLAGS.into_iter()).fold(Options::new(Program::Subject), add)
}

/// Has all nodes of a cluster spill every value.
fn tiered_cluster(setup: Setup) -> Setup {
    (cold::FLAGS.into_iter()).fold(setup, |setup, (name, value)| setup.flag(name, value))
}

/// Returns once all values of the node are on disk and out of its cache.
#[track_caller]
pub(crate) fn spill(node: &mut Connection) {
    node.expect_ok("DEBUG SPILL");
}

/// Returns bytes that can't be compressed, and are therefore stored as they are.
pub(crate) fn noise(seed: u64, length: usize) -> Vec<u8> {
    let word = |index: u64| xxhash_rust::xxh3::xxh3_64_with_seed(&index.to_le_bytes(), seed);
    let bytes = (0..).flat_map(|index| word(index).to_le_bytes());
    bytes.take(length).collect()
}

/// Returns whether any file in or below a folder has these bytes.
pub(crate) fn has_bytes(dir: &Path, needle: &[u8]) -> bool {
    std::fs::read_dir(dir).unwrap().any(|entry| {
        let path = entry.unwrap().path();
        if path.is_dir() {
            return has_bytes(&path, needle);
        }
        // The server may have removed it.
        let bytes = std::fs::read(path).unwrap_or_default();
        bytes.windows(needle.len()).any(|it| it == needle)
    })
}

/// Changes a byte of `needle` wherever it occurs in the value files of a data directory.
#[track_caller]
pub(crate) fn damage(dir: &Path, needle: &[u8]) {
    let mut is_found = false;
    for entry in std::fs::read_dir(dir.join("values")).unwrap() {
        let path = entry.unwrap().path();
        // Garbage collection may have removed it.
        let file = std::fs::File::options().write(true).open(&path);
        let (Ok(file), Ok(bytes)) = (file, std::fs::read(&path)) else {
            continue;
        };
        let places = bytes.windows(needle.len()).enumerate();
        for (at, _) in places.filter(|(_, it)| *it == needle) {
            file.write_all_at(&[!needle[0]], at as u64).unwrap();
            is_found = true;
        }
    }
    assert!(is_found, "no value file has these bytes");
}
