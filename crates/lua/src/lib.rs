//! Lua 5.1 as in Redis, for scripts and functions.
//!
//! It must not know how a command is executed: a `Host` does that for it.
//!
//! This crate is internal, and may change in any version.

pub mod lua;

#[cfg(test)]
coterie_base::unit_tests!();
