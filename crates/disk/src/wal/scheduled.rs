//! A log whose threads `shuttle` schedules, on a disk that remembers what was synced. Only in builds for tests.

use std::collections::BTreeMap;
use std::mem::ManuallyDrop;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::{fs, io, thread};

use coterie_base::lock::schedule::{self, InjectedBug, preemptible};
use memmap2::{Mmap, MmapRaw};

use super::record::{self, HEADER_BYTES};
use super::segment::{SegmentHeader, segment_name};
use super::{
    Durability, File, Files, Log, LogOffset, MIN_SEGMENT_BYTES, Options, Space, SystemFiles,
};

/// A thread of the system, or of shuttle.
pub enum JoinHandle<T> {
    System(thread::JoinHandle<T>),
    Scheduled(shuttle::thread::JoinHandle<T>),
}

impl<T> JoinHandle<T> {
    pub fn join(self) -> thread::Result<T> {
        match self {
            JoinHandle::System(thread) => thread.join(),
            JoinHandle::Scheduled(thread) => thread.join(),
        }
    }
}

pub fn vital_thread(
    name: &'static str,
    work: impl FnOnce() + Send + 'static,
) -> io::Result<JoinHandle<()>> {
    match schedule::is_running() {
        true => shuttle::thread::Builder::new()
            .name(name.to_owned())
            .spawn(work)
            .map(JoinHandle::Scheduled),
        false => coterie_base::supervision::vital_thread(name, work).map(JoinHandle::System),
    }
}

/// A new log for one schedule.
#[derive(Clone)]
pub struct Scene {
    pub log: Arc<Log>,
    directory: PathBuf,
    disk: Disk,
}

impl Scene {
    /// Runs a scenario in many schedules, and closes the log after each.
    pub fn explore(
        durability: Durability,
        bug: Option<InjectedBug>,
        scenario: fn(&Scene),
    ) -> Result<(), String> {
        let parent = tempfile::tempdir_in("/dev/shm")
            .or_else(|_| tempfile::tempdir())
            .unwrap();
        let directory = parent.path().join("log");
        schedule::explore(bug, move || {
            // After a failure, no thread is left that could close the log.
            let scene = ManuallyDrop::new(Scene::open(&directory, durability));
            scenario(&scene);
            scene.log.close().unwrap();
            drop(ManuallyDrop::into_inner(scene));
            fs::remove_dir_all(&directory).unwrap();
        })
    }

    fn open(directory: &Path, durability: Durability) -> Scene {
        let disk = Disk::default();
        let options = Options {
            segment_bytes: MIN_SEGMENT_BYTES,
            pending_bytes: MIN_SEGMENT_BYTES as usize,
            durability,
            files: Arc::new(disk.clone()),
            ..Options::new(directory)
        };
        let log = Log::open(options, LogOffset::ZERO).unwrap().0.into();
        Scene {
            log,
            directory: directory.to_owned(),
            disk,
        }
    }

    /// Whether the record with this end and payload would survive `kill -9`.
    pub fn is_stored(&self, end: LogOffset, payload: &[u8]) -> bool {
        let segment = fs::read(self.directory.join(segment_name(end.segment())));
        segment.is_ok_and(|segment| self.has(&segment, end, payload))
    }

    /// Whether it would survive a power loss.
    pub fn is_synced(&self, end: LogOffset, payload: &[u8]) -> bool {
        let synced = self.disk.0.lock().unwrap();
        synced
            .get(&end.segment())
            .is_some_and(|segment| self.has(segment, end, payload))
    }

    fn has(&self, segment: &[u8], end: LogOffset, payload: &[u8]) -> bool {
        let at = end.position() as usize - record::padded(HEADER_BYTES + payload.len());
        let found = record::parse(self.log.shared().seed, end.segment(), segment, at);
        found.is_ok_and(|found| found.record.payload == payload)
    }
}

/// The bytes that each segment had when its last completed sync began.
#[derive(Clone, Default)]
struct Disk(Arc<Mutex<BTreeMap<u32, Vec<u8>>>>);

struct DiskFile(Box<dyn File>, Disk);

impl File for DiskFile {
    fn sync(&self) -> io::Result<()> {
        let map = self.map_for_reading(self.size()? as usize)?;
        let bytes = preemptible(|| map.to_vec());
        if let Ok(header) = SegmentHeader::decode(&bytes) {
            self.1.0.lock().unwrap().insert(header.number, bytes);
        }
        Ok(())
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        preemptible(|| self.0.write_at(bytes, offset))
    }

    fn size(&self) -> io::Result<u64> {
        self.0.size()
    }

    fn map(&self, length: usize) -> io::Result<MmapRaw> {
        self.0.map(length)
    }

    fn map_for_reading(&self, length: usize) -> io::Result<Mmap> {
        self.0.map_for_reading(length)
    }
}

impl Files for Disk {
    fn create(&self, path: &Path) -> io::Result<Box<dyn File>> {
        Ok(Box::new(DiskFile(SystemFiles.create(path)?, self.clone())))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn File>> {
        Ok(Box::new(DiskFile(SystemFiles.open(path)?, self.clone())))
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        SystemFiles.create_directory(path)
    }

    fn open_for_reading(&self, path: &Path) -> io::Result<Box<dyn File>> {
        SystemFiles.open_for_reading(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        preemptible(|| SystemFiles.rename(from, to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        SystemFiles.remove(path)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<String>> {
        SystemFiles.list(directory)
    }

    fn sync_directory(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn takes_space_again(&self, _: &Path, _: &Path) -> bool {
        false
    }

    /// Schedules must not depend on the machine's disk.
    fn space(&self, _: &Path) -> io::Result<Space> {
        Err(io::ErrorKind::Unsupported.into())
    }
}
