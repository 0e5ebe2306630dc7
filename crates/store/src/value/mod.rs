//! One key with its value, of any type, and how that is read, encoded and merged.

pub(crate) mod blocks;
pub mod checksum;
pub mod cold;
pub(crate) mod collection;
pub(crate) mod digest;
pub(crate) mod entry;
pub mod hyperloglog;
pub(crate) mod metadata;
pub mod module;
pub(crate) mod register;
pub mod siblings;
pub(crate) mod sketch;
pub mod snapshot;
pub(crate) mod state;
pub(crate) mod stored;
pub(crate) mod stub;
pub(crate) mod text;
pub(crate) mod whole_value;
