//! Changes of strings in a database that keeps [siblings](coterie_store::value::siblings).

use coterie_protocol::text::parse_i64;
use coterie_protocol::{DatabaseId, Incarnation, Stamp, Version};
use coterie_store::Entry;
use coterie_store::effect::{Effect, Kind, StringEncoding, encode_stamp};
use coterie_store::value::siblings::field_of;

use super::Transaction;

/// A write or deletion that supersedes certain values of a string.
pub struct Replacement<'r> {
    pub key: &'r [u8],
    /// Stamps of the values that the client has seen. They need not have arrived here yet.
    pub seen: &'r [Stamp],
    /// The new value and the key's expiry; `None` for a deletion.
    pub new: Option<(&'r [u8], Option<u64>)>,
}

impl Transaction<'_> {
    /// Returns whether concurrent writes to a string in the locked partitions are all kept.
    #[inline]
    pub fn keeps_siblings(&self, database: DatabaseId) -> bool {
        self.is_eventually_consistent() && self.engine.keeps_siblings(database)
    }

    /// Returns the stamps of a string's values, newest first.
    pub fn sibling_stamps(&self, database: DatabaseId, key: &[u8]) -> Vec<Stamp> {
        let all = self.find(database, key).into_iter();
        all.flat_map(Entry::sibling_stamps).collect()
    }

    /// Returns the latest version that the partition of a key has seen.
    pub fn latest_version(&self, key: &[u8]) -> Version {
        self.guards[self.guard(key)].version()
    }

    /// Returns an upper bound of what superseding this many values adds to the record, in bytes.
    pub fn superseding_bytes(key: &[u8], values: usize) -> usize {
        // The expiry and the conversion of a plain string are effects too.
        (values + 2) * Effect::encoded_bytes_max(key.len(), 0)
    }

    /// The same for all values of a key; 0 unless its database keeps siblings.
    pub fn overwriting_bytes(&self, database: DatabaseId, key: &[u8]) -> usize {
        match self.keeps_siblings(database) {
            true => Self::superseding_bytes(key, self.sibling_stamps(database, key).len()),
            false => 0,
        }
    }

    /// Applies a replacement to a string or a missing key. Returns the stamp of the new value.
    pub fn replace_siblings(
        &mut self,
        database: DatabaseId,
        replacement: &Replacement<'_>,
    ) -> Option<Stamp> {
        debug_assert!(self.may_change() && self.is_eventually_consistent());
        let (key, index) = (replacement.key, self.guard(replacement.key));
        let is_new = self.begin_change(database, key);
        let stamp = self.supersede(index, database, replacement);
        if is_new {
            self.note_new(database, key);
        }
        stamp
    }

    /// Deletes a key with all earlier values, seen or not. That leaves one small tombstone, where superseding them would leave
    /// a hash with one for each.
    pub(crate) fn delete_whole(&mut self, database: DatabaseId, key: &[u8]) {
        let delete = Effect::Delete { key };
        if !self.keeps_siblings(database) {
            return self.apply(database, &delete);
        }
        let index = self.guard(key);
        self.begin_change(database, key);
        self.merge(index, database, &delete, self.incarnation());
    }

    /// Merges a `Put` or `Delete`. If the database keeps siblings, it supersedes only the values that this replica has.
    pub(super) fn overwrite(
        &mut self,
        index: usize,
        database: DatabaseId,
        effect: &Effect<'_>,
        incarnation: Incarnation,
    ) {
        if !self.keeps_siblings(database) {
            return self.merge(index, database, effect, incarnation);
        }
        let key = effect.key().unwrap_or_default();
        let seen = &self.sibling_stamps(database, key);
        if seen.is_empty() && self.find(database, key).is_some() {
            // It has another type.
            self.merge(index, database, &Effect::Delete { key }, incarnation);
        }
        let new = match *effect {
            Effect::Put {
                value, expire_at, ..
            } => Some((value, expire_at)),
            _ => None,
        };
        self.supersede(index, database, &Replacement { key, seen, new });
    }

    /// Returns whether a counter or sketch has to be written as a whole value, since siblings are never combined.
    pub(super) fn is_written_whole(&self, database: DatabaseId, key: &[u8]) -> bool {
        self.keeps_siblings(database) || self.find(database, key).is_some_and(Entry::has_siblings)
    }

    /// Applies a `Count` or `Sketch` as a `Put` of its result.
    pub(super) fn put_result(
        &mut self,
        index: usize,
        database: DatabaseId,
        effect: &Effect<'_>,
        incarnation: Incarnation,
    ) {
        let key = effect.key().unwrap_or_default();
        let (old, mut digits) = (self.find(database, key), itoa::Buffer::new());
        let value = match *effect {
            Effect::Count { delta, .. } => {
                let number = old.and_then(|old| parse_i64(old.value())).unwrap_or(0);
                digits.format(number.wrapping_add(delta)).as_bytes()
            }
            Effect::Sketch { value, .. } => value,
            _ => return debug_assert!(false, "neither a counter nor a sketch"),
        };
        let put = Effect::Put {
            key,
            value,
            encoding: StringEncoding::of(value),
            expire_at: old.and_then(Entry::expire_at),
        };
        self.overwrite(index, database, &put, incarnation);
    }

    fn supersede(
        &mut self,
        index: usize,
        database: DatabaseId,
        &Replacement { key, seen, new }: &Replacement<'_>,
    ) -> Option<Stamp> {
        if seen.is_empty() && new.is_none() {
            return None;
        }
        let (kind, incarnation) = (Kind::Hash, self.incarnation());
        let here = self.sibling_stamps(database, key);
        let unknown = seen.iter().filter(|stamp| !here.contains(stamp));
        self.advance_past(database, unknown.map(|stamp| stamp.version).max());
        self.convert_string(index, database, key, seen);
        let did_expire = (self.find(database, key)).is_some_and(|it| it.expire_at().is_some());
        let written = new.map(|(value, at)| {
            self.begin_anew(index, database, key, true, incarnation);
            let stamp = Stamp::new(self.next, incarnation);
            self.add_sibling(index, database, key, (stamp, value));
            self.merge(index, database, &Effect::ExpireAt { key, at }, incarnation);
            stamp
        });
        for stamp in seen {
            let element = &field_of(*stamp);
            let delete = Effect::ElementDelete { kind, key, element };
            self.merge(index, database, &delete, incarnation);
        }
        if did_expire && new.is_none() && self.find(database, key).is_none() {
            // A collection that is created at this key would inherit the expiry.
            self.merge(
                index,
                database,
                &Effect::ExpireAt { key, at: None },
                incarnation,
            );
        }
        written
    }

    /// Begins the record, and gives its next effects higher versions than this one. A tombstone then wins against a value that
    /// arrives after it (I4).
    fn advance_past(&mut self, database: DatabaseId, version: Option<Version>) {
        self.begin_record(database);
        if let Some(version) = version.filter(|version| *version >= self.next) {
            self.next = version.successor();
            encode_stamp(Stamp::new(self.next, self.incarnation()), self.payload);
        }
    }

    /// Turns a string from before the policy into a sibling with the same stamp.
    ///
    /// That string can return if one node replaces it while another keeps it. A node overwrites concurrent values until it has
    /// learned of the policy.
    fn convert_string(&mut self, index: usize, database: DatabaseId, key: &[u8], seen: &[Stamp]) {
        let found = self.find(database, key);
        let Some(entry) = found.filter(|entry| entry.stored_type() == Kind::String) else {
            return;
        };
        let (stamp, at) = (entry.sibling_stamps()[0], entry.expire_at());
        // A value that the same record deletes need not be logged again.
        let value = match seen.contains(&stamp) {
            true => Vec::new(),
            false => entry.value().to_vec(),
        };
        self.add_sibling(index, database, key, (stamp, &value));
        if at.is_some() {
            self.merge(
                index,
                database,
                &Effect::ExpireAt { key, at },
                self.incarnation(),
            );
        }
    }

    fn add_sibling(
        &mut self,
        index: usize,
        database: DatabaseId,
        key: &[u8],
        (stamp, value): (Stamp, &[u8]),
    ) {
        let set = Effect::ElementSet {
            kind: Kind::Hash,
            key,
            element: &field_of(stamp),
            value,
        };
        self.merge(index, database, &set, self.incarnation());
    }
}
