//! Puts the keys and commands of Redis' files into a node.

mod keys;
mod replay;

pub use keys::{KeyLoader, NotLoaded};
pub use replay::{LONG_AGO_MS, Replay, count_from_now};
