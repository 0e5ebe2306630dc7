//! Cuts a long list or stream between its nodes into parts that are valid values, so that it is never in memory whole.

use std::borrow::Cow;

use super::Key;
use crate::rdb::reader::{Read, Reader};
use crate::rdb::{BYTES_MAX, DecodeError, Value, collections, kinds, put_number};
use crate::store::StreamId;

/// Returns whether values of this type begin with a sequence of nodes.
pub(super) fn has_nodes(kind: u8) -> bool {
    is_list(kind)
        || matches!(
            kind,
            kinds::STREAM_LISTPACKS
                | kinds::STREAM_LISTPACKS_2
                | kinds::STREAM_LISTPACKS_3
                | kinds::STREAM_LISTPACKS_4
                | kinds::STREAM_LISTPACKS_5
        )
}

fn is_list(kind: u8) -> bool {
    matches!(kind, kinds::LIST_QUICKLIST | kinds::LIST_QUICKLIST_2)
}

/// A key whose last part has not been read.
pub(super) struct Long {
    /// The next part, without its value.
    pub(super) key: Key<'static>,
    nodes_left: u64,
    last_id: StreamId,
    /// The number and bytes of the nodes in a stream's first part. The last part repeats them, because the state of
    /// consumer groups in old files depends on the first entry.
    head: (u64, Vec<u8>),
}

impl Long {
    pub(super) fn new(key: Key<'_>, nodes: u64) -> Self {
        Long {
            key: Key {
                database: key.database,
                name: Cow::Owned(key.name.into_owned()),
                expires_at_ms: key.expires_at_ms,
                idle_seconds: key.idle_seconds,
                frequency: key.frequency,
                offset: key.offset,
                announced: key.announced,
                preceding: Some(0),
                kind: key.kind,
                dialect: key.dialect,
                encoded: Cow::Borrowed(&[]),
            },
            nodes_left: nodes,
            last_id: StreamId::MIN,
            head: (0, Vec::new()),
        }
    }

    /// Makes a part of the next bytes, after which this many nodes are left. Returns `None` if it adds nothing.
    pub(super) fn part(&mut self, bytes: &[u8], nodes_left: u64) -> Read<Option<Key<'static>>> {
        let nodes = std::mem::replace(&mut self.nodes_left, nodes_left) - nodes_left;
        let mut part = self.key.clone();
        let (repeated, head) = match nodes_left {
            0 => std::mem::take(&mut self.head),
            _ => (0, Vec::new()),
        };
        let mut encoded = Vec::new();
        put_number(repeated + nodes, &mut encoded);
        encoded.extend_from_slice(&head);
        encoded.extend_from_slice(bytes);
        let (elements, has_groups) = match (is_list(part.kind), nodes_left) {
            (true, _) => (self.count_values(&encoded)?, false),
            (false, 0) => (0, true),
            (false, _) => {
                if part.elements_before() == 0 {
                    self.head = (nodes, bytes.to_vec());
                }
                part.kind = kinds::STREAM_LISTPACKS;
                (self.end_stream(&mut encoded)?, false)
            }
        };
        self.key.preceding = Some(part.elements_before() + elements);
        part.encoded = Cow::Owned(encoded);
        Ok((elements > 0 || has_groups).then_some(part))
    }

    fn decode(&self, kind: u8, encoded: &[u8]) -> Read<Value> {
        collections::decode_as(&mut Reader::new(encoded, BYTES_MAX), kind, self.key.dialect)
    }

    fn count_values(&self, encoded: &[u8]) -> Read<u64> {
        match self.decode(self.key.kind, encoded) {
            Ok(Value::List(values)) => Ok(values.len() as u64),
            Ok(_) | Err(DecodeError::Empty) => Ok(0),
            Err(error) => Err(error),
        }
    }

    /// Completes nodes to a stream that ends with them. Returns the number of their entries.
    fn end_stream(&mut self, encoded: &mut Vec<u8>) -> Read<u64> {
        let nodes_end = encoded.len();
        put_end(0, StreamId::new(u64::MAX, u64::MAX), encoded);
        let Value::Elements { elements, .. } = self.decode(kinds::STREAM_LISTPACKS, encoded)?
        else {
            return Err(DecodeError::Malformed);
        };
        if let Some((first, last)) = elements.first().zip(elements.last()) {
            if StreamId::from_bytes(&first.0) <= self.last_id {
                return Err(DecodeError::Malformed);
            }
            self.last_id = StreamId::from_bytes(&last.0);
        }
        let count = elements.len() as u64;
        encoded.truncate(nodes_end);
        put_end(self.key.elements_before() + count, self.last_id, encoded);
        Ok(count)
    }
}

/// Appends the end of a stream without consumer groups, in the first version of the format.
fn put_end(length: u64, last_id: StreamId, out: &mut Vec<u8>) {
    for number in [length, last_id.ms, last_id.sequence, 0] {
        put_number(number, out);
    }
}
