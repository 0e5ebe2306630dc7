//! Functions: `FCALL`, and the libraries that define them.

pub(crate) mod agreed;
mod call;
mod library;
mod manage;
mod show;
mod spread;
mod table;

pub(crate) use library::{ACCEPTED_WITHIN, LOADED_WITHIN, compile as compile_library};
pub use library::{check_library, open};
pub(crate) use manage::change as change_libraries;
pub use spread::{hear, tell_again};
pub use table::COMMANDS;
