//! JSON whose long strings are encoded only as they are sent, since escaping can make them six times as large.

use std::collections::VecDeque;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;

/// Size of JSON that is built at a time.
pub const CHUNK_BYTES: usize = 64 * 1024;
/// Size of the pieces in which a long string is encoded. Base64 needs a multiple of three.
const PIECE_BYTES: usize = 15 * 1024;
/// Size up to which it takes more memory to defer a string than to encode it.
const SHORT_BYTES: usize = 32;

/// How bytes appear in JSON.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Encoding {
    /// They are JSON already.
    Verbatim,
    /// As a string, in which invalid UTF-8 is replaced.
    Text,
    Base64,
}

impl Encoding {
    /// Returns the length of the first piece of some bytes. It splits no character.
    fn piece(self, bytes: &[u8]) -> usize {
        let is_start = |at: &usize| bytes[*at] & 0xc0 != 0x80;
        match self {
            _ if bytes.len() <= PIECE_BYTES => bytes.len(),
            Encoding::Text => (PIECE_BYTES - 3..=PIECE_BYTES)
                .rfind(is_start)
                .unwrap_or(PIECE_BYTES),
            _ => PIECE_BYTES,
        }
    }

    /// Appends bytes, in quotes if they become a string.
    fn write(self, bytes: &[u8], out: &mut Vec<u8>) {
        match self {
            Encoding::Verbatim => out.extend_from_slice(bytes),
            Encoding::Text => serde_json::to_writer(out, &String::from_utf8_lossy(bytes))
                .expect("a vector takes any string"),
            Encoding::Base64 => {
                let start = out.len() + 1;
                let end = start + bytes.len().div_ceil(3) * 4;
                out.resize(end + 1, b'"');
                let encoded = BASE64_STANDARD.encode_slice(bytes, &mut out[start..end]);
                encoded.expect("three bytes take four digits");
            }
        }
    }

    fn quote(self) -> &'static [u8] {
        match self {
            Encoding::Verbatim => b"",
            _ => b"\"",
        }
    }
}

/// A text under construction. As an iterator, it yields the text in chunks.
#[derive(Default)]
pub struct Json {
    /// The parts of the output that precede `tail`.
    deferred: VecDeque<(Encoding, Bytes)>,
    deferred_bytes: usize,
    tail: Vec<u8>,
}

impl Json {
    /// Returns an empty text, with room for about this many bytes.
    pub fn with_capacity(bytes: usize) -> Json {
        Json {
            tail: Vec::with_capacity(bytes.min(CHUNK_BYTES)),
            ..Json::default()
        }
    }

    /// Appends punctuation, a name or a number.
    pub fn put(&mut self, json: &[u8]) {
        self.tail.extend_from_slice(json);
    }

    /// Appends a string that is known to be short.
    pub fn text(&mut self, text: &str) {
        Encoding::Text.write(text.as_bytes(), &mut self.tail);
    }

    /// Appends a value of any size.
    pub fn value(&mut self, encoding: Encoding, bytes: &Bytes) {
        if bytes.len() <= SHORT_BYTES || self.held_bytes() + bytes.len() <= CHUNK_BYTES {
            return encoding.write(bytes, &mut self.tail);
        }
        self.put(encoding.quote());
        let before = std::mem::replace(&mut self.tail, encoding.quote().to_vec());
        self.deferred_bytes += before.capacity() + bytes.len();
        self.deferred.push_back((Encoding::Verbatim, before.into()));
        self.deferred.push_back((encoding, bytes.clone()));
    }

    /// Appends a comma, unless an object or an array has just begun.
    pub(crate) fn separate(&mut self) {
        if !matches!(self.tail.last(), Some(b'{' | b'[')) {
            self.put(b",");
        }
    }

    /// Returns the memory that it keeps alive until it has been sent.
    pub(crate) fn held_bytes(&self) -> usize {
        self.deferred_bytes + self.tail.len()
    }

    /// Returns the whole text, if none of it is deferred.
    pub(crate) fn into_whole(self) -> Result<Vec<u8>, Json> {
        match self.deferred.is_empty() {
            true => Ok(self.tail),
            false => Err(self),
        }
    }
}

impl Iterator for Json {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        let (mut chunk, mut quoted) = (Vec::new(), Vec::new());
        while chunk.len() < CHUNK_BYTES {
            let Some((encoding, bytes)) = self.deferred.front_mut() else {
                chunk.append(&mut self.tail);
                break;
            };
            quoted.clear();
            encoding.write(&bytes.split_to(encoding.piece(bytes)), &mut quoted);
            let quote = encoding.quote().len();
            chunk.extend_from_slice(&quoted[quote..quoted.len() - quote]);
            if bytes.is_empty() {
                self.deferred.pop_front();
            }
        }
        (!chunk.is_empty()).then(|| chunk.into())
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::sample::select;

    use super::*;

    /// Repeats characters of all lengths, and fragments of them.
    fn long_bytes() -> impl Strategy<Value = Vec<u8>> {
        let units: Vec<&[u8]> = vec![
            b"\0",
            b"a",
            b"\x80",
            b"\xf0\x9f",
            "é".as_bytes(),
            "🏠".as_bytes(),
        ];
        (vec(select(units), 1..6), 0..12_000_usize)
            .prop_map(|(units, count)| units.concat().repeat(count))
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]
        #[test]
        fn chunks_are_small_and_add_up_to_the_whole_text(values in vec(long_bytes(), 1..4)) {
            let (mut json, mut whole) = (Json::default(), Vec::new());
            for value in values {
                for encoding in [Encoding::Text, Encoding::Base64, Encoding::Verbatim] {
                    encoding.write(&value, &mut whole);
                    json.value(encoding, &value.clone().into());
                }
            }
            let chunks = Vec::from_iter(json);
            prop_assert!(chunks.iter().all(|it| it.len() <= 7 * CHUNK_BYTES));
            prop_assert!(chunks.concat() == whole);
        }
    }
}
