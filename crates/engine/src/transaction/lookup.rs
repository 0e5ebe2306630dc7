//! Lookups of keys, and what they count as.

use coterie_protocol::DatabaseId;
use coterie_store::effect::OperationId;
use coterie_store::{Entry, Known};

use super::Transaction;

impl Transaction<'_> {
    /// Returns the live entry of a key. Counts as a use of the key.
    #[inline]
    pub fn get(&mut self, database: DatabaseId, key: &[u8]) -> Option<&Entry> {
        let touch = self.moment.touch;
        self.look_up(database, key, touch, self.counts_lookups)
    }

    /// Returns the live entry of a key. Does not count as a use of the key (`OBJECT`, `TTL`).
    pub fn peek(&mut self, database: DatabaseId, key: &[u8]) -> Option<&Entry> {
        self.look_up(database, key, false, self.counts_lookups)
    }

    /// As [`Transaction::peek`], but without a `keymiss` event if the key is missing.
    pub fn peek_quietly(&mut self, database: DatabaseId, key: &[u8]) -> Option<&Entry> {
        self.look_up(database, key, false, false)
    }

    /// Returns the live entry of a key, without a lookup or a use being counted. Several entries can be held at once.
    pub fn find(&self, database: DatabaseId, key: &[u8]) -> Option<&Entry> {
        self.guards[self.guard(key)].find(database, key, self.moment.now_ms)
    }

    /// The same, but faster for a module value that [`Transaction::get`] has just returned.
    #[inline]
    pub fn find_again(&self, database: DatabaseId, key: &[u8]) -> Option<&Entry> {
        self.guards[self.guard(key)].find_again(database, key, self.moment.now_ms)
    }

    /// Returns whether a key, or one of its fields, expires by a time although no logged change has said so.
    #[inline]
    pub fn is_due(&self, database: DatabaseId, key: &[u8], by_ms: u64) -> bool {
        self.guards[self.guard(key)].is_due(database, key, by_ms)
    }

    /// Returns whether a key exists that is about to be replaced. Does not count as a lookup. Removes the key if it has
    /// expired.
    pub fn is_there(&mut self, database: DatabaseId, key: &[u8]) -> bool {
        let index = self.guard(key);
        let now_ms = self.moment.now_ms;
        self.guards[index]
            .get(database, key, now_ms, None)
            .is_some()
    }

    /// Counts a use of a key, even if the moment does not count reads. Returns whether the key exists.
    pub fn touch(&mut self, database: DatabaseId, key: &[u8]) -> bool {
        self.look_up(database, key, true, self.counts_lookups)
            .is_some()
    }

    /// Sets the access bits of a key. That is not a change, and is not logged.
    pub fn set_access(&mut self, database: DatabaseId, key: &[u8], access: u32) {
        let index = self.guard(key);
        self.guards[index].set_access(database, key, access);
    }

    /// Builds the order index of a hash. That is not a change, and is not logged.
    pub fn index_order(&mut self, database: DatabaseId, key: &[u8]) {
        let index = self.guard(key);
        self.guards[index].index_order(database, key);
    }

    #[inline]
    fn look_up(
        &mut self,
        database: DatabaseId,
        key: &[u8],
        touch: bool,
        notifies_miss: bool,
    ) -> Option<&Entry> {
        let index = self.guard(key);
        if !self.wanted.is_nothing() {
            self.note_lookup(database, key, notifies_miss);
        }
        let clock = touch.then_some(&self.moment.access);
        let found = self.guards[index].get(database, key, self.moment.now_ms, clock);
        match found {
            Some(_) => self.lookups.0 += 1,
            None => self.lookups.1 += 1,
        }
        found
    }

    /// Returns the number of lookups that found a key, and of those that did not.
    pub fn lookups(&self) -> (u64, u64) {
        self.lookups
    }

    /// Counts lookups as hits and misses although the command may write, because it replies with the value, as `GETSET`
    /// does.
    pub fn count_lookups(&mut self) {
        self.counts_lookups = true;
    }

    /// Returns whether [`Transaction::count_lookups`] was called.
    pub fn counts_lookups(&self) -> bool {
        self.counts_lookups
    }

    /// Returns a number that identifies the state of a key: while it stays the same, the key has not changed (`WATCH`).
    pub fn fingerprint(&mut self, database: DatabaseId, key: &[u8]) -> u64 {
        if self.incarnation.is_some() {
            let is_there = self.is_there(database, key);
            // The digest is the same on every replica, but does not tell whether the key has expired.
            return self.digest(database, key) & !1 | u64::from(is_there);
        }
        let now_ms = self.moment.now_ms;
        let index = self.guard(key);
        let guard = &mut self.guards[index];
        match guard.live_version(database, key, now_ms) {
            Some(version) => version.0,
            // Number of key creations, which is far below any version. Each leader of a linearizable partition has its own
            // numbers.
            None => {
                let term = guard
                    .replica()
                    .map_or(0, |replica| replica.position().term.to_bits());
                u64::from(guard.creations(database, key)) | term << 32
            }
        }
    }

    /// Returns the fingerprint of a key, and keeps the creation of other keys from changing it.
    pub fn watch(&mut self, database: DatabaseId, key: &[u8]) -> u64 {
        let index = self.guard(key);
        let guard = &mut self.guards[index];
        if self.incarnation.is_none()
            && guard
                .live_version(database, key, self.moment.now_ms)
                .is_none()
            && guard.pin_creations(database, key)
        {
            self.engine.note_creation_pin();
        }
        self.fingerprint(database, key)
    }

    /// Returns the digest of everything known of a key; 0 for nothing.
    pub fn digest(&self, database: DatabaseId, key: &[u8]) -> u64 {
        self.guards[self.guard(key)].digest(database, key)
    }

    /// Returns what is known of a request that has changed a key.
    pub fn operation(&self, key: &[u8], id: OperationId) -> Known {
        self.guards[self.guard(key)].operation(id)
    }

    /// Returns when a field of a hash expires. Changes of its value keep the expiry.
    pub fn field_expiry(&self, database: DatabaseId, key: &[u8], field: &[u8]) -> Option<u64> {
        self.find(database, key)?.hash()?.expire_at(field)
    }
}
