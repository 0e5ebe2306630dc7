//! Reads values by address: `load` waits asynchronously, and `read` blocks.

use std::collections::VecDeque;
use std::io;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, mpsc};
use std::time::Instant;

use coterie_base::test_hooks::has_threads;
use futures_util::StreamExt;
use futures_util::stream::FuturesOrdered;
use tokio_util::task::AbortOnDropHandle;

use super::address::Address;
use super::cache::Loaded;
use super::dictionary::Decoder;
use super::files::{FilePin, Tier};
use super::pool::INLINE_BYTES_MAX;
use super::record::{Kind, Record};
use super::value_store::is_loss;

/// Highest number of one caller's pending reads, so that those of others need not queue behind a long list.
const PENDING_MAX: usize = 64;

#[derive(Clone, Debug, thiserror::Error)]
pub enum ReadError {
    /// The checksum is wrong, or the file is too short or has never existed.
    #[error("the record at {0} is damaged")]
    Damaged(Address),
    /// The address is outdated, because garbage collection has removed the file.
    #[error("the record at {0} has been removed")]
    Removed(Address),
    /// Another attempt may succeed.
    #[error("can't read {0}: {1}")]
    Io(Address, Arc<io::Error>),
}

impl ReadError {
    fn of(address: Address, error: io::Error) -> ReadError {
        match is_loss(&error) {
            true => ReadError::Damaged(address),
            false => ReadError::Io(address, Arc::new(error)),
        }
    }

    fn panicked(address: Address) -> ReadError {
        ReadError::of(address, io::Error::other("the value store panicked"))
    }
}

impl Tier {
    /// Returns a value if that needs no I/O.
    pub fn loaded(&self, address: Address) -> Option<Loaded> {
        self.cache.get(address)
    }

    /// Sets the memory for values that are no longer in use.
    pub fn set_cache_bytes(&self, bytes: usize) {
        self.cache.set_capacity(bytes);
    }

    pub fn clear_cache(&self) {
        self.cache.clear();
    }

    /// Returns the memory of all loaded values.
    pub fn memory_bytes(&self) -> usize {
        self.cache.bytes()
    }

    pub fn read(&self, address: Address) -> Result<Loaded, ReadError> {
        if let Some(loaded) = self.loaded(address) {
            return Ok(loaded);
        }
        let began = Instant::now();
        let outcome = self.finish_blocking(&self.file_of(address)?, address, None);
        self.counters.count_read(&outcome, began.elapsed());
        outcome
    }

    /// Reads concurrently, and returns the values in the order of their addresses.
    pub fn read_all(self: &Arc<Self>, addresses: &[Address]) -> Vec<Result<Loaded, ReadError>> {
        if addresses.len() == 1 || !has_threads() {
            return addresses.iter().map(|&it| self.read(it)).collect();
        }
        let mut started = addresses.iter().map(|&address| {
            let (tier, (sender, receiver)) = (self.clone(), mpsc::sync_channel(1));
            let pool = self.pools.for_size(address.size as usize);
            pool.spawn_blocking(move || drop(sender.send(tier.read(address))));
            (address, receiver)
        });
        let mut pending = VecDeque::from_iter(started.by_ref().take(PENDING_MAX));
        let mut outcomes = Vec::with_capacity(addresses.len());
        while let Some((address, receiver)) = pending.pop_front() {
            outcomes.push(
                receiver
                    .recv()
                    .unwrap_or_else(|_| Err(ReadError::panicked(address))),
            );
            pending.extend(started.next());
        }
        outcomes
    }

    /// Never blocks, and may be cancelled at any time.
    pub async fn load(self: &Arc<Self>, address: Address) -> Result<Loaded, ReadError> {
        if let Some(loaded) = self.loaded(address) {
            return Ok(loaded);
        }
        let (began, file) = (Instant::now(), self.file_of(address)?);
        let dictionary = self.dictionaries.cached(&file);
        let is_quick = |record: &Record| {
            record.value_bytes() <= INLINE_BYTES_MAX
                && (record.kind != Kind::CompressedWithDictionary || dictionary.is_some())
        };
        let outcome = match self.try_fetch(address).await {
            Some(record) if is_quick(&record) => self.decode(record, dictionary),
            record => self.finish_in_pool(file, address, record).await,
        };
        self.counters.count_read(&outcome, began.elapsed());
        outcome
    }

