//! Reasons for which a run ends early.

use std::fmt::Display;
use std::io;

pub type Result<T = ()> = std::result::Result<T, Error>;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The servers have broken a promise.
    #[error("{0}")]
    Violation(String),
    /// The options can't be followed.
    #[error("{0}")]
    Usage(String),
    #[error("{action}: {source}")]
    System { action: String, source: io::Error },
    #[error("interrupted")]
    Interrupted,
}

/// Adds the failed action to an error of the system.
pub(crate) trait During<T> {
    fn during(self, action: impl Display) -> Result<T>;
}

impl<T, E: Into<io::Error>> During<T> for std::result::Result<T, E> {
    fn during(self, action: impl Display) -> Result<T> {
        self.map_err(|source| Error::System {
            action: action.to_string(),
            source: source.into(),
        })
    }
}
