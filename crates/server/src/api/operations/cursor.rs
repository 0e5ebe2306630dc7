//! Cursors: the last range key of a page, with a checksum that ties it to its query.
//!
//! They need no secret and no state, since a forged one selects nothing that bounds couldn't. So any node accepts them.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use coterie_protocol::{DatabaseId, Request};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::api::ApiError;

const FOREIGN: &str = "The cursor is damaged or belongs to another query. Send it with the same database, \
    prefix, partition key, bounds and direction as the request that returned it.";

/// The hash of the query that cursors belong to.
#[derive(Clone, Copy)]
pub struct Scope(u64);

impl Scope {
    pub fn of(database: DatabaseId, query: Request<'_>) -> Scope {
        let chain = |seed, word: &[u8]| xxh3_64_with_seed(word, seed);
        Scope(query.iter().fold(u64::from(database.0), chain))
    }

    fn checksum(self, last: &[u8]) -> [u8; 8] {
        xxh3_64_with_seed(last, self.0).to_be_bytes()
    }

    pub fn encode(self, last: &[u8]) -> String {
        BASE64_URL_SAFE_NO_PAD.encode([last, &self.checksum(last)].concat())
    }

    pub fn decode(self, cursor: &[u8]) -> Result<Vec<u8>, ApiError> {
        let bytes = BASE64_URL_SAFE_NO_PAD.decode(cursor).unwrap_or_default();
        match bytes.split_last_chunk::<8>() {
            Some((last, checksum)) if *checksum == self.checksum(last) => Ok(last.to_vec()),
            _ => Err(ApiError::invalid(FOREIGN)),
        }
    }
}

#[cfg(test)]
mod tests {
    use coterie_protocol::OwnedRequest;
    use proptest::prelude::*;

    use super::*;

    fn scope(database: u16, words: &[&str]) -> Scope {
        Scope::of(DatabaseId(database), OwnedRequest::new(words).request())
    }

    proptest! {
        #[test]
        fn a_cursor_works_only_intact_and_for_its_query(last: Vec<u8>, at: usize, flip in 1..=255_u8) {
            let own = scope(0, &["ab", "c"]);
            let mut cursor = own.encode(&last).into_bytes();
            prop_assert_eq!(own.decode(&cursor).unwrap(), last);
            for other in [scope(1, &["ab", "c"]), scope(0, &["a", "bc"]), scope(0, &["ab", "c", ""])] {
                prop_assert!(other.decode(&cursor).is_err());
            }
            let at = at % cursor.len();
            prop_assert!(own.decode(&cursor[..at]).is_err());
            cursor[at] ^= flip;
            prop_assert!(own.decode(&cursor).is_err());
        }
    }
}
