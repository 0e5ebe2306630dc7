//! Lua 5.1 as in Redis, for scripts and functions. `README.md` describes how they run and are stored.
//!
//! It must not know how a command is executed: a [`Host`] does that for it.
//!
//! This crate is internal, and may change in any version.

mod binding;
mod compute;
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

#[cfg(test)]
coterie_base::unit_tests!();
