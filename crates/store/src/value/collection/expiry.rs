//! Expiry of hash fields, and of set members, which are fields without values here.
//!
//! The time of expiry is in the field's entry. A hash with such fields also has an index of them, earliest
//! first; other hashes pay nothing. Every lookup of a hash removes its expired fields before anything else.

use std::collections::BTreeSet;

use coterie_protocol::Version;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::Collection;
use super::elements::Elements;
use crate::Hashed;
use crate::value::entry::Entry;

/// Time of expiry (Unix milliseconds) and hash of each field that expires.
pub(super) type Expiries = BTreeSet<(u64, u64)>;

/// Memory of one field in the index, in bytes: nodes are three quarters full on average.
const EXPIRY_BYTES: usize = 22;
/// Memory of an empty index, in bytes.
const INDEX_BYTES: usize = 48;

impl Collection {
    fn hash_of(&self, element: &[u8]) -> u64 {
        xxh3_64_with_seed(element, self.seed)
    }

    /// Adds the expiry of an element to the index, after the element was added or changed.
    pub(super) fn note_expiry(&mut self, element: &[u8], expire_at: Option<u64>) {
        if let Some(at) = expire_at {
            let hash = self.hash_of(element);
            self.expiries.get_or_insert_default().insert((at, hash));
        }
    }

    /// Removes the former expiry of an element from the index, after the element was changed or removed.
    pub(super) fn forget_expiry(&mut self, element: &[u8], expire_at: Option<u64>) {
        if let Some(at) = expire_at {
            let hash = self.hash_of(element);
            if let Some(expiries) = &mut self.expiries {
                expiries.remove(&(at, hash));
            }
            self.expiries.take_if(|expiries| expiries.is_empty());
        }
    }

    pub(super) fn expiry_bytes(&self) -> usize {
        let expiries = self.expiries.as_ref();
        expiries.map_or(0, |expiries| INDEX_BYTES + EXPIRY_BYTES * expiries.len())
    }

    /// Time of expiry of a visible element, Unix milliseconds.
    pub fn expire_at(&self, element: &[u8]) -> Option<u64> {
        self.expiries.as_ref()?;
        self.elements.find(element)?.expire_at()
    }

    /// Visible elements with their values and times of expiry.
    pub(crate) fn iter_until(&self) -> impl Iterator<Item = (&[u8], &[u8], Option<u64>)> {
        let elements = self.elements.iter();
        elements.map(|entry| (entry.key(), entry.value(), entry.expire_at()))
    }

    /// Time at which the first field expires, Unix milliseconds.
    pub fn next_lapse(&self) -> Option<u64> {
        let first = self.expiries.as_ref()?.first();
        first.map(|(at, _)| *at)
    }

    /// Whether at least one field has expired.
    pub(crate) fn has_lapsed(&self, now_ms: u64) -> bool {
        self.next_lapse().is_some_and(|at| at < now_ms)
    }

    /// Whether all fields have expired.
    pub fn is_lapsed(&self, now_ms: u64) -> bool {
        self.expiries.as_ref().is_some_and(|expiries| {
            let last = expiries.last();
            expiries.len() >= self.len() && last.is_some_and(|(at, _)| *at < now_ms)
        })
    }

    /// Removes up to `max` expired fields, and keeps them in the history if there is one. Returns the number of
    /// them.
    pub fn lapse(&mut self, now_ms: u64, max: usize) -> usize {
        let mut count = 0;
        while count < max && self.has_lapsed(now_ms) {
            let first = self
                .expiries
                .as_mut()
                .and_then(|expiries| expiries.pop_first());
            self.expiries.take_if(|expiries| expiries.is_empty());
            let (Some((at, hash)), Elements::Table(table)) = (first, &self.elements) else {
                debug_assert!(false, "only hashes and sets");
                break;
            };
            let seed = table.seed();
            let is_it =
                |entry: &Entry| entry.expire_at() == Some(at) && entry.hash_with(seed) == hash;
            if self.is_read() {
                let name = table.find(hash, is_it).map(|entry| entry.key().to_vec());
                name.iter().for_each(|name| self.keep(name));
            }
            let Elements::Table(table) = &mut self.elements else {
                break;
            };
            if let Some(entry) = table.remove(hash, is_it) {
                self.element_bytes -= entry.allocated_bytes();
                self.forget_order(entry.key());
                if let Some(history) = &mut self.history {
                    history.hide(entry);
                }
                count += 1;
            }
        }
        count
    }

    /// Shows the fields in the history again that have not expired by an earlier time.
    pub(crate) fn restore_lapsed(&mut self, time_ms: u64) {
        let hidden = self.history.iter().flat_map(|it| it.hidden().iter());
        let early = hidden.filter(|it| it.expire_at().is_some_and(|at| at >= time_ms));
        let fields: Vec<_> = early.map(|it| it.key().to_vec()).collect();
        for field in fields {
            self.replace_register(&field, self.register(&field));
        }
    }

    /// Returns the fields that [`Collection::lapse`] would remove.
    pub(crate) fn lapsed_fields(&self, now_ms: u64, max: usize) -> Vec<Vec<u8>> {
        let (Some(expiries), Elements::Table(table)) = (&self.expiries, &self.elements) else {
            return Vec::new();
        };
        let name = |&(at, hash): &(u64, u64)| {
            let is_it = |entry: &Entry| {
                entry.expire_at() == Some(at) && entry.hash_with(table.seed()) == hash
            };
            table.find(hash, is_it).map(|entry| entry.key().to_vec())
        };
        let due = expiries.range(..(now_ms, 0)).take(max);
        due.filter_map(name).collect()
    }

    /// Whether an expired field is still kept in the history.
    pub(crate) fn remembers_lapsed(&self, field: &[u8]) -> bool {
        let history = self.history.as_ref();
        history.is_some_and(|history| history.has_lapsed(field))
    }

    /// Whether all expired fields in the history have expired on every replica, given the GC watermark.
    pub fn is_over(&self, watermark: Version) -> bool {
        let history = self.history.as_ref();
        history.is_none_or(|history| history.all_over(watermark))
    }
}
