//! Compresses values and appends them to value files.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};

use super::address::{Address, FILE_BYTES_MAX, RECORD_BYTES_MAX};
use super::compression::compress_with;
use super::dictionary::{Dictionary, SMALL_VALUE_BYTES, Trainer};
use super::files::{FilePin, Tier};
use super::read::ReadError;
use super::record::{Batch, HEADER_BYTES, Kind, Record};
use super::value_store::BLOCK_BYTES;

/// A batch is written when it has reached this size.
const BATCH_BYTES: usize = 1 << 20;
/// In smaller files a dictionary would take more space than it saves.
const DICTIONARY_FILE_BYTES_MIN: u32 = 1 << 20;
/// After this many incompressible small values in a row, only one in [`PROBE_INTERVAL`] is tried.
const MISSES_MAX: u64 = 64;
const PROBE_INTERVAL: u64 = 13;

/// Appends to one file after the other. Its methods block.
pub struct Writer {
    tier: Arc<Tier>,
    file_bytes: u32,
    open: Option<(FilePin, Batch)>,
    /// That of the open file, or of the next one.
    dictionary: Option<Arc<Dictionary>>,
    trainer: Trainer,
    misses: u64,
}

impl Tier {
    /// Returns a writer whose files exceed `file_bytes` only for a single larger record.
    pub fn writer(self: &Arc<Self>, file_bytes: u32) -> Writer {
        Writer {
            tier: self.clone(),
            file_bytes: file_bytes.min(FILE_BYTES_MAX),
            open: None,
            dictionary: None,
            trainer: Trainer::default(),
            misses: 0,
        }
    }
}

