//! Write-ahead log of a node: an append-only sequence of opaque records that survives crashes.
//!
//! The log is a directory of segment files that are allocated ahead of use. It promises:
//!
//! - Acknowledged records survive `kill -9` at any [`Durability`], and a power loss with [`Durability::Always`].
//! - A record torn by a crash is cut and reported ([`TornTail`]). A bad record before good ones is an
//!   error ([`OpenError::Corrupt`]), never dropped. So is a log that has lost its end ([`OpenError::Truncated`]).
//! - A full disk is reported by [`Log::room`] before anything is changed, and the log goes on when there is space
//!   again. A failed write or sync stops the process ([`Options::on_sync_failure`]).
//!
//! The files of the directory are described in `directory.rs`, the bytes of a record in `record.rs`,
//! those of a segment's header in `segment.rs`, and checkpoints in [`checkpoint`].

mod cache;
mod catalog;
pub mod checkpoint;
mod direct;
mod directory;
pub mod durable;
mod error;
mod files;
mod flusher;
mod folios;
mod format;
mod hot;
mod huge_page;
mod inspect;
mod last_run;
mod log;
mod loss;
mod mapped;
mod marks;
mod offset;
mod open;
mod options;
mod pace;
mod prefault;
mod preparer;
pub mod priority;
mod reached;
mod record;
mod recovery;
mod repair;
mod reserve;
mod resident;
mod retention;
mod scan;
#[cfg(feature = "testing")]
pub mod scheduled;
mod segment;
mod shared;
#[cfg(feature = "testing")]
pub mod simulated;
mod space;
mod status;
mod tail;
mod tail_reader;
#[cfg(test)]
mod tests;
mod waiting;
mod wakeups;
mod witness;

pub use directory::{DirectoryLock, is_unused, replace as replace_file};
pub use error::{NoRoom, OpenError};
pub use files::{File, Files, SystemFiles};
pub use format::Format;
pub use format::untimed_end;
pub use inspect::{Inspection, inspect};
pub use log::Log;
pub use loss::Loss;
pub use mapped::MappedFile;
pub use offset::{LogOffset, ParseLogOffsetError};
pub use options::{Durability, MAX_SEGMENT_BYTES, MIN_SEGMENT_BYTES, Options, SyncFailureHook};
pub use record::{ALIGNMENT, MAX_PAYLOAD, Record, RecordHeader};
pub use recovery::{Recovery, SegmentReader, TornTail};
pub use repair::{RepairError, RepairStep, repair};
pub use repair::{move_away, note_copy, note_repair};
pub use retention::Hold;
pub use space::{KeptFree, Space};
pub use status::LogStatus;
pub use tail_reader::{TailError, TailReader};

/// The newest format that this program reads. A directory gets it when the upgrade to this version is finalized.
pub const FORMAT_VERSION: u32 = coterie_base::version::DATA_FORMAT;
