//! Why an import fails, and what to do then.

use std::io;

use coterie_commands::import::ImportError;
use coterie_engine::backup::UNFINISHED_RESTORE;
use coterie_feeds::redis_replication::definitions::PERMISSIONS;

use crate::backup::BackupError;
use crate::client::ClientError;

#[derive(Debug, thiserror::Error)]
pub enum Failure {
    #[error("{0}{advice}", advice = advice_on(.0))]
    Files(#[from] ImportError),
    #[error(transparent)]
    Target(#[from] BackupError),
    #[error("the source has no dictionary {0}")]
    NoDictionary(String),
    #[error("can't read the indexes of the source: {0}")]
    Source(ClientError),
    #[error(
        "the source refuses {0}. It needs a search module, and a login (--source-user, --source-password) with the \
         permissions {PERMISSIONS}"
    )]
    SourceRefuses(String),
    #[error("the index {0} can't be imported: {1}\nWith --skip it is skipped.")]
    Index(String, coterie_search::Error),
    #[error(
        "the target has {0}, and an import needs an empty one. FLUSHALL and FUNCTION FLUSH empty it"
    )]
    NotEmpty(&'static str),
    #[error(
        "the files have only part of the data: a restore or import was not finished, as their key \
         {UNFINISHED_RESTORE} indicates"
    )]
    HalfRestored,
    #[error(
        "can't make a temporary directory for the replay: {0}. Set --temp-dir or TMPDIR to use another location"
    )]
    Scratch(io::Error),
    #[error(
        "the target has {found} keys, but the files have {expected} that have not expired: were keys evicted for \
         lack of 'maxmemory', or have clients deleted some?"
    )]
    Missing { found: u64, expected: u64 },
    #[error(
        "{0}\nThe import is not finished, as the key {UNFINISHED_RESTORE} indicates. Run the same command again, or \
         undo it with FLUSHALL and FUNCTION FLUSH."
    )]
    GivenUp(Box<Failure>),
}

fn advice_on(error: &ImportError) -> &'static str {
    match error {
        ImportError::Unsupported(_) => "\nWith --skip these are skipped.",
        ImportError::CutOff { is_last: true, .. } => {
            ". With --truncated the commands before that are imported."
        }
        ImportError::CutOff { .. } => ", and other files follow it. Take another copy.",
        _ => "",
    }
}
