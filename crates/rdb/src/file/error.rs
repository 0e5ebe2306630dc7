//! Reasons why an RDB file can't be read, with the place.

use std::fmt;

use super::{REDIS_VERSION_MAX, VALKEY_VERSION_MAX};
use crate::DecodeError;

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
    /// A later server has written the file, and the record does not have the layout that its type has had so far.
    #[error(
        "this record of RDB version {0} is not supported (all are known up to {REDIS_VERSION_MAX} of Redis 8.12, and {VALKEY_VERSION_MAX} of Valkey 9.2)"
    )]
    Version(u16),
    /// The bytes end before the file does.
    #[error("the data is truncated")]
    Truncated,
    /// A length or tag is impossible.
    #[error("the data is damaged")]
    Malformed,
    /// No known server writes such a record, or only a release candidate.
    #[error("the type or opcode {0} is not supported")]
    UnknownType(u8),
    /// The record announces more than a value may have.
    #[error("the value announces more than 1 GiB, which is not supported")]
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

impl Problem {
    /// Returns what this means in a file that may have a version later than the known ones.
    pub(super) fn in_version(self, later: Option<u16>) -> Problem {
        match (self, later) {
            (Problem::Malformed, Some(version)) => Problem::Version(version),
            _ => self,
        }
    }
}

impl From<DecodeError> for Problem {
    fn from(error: DecodeError) -> Self {
        match error {
            DecodeError::TooLarge | DecodeError::BitmapTooLarge(_) => Problem::TooLarge,
            DecodeError::UnknownType(kind, _) => Problem::UnknownType(kind),
            DecodeError::Footer
            | DecodeError::Malformed
            | DecodeError::Empty
            | DecodeError::Module => Problem::Malformed,
        }
    }
}

impl FileError {
    /// Describes the record.
    pub fn place(&self) -> String {
        let key = self.key.as_ref().map(|(database, name)| {
            let shown = name[..name.len().min(SHOWN_BYTES_MAX)].escape_ascii();
            format!(", key \"{shown}\" of database {database}")
        });
        format!("at byte {}{}", self.offset, key.unwrap_or_default())
    }
}

impl fmt::Display for FileError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}: {}", self.place(), self.problem)
    }
}
