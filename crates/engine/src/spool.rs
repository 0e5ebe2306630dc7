//! The last resort for parts of a value's snapshot that have no room in memory: they wait in a temporary file.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

use coterie_base::lock::Mutex;
use coterie_store::partition::reader::{Origin, ValueReader};
use coterie_store::value::cold::ColdError;
use coterie_store::value::module::Derived;
use coterie_store::value::snapshot::ReadError;
use coterie_store::{Entry, PartitionGuard};

use crate::Engine;

/// Number of keys with lost snapshots that are remembered, and for how long.
const REMEMBERED_KEYS: usize = 256;
const REMEMBERED_FOR: Duration = Duration::from_secs(3600);

/// The keys whose snapshots were lost lately. A transfer that begins again spools them, so that it ends under any load.
#[derive(Default)]
pub(crate) struct Interruptions(Mutex<VecDeque<(Box<[u8]>, Instant)>>);

impl Interruptions {
    pub fn add(&self, key: &[u8]) {
        let mut keys = self.0.lock();
        keys.push_front((key.into(), Instant::now()));
        keys.truncate(REMEMBERED_KEYS);
    }

    pub fn has(&self, key: &[u8]) -> bool {
        let keys = self.0.lock();
        keys.iter()
            .any(|(known, at)| **known == *key && at.elapsed() < REMEMBERED_FOR)
    }
}

/// Returns whether a spool can help. The snapshots of other values never lack room.
pub(crate) fn can_spool(entry: &Entry) -> bool {
    entry.module_tag().is_none() && !entry.has_cold_pages()
}

/// A queue of parts, in a file without a name.
pub struct Spool {
    file: File,
    written: u64,
    lengths: VecDeque<usize>,
}

impl Engine {
    /// Lets the other keys of a partition go on, for the long command of this thread.
    pub(crate) fn narrow_to<'e>(&'e self, guard: &mut PartitionGuard<'e>, keys: &[&[u8]]) {
        self.store.narrow(guard, keys, false);
        self.long_commands.locked();
    }
}

impl Spool {
    /// Creates an empty one. Blocks.
    pub fn new(engine: &Engine) -> io::Result<Spool> {
        Ok(Spool {
            file: create(engine, 0)?,
            written: 0,
            lengths: VecDeque::new(),
        })
    }

    /// Adds a part, unless the file would take over half of the space that the WAL can spare. Blocks.
    pub fn push(&mut self, engine: &Engine, part: &[u8]) -> io::Result<()> {
        if engine.log.headroom()? < self.written + 2 * part.len() as u64 {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.file.write_all_at(part, self.written)?;
        self.written += part.len() as u64;
        self.lengths.push_back(part.len());
        Ok(())
    }

    /// Writes all parts of a locked entry. Blocks.
    pub(crate) fn of(engine: &Engine, entry: &Entry) -> Result<Spool, ReadError> {
        let mut spool = Spool::new(engine).map_err(unavailable)?;
        let mut reader = ValueReader::of_unchanging(entry, Derived::Omitted);
        let (mut part, mut has_more) = (Vec::new(), true);
        while has_more {
            part.clear();
            has_more = reader.encode_next(Origin::Entry(entry), entry.key(), &mut part)?;
            spool.push(engine, &part).map_err(unavailable)?;
        }
        Ok(spool)
    }

    /// Appends the next part. Returns whether there are more. Blocks.
    pub fn read_next(&mut self, out: &mut Vec<u8>) -> Result<bool, ReadError> {
        let start = out.len();
        out.resize(start + self.lengths.pop_front().unwrap_or(0), 0);
        self.file
            .read_exact(&mut out[start..])
            .map_err(unavailable)?;
        Ok(!self.lengths.is_empty())
    }
}

/// Creates a file for about this many bytes, unless the WAL may need the space.
pub(crate) fn create(engine: &Engine, bytes: usize) -> io::Result<File> {
    if engine.log.headroom()? / 2 < bytes as u64 {
        return Err(io::ErrorKind::StorageFull.into());
    }
    tempfile::tempfile_in(&engine.checkpoints.directory)
}

fn unavailable(error: io::Error) -> ReadError {
    ColdError::Unavailable(format!("its temporary file failed: {error}")).into()
}
