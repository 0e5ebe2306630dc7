//! The errors of the commands, with the texts of Redis, some of which lack a code.

use crate::budget::Exhausted;
use crate::parse::SyntaxError;
use crate::path::PathError;
use crate::{DOCUMENT_BYTES_MAX, LEVELS_MAX};

/// An error reply.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    /// The caller adds the name of the command.
    #[error("ERR wrong number of arguments")]
    Arity,
    #[error("ERR syntax error")]
    Syntax,
    #[error("WRONGTYPE Operation against a key holding the wrong kind of value")]
    WrongType,
    #[error("ERR could not perform this operation on a key that doesn't exist")]
    NoKey,
    #[error("ERR new objects must be created at the root")]
    NotAtRoot,
    #[error("ERR Path '{0}' does not exist")]
    NoPath(String),
    #[error("ERR Path '{0}' does not exist or {1}")]
    NoPathOr(String, &'static str),
    #[error("WRONGTYPE wrong type of path value - expected {expected} but found {found}")]
    WrongValue {
        expected: &'static str,
        found: &'static str,
    },
    #[error("ERR wrong static path")]
    NotSingular,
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
    #[error("ERR unknown subcommand - try `JSON.DEBUG HELP`")]
    UnknownSubcommand,
    #[error("ERR recursion limit exceeded: a document has at most {LEVELS_MAX} levels")]
    TooDeep,
    #[error("ERR a document, and a change of one, can take at most {DOCUMENT_BYTES_MAX} bytes")]
    TooLarge,
    /// With [`Budget::short`](crate::Budget::short), the command may succeed on another thread.
    #[error("ERR {0}")]
    Exhausted(#[from] Exhausted),
    #[error(transparent)]
    Json(#[from] SyntaxError),
    #[error(transparent)]
    Path(#[from] PathError),
}
