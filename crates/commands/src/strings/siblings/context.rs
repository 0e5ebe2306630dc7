//! The causal context as clients see it: the stamps of the values that they have read, and a checksum, in URL-safe Base64.
//!
//! The checksum catches mistakes. It is no signature: a client that may write a key may also delete any of its values.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use coterie_protocol::{DatabaseId, Stamp};
use coterie_store::value::siblings::{STAMP_BYTES, stamp_bytes, stamp_from};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Most stamps in a context: enough for 16 replicas that have each reached the limit of siblings apart from the others.
const STAMPS_MAX: usize = 16 * super::SIBLINGS_MAX;
const CHECKSUM_BYTES: usize = 8;
const TEXT_BYTES_MAX: usize = ((STAMPS_MAX * STAMP_BYTES + CHECKSUM_BYTES) * 4).div_ceil(3);

/// Encodes and decodes the contexts of one key.
pub struct Contexts {
    seed: u64,
}

impl Contexts {
    pub fn of(cluster_seed: u64, database: DatabaseId, key: &[u8]) -> Self {
        let seed = xxh3_64_with_seed(&database.0.to_le_bytes(), cluster_seed);
        let seed = xxh3_64_with_seed(key, seed);
        Contexts { seed }
    }

    fn checksum(&self, stamps: &[u8]) -> [u8; CHECKSUM_BYTES] {
        xxh3_64_with_seed(stamps, self.seed).to_le_bytes()
    }

    /// Leaves out stamps beyond the limit, whose values then survive the write.
    pub fn encode(&self, stamps: impl Iterator<Item = Stamp>) -> String {
        let mut bytes: Vec<u8> = stamps.take(STAMPS_MAX).flat_map(stamp_bytes).collect();
        bytes.extend(self.checksum(&bytes));
        URL_SAFE_NO_PAD.encode(bytes)
    }

    /// Returns the stamps of a context; `None` unless it is empty or one of this key.
    pub fn decode(&self, text: &[u8]) -> Option<Vec<Stamp>> {
        let bytes = match text.len() {
            0 => return Some(Vec::new()),
            1..=TEXT_BYTES_MAX => URL_SAFE_NO_PAD.decode(text).ok()?,
            _ => return None,
        };
        let (stamps, checksum) = bytes.split_last_chunk::<CHECKSUM_BYTES>()?;
        let (whole, rest) = stamps.as_chunks::<STAMP_BYTES>();
        let is_valid = rest.is_empty() && *checksum == self.checksum(stamps);
        is_valid.then(|| whole.iter().map(stamp_from).collect())
    }
}

#[cfg(test)]
mod tests {
    use coterie_protocol::{Incarnation, Version};

    use super::*;

    #[test]
    fn a_context_is_valid_only_whole_and_for_its_key() {
        let stamp =
            |number: usize| Stamp::new(Version(!(number as u64)), Incarnation(number as u16));
        let own = Contexts::of(1, DatabaseId(2), b"k");
        for count in [0, 1, 2, STAMPS_MAX, STAMPS_MAX + 1] {
            let text = own.encode((0..count).map(stamp)).into_bytes();
            let kept = Vec::from_iter((0..count.min(STAMPS_MAX)).map(stamp));
            assert_eq!(own.decode(&text), Some(kept));
            assert_eq!(own.decode(&text[4..]), None);
            for (seed, database, key) in [(9, 2, b"k"), (1, 9, b"k"), (1, 2, b"x")] {
                let other = Contexts::of(seed, DatabaseId(database), key);
                assert_eq!(other.decode(&text), None);
            }
        }
    }
}
