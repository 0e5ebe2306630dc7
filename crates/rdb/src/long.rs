//! Encodes a list or stream that may be larger than memory, a page at a time.

use std::io;

use coterie_store::partition::reader::{Origin, ValueReader};
use coterie_store::value::module::Derived;
use coterie_store::value::snapshot::ReadError;
use coterie_store::{Entry, Fields, Kind, StreamId, StreamMark};

use crate::listpack::{AMBIGUOUS_LENGTHS, Backlen};
use crate::stream::{Node, put_attributes, put_state};
use crate::{StreamFormat, encode_exact, exact, kinds, put_number, sign};

/// Facts about the encoded elements, which the format has before or after them.
#[derive(Clone, Copy, Default)]
pub(crate) struct Encoded {
    elements: usize,
    /// Size of the elements that were read, before any compression.
    bytes: usize,
    /// Number of listpacks of a stream, or of elements of a list.
    pub strings: u64,
    first: Option<StreamId>,
    last: StreamId,
    /// See [`crate::is_ambiguous`].
    pub is_ambiguous: bool,
}

impl Encoded {
    /// Appends the rest of a stream after these listpacks; nothing for a list.
    pub(crate) fn put_end(&self, entry: &Entry, format: StreamFormat, out: &mut Vec<u8>) {
        if let Some(stream) = entry.stream() {
            put_state(
                self.elements,
                self.first.unwrap_or_default(),
                &stream.mark(),
                out,
            );
            put_attributes(stream, format, out);
        }
    }

    /// The same for a stream that ends with these listpacks, and has no groups yet.
    fn put_interim_end(&self, elements_before: usize, out: &mut Vec<u8>) {
        let mark = StreamMark {
            last_id: self.last,
            entries_added: (elements_before + self.elements) as u64,
            ..StreamMark::default()
        };
        put_state(self.elements, self.first.unwrap_or_default(), &mark, out);
        put_number(0, out);
    }
}

/// One pass over the elements. A stream needs two, since the number of its listpacks precedes them.
pub(crate) struct Pass {
    /// Number of elements that are not read yet.
    pub unread: usize,
    /// `None` for a list.
    node: Option<Node>,
    backlen: Backlen,
    pub encoded: Encoded,
}

impl Pass {
    pub fn new(kind: Kind, len: usize, backlen: Backlen) -> Pass {
        Pass {
            unread: len,
            node: (kind == Kind::Stream).then(Node::default),
            backlen,
            encoded: Encoded::default(),
        }
    }

    /// Begins a pass over an entry that does not change; `None` unless its value is in pages.
    pub fn over(entry: &Entry) -> Option<(Pass, ValueReader)> {
        entry.own_blocks().map(|blocks| {
            let pass = Pass::new(blocks.kind(), blocks.len(), Backlen::Padded);
            (pass, ValueReader::of_unchanging(entry, Derived::Omitted))
        })
    }

    /// Appends a reader's next part, or only counts it. Returns whether there are more elements. Blocks.
    pub fn advance(
        &mut self,
        reader: &mut ValueReader,
        origin: Origin<'_>,
        mut out: Option<&mut Vec<u8>>,
    ) -> Result<bool, ReadError> {
        let encoded = &mut self.encoded;
        let mut add = |element: &[u8], value: &[u8], _: Option<u64>| {
            self.unread -= 1;
            encoded.bytes += element.len() + value.len();
            let Some(node) = &mut self.node else {
                if let Some(out) = &mut out {
                    put_number(value.len() as u64, out);
                    out.extend_from_slice(value);
                }
                encoded.elements += 1;
                encoded.strings += 1;
                return;
            };
            let (id, fields) = (StreamId::from_bytes(element), Fields::encoded(value));
            encoded.first.get_or_insert(id);
            encoded.is_ambiguous |= fields
                .clone()
                .any(|it| AMBIGUOUS_LENGTHS.contains(&it.len()));
            if node.push(id, fields) || self.unread == 0 {
                if let Some(out) = &mut out {
                    node.put(self.backlen, out);
                }
                encoded.elements += node.clear();
                encoded.strings += 1;
                encoded.last = id;
            }
        };
        reader.read_next(origin, &mut |item| item.for_each_element(&mut add))?;
        Ok(self.unread > 0)
    }
}

/// The payloads that recreate a value on a Coterie node, each with the number of elements or parts before it. The first is for
/// `RESTORE`, and any others are for `COTERIE.BACKUP APPEND`.
pub struct Payloads<'a> {
    /// `None` after the last one.
    entry: Option<&'a Entry>,
    pass: Option<(Pass, ValueReader)>,
    module: Option<exact::Values>,
    part_bytes: usize,
    index: usize,
}

impl<'a> Payloads<'a> {
    /// Splits a long list, stream or module value into parts of about this size. Any other value has one, as from [`encode_exact`].
    pub fn of(entry: &'a Entry, part_bytes: usize) -> Self {
        let is_long = entry.has_cold_pages() || entry.is_collection_above(part_bytes);
        let pass = is_long.then(|| Pass::over(entry)).flatten();
        Payloads {
            entry: Some(entry),
            pass,
            module: entry
                .module()
                .map(|it| exact::Values::of(it.clone(), part_bytes)),
            part_bytes,
            index: 0,
        }
    }

    fn encode(&mut self, entry: &'a Entry) -> Result<Vec<u8>, ReadError> {
        let Some((pass, reader)) = &mut self.pass else {
            return Ok(encode_exact(entry));
        };
        let mut strings = Vec::new();
        while pass.advance(reader, Origin::Entry(entry), Some(&mut strings))?
            && (strings.is_empty() || pass.encoded.bytes <= self.part_bytes)
        {}
        let (encoded, is_stream) = (std::mem::take(&mut pass.encoded), pass.node.is_some());
        let format = match pass.unread {
            0 => StreamFormat::exact(entry),
            _ => StreamFormat::ActiveTimes,
        };
        let mut out = vec![if is_stream {
            format.kind()
        } else {
            kinds::LIST
        }];
        put_number(encoded.strings, &mut out);
        out.append(&mut strings);
        if pass.unread == 0 {
            encoded.put_end(entry, format, &mut out);
        } else if is_stream {
            encoded.put_interim_end(self.index, &mut out);
        }
        self.index += encoded.elements;
        self.entry = (pass.unread > 0).then_some(entry);
        Ok(sign(out))
    }
}

impl Iterator for Payloads<'_> {
    type Item = io::Result<(usize, Vec<u8>)>;

    fn next(&mut self) -> Option<Self::Item> {
        let (entry, index) = (self.entry.take()?, self.index);
        if let Some(values) = &mut self.module {
            let next = values.next()?.inspect(|_| self.entry = Some(entry));
            return Some(
                next.map(|(index, value)| (index as usize, exact::payload(value)))
                    .map_err(io::Error::other),
            );
        }
        Some(
            self.encode(entry)
                .map(|it| (index, it))
                .map_err(io::Error::other),
        )
    }
}
