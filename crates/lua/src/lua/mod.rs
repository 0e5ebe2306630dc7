//! Lua 5.1 scripts as in Redis: the interpreter, its libraries, and the conversion of values to replies and
//! back. This module has no access to data: a [`Host`] executes the commands of scripts.

mod compute;
mod door;
mod error;
pub mod functions;
mod garbage;
#[cfg(test)]
mod generated;
mod guards;
mod heap;
mod interpreter;
mod large_integers;
mod launcher;
mod libraries;
mod library;
mod random;
mod request;
mod sandbox;
pub mod scripts;
mod stack;
#[cfg(test)]
mod tests;
mod usage;
mod value;
mod watch;

pub use compute::Computation;
pub use coterie_base::redis_version::{REDIS_VERSION, RedisVersion};
pub use interpreter::{Digest, Ended, Host, Interpreter, LogLevel, Run, digest_of};
pub use library::{BAD_NAME, LoadError, Registered, is_name};
pub use usage::interpreter_bytes;
pub use watch::MayGoOn;
