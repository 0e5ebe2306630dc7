//! Keeps programs compiling that use internal items of a released version. The server itself imports from the owning crates.
//!
//! When a released item moves or changes, its former path or signature goes here. `.ci/api` compiles released programs.

pub mod executor;
mod functions;
mod last_backup;
pub mod paths;
