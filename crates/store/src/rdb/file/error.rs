//! Reasons why an RDB file can't be read, with the place.

use std::fmt;

use super::{REDIS_VERSION_MAX, VALKEY_VERSION_MAX};
use crate::rdb::DecodeError;

/// Most bytes of a key that a message shows.
const SHOWN_BYTES_MAX: usize = 100;

/// A problem, and the record that has it.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub struct FileError {
    /// Offset of the record in the file, in bytes.
    pub offset: u64,
    /// Database and name of the record's key, if it has one that can be read.
    pub key: Option<(u64, Vec<u8>)>,
    /// The problem.
    pub problem: Problem,
}

/// A reason why a file can't be read on.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Problem {
    /// The header is missing.
    #[error("this is not an RDB file: it begins with neither REDIS nor VALKEY and a version")]
    NotRdb,
    /// A later server has written the file.
    #[error(
        "RDB version {0} is newer than those known here (up to {REDIS_VERSION_MAX} of Redis 8.10, and {VALKEY_VERSION_MAX} of Valkey 9.2)"
    )]
    Version(u16),
    /// The bytes end before the file does.
    #[error("the data is truncated")]
    Truncated,
    /// A length or tag is impossible.
    #[error("the data is damaged")]
    Malformed,
    /// No known server writes such a record, or only a release candidate.
    #[error("the data is damaged, or has the unknown type {0}")]
    UnknownType(u8),
    /// The record announces more than a value may have.
    #[error("the data is damaged, or the value is larger than 1 GiB")]
    TooLarge,
    /// Some byte before this place has changed.
    #[error("the checksum is {stored:016x}, but the data before it has {computed:016x}")]
    Checksum {
        /// The checksum in the file.
        stored: u64,
        /// The checksum of the bytes.
        computed: u64,
    },
}

impl From<DecodeError> for Problem {
    fn from(error: DecodeError) -> Self {
        match error {
            DecodeError::TooLarge => Problem::TooLarge,
            DecodeError::UnknownType(kind, _) => Problem::UnknownType(kind),
            DecodeError::Footer
            | DecodeError::Malformed
            | DecodeError::Empty
            | DecodeError::Module => Problem::Malformed,
        }
    }
}

impl fmt::Display for FileError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "at byte {}", self.offset)?;
        if let Some((database, name)) = &self.key {
            let shown = name[..name.len().min(SHOWN_BYTES_MAX)].escape_ascii();
            write!(out, ", key \"{shown}\" of database {database}")?;
        }
        write!(out, ": {}", self.problem)
    }
}
