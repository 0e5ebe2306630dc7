//! Why a backup or a restore fails, and what to do then.

use std::io;
use std::path::{Path, PathBuf};

use coterie_engine::backup::UNFINISHED_RESTORE;

use super::bucket::BucketError;
use super::encryption::KeyError;
use crate::client::ClientError;

/// The problem of a file with the right checksum that can't be decoded.
pub const MALFORMED: &str = "is malformed, or from a newer server than this coterie-ctl";

#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Bucket(#[from] BucketError),
    #[error(transparent)]
    Encryption(#[from] KeyError),
    #[error("{0}:// is not supported: a backup is in a directory, or at s3://bucket/prefix")]
    Scheme(String),
    #[error("{}: {source}", path.display())]
    File { path: PathBuf, source: io::Error },
    #[error(
        "the temporary files of a large partition failed: {0}. Choose another --temp-dir, or more --memory"
    )]
    Temporary(io::Error),
    #[error("signals can't be handled: {0}")]
    Signals(io::Error),
    #[error("partition {partition} can't be copied from {address}: {reason}")]
    Base {
        partition: u16,
        address: String,
        reason: String,
    },
    #[error("{} is in use by another backup", .0.display())]
    InUse(PathBuf),
    #[error("another run has added a generation to {} in the meantime", .0.display())]
    Overtaken(PathBuf),
    #[error("{} has no finished backup", .0.display())]
    Empty(PathBuf),
    #[error("the backup has no generation {0}")]
    NoGeneration(u32),
    #[error("the backup is damaged: {} {problem}", path.display())]
    Damaged {
        path: PathBuf,
        problem: &'static str,
    },
    #[error("{} has format {format}, which only a newer coterie-ctl reads", path.display())]
    Newer { path: PathBuf, format: u64 },
    #[error("the backup does not cover {asked}; it covers {ranges}")]
    OutOfRange { asked: String, ranges: String },
    #[error(
        "the backup may have only part of a transaction across partitions at that time. Choose a time after {0}, or a \
         whole generation"
    )]
    SplitTransaction(String),
    #[error(
        "the backup may have only part of a transaction at that time, since clocks differed during a failover. Choose a \
         time before {from} or after {until}, or a whole generation"
    )]
    SplitPeriod { from: String, until: String },
    #[error(
        "two clusters take turns in this backup: generation {own} is of one, and generation {other} of the other. Give each \
         its own directory or prefix, and restore from this one with --generation"
    )]
    Shared { own: u32, other: u32 },
    #[error("partition {partition} has no reachable leader; the last error was: {reason}")]
    Unavailable { partition: u16, reason: String },
    #[error(
        "the cluster has only part of its data: a restore is not finished. Run that again, or abandon it with \
         COTERIE.BACKUP LOADING OFF and DEL {UNFINISHED_RESTORE}"
    )]
    Restoring,
    #[error(
        "the backup has only part of the data at that time: a restore was not finished, as the key \
         {UNFINISHED_RESTORE} indicates. Choose another time or generation"
    )]
    HalfRestored,
    #[error(
        "the target has {0}, and a restore needs an empty one. FLUSHALL and FUNCTION FLUSH empty it"
    )]
    NotEmpty(&'static str),
    #[error(
        "NOPERM A restore compares every key, so its user needs the permission for all keys (~*)"
    )]
    SomeKeys,
    #[error(
        "the backup has keys in database {used}, and the target has only {configured} databases"
    )]
    Databases { used: u16, configured: u32 },
    #[error("the key \"{key}\" of database {database} was refused: {error}")]
    Key {
        key: String,
        database: u16,
        error: String,
    },
    #[error("the library \"{heading}\" was refused: {error}")]
    Library { heading: String, error: String },
    #[error("the index or alias \"{name}\" was refused: {error}")]
    Index { name: String, error: String },
    #[error("the synonyms or the dictionary \"{name}\" were refused: {error}")]
    Words { name: String, error: String },
    #[error(
        "partition {partition} of the target differs from the backup, with {found} keys instead of {expected}: have \
         clients written, or were keys evicted?"
    )]
    Differs {
        partition: usize,
        found: u64,
        expected: u64,
    },
    #[error(
        "{0}\nIf the bucket has Object Lock, make --keep longer than its retention period. Each run tries again."
    )]
    NotDeleted(Box<BackupError>),
    #[error(
        "generation {chosen} has {keys} keys, and generation {other} is of another cluster with {other_keys} keys, which \
         may be the one that was lost. --generation chooses either"
    )]
    OtherCluster {
        chosen: u32,
        keys: u64,
        other: u32,
        other_keys: u64,
    },
    #[error(
        "the backup has no such keys in database {0}. Choose another --database, --generation or time with --until"
    )]
    NoSuchKeys(u16),
    #[error(
        "the keys need about {needed} at {address}, whose maxmemory leaves room for {room}. Nothing was written. Raise \
         maxmemory, or restore fewer keys. If the maxmemory-policy evicts, --allow-eviction lets other keys make room"
    )]
    NoRoom {
        address: String,
        needed: String,
        room: String,
    },
    #[error(
        "{0}\nSome of the keys may have been restored, and a very large one only in part. Run the same command again."
    )]
    SubsetGivenUp(Box<BackupError>),
    #[error("{0}\nNothing was added to the backup.{advice}", advice = advice_on(.0))]
    BackupGivenUp(Box<BackupError>),
    #[error(
        "{0}\nThe bucket has not confirmed the new generation; --list shows whether it was added."
    )]
    Unconfirmed(Box<BackupError>),
    #[error(
        "{0}\nThe restore is not finished, as the key {UNFINISHED_RESTORE} indicates. Run the same command again, \
         or undo it with FLUSHALL and FUNCTION FLUSH."
    )]
    RestoreGivenUp(Box<BackupError>),
}

fn advice_on(error: &BackupError) -> &'static str {
    match error {
        BackupError::Damaged { .. } => {
            " With --full, a backup does not depend on earlier generations."
        }
        _ => "",
    }
}

impl BackupError {
    /// Returns a function that names the file in an error of the file system.
    pub fn at(path: &Path) -> impl Fn(io::Error) -> BackupError {
        move |source| BackupError::File {
            path: path.to_owned(),
            source,
        }
    }

    pub fn missing(path: &Path) -> BackupError {
        BackupError::damaged(path, "is missing")
    }

    pub fn damaged(path: &Path, problem: &'static str) -> BackupError {
        BackupError::Damaged {
            path: path.to_owned(),
            problem,
        }
    }
}
