//! A value store in memory with injectable faults, for unit tests and the simulation.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::time::Duration;

use coterie_base::lock::Mutex;
use coterie_base::test_hooks::random_range;

use super::address::FileId;
use super::value_store::{PendingRead, ValueStore};

#[derive(Default)]
pub struct MemoryStore(Mutex<State>);

#[derive(Clone, Default)]
struct State {
    files: BTreeMap<FileId, File>,
    capacity: Option<u64>,
    delay: Duration,
    fails_reads: bool,
    fails_syncs: bool,
    fails_removals: bool,
}

#[derive(Clone, Default)]
struct File {
    bytes: Vec<u8>,
    synced: usize,
    unreadable: Option<usize>,
}

/// The copy is independent, like an image of a disk.
impl Clone for MemoryStore {
    fn clone(&self) -> Self {
        MemoryStore(Mutex::new(self.0.lock().clone()))
    }
}

impl MemoryStore {
    /// Loses all bytes of each file that are not synced, or those behind some point.
    pub fn lose_power(&self) {
        self.0.lock().files.retain(|_, file| {
            let kept =
                random_range(0..2usize) * random_range(0..file.bytes.len() - file.synced + 1);
            file.bytes.truncate(file.synced + kept);
            !file.bytes.is_empty()
        });
    }

    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.0.lock().capacity = bytes;
    }

    /// Delays asynchronous reads, in tokio's time.
    pub fn set_delay(&self, delay: Duration) {
        self.0.lock().delay = delay;
    }

    pub fn fail_reads(&self, fails: bool) {
        self.0.lock().fails_reads = fails;
    }

    pub fn fail_syncs(&self, fails: bool) {
        self.0.lock().fails_syncs = fails;
    }

    pub fn fail_removals(&self, fails: bool) {
        self.0.lock().fails_removals = fails;
    }

    /// Inverts a byte.
    pub fn damage(&self, file: FileId, offset: u32) {
        self.0.lock().files.get_mut(&file).unwrap().bytes[offset as usize] ^= 0xff;
    }

    /// Fails the reads that include a byte, like a bad sector.
    pub fn fail_reads_at(&self, file: FileId, offset: u32) {
        self.0.lock().files.get_mut(&file).unwrap().unreadable = Some(offset as usize);
    }
}

impl ValueStore for MemoryStore {
    fn append(&self, file: u32, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let fitting = self
            .free_bytes()
            .map_or(bytes.len(), |free| bytes.len().min(free as usize));
        let mut state = self.0.lock();
        let file = state.files.entry(file).or_default();
        assert_eq!(
            offset,
            file.bytes.len() as u64,
            "an append is not at the end"
        );
        file.bytes.extend_from_slice(&bytes[..fitting]);
        match fitting == bytes.len() {
            true => Ok(()),
            false => Err(ErrorKind::StorageFull.into()),
        }
    }

    fn sync(&self, file: u32) -> io::Result<()> {
        let mut state = self.0.lock();
        if state.fails_syncs {
            return Err(io::Error::other("an injected failure"));
        }
        let file = state.files.get_mut(&file).ok_or(ErrorKind::NotFound)?;
        file.synced = file.bytes.len();
        Ok(())
    }

    fn read(&self, file: u32, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let (state, range) = (self.0.lock(), offset as usize..offset as usize + length);
        let file = state.files.get(&file).ok_or(ErrorKind::NotFound)?;
        if state.fails_reads || file.unreadable.is_some_and(|it| range.contains(&it)) {
            return Err(io::Error::other("an injected failure"));
        }
        Ok(file
            .bytes
            .get(range)
            .ok_or(ErrorKind::UnexpectedEof)?
            .to_vec())
    }

    fn start_read(&self, file: u32, offset: u64, length: usize) -> Option<PendingRead> {
        let outcome = self.read(file, offset, length);
        let delay = self.0.lock().delay;
        Some(Box::pin(async move {
            if !delay.is_zero() {
                tokio::time::sleep(delay).await;
            }
            outcome
        }))
    }

    fn remove(&self, file: u32) -> io::Result<()> {
        let mut state = self.0.lock();
        if state.fails_removals {
            return Err(io::Error::other("an injected failure"));
        }
        state.files.remove(&file);
        Ok(())
    }

    fn list(&self) -> io::Result<Vec<(u32, u64)>> {
        let state = self.0.lock();
        Ok(state
            .files
            .iter()
            .map(|(&id, file)| (id, file.bytes.len() as u64))
            .collect())
    }

    fn free_bytes(&self) -> Option<u64> {
        let state = self.0.lock();
        let used = state.files.values().map(|file| file.bytes.len() as u64);
        Some(state.capacity?.saturating_sub(used.sum()))
    }
}
