//! Storage for the cold values of the disk tier.
//!
//! A node keeps them in local files, unless it is given another [`ValueStore`]. [`conformance`] tests such a store.

mod address;
mod cache;
#[doc(hidden)]
pub mod compression;
#[warn(missing_docs)]
pub mod conformance;
mod dictionary;
mod files;
#[doc(hidden)]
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

#[doc(hidden)]
pub use address::{Address, FILE_BYTES_MAX, FileId, RECORD_BYTES_MAX};
#[doc(hidden)]
pub use cache::Loaded;
#[doc(hidden)]
pub use files::{FileInfo, FilePin, Tier};
#[doc(hidden)]
pub use local::{LocalFiles, allow_ring, may_block};
#[cfg(feature = "testing")]
#[doc(hidden)]
pub use memory::MemoryStore;
#[doc(hidden)]
pub use read::ReadError;
#[doc(hidden)]
pub use record::Record;
#[doc(hidden)]
pub use scan::{Scan, Scanned};
#[doc(hidden)]
pub use statistics::Statistics;
pub use value_store::{BLOCK_BYTES, PendingRead, ValueStore};
#[doc(hidden)]
pub use writer::Writer;
