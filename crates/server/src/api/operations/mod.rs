//! Typed operations that HTTP and gRPC share. Each one on data builds commands and reads their replies.

mod command;
mod condition;
mod cursor;
mod functions;
mod indexes;
mod items;
mod keys;
mod many_keys;
mod metadata;
mod ranges;
mod watch;

pub use condition::{Condition, Etag};
pub use functions::{Compute, compute, delete_function, function, functions, register_function};
pub use indexes::{
    Found, IndexField, NewIndex, Search, create_index, delete_index, index_status, search, vector,
};
pub use items::{Action, Item, Outcome, Target, batch, delete_item, get_item, put_item};
pub use keys::{KeyWrite, Stored, delete_key, get_key, get_key_with_expiry, put_key};
pub use many_keys::{NewKey, get_keys, list_keys, put_keys};
pub use metadata::{metadata, obstacles};
pub use ranges::{Page, Range, range};
pub use watch::watch;
