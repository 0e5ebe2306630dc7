//! A file system that keeps what a kill or a power loss would leave before each of its operations.

use std::collections::BTreeMap;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::{fs, io};

use memmap2::{Mmap, MmapRaw};

use crate::wal::files::{DIRECT_ALIGNMENT, write_all_at};
use crate::wal::shared::Shared;
use crate::wal::{File, Files, LogOffset, Space, SystemFiles};

/// The directory after a crash.
pub struct Remains {
    pub files: BTreeMap<String, Arc<Vec<u8>>>,
    pub is_rebooted: bool,
    /// Records that end here or before must be there.
    pub promised: LogOffset,
}

#[derive(Default)]
pub struct State {
    directory: PathBuf,
    /// Contents by inode.
    synced: BTreeMap<u64, Arc<Vec<u8>>>,
    /// Inodes by name, at the last sync of the directory.
    synced_names: BTreeMap<String, u64>,
    /// Nothing crashes before this is set.
    pub log: Weak<Shared>,
    pub crashes: Vec<Remains>,
    /// An operation that fails once, when the flusher does it.
    pub failing: Option<&'static str>,
    pub removed_by_flusher: Vec<PathBuf>,
    pub direct_writes: usize,
    /// Direct writes wait while this is held.
    pub gate: Arc<Mutex<()>>,
    /// Inodes that have lost their names to copies.
    pub replaced: Vec<u64>,
}

impl State {
    fn names(&self) -> BTreeMap<String, u64> {
        let names = SystemFiles.list(&self.directory).unwrap().into_iter();
        names
            .map(|name| (name.clone(), inode(&self.directory.join(name))))
            .collect()
    }

    fn crash(&mut self) {
        let Some(log) = self.log.upgrade() else {
            return;
        };
        let read = |name: String| {
            (
                name.clone(),
                fs::read(self.directory.join(name)).unwrap().into(),
            )
        };
        let killed = Remains {
            promised: log.marks.stored().min(log.marks.appended()),
            files: self.names().into_keys().map(read).collect(),
            is_rebooted: false,
        };
        // New names may reach the disk before the directory is synced.
        let rebooted = [self.synced_names.clone(), self.names()].map(|names| Remains {
            promised: log.marks.durable(),
            files: (names.into_iter())
                .map(|(name, inode)| (name, self.synced.get(&inode).cloned().unwrap_or_default()))
                .collect(),
            is_rebooted: true,
        });
        self.crashes.extend(rebooted.into_iter().chain([killed]));
    }
}

fn is_flusher() -> bool {
    std::thread::current().name() == Some("wal-flush")
}

fn inode(path: &Path) -> u64 {
    fs::metadata(path).unwrap().ino()
}

/// It has one directory, on a file system that does not use the number of an inode again.
#[derive(Clone)]
pub struct Crashing(Arc<Mutex<State>>);

impl Crashing {
    pub fn new(directory: &Path) -> Self {
        Crashing(Arc::new(Mutex::new(State {
            directory: directory.to_owned(),
            ..State::default()
        })))
    }

    /// No operation runs while this is held.
    pub fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    fn begin(&self, operation: &str) -> io::Result<MutexGuard<'_, State>> {
        let mut state = self.state();
        state.crash();
        match state.failing.take_if(|it| is_flusher() && *it == operation) {
            Some(_) => Err(io::Error::other("injected")),
            None => Ok(state),
        }
    }

    fn wrap(&self, file: Box<dyn File>, path: &Path) -> Box<dyn File> {
        let (inode, disk) = (inode(path), self.clone());
        Box::new(CrashingFile {
            file,
            plain: fs::File::open(path).unwrap(),
            inode,
            disk,
        })
    }
}

struct CrashingFile {
    file: Box<dyn File>,
    plain: fs::File,
    inode: u64,
    disk: Crashing,
}

impl CrashingFile {
    fn sync_as(&self, operation: &str, length: usize) -> io::Result<()> {
        let mut state = self.disk.begin(operation)?;
        let synced = Arc::make_mut(state.synced.entry(self.inode).or_default());
        synced.resize(self.size()? as usize, 0);
        self.plain.read_exact_at(&mut synced[..length], 0)?;
        Ok(())
    }
}

impl File for CrashingFile {
    fn sync(&self) -> io::Result<()> {
        self.sync_as("sync", self.size()? as usize)
    }

    fn sync_before(&self, length: usize) -> io::Result<()> {
        self.sync_as("sync_before", length)
    }

    fn write_direct(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let gate = self.disk.state().gate.clone();
        drop(gate.lock());
        let mut state = self.disk.begin("write_direct")?;
        state.direct_writes += 1;
        let numbers = [bytes.as_ptr().addr(), bytes.len(), offset as usize];
        assert_eq!(numbers.map(|it| it % DIRECT_ALIGNMENT), [0; 3]);
        write_all_at(&*self.file, bytes, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        let _state = self.disk.state();
        self.file.write_at(bytes, offset)
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        let _state = self.disk.begin("allocate")?;
        self.file.allocate(length)
    }

    fn is_mapped_for_reading(&self) -> bool {
        self.file.is_mapped_for_reading()
    }

    fn size(&self) -> io::Result<u64> {
        self.file.size()
    }

    fn map(&self, length: usize) -> io::Result<MmapRaw> {
        self.file.map(length)
    }

    fn map_for_reading(&self, length: usize) -> io::Result<Mmap> {
        self.file.map_for_reading(length)
    }
}

impl Files for Crashing {
    fn create(&self, path: &Path) -> io::Result<Box<dyn File>> {
        let _state = self.begin("create")?;
        Ok(self.wrap(SystemFiles.create(path)?, path))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn File>> {
        let _state = self.state();
        Ok(self.wrap(SystemFiles.open(path)?, path))
    }

    fn open_for_reading(&self, path: &Path) -> io::Result<Box<dyn File>> {
        self.open(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let _state = self.begin("rename")?;
        SystemFiles.rename(from, to)
    }

    fn exchange(&self, one: &Path, other: &Path) -> io::Result<()> {
        let mut state = self.begin("exchange")?;
        state.replaced.push(inode(one));
        SystemFiles.exchange(one, other)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let mut state = self.begin("remove")?;
        state
            .removed_by_flusher
            .extend(is_flusher().then(|| path.to_owned()));
        SystemFiles.remove(path)
    }

    fn sync_directory(&self, _: &Path) -> io::Result<()> {
        let mut state = self.begin("sync_directory")?;
        state.synced_names = state.names();
        Ok(())
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        SystemFiles.create_directory(path)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<String>> {
        SystemFiles.list(directory)
    }

    fn has_direct_io(&self, _: &Path) -> bool {
        true
    }

    fn space(&self, _: &Path) -> io::Result<Space> {
        Err(io::ErrorKind::Unsupported.into())
    }
}
