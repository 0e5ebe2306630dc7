//! Saves the changes that a replica discards because its new leader lacks them (R18), or the survivors of a recovery did.
//!
//! After an ordinary failover, none of them was acknowledged. But the replica can't tell that from an election among replicas
//! that had lost them, such as by an earlier version or from old copies of their directories.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use coterie_base::clock::Clock;
use coterie_consensus::Position;
use coterie_disk::wal::durable::{self, Readers};
use coterie_protocol::{Incarnation, PartitionId, Stamp};
use coterie_store::effect::Effects;
use coterie_store::linearizable::divergence::is_replayed;

use crate::Engine;
use crate::linearizable::history::History;
use crate::records::effect_text::print_effects;
use crate::records::payloads::LoggedChange;

const FOLDER: &str = "discarded";
const FILES_MAX: usize = 32;

/// The file for one resynchronization, which is created with its first change.
struct Discarded<'e> {
    engine: &'e Engine,
    path: PathBuf,
    file: Option<io::Result<BufWriter<File>>>,
}

impl Engine {
    fn begin_discarding(&self) -> Discarded<'_> {
        // Several leaders may resynchronize their partitions at once.
        static NUMBER: AtomicU64 = AtomicU64::new(0);
        let name = format!(
            "{}-{}.txt",
            Clock::System.now_ms(),
            NUMBER.fetch_add(1, Relaxed)
        );
        Discarded {
            engine: self,
            path: self.log.directory().join(FOLDER).join(name),
            file: None,
        }
    }

    /// Internal: saves the changes of partitions from after a position up to their present one. Returns whether the log still
    /// has all of them. Blocks.
    pub fn save_changes(&self, mut lost: Vec<(PartitionId, Range<Position>)>) -> bool {
        lost.retain(|(_, range)| !range.is_empty());
        if lost.is_empty() {
            return true;
        }
        let mut is_complete = true;
        for (id, range) in &mut lost {
            if let Some(earliest) = self.later_start(*id, range.start) {
                (range.start, is_complete) = (earliest, false);
            }
        }
        let history = self.history(lost.iter().map(|(id, range)| (*id, range.start)));
        let Ok(mut history) = history.map(History::skipping_breaks) else {
            return false;
        };
        let (end, mut discarded) = (self.log.appended(), self.begin_discarding());
        while history.read(end, |_, change| discarded.add(&change)) {}
        discarded.finish();
        is_complete
            && lost
                .iter()
                .all(|(id, range)| history.position(*id) == Some(range.end))
    }

    /// Returns where a partition's history begins, if the log does not reach back to a position.
    fn later_start(&self, partition: PartitionId, wanted: Position) -> Option<Position> {
        let (mut guard, oldest) = (self.store.lock(partition), self.log.oldest());
        let index = guard.log_index()?;
        let is_kept = index
            .find(wanted)
            .is_some_and(|(it, _)| it.offset >= oldest);
        index.earliest(oldest).filter(|_| !is_kept)
    }

    /// Internal: returns how many files with discarded changes this process has written.
    pub fn discarded_files(&self) -> u64 {
        self.discarded_files.load(Relaxed)
    }
}

impl Discarded<'_> {
    fn add(&mut self, change: &LoggedChange<'_>) {
        let mut effects = Effects::new(change.database, change.effects).flatten();
        if effects.any(|(_, it)| is_replayed(&it)) {
            let file = self.file.take().unwrap_or_else(|| create(&self.path));
            self.file = Some(file.and_then(|mut it| write(change, &mut it).map(|()| it)));
        }
    }

    /// Syncs and reports the file. A failure does not hold up the resynchronization, which the quorum may need.
    fn finish(self) {
        let Some(file) = self.file else { return };
        let (directory, path) = (self.engine.log.directory(), self.path.display());
        let saved = file.and_then(|file| {
            file.into_inner()?.sync_all()?;
            remove_oldest(&directory.join(FOLDER))?;
            File::open(directory.join(FOLDER))?.sync_all()?;
            File::open(directory)?.sync_all()
        });
        match saved {
            Ok(()) => {
                self.engine.discarded_files.fetch_add(1, Relaxed);
                tracing::warn!(%path, "saved the writes of this node that the cluster goes on without");
            }
            Err(error) => {
                tracing::error!(%path, %error, "can't save the writes of this node that the cluster goes on without");
            }
        }
    }
}

fn create(path: &Path) -> io::Result<BufWriter<File>> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    durable::create(path, Readers::Owner).map(BufWriter::new)
}

fn write(change: &LoggedChange<'_>, output: &mut dyn Write) -> io::Result<()> {
    write!(
        output,
        "time={} database={}",
        change.version.millis(),
        change.database.0
    )?;
    let first = (
        change.database,
        Stamp::new(change.version, Incarnation::default()),
    );
    print_effects(first, change.effects, usize::MAX, output)?;
    writeln!(output)
}

fn remove_oldest(folder: &Path) -> io::Result<()> {
    let mut paths = Vec::from_iter(fs::read_dir(folder)?.flatten().map(|it| it.path()));
    paths.sort_unstable();
    paths
        .iter()
        .rev()
        .skip(FILES_MAX)
        .try_for_each(fs::remove_file)
}
