//! Storage for the cold values of the disk tier.
//!
//! A node keeps them in local files, unless it is given another [`ValueStore`]. [`conformance`] tests such a store.

mod address;
mod cache;
pub mod compression;
#[warn(missing_docs)]
pub mod conformance;
mod dictionary;
mod files;
pub mod fuzzing;
mod local;
#[cfg(feature = "testing")]
mod memory;
mod owner;
mod pool;
mod read;
mod record;
mod scan;
mod statistics;
#[cfg(test)]
mod tests;
#[warn(missing_docs)]
mod value_store;
mod writer;

pub use address::{Address, FILE_BYTES_MAX, FileId, RECORD_BYTES_MAX};
pub use cache::Loaded;
pub use files::{FileInfo, FilePin, Tier};
pub use local::{LocalFiles, allow_ring, may_block};
#[cfg(feature = "testing")]
pub use memory::MemoryStore;
pub use read::ReadError;
pub use record::Record;
pub use scan::{Scan, Scanned};
pub use statistics::Statistics;
pub use value_store::{BLOCK_BYTES, PendingRead, ValueStore};
pub use writer::Writer;
