//! The errors of the commands, with the texts of Redis, some of which lack a code.

use crate::DOCUMENT_BYTES_MAX;
use crate::budget::Exhausted;
use crate::parse::SyntaxError;
use crate::path::PathError;

/// An error reply.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    /// The caller adds the name of the command.
    #[error("ERR wrong number of arguments")]
    Arity,
    #[error("ERR syntax error")]
    Syntax,
    #[error("Existing key has wrong Redis type")]
    WrongType,
    #[error("ERR could not perform this operation on a key that doesn't exist")]
    NoKey,
    #[error("ERR new objects must be created at the root")]
    NotAtRoot,
    #[error("ERR Path does not exist")]
    NoPath,
    #[error("ERR Path does not exist or not an array")]
    NoArray,
    #[error("ERR Path does not exist or not an object")]
    NoObject,
    #[error("ERR Path does not exist or not a string")]
    NoString,
    #[error("ERR Path does not exist or not a bool")]
    NoBool,
    #[error("ERR Path does not exist or does not contains a number")]
    NoNumber,
    #[error("WRONGTYPE wrong type of path value - expected {0}")]
    Expected(&'static str),
    #[error("Err wrong static path")]
    NotSingular,
    #[error("ERR array index out of range")]
    NoElement,
    #[error("ERR index out of bounds")]
    OutOfBounds,
    #[error("Couldn't parse as integer")]
    NotInteger,
    #[error("Couldn't parse as UTF-8 string")]
    NotUtf8,
    #[error("bad input number")]
    NotNumber,
    #[error("ERR numeric overflow")]
    Overflow,
    #[error("ERR result is not a number")]
    NotFinite,
    #[error("ERR invalid FPHA type")]
    UnknownPrecision,
    #[error("value out of range for {0}")]
    OutOfRange(&'static str),
    #[error("ERR FORMAT argument is not supported")]
    Format,
    #[error("ERR recursion limit exceeded")]
    TooDeep,
    #[error("ERR a document, and a change of one, can take at most {DOCUMENT_BYTES_MAX} bytes")]
    TooLarge,
    /// A write of a Redis source may have had either of two effects there.
    #[error(
        "ERR it depends on json-auto-create-deep-paths: import an RDB file, or replicate with +config|get"
    )]
    Ambiguous,
    /// With [`Budget::short`](crate::Budget::short), the command may succeed on another thread.
    #[error("ERR {0}")]
    Exhausted(#[from] Exhausted),
    /// A value to store is no JSON.
    #[error(transparent)]
    Json(#[from] SyntaxError),
    /// An operand is no JSON.
    #[error("ERR {0}")]
    Operand(SyntaxError),
    #[error(transparent)]
    Path(#[from] PathError),
}
