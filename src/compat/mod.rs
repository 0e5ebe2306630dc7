//! Keeps programs compiling that use internal items of a released version. The server itself uses only the modules of `paths`.
//!
//! When a released item moves or changes, its former path or signature goes here. `.ci/api` compiles released programs.

pub mod effect;
pub mod executor;
pub mod paths;
