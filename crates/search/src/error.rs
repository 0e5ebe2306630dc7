//! The errors of definitions and queries, with Redis' texts.

use std::borrow::Cow;

use coterie_base::working_memory::PoolExhausted;

/// The reason why a command failed. Its `Display` is the whole text of the error reply.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The caller has stopped the query.
    #[error("Timeout limit was reached")]
    Timeout,
    /// A query or an expression is malformed.
    #[error("Syntax error at offset {offset} near {near}")]
    Syntax {
        /// The position in bytes.
        offset: usize,
        /// The text there.
        near: String,
    },
    /// The command asks for a feature of Redis that Coterie lacks.
    #[error("ERR {0} is not supported")]
    Unsupported(&'static str),
    /// An argument is wrong, or does not fit the index.
    #[error("{0}")]
    Invalid(String),
    /// The input is past a limit.
    #[error("{what} exceeds maximum of {limit}")]
    Limit {
        /// The thing that is too large.
        what: &'static str,
        /// Its largest size.
        limit: usize,
    },
    /// Indexing or loading a document has used up its budget.
    #[error("ERR the paths, fields or filter need too much work for the size of the document")]
    Exhausted,
    /// The node lacks the working memory for the query.
    #[error(transparent)]
    Memory(#[from] PoolExhausted),
    /// Another node's result can't be decoded, or belongs to another query.
    #[error("ERR the partial search result of another node is malformed")]
    Malformed,
}

impl From<coterie_json::Exhausted> for Error {
    fn from(_: coterie_json::Exhausted) -> Self {
        Error::Exhausted
    }
}

pub(crate) type Result<T> = std::result::Result<T, Error>;

/// Makes an [`Error::Invalid`] from the arguments of `format!`.
macro_rules! invalid {
    ($($text:tt)*) => { $crate::Error::Invalid(format!($($text)*)) };
}
pub(crate) use invalid;

/// Returns the beginning of a client's bytes, for an error text.
pub(crate) fn shown(bytes: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(&bytes[..bytes.len().min(128)])
}

/// Refuses a size above its limit.
pub(crate) fn at_most(size: usize, limit: usize, what: &'static str) -> Result<()> {
    if size > limit {
        return Err(Error::Limit { what, limit });
    }
    Ok(())
}