    /// Loads concurrently, and returns the values in the order of their addresses.
    pub async fn load_all(
        self: &Arc<Self>,
        addresses: &[Address],
    ) -> Vec<Result<Loaded, ReadError>> {
        if let [address] = *addresses {
            return vec![self.load(address).await];
        }
        let mut outcomes = Vec::with_capacity(addresses.len());
        let mut pending = FuturesOrdered::new();
        for &address in addresses {
            if pending.len() == PENDING_MAX {
                outcomes.extend(pending.next().await);
            }
            pending.push_back(self.load(address));
        }
        while let Some(outcome) = pending.next().await {
            outcomes.push(outcome);
        }
        outcomes
    }

    pub(super) fn file_of(&self, address: Address) -> Result<FilePin, ReadError> {
        match self.pin(address.file) {
            Some(file) => Ok(file),
            None if (1..self.next_file()).contains(&address.file) => {
                Err(ReadError::Removed(address))
            }
            None => Err(ReadError::Damaged(address)),
        }
    }

    /// Reads a small record on this thread, if the store can. All failures are left to the blocking read to report.
    async fn try_fetch(&self, address: Address) -> Option<Record> {
        let size = address.size as usize;
        if size > INLINE_BYTES_MAX {
            return None;
        }
        let pending = self
            .store
            .start_read(address.file, address.offset.into(), size)?;
        Record::parse(address, pending.await.ok()?)
    }

    async fn finish_in_pool(
        self: &Arc<Self>,
        file: FilePin,
        address: Address,
        record: Option<Record>,
    ) -> Result<Loaded, ReadError> {
        if !has_threads() {
            return self.finish_blocking(&file, address, record);
        }
        self.counters.pool_reads.fetch_add(1, Relaxed);
        let size = record
            .as_ref()
            .map_or(address.size as usize, Record::value_bytes);
        let tier = self.clone();
        // Of many clients that queue for one large value, only the first ones read it.
        let task = self
            .pools
            .for_size(size)
            .spawn_blocking(move || match tier.loaded(address) {
                Some(loaded) => Ok(loaded),
                None => tier.finish_blocking(&file, address, record),
            });
        let finished = AbortOnDropHandle::new(task).await;
        finished.unwrap_or_else(|_| Err(ReadError::panicked(address)))
    }

    fn finish_blocking(
        &self,
        file: &FilePin,
        address: Address,
        record: Option<Record>,
    ) -> Result<Loaded, ReadError> {
        let record = record.map_or_else(|| self.fetch(address), Ok)?;
        let dictionary = match record.kind {
            Kind::CompressedWithDictionary => Some(self.dictionary(file, address)?),
            _ => None,
        };
        self.decode(record, dictionary)
    }

    fn fetch(&self, address: Address) -> Result<Record, ReadError> {
        let bytes = self
            .store
            .read(address.file, address.offset.into(), address.size as usize);
        let bytes = bytes.map_err(|error| ReadError::of(address, error))?;
        Record::parse(address, bytes).ok_or(ReadError::Damaged(address))
    }

    /// Returns the dictionary that the record at `address` needs. May block.
    pub(super) fn dictionary(
        &self,
        file: &FilePin,
        address: Address,
    ) -> Result<Decoder, ReadError> {
        let read = self.dictionaries.read(&*self.store, file);
        read.map_err(|error| ReadError::of(address, error))?
            .ok_or(ReadError::Damaged(address))
    }

    fn decode(&self, record: Record, dictionary: Option<Decoder>) -> Result<Loaded, ReadError> {
        let address = record.address();
        let plain = match record.kind {
            Kind::Plain => Some(record),
            Kind::Compressed => record.decompress(None).ok(),
            Kind::CompressedWithDictionary => record.decompress(dictionary.as_deref()).ok(),
            Kind::Dictionary | Kind::Padding => None,
        };
        Ok(self.cache.insert(plain.ok_or(ReadError::Damaged(address))?))
    }
}
