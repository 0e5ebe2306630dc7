//! Recorded replies (R10): their delta encoding in the log, and their memory.
//!
//! A record does not repeat a value that replicas have. It names the value in a [`Source`], before any effect that removes it.
//! Each replica then copies the value into a dictionary, from which it rebuilds the reply later in the same record.

mod dictionary;
mod large;
mod source;

pub(super) use dictionary::Dictionary;
pub use dictionary::long_strings;
pub use large::LargeReplies;
pub(super) use large::LargeReply;
pub use source::{Selection, Source};

/// Maximum size of a reply that is recorded, and of its dictionary, in bytes. A larger one is lost with its executor.
pub const REPLY_BYTES_MAX: usize = 256 * 1024;
/// Length of the shortest string that is worth a reference.
const STRING_BYTES_MIN: usize = 32;
