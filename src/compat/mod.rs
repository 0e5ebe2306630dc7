//! Keeps programs compiling that use internal items of a released version. The server itself uses nothing from here.
//!
//! When a released item moves or changes, its former path or signature goes here. `.ci/api` compiles released programs.

pub mod executor;
pub mod paths;
pub mod store;
mod views;

// It was released with this auto trait, which its breakpoint lacks. The breakpoint's owner is counted but never accessed.
impl std::panic::UnwindSafe for crate::engine::long_commands::LongCommands {}
