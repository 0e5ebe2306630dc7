//! Storage for the cold values of the disk tier.
//!
//! A node keeps them in local files, unless it is given another [`ValueStore`]. [`conformance`] tests such a store.

mod address;
mod cache;
pub(crate) mod compression;
pub mod conformance;
mod dictionary;
mod files;
#[doc(hidden)]
pub mod fuzzing;
mod local;
#[cfg(test)]
mod memory;
mod owner;
mod pool;
mod read;
mod record;
mod scan;
mod statistics;
#[cfg(test)]
mod tests;
mod value_store;
mod writer;

pub(crate) use address::{Address, FILE_BYTES_MAX, FileId, RECORD_BYTES_MAX};
pub(crate) use cache::Loaded;
pub(crate) use files::{FileInfo, FilePin, Tier};
pub(crate) use local::{LocalFiles, allow_ring, may_block};
#[cfg(test)]
pub(crate) use memory::MemoryStore;
pub(crate) use read::ReadError;
pub(crate) use record::Record;
pub(crate) use scan::{Scan, Scanned};
pub(crate) use statistics::Statistics;
pub use value_store::{BLOCK_BYTES, PendingRead, ValueStore};
pub(crate) use writer::Writer;
