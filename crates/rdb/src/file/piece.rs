//! Writes some keys of an RDB file as a small file of their own, without decoding their values.

use super::layout::opcodes;
use super::{Key, REDIS_VERSION_MAX, VALKEY_VERSION_MAX};
use crate::{Dialect, put_number};

/// Size that only a piece with a single key exceeds: half of the lowest `proto-max-bulk-len`.
const BYTES_MAX: usize = 512 << 10;

/// A file that is being written. All its keys must come from one other file.
#[derive(Default)]
pub struct Piece {
    bytes: Vec<u8>,
    database: Option<u64>,
}

impl Piece {
    /// Returns whether a key should be added, and not begin another piece.
    pub fn has_room_for(&self, key: &Key<'_>) -> bool {
        let value = key.template.as_ref().map_or(0, |it| it.len()) + key.encoded.len();
        self.bytes.is_empty() || self.bytes.len() + key.name.len() + value <= BYTES_MAX
    }

    /// Adds a key, with its expiry and its hints for eviction.
    pub fn add(&mut self, key: &Key<'_>) {
        self.begin(key.dialect);
        if self.database.replace(key.database) != Some(key.database) {
            self.put(opcodes::SELECT, &[key.database]);
            self.put(opcodes::SIZES, &[key.announced, 0]);
        }
        if let Some(at) = key.expires_at_ms {
            self.bytes.push(opcodes::EXPIRY_MS);
            self.bytes.extend_from_slice(&at.to_le_bytes());
        }
        if let Some(seconds) = key.idle_seconds {
            self.put(opcodes::IDLE, &[seconds]);
        }
        if let Some(count) = key.frequency {
            self.bytes.extend([opcodes::FREQUENCY, count]);
        }
        self.put(key.kind, &[key.name.len() as u64]);
        self.bytes.extend_from_slice(&key.name);
        self.bytes.extend_from_slice(&key.with_template());
    }

    /// Returns the whole file. It has no checksum, as with `rdbchecksum no`.
    pub fn finish(mut self) -> Vec<u8> {
        self.begin(Dialect::Redis);
        self.bytes.push(opcodes::END);
        self.bytes.extend_from_slice(&0u64.to_le_bytes());
        self.bytes
    }

    /// Writes the header, unless that is done.
    fn begin(&mut self, dialect: Dialect) {
        if self.bytes.is_empty() {
            self.bytes = match dialect {
                Dialect::Redis => format!("REDIS{REDIS_VERSION_MAX:04}").into(),
                Dialect::Valkey => format!("VALKEY{VALKEY_VERSION_MAX:03}").into(),
            };
        }
    }

    fn put(&mut self, first: u8, numbers: &[u64]) {
        self.bytes.push(first);
        (numbers.iter()).for_each(|number| put_number(*number, &mut self.bytes));
    }
}
