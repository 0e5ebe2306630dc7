//! The handlers and descriptions of all commands, and the import of Redis' files, which replays commands.
//!
//! It must not know of the protocol or port by which a request has come.
//!
//! This crate is internal, and may change in any version.

pub mod commands;
pub mod import;

#[cfg(test)]
mod tests;

#[cfg(test)]
coterie_base::unit_tests!();
