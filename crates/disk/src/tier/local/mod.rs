//! The built-in value store: files in a local directory, kept out of the page cache.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs;
use std::io::{self, ErrorKind};
use std::mem::take;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use coterie_base::lock::RwLock;
use coterie_base::system::calls;
use coterie_base::system::uncached::{DIRECT_ALIGNMENT, OpenFile};

use super::address::FileId;
use super::value_store::{BLOCK_BYTES, PendingRead, ValueStore};
use crate::wal::{Files, SystemFiles};

const _: () = assert!(BLOCK_BYTES.is_multiple_of(DIRECT_ALIGNMENT));

thread_local!(static MAY_USE_RING: Cell<bool> = const { Cell::new(false) });

/// Lets this thread open a ring at its first read. It must run one single-threaded runtime with I/O, and no other.
pub fn allow_ring() {
    MAY_USE_RING.set(true);
}

/// Returns whether this thread may wait for the disk, which those with such a runtime may not.
pub fn may_block() -> bool {
    !MAY_USE_RING.get()
}

pub struct LocalFiles {
    directory: PathBuf,
    /// Descriptors for reading. Appends and syncs are rare enough to open their own.
    open: RwLock<BTreeMap<FileId, Arc<OpenFile>>>,
    open_files_max: usize,
    direct_io: AtomicBool,
    io_uring: AtomicBool,
}

fn name_of(file: FileId) -> String {
    format!("{file:010}.values")
}

fn number_of(name: &str) -> Option<FileId> {
    let file = name.split_once('.')?.0.parse().ok()?;
    (name_of(file) == name).then_some(file)
}

impl LocalFiles {
    /// The directory is created with the first file.
    pub fn new(directory: PathBuf, open_files_max: usize) -> LocalFiles {
        LocalFiles {
            directory,
            open: RwLock::default(),
            open_files_max,
            direct_io: AtomicBool::new(true),
            io_uring: AtomicBool::new(true),
        }
    }

    /// Applies the settings of these names.
    pub fn configure(&self, direct_io: bool, io_uring: bool) {
        self.io_uring.store(io_uring, Relaxed);
        if self.direct_io.swap(direct_io, Relaxed) != direct_io {
            let _closed_after_unlocking = take(&mut *self.open.write());
        }
    }

    pub fn path(&self, file: FileId) -> PathBuf {
        self.directory.join(name_of(file))
    }

    fn parent(&self) -> &Path {
        let parent = self
            .directory
            .parent()
            .filter(|it| !it.as_os_str().is_empty());
        parent.unwrap_or(Path::new("."))
    }

    fn wants_direct_io(&self) -> bool {
        self.direct_io.load(Relaxed) && SystemFiles.has_direct_io(&self.directory)
    }

    fn already_open(&self, file: FileId) -> Option<Arc<OpenFile>> {
        self.open.read().get(&file).cloned()
    }

    fn open_for_reading(&self, id: FileId) -> io::Result<Arc<OpenFile>> {
        if let Some(file) = self.already_open(id) {
            return Ok(file);
        }
        let file = Arc::new(OpenFile::new(
            fs::File::open(self.path(id))?,
            self.wants_direct_io(),
        ));
        let mut open = self.open.write();
        // Closing the next file is as good as a random choice, and reads need not track their recency.
        let next = open.range(id..).chain(open.iter()).next().map(|it| *it.0);
        let evicted = next.filter(|_| open.len() >= self.open_files_max);
        let _closed_after_unlocking = evicted.and_then(|next| open.remove(&next));
        open.insert(id, file.clone());
        drop(open);
        Ok(file)
    }
}

impl ValueStore for LocalFiles {
    fn append(&self, file: u32, offset: u64, bytes: &[u8]) -> io::Result<()> {
        if offset == 0 {
            fs::create_dir_all(&self.directory)?;
        }
        let file = fs::File::options()
            .write(true)
            .create_new(offset == 0)
            .open(self.path(file))?;
        OpenFile::new(file, self.wants_direct_io()).write(offset, bytes)
    }

    fn sync(&self, file: u32) -> io::Result<()> {
        fs::File::open(self.path(file))?.sync_data()?;
        SystemFiles.sync_directory(&self.directory)?;
        SystemFiles.sync_directory(self.parent())
    }

    fn read(&self, file: u32, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        self.open_for_reading(file)?.read(offset, length)
    }

    fn start_read(&self, file: u32, offset: u64, length: usize) -> Option<PendingRead> {
        // Opening a file can block, and so can dropping its pages from the cache.
        let file = self.already_open(file)?;
        if !file.is_direct || !self.io_uring.load(Relaxed) || !MAY_USE_RING.get() {
            return None;
        }
        calls().start_read(file, offset, length)
    }

    fn remove(&self, file: u32) -> io::Result<()> {
        let _closed_after_unlocking = self.open.write().remove(&file);
        match fs::remove_file(self.path(file)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            outcome => outcome,
        }
    }

    fn list(&self) -> io::Result<Vec<(u32, u64)>> {
        let names = match SystemFiles.list(&self.directory) {
            Err(error)
                if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) =>
            {
                Vec::new()
            }
            names => names?,
        };
        let files = names.iter().filter_map(|name| number_of(name));
        files
            .map(|file| Ok((file, fs::metadata(self.path(file))?.len())))
            .collect()
    }

    fn free_bytes(&self) -> Option<u64> {
        let space = SystemFiles
            .space(&self.directory)
            .or_else(|_| SystemFiles.space(self.parent()));
        Some(space.ok()?.free)
    }
}
