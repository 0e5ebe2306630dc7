//! Finds the values that a restore could not write, since it has to send them in one request.

use coterie_protocol::DatabaseId;
use coterie_store::{Entry, Kind};

use super::nodes::Node;
use super::policies::{self, Policy};
use crate::output::{escaped, size};

/// The lowest `client-query-buffer-limit`.
const REQUEST_BYTES_MIN: usize = 1 << 20;

/// A large stream or module value. An eventually consistent database takes neither in parts.
pub struct LargeValue {
    database: DatabaseId,
    key: Vec<u8>,
    /// Estimated size of its payload.
    bytes: u64,
}

impl LargeValue {
    pub fn of(database: DatabaseId, entry: &Entry) -> Option<LargeValue> {
        let mut bytes = 0;
        if let Some(value) = entry.module() {
            bytes = value.encoded_bytes_max();
        } else if entry.kind() == Kind::Stream && entry.pages().is_none() {
            entry.for_each_element(|id, fields, _| bytes += id.len() + fields.len());
        }
        (bytes > REQUEST_BYTES_MIN).then(|| LargeValue {
            database,
            key: entry.key().to_vec(),
            bytes: bytes as u64,
        })
    }
}

/// Returns whether nodes like these may refuse any of the values, and names those.
pub fn warn(mut values: Vec<LargeValue>, policies: &[Policy], nodes: &[Node]) -> bool {
    let limits = nodes.iter().map(|it| it.state.request_bytes);
    let limit = limits.fold(coterie_rdb::BYTES_MAX as u64, u64::min);
    values.retain(|it| it.bytes > limit && policies::merges(policies, it.database));
    for value in &values {
        eprintln!(
            "The key \"{}\" of database {} has up to {}, and may be too large to restore: an eventually consistent database \
             takes it only in one request, of at most {}. Shrink it, and back up again.",
            escaped(&value.key),
            value.database.0,
            size(value.bytes),
            size(limit)
        );
    }
    !values.is_empty()
}
