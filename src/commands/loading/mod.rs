//! Puts the keys and commands of Redis' files into a node.

mod keys;
mod normalize;
mod replay;

pub use keys::{KeyLoader, NotLoaded};
pub use normalize::normalize;
pub use replay::{LONG_AGO_MS, Replay, count_from_now};
