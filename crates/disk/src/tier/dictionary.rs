//! Zstandard dictionaries for small values: their training, their place in a file, and their cache.

use std::collections::VecDeque;
use std::io;
use std::mem::take;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use coterie_base::lock::Mutex;
use xxhash_rust::xxh3::xxh3_128;
use zstd::zstd_safe::{CDict, DDict};

use super::address::{Address, FileId};
use super::compression::{LEVEL, compress, compress_with};
use super::files::FilePin;
use super::record::{Batch, HEADER_BYTES, Header, Kind, Record};
use super::value_store::{ValueStore, is_loss};

/// Larger values gain little from a dictionary.
pub(super) const SMALL_VALUE_BYTES: usize = 16 << 10;
/// Space of a dictionary in a file, with its header and padding.
pub(super) const SLOT_BYTES: usize = 32 << 10;
/// A file begins with its dictionary twice, or one bad sector would take all its values.
pub(super) const COPIES: usize = 2;
pub(super) const SAMPLE_BYTES: usize = 1 << 20;
/// Bytes of small values between two trainings.
const TRAINING_INTERVAL: usize = 512 << 20;
/// Files share a dictionary until the data changes, so few are in use.
pub(super) const CACHED_MAX: usize = 128;
/// New files get one dictionary until there are this many of them, or one in [`SHARE_MAX`] of all files.
pub(super) const FILES_MIN: usize = 128;
const SHARE_MAX: usize = 8;

/// A dictionary for compression.
pub(super) struct Dictionary {
    pub hash: u128,
    bytes: Vec<u8>,
    pub prepared: CDict<'static>,
    /// Number of the files that were begun with it.
    files: AtomicUsize,
}

impl Dictionary {
    pub fn new(bytes: Vec<u8>) -> Option<Dictionary> {
        let prepared = CDict::try_create(&bytes, LEVEL)?;
        Some(Dictionary {
            hash: xxh3_128(&bytes),
            bytes,
            prepared,
            files: AtomicUsize::new(0),
        })
    }

    /// Returns whether the last file with it is gone, or it has had its share of all files. Its pieces of values may have been
    /// deleted by now, so they must not be passed on for ever.
    pub fn has_expired(&self, files: usize, is_in_use: bool) -> bool {
        let begun = self.files.load(Relaxed);
        begun > 0 && !is_in_use || begun >= FILES_MIN.max(files / SHARE_MAX)
    }

    /// Writes the beginning of a file.
    pub fn write(&self, batch: &mut Batch) {
        self.files.fetch_add(1, Relaxed);
        for _ in 0..COPIES {
            batch.push(Kind::Dictionary, &[], &self.bytes);
            batch.pad(SLOT_BYTES);
        }
    }
}

/// Samples values, and trains a dictionary from time to time.
#[derive(Default)]
pub(super) struct Trainer {
    samples: Vec<u8>,
    lengths: Vec<usize>,
    bytes_to_skip: usize,
}

impl Trainer {
    /// Returns a new dictionary if this value completes a sample, and the result is 5 % smaller than with `current`.
    pub fn observe(&mut self, value: &[u8], current: Option<&Dictionary>) -> Option<Dictionary> {
        if !(HEADER_BYTES..=SMALL_VALUE_BYTES).contains(&value.len()) {
            return None;
        }
        if self.bytes_to_skip > 0 {
            self.bytes_to_skip = self.bytes_to_skip.saturating_sub(value.len());
            return None;
        }
        self.samples.extend_from_slice(value);
        self.lengths.push(value.len());
        if self.samples.len() + SMALL_VALUE_BYTES < SAMPLE_BYTES {
            return None;
        }
        let complete = take(self);
        self.bytes_to_skip = TRAINING_INTERVAL;
        complete.train(current)
    }

    fn train(self, current: Option<&Dictionary>) -> Option<Dictionary> {
        // Values that don't even shrink together are not worth the training.
        compress(&self.samples)?;
        let (training, held_out) = self.lengths.split_at(self.lengths.len() * 7 / 8);
        let (samples, others) = self.samples.split_at(training.iter().sum());
        let trained = zstd::dict::from_continuous(samples, training, SLOT_BYTES - 2 * HEADER_BYTES);
        let new = Dictionary::new(trained.ok()?)?;
        let size_with = |dictionary: Option<&Dictionary>| {
            let (mut start, mut size) = (0, 0);
            for &length in held_out {
                let frame = compress_with(
                    &others[start..start + length],
                    dictionary.map(|it| &it.prepared),
                );
                size += frame.map_or(length, |frame| frame.len());
                start += length;
            }
            size
        };
        let is_better = size_with(Some(&new)) * 20 < size_with(current) * 19;
        is_better.then_some(new)
    }
}

/// A dictionary for decompression.
pub(super) type Decoder = Arc<DDict<'static>>;

#[derive(Default)]
pub(super) struct Dictionaries {
    /// New files get this one.
    pub current: Mutex<Option<Arc<Dictionary>>>,
    /// By hash, the newest first.
    cached: Mutex<VecDeque<(u128, Decoder)>>,
}

impl Dictionaries {
    pub fn cached(&self, file: &FilePin) -> Option<Decoder> {
        let hash = *file.0.dictionary.get()?;
        let cached = self.cached.lock();
        cached.iter().find(|it| it.0 == hash).map(|it| it.1.clone())
    }

    /// Returns a file's dictionary, or `None` if all copies are damaged. May block.
    pub fn read(&self, store: &dyn ValueStore, file: &FilePin) -> io::Result<Option<Decoder>> {
        if let Some(decoder) = self.cached(file) {
            return Ok(Some(decoder));
        }
        let Some(record) = read_any_copy(store, file.0.id)? else {
            return Ok(None);
        };
        let hash = *file.0.dictionary.get_or_init(|| xxh3_128(record.payload()));
        let decoder = DDict::try_create(record.payload());
        let decoder =
            Arc::new(decoder.ok_or_else(|| io::Error::other("can't load the file's dictionary"))?);
        let mut cached = self.cached.lock();
        cached.retain(|it| it.0 != hash);
        cached.truncate(CACHED_MAX - 1);
        cached.push_front((hash, decoder.clone()));
        Ok(Some(decoder))
    }
}

fn read_any_copy(store: &dyn ValueStore, file: FileId) -> io::Result<Option<Record>> {
    let mut outcome = Ok(None);
    for copy in 0..COPIES {
        let offset = (copy * SLOT_BYTES) as u32;
        let record = store
            .read(file, offset.into(), SLOT_BYTES)
            .map(|mut bytes| {
                let size = Header::parse(&bytes, offset)?.size;
                bytes.truncate(size as usize);
                Record::parse(Address { file, offset, size }, bytes)
            });
        match record {
            Ok(Some(record)) if record.kind == Kind::Dictionary => return Ok(Some(record)),
            Err(error) if !is_loss(&error) => outcome = Err(error),
            _ => {}
        }
    }
    outcome
}
