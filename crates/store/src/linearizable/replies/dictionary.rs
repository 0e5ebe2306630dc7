//! Encodes a reply as references to strings that all replicas have, and the bytes between them.

use std::borrow::Cow;
use std::ops::Range;

use coterie_protocol::text::parse_i64;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::{REBUILT_BYTES_MAX, STRING_BYTES_MIN};

/// The first byte of a [`Delta`]. No RESP type has it.
const DELTA: u8 = 0;

#[derive(Serialize, Deserialize)]
struct Delta<'a> {
    /// Literal bytes, each followed by the string of this rank.
    #[serde(borrow)]
    pieces: Vec<(&'a [u8], usize)>,
    rest: &'a [u8],
    /// That of the reply. A replay over a checkpoint may find later values than the leader did.
    checksum: u64,
}

/// The strings of one request's sources.
#[derive(Default)]
pub struct Dictionary {
    bytes: Vec<u8>,
    strings: Vec<Range<usize>>,
}

impl Dictionary {
    pub fn add(&mut self, string: &[u8]) {
        let range = self.bytes.len()..self.bytes.len() + string.len();
        if range.end <= REBUILT_BYTES_MAX {
            self.bytes.extend_from_slice(string);
            self.strings.push(range);
        }
    }

    /// Returns the strings in an order that does not depend on a replica's hash tables.
    fn ranked(&self) -> Vec<&[u8]> {
        let mut strings = Vec::from_iter(self.strings.iter().map(|it| &self.bytes[it.clone()]));
        strings.sort_unstable();
        strings
    }

    /// Returns `None` if the reply has none of the strings.
    pub fn encode(&self, reply: &[u8]) -> Option<Vec<u8>> {
        let (strings, mut pieces, mut end) = (self.ranked(), Vec::new(), 0);
        for range in long_strings(reply) {
            if let Ok(rank) = strings.binary_search(&&reply[range.clone()]) {
                pieces.push((&reply[end..range.start], rank));
                end = range.end;
            }
        }
        let delta = (!pieces.is_empty()).then(|| Delta {
            pieces,
            rest: &reply[end..],
            checksum: xxh3_64(reply),
        })?;
        Some(
            postcard::serialize_with_flavor(&delta, vec![DELTA])
                .expect("plain data can be encoded"),
        )
    }

    /// Returns the reply that a record has, encoded or not; `None` if the leader had other strings.
    #[inline]
    pub fn decode<'r>(&self, recorded: &'r [u8]) -> Option<Cow<'r, [u8]>> {
        match recorded {
            [DELTA, delta @ ..] => self
                .rebuild(&postcard::from_bytes(delta).ok()?)
                .map(Cow::Owned),
            reply => Some(reply.into()),
        }
    }

    fn rebuild(&self, delta: &Delta<'_>) -> Option<Vec<u8>> {
        let (strings, mut parts) = (self.ranked(), Vec::new());
        for &(literal, rank) in &delta.pieces {
            parts.extend([literal, *strings.get(rank)?]);
        }
        parts.push(delta.rest);
        let bytes: usize = parts.iter().map(|it| it.len()).sum();
        let reply = (bytes <= REBUILT_BYTES_MAX).then(|| parts.concat())?;
        (xxh3_64(&reply) == delta.checksum).then_some(reply)
    }
}

/// Returns where a reply has strings that are worth a reference.
pub fn long_strings(reply: &[u8]) -> impl Iterator<Item = Range<usize>> {
    let mut at = 0;
    let strings = std::iter::from_fn(move || {
        loop {
            let rest = reply.get(at..)?;
            let line = &rest[..memchr::memchr(b'\r', rest)?];
            let start = at + line.len() + 2;
            at = start;
            if let [b'$' | b'=' | b'!', digits @ ..] = line
                && let Ok(length) = usize::try_from(parse_i64(digits)?)
            {
                let end = start
                    .checked_add(length)
                    .filter(|end| *end <= reply.len())?;
                at = end + 2;
                return Some(start..end);
            }
        }
    });
    strings.filter(|it| it.len() >= STRING_BYTES_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dictionary(strings: &[&String]) -> Dictionary {
        let mut dictionary = Dictionary::default();
        strings.iter().for_each(|it| dictionary.add(it.as_bytes()));
        dictionary
    }

    #[test]
    fn only_the_same_strings_rebuild_a_reply() {
        let [a, b, c] = ["$1\r\n", "bbbb", "cccc"].map(|it| it.repeat(100));
        let reply = format!("*4\r\n$400\r\n{a}\r\n$-1\r\n$400\r\n{b}\r\n:1\r\n").into_bytes();
        let delta = dictionary(&[&a, &b]).encode(&reply).unwrap();
        assert!(delta.len() < 60);
        assert_eq!(dictionary(&[&b, &a]).decode(&delta).unwrap(), reply);
        assert_eq!(dictionary(&[&a, &c]).decode(&delta), None);
        assert_eq!(dictionary(&[&a]).decode(&delta), None);
        assert_eq!(dictionary(&[&c]).encode(&reply), None);
    }
}
