//! Recorded replies (R10): their delta encoding in the log, and their memory.
//!
//! A record does not repeat a value that replicas have. It names the value in a [`Source`], before any effect that removes it.
//! Each replica then copies the value into a dictionary, from which it rebuilds the reply later in the same record.

mod dictionary;
mod large;
mod source;

pub(crate) use dictionary::Dictionary;
pub use dictionary::long_strings;
pub use large::LargeReplies;
pub(crate) use large::LargeReply;
pub use source::{Selection, Source};

/// Size of a recorded reply that needs no room of its own in the log, and of the sources that are logged on a guess, in bytes.
pub const REPLY_BYTES_MAX: usize = 256 * 1024;
/// Maximum size of a reply that refers to sources, and of its dictionary, in bytes. A larger one is logged in full, since
/// followers rebuild replies on the thread of their links.
pub const REBUILT_BYTES_MAX: usize = 4 << 20;
/// Length of the shortest string that is worth a reference.
const STRING_BYTES_MIN: usize = 32;
