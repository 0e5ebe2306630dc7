//! Reasons why Redis' files can't be loaded, each with its place and the way on.

use std::io;
use std::path::{Path, PathBuf};

use coterie_rdb::file::{FileError, Problem};

pub(super) const CANNOT_BE_SKIPPED: &str = "It can't be skipped, since its end is unknown. Remove it at the source, or \
                                            try a later version of Coterie";

/// Why Redis' files can't be loaded.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    /// A file can't be read or written.
    #[error("{}: {source}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// Error of the operating system.
        source: io::Error,
    },
    /// An RDB file is damaged, or has a record that is not supported.
    #[error("{} {error}. {}", path.display(), advice_on(error.problem))]
    Snapshot {
        /// The file.
        path: PathBuf,
        /// The problem and its place.
        error: FileError,
    },
    /// An append-only file has something else than a command.
    #[error(
        "{} at byte {offset}: this is neither an RDB file nor a command. Copy the file again, or truncate a copy of \
         it with redis-check-aof --fix",
        path.display()
    )]
    NoCommand {
        /// The file.
        path: PathBuf,
        /// Offset of the first byte that is no command.
        offset: u64,
    },
    /// An append-only file ends within a command or transaction.
    #[error(
        "{} at byte {offset}: the file is truncated within a command or transaction",
        path.display()
    )]
    CutOff {
        /// The file.
        path: PathBuf,
        /// Offset behind the last whole one.
        offset: u64,
        /// Whether no file follows it, so that the commands before the cut make a state that the server has had.
        is_last: bool,
    },
    /// The list of the parts of an append-only file is missing or wrong.
    #[error("{}: {problem}", path.display())]
    Manifest {
        /// The manifest, or its directory.
        path: PathBuf,
        /// The problem.
        problem: String,
    },
    /// The files use more databases than there are.
    #[error(
        "the files use database {used}, and there are only {configured} databases. Raise the setting 'databases'"
    )]
    Databases {
        /// A database of the files.
        used: u64,
        /// Number of databases.
        configured: u32,
    },
    /// Parts of the data can't be taken over, and may not be left out.
    #[error("the files contain data that can't be imported:\n{0}")]
    Unsupported(String),
    /// The data can't be stored.
    #[error("the data can't be stored: {0}")]
    Storage(String),
}

impl ImportError {
    /// Returns a function that names the file in an error of the file system.
    pub(super) fn at(path: &Path) -> impl Fn(io::Error) -> ImportError {
        move |source| ImportError::File {
            path: path.to_owned(),
            source,
        }
    }

    pub(super) fn storage(error: impl ToString) -> ImportError {
        ImportError::Storage(error.to_string())
    }
}

fn advice_on(problem: Problem) -> &'static str {
    match problem {
        Problem::Version(_) | Problem::UnknownType(_) => CANNOT_BE_SKIPPED,
        Problem::TooLarge => {
            "Split or delete such a value at the source. If it has none, take another copy of the file"
        }
        Problem::NotRdb => "Unpack it if it is compressed",
        _ => "Take another copy of the file, or let the server write it again with BGSAVE",
    }
}
