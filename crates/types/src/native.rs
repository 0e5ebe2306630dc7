//! For types that are built into Redis, and so have an RDB encoding of their own instead of a module's fields.

use std::borrow::Cow;
use std::sync::Arc;

use crate::{Malformed, Value};

type Read<T> = Result<T, Malformed>;

pub struct Native {
    /// The byte that precedes its values in RDB files.
    pub rdb_type: u8,
    /// The reply of `OBJECT ENCODING`.
    pub encoding: &'static str,
    pub read: fn(&mut dyn RdbReader) -> Read<Arc<dyn Value>>,
    pub write: fn(&dyn Value, &mut dyn RdbWriter),
}

/// Reads lengths, words of eight plain bytes, and strings.
pub trait RdbReader {
    fn number(&mut self) -> Read<u64>;
    fn word(&mut self) -> Read<[u8; 8]>;
    fn text(&mut self) -> Read<Cow<'_, [u8]>>;
}

/// Writes the same.
pub trait RdbWriter {
    fn number(&mut self, number: u64);
    fn word(&mut self, word: [u8; 8]);
    fn text(&mut self, text: &[u8]);
}
