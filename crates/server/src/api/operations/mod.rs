//! Typed operations that HTTP and gRPC share. Each one on data builds a single command and reads its reply.

mod command;
mod condition;
mod cursor;
mod functions;
mod items;
mod keys;
mod metadata;
mod ranges;
mod watch;

pub use condition::{Condition, Etag};
pub use functions::{Compute, compute, delete_function, function, functions, register_function};
pub use items::{Action, Item, Outcome, Target, batch, delete_item, get_item, put_item};
pub use keys::{KeyWrite, Stored, delete_key, get_key, put_key};
pub use metadata::{metadata, obstacles};
pub use ranges::{Page, Range, range};
pub use watch::watch;
