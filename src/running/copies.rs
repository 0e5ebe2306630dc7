//! Notices a start from a copy of the data directory, which may lack writes that other nodes or a standby have.
//!
//! Each start replaces the file `ORIGINAL` by one that holds its own time of creation. No copy of the file has that time. A snapshot of
//! a file system does, and so does a copy from after the last start that overwrites the files in place. The log's witness notices those.

use std::fs::{self, Metadata};
use std::io::{self, Write};
use std::path::Path;
use std::time::UNIX_EPOCH;

use coterie_cluster::topology::{self, Topology, region};
use coterie_disk::wal::durable::{Readers, create, replace_with};
use coterie_disk::wal::{Loss, SystemFiles};
use coterie_engine::Engine;

use super::cluster::stored_topology;

const NAME: &str = "ORIGINAL";
/// A power loss takes the writes of less than this time, even with `durability os`.
const UNSYNCED_MS_MAX: u64 = 60_000;

/// Returns when a file was created, if its file system knows that.
fn created(file: &Metadata) -> Option<String> {
    let time = file.created().ok()?.duration_since(UNIX_EPOCH).ok()?;
    Some(format!("{}\n", time.as_nanos()))
}

/// Returns whether a directory is known to be a copy of the one that was last started.
pub(super) fn is_copy(directory: &Path) -> bool {
    let path = directory.join(NAME);
    let noted = fs::read_to_string(&path).ok().filter(|it| !it.is_empty());
    let actual = path.metadata().ok().as_ref().and_then(created);
    noted.is_some_and(|it| Some(it) != actual)
}

/// Returns the Unix time from which a directory that was just recovered may lack writes; `None` if it has all that were synced.
pub(super) fn lacks_writes_from(engine: &Engine, is_copy: bool) -> Option<u64> {
    let (log, store) = (engine.log(), engine.store());
    if is_copy || log.loss().is_some_and(Loss::includes_synced) {
        return Some(0);
    }
    // Only a standby that is there by now can have later writes.
    let is_linked = |it: Topology| it.common.region().is_some();
    let has_link = log.directory().join(region::NAME).exists()
        || stored_topology(&topology::directory(log.directory())).is_ok_and(is_linked);
    if log.is_witnessed() || !has_link {
        return None;
    }
    // A snapshot of the disk looks like a node that has been down since its last write.
    let last_ms = store.ids().map(|id| store.lock(id).time()).max()?;
    Some(last_ms + log.loss().map_or(1, |_| UNSYNCED_MS_MAX))
}

/// Makes a directory the original. The caller holds its lock.
pub(super) fn mark_original(directory: &Path) -> io::Result<()> {
    let (path, temporary) = (directory.join(NAME), directory.join("ORIGINAL.new"));
    replace_with(&SystemFiles, &path, &temporary, || {
        let mut file = create(&temporary, Readers::Usual)?;
        let time = created(&file.metadata()?).unwrap_or_default();
        file.write_all(time.as_bytes())?;
        file.sync_all()
    })?;
    // A file system that reports another time by now would make a copy of every restart.
    match is_copy(directory) {
        true => fs::remove_file(path),
        false => Ok(()),
    }
}
