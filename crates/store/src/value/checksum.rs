//! Checksums of keys and values, independent of order, memory layout and restarts. Backups store them, so they must not
//! change.

use coterie_protocol::DatabaseId;
use xxhash_rust::xxh3::{Xxh3, xxh3_64_with_seed};

use crate::value::cold::ColdError;
use crate::value::module::visit_encoding;
use crate::{Attribute, Entry, Kind};

/// Checksum of 160 bits, as in Redis. Those of different keys are combined by exclusive or.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Checksum {
    low: u128,
    high: u32,
}

impl Checksum {
    pub fn of(bytes: &Xxh3) -> Self {
        let low = bytes.digest128();
        let high = xxh3_64_with_seed(&low.to_le_bytes(), bytes.digest()) as u32;
        Checksum { low, high }
    }

    /// Returns the checksum of a value and its expiry, without the fields that have expired by `now_ms`.
    pub fn of_value(entry: &Entry, now_ms: u64) -> Self {
        Self::try_of_value(entry, now_ms).expect("the pages are readable")
    }

    /// The same for an entry that may have cold pages. Blocks for those.
    pub fn try_of_value(entry: &Entry, now_ms: u64) -> Result<Self, ColdError> {
        let mut hash = Xxh3::new();
        add_value(&mut hash, entry, now_ms)?;
        Ok(Checksum::of(&hash))
    }

    /// Like [`Checksum::try_of_value`], with the key and its database.
    pub fn try_of_entry(
        database: DatabaseId,
        entry: &Entry,
        now_ms: u64,
    ) -> Result<Self, ColdError> {
        let mut hash = hash_of_name(database, entry);
        add_value(&mut hash, entry, now_ms)?;
        Ok(Checksum::of(&hash))
    }

    /// Adds the checksum of other keys.
    pub fn add(&mut self, other: Checksum) {
        self.low ^= other.low;
        self.high ^= other.high;
    }

    /// Returns 64 of its bits.
    pub fn short(self) -> u64 {
        self.low as u64
    }

    /// Returns it as 40 hexadecimal digits.
    pub fn text(self) -> String {
        format!("{:032x}{:08x}", self.low, self.high)
    }
}

pub fn hash_of_name(database: DatabaseId, entry: &Entry) -> Xxh3 {
    let mut hash = Xxh3::new();
    hash.update(&database.0.to_le_bytes());
    add_text(&mut hash, entry.key());
    hash
}

fn add_value(hash: &mut Xxh3, entry: &Entry, now_ms: u64) -> Result<(), ColdError> {
    hash.update(&entry.expire_at().unwrap_or(u64::MAX).to_le_bytes());
    // Of siblings only the newest counts, since a strict database restores no others.
    let value_type = entry.value_type();
    hash.update(&[value_type.to_byte()]);
    match value_type.kind() {
        _ if let Some(value) = entry.module() => visit_encoding(value, |it| hash.update(it))?,
        Kind::String => hash.update(entry.value()),
        // Positions of list elements are left out: only their order counts.
        Kind::List => entry.try_for_each_element(|_, value, _| add_text(hash, value))?,
        _ => {
            let mut total = Checksum::default();
            entry.try_for_each_element(|name, value, at| {
                if at.is_none_or(|at| at >= now_ms) {
                    total.add(checksum_of_pair(name, value, at));
                }
            })?;
            hash.update(total.text().as_bytes());
        }
    }
    if let Some(stream) = entry.stream() {
        // The mark is hashed separately, since it may follow from the entries instead of being stored.
        let mark = Attribute::Mark.encode();
        hash.update(&stream.mark().encode());
        let attributes = entry.attributes().filter(|(name, _)| *name != mark);
        let mut total = Checksum::default();
        attributes.for_each(|(name, value)| total.add(checksum_of_pair(name, value, None)));
        hash.update(total.text().as_bytes());
    }
    Ok(())
}

fn add_text(hash: &mut Xxh3, text: &[u8]) {
    hash.update(&(text.len() as u64).to_le_bytes());
    hash.update(text);
}

fn checksum_of_pair(name: &[u8], value: &[u8], expire_at: Option<u64>) -> Checksum {
    let mut pair = Xxh3::new();
    add_text(&mut pair, name);
    add_text(&mut pair, value);
    if let Some(at) = expire_at {
        pair.update(&at.to_le_bytes());
    }
    Checksum::of(&pair)
}
