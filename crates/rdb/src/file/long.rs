//! Cuts a long list or stream between its nodes into parts that are valid values, so that it is never in memory whole.

use std::borrow::Cow;

use coterie_store::StreamId;

use super::Key;
use crate::reader::{Read, Reader};
use crate::{BYTES_MAX, DecodeError, Value, collections, kinds, put_number};

/// Returns the most nodes in a part, which bounds the size of compressed ones; `None` for a type that stays whole.
pub(super) fn nodes_per_part(kind: u8) -> Option<u64> {
    // In a plain list, each element is a node.
    has_nodes(kind).then_some(if kind == kinds::LIST { 4096 } else { 32 })
}

/// Returns whether values of this type begin with a sequence of nodes.
fn has_nodes(kind: u8) -> bool {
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
    matches!(
        kind,
        kinds::LIST | kinds::LIST_QUICKLIST | kinds::LIST_QUICKLIST_2
    )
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
    head_entries: usize,
}

impl Long {
    pub(super) fn new(key: Key<'_>, nodes: u64) -> Self {
        Long {
            key: key.without_value(),
            nodes_left: nodes,
            last_id: StreamId::MIN,
            head: (0, Vec::new()),
            head_entries: 0,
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
            (false, 0) => (
                self.count_entries(part.kind, &encoded, self.head_entries)?,
                true,
            ),
            (false, _) => {
                part.kind = kinds::STREAM_LISTPACKS;
                let entries = self.end_stream(&mut encoded)?;
                if part.elements_before() == 0 {
                    (self.head, self.head_entries) = ((nodes, bytes.to_vec()), entries as usize);
                }
                (entries, false)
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

    /// Counts the entries behind the `repeated` ones, and checks that they follow those of the earlier parts.
    fn count_entries(&mut self, kind: u8, encoded: &[u8], repeated: usize) -> Read<u64> {
        let Value::Elements { elements, .. } = self.decode(kind, encoded)? else {
            return Err(DecodeError::Malformed);
        };
        let new = elements.get(repeated..).unwrap_or_default();
        if let Some((first, last)) = new.first().zip(new.last()) {
            if StreamId::from_bytes(&first.0) <= self.last_id {
                return Err(DecodeError::Malformed);
            }
            self.last_id = StreamId::from_bytes(&last.0);
        }
        Ok(new.len() as u64)
    }

    /// Completes nodes to a stream that ends with them. Returns the number of their entries.
    fn end_stream(&mut self, encoded: &mut Vec<u8>) -> Read<u64> {
        let nodes_end = encoded.len();
        put_end(0, StreamId::new(u64::MAX, u64::MAX), encoded);
        let count = self.count_entries(kinds::STREAM_LISTPACKS, encoded, 0)?;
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

#[cfg(test)]
mod tests {
    use super::super::{FileError, FileReader, Item, Problem};
    use super::*;
    use crate::listpack::Builder;
    use crate::write::put_string;

    const NODES: u64 = 100;

    fn file(kind: u8, node: impl Fn(u64, &mut Vec<u8>), end: &[u8]) -> Vec<u8> {
        let mut file = [&b"REDIS0010"[..], &[kind, 1, b'k']].concat();
        put_number(NODES, &mut file);
        (1..=NODES).for_each(|number| node(number, &mut file));
        [&file[..], end, &[0xff], &[0; 8]].concat()
    }

    /// Returns a stream of Redis 6, with one entry in each node and a group in the middle.
    fn stream(ms_of: fn(u64) -> u64) -> Vec<u8> {
        let node = |number: u64, out: &mut Vec<u8>| {
            let mut pack = Builder::new();
            for item in [1, 0, 1, 7, 0, 2, 0, 0, 8, 4] {
                pack.push_number(item);
            }
            put_string(&StreamId::new(ms_of(number), 0).to_bytes(), out);
            put_string(&pack.finish(), out);
        };
        let end = [0x40, 100, 0x40, 100, 0, 1, 1, b'g', 50, 0, 0, 0];
        file(kinds::STREAM_LISTPACKS, node, &end)
    }

    /// Reads a file that arrives byte by byte.
    fn read(file: &[u8], is_in_parts: bool) -> Result<Vec<(u64, Value)>, FileError> {
        let (mut reader, mut parts) = (FileReader::in_parts(is_in_parts), Vec::new());
        for end in 0..=file.len() {
            for item in reader.read_all(&file[reader.offset() as usize..end])?.1 {
                match item {
                    Item::Key(key) => parts.push((key.elements_before(), key.value()?)),
                    _ => return Ok(parts),
                }
            }
        }
        Err(reader.truncated(&[]))
    }

    #[test]
    fn a_list_comes_in_order_and_without_empty_parts() {
        let node = |number: u64, out: &mut Vec<u8>| {
            let mut pack = Builder::new();
            if number == 40 || number == 70 {
                pack.push_number(number as i64);
            }
            out.push(2);
            put_string(&pack.finish(), out);
        };
        let part = |before, value: &str| (before, Value::List(vec![value.into()]));
        let parts = read(&file(kinds::LIST_QUICKLIST_2, node, &[]), true);
        assert_eq!(parts.unwrap(), [part(0, "40"), part(1, "70")]);
    }

    /// Lists on disk are exported in this form.
    #[test]
    fn a_plain_list_is_cut_by_size() {
        let element = |number: u64| vec![number as u8; 4096];
        let node = |number: u64, out: &mut Vec<u8>| {
            put_number(4096, out);
            out.extend(element(number));
        };
        let part = |before: u64, last: u64| {
            (
                before,
                Value::List((before + 1..=last).map(element).collect()),
            )
        };
        let parts = read(&file(kinds::LIST, node, &[]), true).unwrap();
        assert!(parts == [part(0, 64), part(64, NODES)]);
    }

    #[test]
    fn the_last_part_of_a_stream_has_the_state_of_the_whole() {
        let [whole, parts] = [false, true].map(|it| read(&stream(|ms| ms), it).unwrap());
        assert_eq!(Vec::from_iter(parts.iter().map(|it| it.0)), [0, 32, 64, 96]);
        let attributes = |value: &Value| match value {
            Value::Elements { attributes, .. } => attributes.clone(),
            other => panic!("{other:?}"),
        };
        assert_eq!(attributes(&parts[3].1), attributes(&whole[0].1));
    }

    #[test]
    fn ids_that_go_back_between_parts_are_damage() {
        let in_the_middle = stream(|ms| ms - u64::from(ms == 33));
        let at_the_end = stream(|ms| ms - u64::from(ms == 97));
        for file in [in_the_middle, at_the_end] {
            let error = read(&file, true).unwrap_err();
            assert_eq!(
                (error.problem, error.key),
                (Problem::Malformed, Some((0, b"k".to_vec())))
            );
        }
    }
}