impl Writer {
    /// Appends keys with their values. They are readable on return, and durable after [`Tier::sync`].
    pub fn append(&mut self, records: &[(&[u8], &[u8])]) -> io::Result<Vec<Address>> {
        if records
            .iter()
            .any(|(key, value)| key.len() + value.len() > RECORD_BYTES_MAX)
        {
            return Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                "a value is too large for the disk tier",
            ));
        }
        self.prepare();
        let mut addresses = Vec::with_capacity(records.len());
        for (key, value) in records {
            addresses.push(self.push_value(key, value)?);
        }
        self.flush()?;
        Ok(addresses)
    }

    /// Appends copies of scanned records. A single one fails if its dictionary can't be read.
    pub fn relocate(&mut self, records: &[Record]) -> io::Result<Vec<Result<Address, ReadError>>> {
        self.prepare();
        let mut addresses = Vec::with_capacity(records.len());
        for record in records {
            addresses.push(match self.without_other_dictionary(record) {
                Ok(None) => Ok(self.push(record.kind, record.key(), record.payload())?),
                Ok(Some(plain)) => Ok(self.push_value(plain.key(), plain.payload())?),
                Err(error) => Err(error),
            });
        }
        self.flush()?;
        Ok(addresses)
    }

    /// Ends the open file.
    pub fn close(&mut self) {
        if let Some((file, _)) = self.open.take() {
            file.0.is_open.store(false, SeqCst);
        }
    }

    fn dictionary_hash(&self) -> Option<u128> {
        self.dictionary.as_ref().map(|it| it.hash)
    }

    fn uses_dictionaries(&self) -> bool {
        self.file_bytes >= DICTIONARY_FILE_BYTES_MIN
    }

    /// Ends the open file if its dictionary was replaced or has expired, or if the file can't be synced.
    fn prepare(&mut self) {
        self.tier.expire_dictionary();
        let before = self.dictionary_hash();
        let current = self.tier.dictionaries.current.lock().clone();
        self.dictionary = current.filter(|_| self.uses_dictionaries());
        if before.is_some() && self.dictionary.is_none() {
            self.trainer = Trainer::default();
        }
        let has_failed = self
            .open
            .as_ref()
            .is_some_and(|(file, _)| file.info().has_failed);
        if has_failed || self.dictionary_hash() != before {
            self.close();
        }
    }

    /// Decompresses a record if it depends on a dictionary other than this writer's.
    fn without_other_dictionary(&self, record: &Record) -> Result<Option<Record>, ReadError> {
        if record.kind != Kind::CompressedWithDictionary {
            return Ok(None);
        }
        let address = record.address();
        let file = self.tier.file_of(address)?;
        let dictionary = self.tier.dictionary(&file, address)?;
        if file.0.dictionary.get().copied() == self.dictionary_hash() {
            return Ok(None);
        }
        let plain = record.decompress(Some(&*dictionary));
        plain.map(Some).map_err(|_| ReadError::Damaged(address))
    }

    fn push_value(&mut self, key: &[u8], value: &[u8]) -> io::Result<Address> {
        if self.uses_dictionaries()
            && let Some(better) = self.trainer.observe(value, self.dictionary.as_deref())
        {
            *self.tier.dictionaries.current.lock() = Some(Arc::new(better));
            self.tier.counters.dictionaries.fetch_add(1, Relaxed);
        }
        match self.compress(value) {
            Some((kind, frame)) => self.push(kind, key, &frame),
            None => self.push(Kind::Plain, key, value),
        }
    }

    fn compress(&mut self, value: &[u8]) -> Option<(Kind, Vec<u8>)> {
        // Zstandard skips through large incompressible values by itself.
        if value.len() > SMALL_VALUE_BYTES {
            return Some((Kind::Compressed, compress_with(value, None)?));
        }
        self.misses += 1;
        if self.misses > MISSES_MAX && !self.misses.is_multiple_of(PROBE_INTERVAL) {
            return None;
        }
        let (kind, dictionary) = match &self.dictionary {
            Some(dictionary) => (Kind::CompressedWithDictionary, Some(&dictionary.prepared)),
            None => (Kind::Compressed, None),
        };
        let frame = compress_with(value, dictionary)?;
        self.misses = 0;
        Some((kind, frame))
    }

    fn push(&mut self, kind: Kind, key: &[u8], payload: &[u8]) -> io::Result<Address> {
        // The second header is that of the padding.
        let needed = (2 * HEADER_BYTES + key.len() + payload.len()) as u32;
        if self
            .open
            .as_ref()
            .is_some_and(|(_, batch)| batch.end() + needed > self.file_bytes)
        {
            self.flush()?;
            self.close();
        }
        let open = self.open.take().map_or_else(|| self.begin_file(), Ok)?;
        let (_, batch) = self.open.insert(open);
        let address = batch.push(kind, key, payload);
        if batch.bytes.len() >= BATCH_BYTES {
            self.flush()?;
        }
        Ok(address)
    }

    fn begin_file(&self) -> io::Result<(FilePin, Batch)> {
        let file = self.tier.create()?;
        let mut batch = Batch::new(file.0.id, 0);
        if let Some(dictionary) = &self.dictionary {
            file.0.dictionary.get_or_init(|| dictionary.hash);
            dictionary.write(&mut batch);
        }
        Ok((file, batch))
    }

    /// Writes whole blocks, so that no later write can tear a block that is durable.
    fn flush(&mut self) -> io::Result<()> {
        let Some((file, batch)) = self.open.as_mut().filter(|it| !it.1.bytes.is_empty()) else {
            return Ok(());
        };
        batch.pad(BLOCK_BYTES);
        let (id, offset) = (batch.file, batch.offset);
        if let Err(error) = self.tier.store.append(id, offset.into(), &batch.bytes) {
            self.close();
            if offset == 0 {
                // If this fails too, garbage collection finds the empty file.
                let _ = self.tier.remove(id);
            }
            return Err(error);
        }
        file.0.bytes.store(batch.end(), SeqCst);
        self.tier
            .counters
            .written_bytes
            .fetch_add(batch.bytes.len() as u64, Relaxed);
        *batch = Batch::new(id, batch.end());
        Ok(())
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.close();
    }
}
