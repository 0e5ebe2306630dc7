//! The cluster secret, and signatures with it.

use std::fmt;

use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

/// Secret shared by all nodes of a cluster. Never printed, not even by `Debug`.
///
/// The default is no secret: an empty key, whose signatures prove nothing and serve as checksums.
#[derive(Clone)]
pub struct Secret {
    bytes: Vec<u8>,
    /// The state after the key, which would be a third of the work for a small datagram (RFC 2104, section 4).
    keyed: Box<Hmac<Sha256>>,
}

impl Default for Secret {
    fn default() -> Secret {
        Secret::new("")
    }
}

impl PartialEq for Secret {
    fn eq(&self, other: &Secret) -> bool {
        self.bytes == other.bytes
    }
}

impl Eq for Secret {}

impl Secret {
    /// A secret of any length; 16 random bytes or more are advised.
    pub fn new(bytes: impl Into<Vec<u8>>) -> Secret {
        let bytes: Vec<u8> = bytes.into();
        let keyed = Hmac::<Sha256>::new_from_slice(&bytes)
            .map(Box::new)
            .unwrap_or_else(|_| unreachable!("HMAC takes keys of any length"));
        Secret { bytes, keyed }
    }

    /// Whether there is no secret (an empty key).
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Whether users may see its signatures, with which they could try guesses offline.
    pub(super) fn is_long(&self) -> bool {
        self.bytes.len() >= 16
    }

    fn over(&self, parts: &[&[u8]]) -> Hmac<Sha256> {
        let mut mac = Hmac::clone(&self.keyed);
        for part in parts {
            mac.update(part);
        }
        mac
    }

    /// Returns the HMAC-SHA256 of the concatenated parts. The caller must ensure that lists of parts with different
    /// meanings never concatenate to the same bytes.
    pub(super) fn sign(&self, parts: &[&[u8]]) -> [u8; 32] {
        self.over(parts).finalize().into_bytes().into()
    }

    /// Whether `tag` is the start of the signature of the parts, compared in constant time.
    pub(super) fn verify(&self, parts: &[&[u8]], tag: &[u8]) -> bool {
        debug_assert!(tag.len() >= 16, "half of the hash at least (RFC 2104)");
        self.over(parts).verify_truncated_left(tag).is_ok()
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.is_empty() {
            "Secret(none)"
        } else {
            "Secret(..)"
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signs_as_rfc_4231_says() {
        // Test case 2 of RFC 4231, section 4.3.
        let secret = Secret::new("Jefe");
        let tag = secret.sign(&[b"what do ya want ", b"for nothing?"]);
        assert_eq!(
            tag[..8],
            [0x5b, 0xdc, 0xc1, 0x46, 0xbf, 0x60, 0x75, 0x4e],
            "{tag:x?}"
        );
        assert!(secret.verify(&[b"what do ya want for nothing?"], &tag[..16]));
        assert!(!secret.verify(&[b"what do ya want for nothing!"], &tag[..16]));
        assert!(!Secret::default().verify(&[b"what do ya want for nothing?"], &tag));
    }

    #[test]
    fn is_never_printed() {
        assert_eq!(format!("{:?}", Secret::new("hunter2")), "Secret(..)");
    }
}
