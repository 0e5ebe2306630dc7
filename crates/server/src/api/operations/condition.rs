//! Conditions of writes, and the ETags that they compare.

use std::fmt;

use coterie_executor::digest::digest_digits;
use coterie_protocol::OwnedRequest;
use xxhash_rust::xxh3::xxh3_64;

use super::command::{push_number, push_option};

/// The digest of a value, as `DIGEST` returns it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Etag(pub u64);

impl Etag {
    pub fn of(value: &[u8]) -> Etag {
        Etag(xxh3_64(value))
    }

    /// Reads 16 hexadecimal digits.
    pub fn parse(text: &[u8]) -> Option<Etag> {
        let digits: [u8; 16] = text.try_into().ok()?;
        let append =
            |sum: u64, digit: &u8| Some(sum << 4 | u64::from(char::from(*digit).to_digit(16)?));
        digits.iter().try_fold(0, append).map(Etag)
    }

    pub fn digits(self) -> [u8; 16] {
        digest_digits(self.0)
    }
}

impl fmt::Display for Etag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&String::from_utf8_lossy(&self.digits()))
    }
}

/// The state that a key or item must have for a write to take effect.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub enum Condition {
    #[default]
    Always,
    Absent,
    Present,
    Matches(Etag),
    Differs(Etag),
    /// The partition key has this version, or does not exist if it is 0.
    Version(u64),
}

impl Condition {
    /// Appends the condition to a command, which has these names for the two comparisons of ETags.
    pub(super) fn push(self, command: &mut OwnedRequest, [matches, differs]: [&str; 2]) {
        match self {
            Condition::Always => {}
            Condition::Absent => command.push(b"NX"),
            Condition::Present => command.push(b"XX"),
            Condition::Matches(etag) => push_option(command, matches, Some(&etag.digits())),
            Condition::Differs(etag) => push_option(command, differs, Some(&etag.digits())),
            Condition::Version(version) => push_number(command, "IFVERSION", Some(version)),
        }
    }
}
