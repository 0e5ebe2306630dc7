//! The fields of a stream's entry, packed: entries with the same field names share them with their block.
//!
//! | first byte | then |
//! | --- | --- |
//! | 0 | the values, each with its length as a varint in front; the block has the names in the same form |
//! | 1 | names and values in turn, in that form |
//! | 2 | the bytes of the effect, which are not pairs of names and values |

use smallvec::SmallVec;

use super::varint;

const VALUES: u8 = 0;
const PAIRS: u8 = 1;
const ENCODED: u8 = 2;

/// Longer names are not shared, in bytes for all names of an entry.
const SHARED_BYTES_MAX: usize = 4096;

/// Packed texts, which need no allocation unless they are long.
pub type Buffer = SmallVec<u8, 256>;

/// The names and values of a stream's entry, which it yields in turn.
#[derive(Clone)]
pub struct Fields<'a> {
    form: u8,
    /// Texts of which the first is the next to yield.
    next: &'a [u8],
    /// Names or values, whichever are not next; empty unless the names are shared.
    other: &'a [u8],
}

impl<'a> Fields<'a> {
    /// Reads fields as effects have them; see [`encode_fields`](crate::encode_fields).
    pub fn encoded(bytes: &'a [u8]) -> Self {
        Fields {
            form: ENCODED,
            next: bytes,
            other: &[],
        }
    }

    pub(super) fn packed(shared: &'a [u8], value: &'a [u8]) -> Self {
        let (form, next, other) = match value {
            [VALUES, values @ ..] => (VALUES, shared, values),
            [PAIRS, texts @ ..] => (PAIRS, texts, &[][..]),
            _ => return Fields::encoded(value.get(1..).unwrap_or_default()),
        };
        Fields { form, next, other }
    }

    /// Appends the fields as effects have them.
    pub fn encode(self, out: &mut Vec<u8>) {
        match self.form {
            ENCODED => out.extend_from_slice(self.next),
            _ => crate::encode_fields(self, out),
        }
    }

    /// An address in the memory of the entry's stream.
    pub fn address(&self) -> usize {
        self.next.as_ptr() as usize
    }
}

impl<'a> Iterator for Fields<'a> {
    type Item = &'a [u8];

    #[inline]
    fn next(&mut self) -> Option<&'a [u8]> {
        let text;
        if self.form == ENCODED {
            let (length, rest) = self.next.split_first_chunk()?;
            (text, self.next) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
        } else {
            text = take_text(&mut self.next)?;
        }
        if self.form == VALUES {
            std::mem::swap(&mut self.next, &mut self.other);
        }
        Some(text)
    }
}

#[inline]
fn take_text<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let mut at = 0;
    let length = varint::after(bytes, &mut at) as usize;
    let (text, rest) = bytes.get(at..)?.split_at_checked(length)?;
    *bytes = rest;
    Some(text)
}

fn put_text(out: &mut Buffer, text: &[u8]) {
    varint::put(out, text.len() as u128);
    out.extend_from_slice_copy(text);
}

/// Returns the names to share in a block that begins with this entry.
pub fn shared_of(encoded: &[u8]) -> Buffer {
    let mut shared = Buffer::new();
    for name in Fields::encoded(encoded).step_by(2) {
        if shared.len() + name.len() > SHARED_BYTES_MAX {
            return Buffer::new();
        }
        put_text(&mut shared, name);
    }
    shared
}

/// Packs an entry for a block with these shared names.
pub fn pack(mut shared: &[u8], encoded: &[u8], out: &mut Buffer) {
    let mut texts = Fields::encoded(encoded);
    let mut are_shared = true;
    while !texts.next.is_empty() {
        let (Some(name), Some(_)) = (texts.next(), texts.next()) else {
            out.push(ENCODED);
            return out.extend_from_slice_copy(encoded);
        };
        are_shared &= take_text(&mut shared) == Some(name);
    }
    let texts = Fields::encoded(encoded);
    if are_shared && shared.is_empty() {
        out.push(VALUES);
        texts
            .skip(1)
            .step_by(2)
            .for_each(|value| put_text(out, value));
    } else {
        out.push(PAIRS);
        texts.for_each(|text| put_text(out, text));
    }
}
