//! Writes a large string or collection to an RDB file, one part of its reader at a time.

use coterie_store::partition::reader::{Item, Origin};
use coterie_store::partition::tap::LargeKey;
use coterie_store::value::snapshot::ReadError;
use coterie_store::{Entry, Kind, Score, Store};

use crate::cold::Output;
use crate::export::{Expiring, put_database};
use crate::long::{Encoded, Pass};
use crate::tap::FileEncoder;
use crate::write::put_string;
use crate::{Backlen, StreamFormat, kinds, put_number};

/// A key that is being written.
pub(crate) struct Writing {
    pub key: LargeKey,
    /// Whether the file has its first bytes.
    pub is_begun: bool,
    form: Form,
}

enum Form {
    /// The bytes or elements follow each other, behind this RDB type and their number.
    Plain(u8),
    Expiring(Expiring),
    Stream(Box<Pass>, StreamFormat),
}

impl Writing {
    pub fn of(key: LargeKey, encoder: &FileEncoder) -> Self {
        let form = match key.kind {
            Kind::String => Form::Plain(kinds::STRING),
            Kind::List => Form::Plain(kinds::LIST),
            Kind::Set if key.counter.is_none() => Form::Plain(kinds::SET),
            Kind::SortedSet => Form::Plain(kinds::SORTED_SET_2),
            Kind::Hash if key.counter.is_none() => Form::Plain(kinds::HASH),
            Kind::Hash | Kind::Set => Form::Expiring(Expiring::new(
                key.kind,
                encoder.style.format_of(key.kind),
                encoder.style.now_ms,
            )),
            Kind::Stream => Form::Stream(
                Box::new(Pass::new(key.kind, key.len, Backlen::Padded)),
                StreamFormat::Groups,
            ),
        };
        Writing {
            key,
            is_begun: false,
            form,
        }
    }

    /// Counts or writes one part. Returns whether there is more to do. Blocks.
    pub fn advance(
        &mut self,
        store: &Store,
        encoder: &FileEncoder,
        out: &mut Output,
    ) -> Result<bool, ReadError> {
        let origin = Origin::Store(store, self.key.database);
        if self.is_begun {
            return self.write(origin, out);
        }
        // Repeating this also keeps the file's reader from timing out during the first pass.
        put_database(self.key.database, &mut out.bytes);
        if self.count(origin)? {
            return Ok(true);
        }
        self.key.counter = None;
        self.is_begun = self.begin(encoder, out);
        Ok(self.is_begun)
    }

    fn count(&mut self, origin: Origin<'_>) -> Result<bool, ReadError> {
        match (&mut self.form, &mut self.key.counter) {
            (Form::Stream(pass, _), Some(counter)) => pass.advance(counter, origin, None),
            (Form::Expiring(hash), Some(counter)) => counter.read_next(origin, &mut |item| {
                item.for_each_element(|_, _, until| hash.count(until));
            }),
            _ => Ok(false),
        }
    }

    /// Appends the key up to its first element. Returns whether the elements have to follow.
    fn begin(&mut self, encoder: &FileEncoder, out: &mut Output) -> bool {
        let (entry, len) = (&self.key.outline, self.key.len);
        match &mut self.form {
            Form::Plain(kind) => begin_key(encoder, (entry, *kind), out, |out| {
                put_number(len as u64, out)
            }),
            Form::Expiring(hash) => {
                encoder.require_expiry(entry, self.key.kind);
                !hash.is_empty()
                    && begin_key(encoder, (entry, hash.kind()), out, |out| hash.put_head(out))
            }
            Form::Stream(pass, format) => {
                let counted = pass.encoded;
                let Some((chosen, backlen)) = encoder.stream_encoding(entry, counted.is_ambiguous)
                else {
                    put_emptied(encoder, entry, out);
                    return false;
                };
                **pass = Pass::new(Kind::Stream, len, backlen);
                *format = chosen;
                begin_key(encoder, (entry, chosen.kind()), out, |out| {
                    put_number(counted.strings, out)
                })
            }
        }
    }

    fn write(&mut self, origin: Origin<'_>, out: &mut Output) -> Result<bool, ReadError> {
        let (kind, reader) = (self.key.kind, &mut self.key.reader);
        match &mut self.form {
            Form::Plain(_) => {
                reader.read_next(origin, &mut |item| put_item(kind, item, &mut out.bytes))
            }
            Form::Expiring(hash) => reader.read_next(origin, &mut |item| {
                item.for_each_element(|field, value, until| {
                    out.tally.dropped_expiries +=
                        hash.put_field((field, value, until), &mut out.bytes);
                });
            }),
            Form::Stream(pass, format) => {
                let has_more = pass.advance(reader, origin, Some(&mut out.bytes))?;
                if !has_more {
                    pass.encoded
                        .put_end(&self.key.outline, *format, &mut out.bytes);
                }
                Ok(has_more)
            }
        }
    }
}

fn put_item(kind: Kind, item: Item<'_>, out: &mut Vec<u8>) {
    if let Item::Text { bytes, .. } = item {
        return out.extend_from_slice(bytes);
    }
    item.for_each_element(|name, value, _| {
        if kind != Kind::List {
            put_string(name, out);
        }
        match kind {
            Kind::Set => {}
            Kind::SortedSet => out.extend_from_slice(&Score::decode(value).to_le_bytes()),
            _ => put_string(value, out),
        }
    });
}

/// Appends a key with an RDB type, and the start of its value. Returns `false` if it is left out.
fn begin_key(
    encoder: &FileEncoder,
    (entry, kind): (&Entry, u8),
    out: &mut Output,
    put_start: impl FnOnce(&mut Vec<u8>),
) -> bool {
    let is_kept = encoder
        .style
        .put_head(entry, &mut out.tally, &mut out.bytes);
    if is_kept {
        out.bytes.push(kind);
        put_string(entry.key(), &mut out.bytes);
        put_start(&mut out.bytes);
    }
    is_kept
}

/// Appends a stream without its entries. Changes since it was pinned come before those, and need its groups.
pub(crate) fn put_emptied(encoder: &FileEncoder, entry: &Entry, out: &mut Output) {
    let format = encoder.stream_format(entry, StreamFormat::Groups);
    if begin_key(encoder, (entry, format.kind()), out, |out| {
        put_number(0, out)
    }) {
        Encoded::default().put_end(entry, format, &mut out.bytes);
        out.emptied.push(entry.key().to_vec());
    }
}
