//! Notices of events and changes, for subscribers and for clients that cache keys.

use coterie_base::events::{EventClasses, Subkeys};
use coterie_protocol::{DatabaseId, Version};
use coterie_store::{Entry, ValueType};

use super::Transaction;
use crate::notices::watch::Notice;
use crate::{Basis, Report};

impl Transaction<'_> {
    /// Returns whether any notices are wanted.
    #[inline]
    pub fn wants_notices(&self) -> bool {
        !self.wanted.is_nothing()
    }

    /// Returns the notices so far.
    #[inline]
    pub fn notices(&self) -> &[Notice] {
        &self.notices
    }

    /// Records an event, which is published once the changes are committed.
    #[inline]
    pub fn notify(
        &mut self,
        database: DatabaseId,
        class: EventClasses,
        name: &'static str,
        key: &[u8],
    ) {
        if self.wanted.wants(class) {
            self.notices.push(Notice::Event {
                class,
                name,
                database,
                key: key.into(),
            });
        }
    }

    /// Records an event of some fields of a hash, or members of a set. They are only read if a subscriber gets them.
    #[inline]
    pub fn notify_subkeys<'f>(
        &mut self,
        database: DatabaseId,
        class: EventClasses,
        name: &'static str,
        key: &[u8],
        fields: impl IntoIterator<Item = &'f [u8]>,
    ) {
        if self.wanted.wants(class) {
            self.notify(database, class, name, key);
            if self.wants_fields() {
                self.notices.push(Notice::Fields(Subkeys::of(fields)));
            }
        }
    }

    #[inline]
    pub fn wants_fields(&self) -> bool {
        self.wanted.wants(EventClasses::SUBKEY_WAYS)
    }

    /// Returns the type of a value that is about to be replaced, for [`Transaction::notify_overwritten`]. `None` if there
    /// is none, or nobody wants to know.
    #[inline]
    pub fn overwritten_kind(&self, database: DatabaseId, key: &[u8]) -> Option<ValueType> {
        if !self
            .wanted
            .wants(EventClasses::OVERWRITTEN | EventClasses::TYPE_CHANGED)
        {
            return None;
        }
        self.find(database, key).map(Entry::value_type)
    }

    /// Records the events for a value of the type `old` that was replaced by another one.
    #[inline]
    pub fn notify_overwritten(&mut self, database: DatabaseId, key: &[u8], old: Option<ValueType>) {
        if let Some(old) = old
            && let Some(new) = self.find(database, key).map(Entry::value_type)
        {
            self.notify(database, EventClasses::OVERWRITTEN, "overwritten", key);
            if new != old {
                self.notify(database, EventClasses::TYPE_CHANGED, "type_changed", key);
            }
        }
    }

    /// Records that a key is about to change, for commands that must report changes in another order than they make
    /// them.
    pub fn note_change(&mut self, key: &[u8]) {
        if self.wanted.wants_changes() {
            self.notices.push(Notice::Changed { key: key.into() });
        }
    }

    /// Records a read for another node's client, in the order of the key's changes.
    pub fn note_read(&mut self, key: &[u8]) {
        if !matches!(self.notices.last(), Some(Notice::Read { key: last }) if **last == *key) {
            self.notices.push(Notice::Read { key: key.into() });
        }
    }

    /// Records that databases are cleared, even if they are empty.
    pub fn note_cleared(&mut self) {
        if self.wanted.wants_changes() && self.notices.last() != Some(&Notice::Cleared) {
            self.notices.push(Notice::Cleared);
        }
    }

    /// Records a message, which is published once the changes are committed, and not at all if they are rolled back.
    pub fn publish(&mut self, shard: bool, channel: &[u8], message: &[u8]) {
        let notice = Notice::Published {
            shard,
            channel: channel.into(),
            message: message.into(),
        };
        self.published_bytes += notice.memory();
        self.notices.push(notice);
    }

    /// Returns whether it holds back any messages.
    pub fn has_messages(&self) -> bool {
        self.published_bytes > 0
    }

    /// Reports the notices so far, while the partitions are still locked. Invalidations of expired keys must be sent
    /// before the client's reads in the same transaction are remembered for client-side caching.
    pub fn send_notices(&mut self) {
        self.note_departed();
        if self.notices.is_empty() {
            return;
        }
        self.published_bytes = 0;
        let is_logged = self.version != Version::ZERO && !self.has_changes();
        let database = if is_logged {
            self.record_database
        } else {
            self.moment.database
        };
        self.engine.watch.report(Report {
            expiries: std::mem::take(&mut self.expiries),
            basis: Basis::of(&self.guards, (!self.mixed).then_some(database), is_logged),
            ..Report::new(self.moment.client, std::mem::take(&mut self.notices))
        });
    }

    /// Records that a key has expired, or that a missing key was looked up.
    pub(super) fn note_lookup(&mut self, database: DatabaseId, key: &[u8], notifies_miss: bool) {
        let is_there = self.is_there(database, key);
        self.note_departed();
        if !is_there && notifies_miss {
            self.notify(database, EventClasses::MISS, "keymiss", key);
        }
    }

    /// Records which keys have expired.
    pub(super) fn note_departed(&mut self) {
        for guard in self.guards.iter_mut().filter(|guard| guard.has_departed()) {
            let id = guard.id();
            for departed in guard.take_expiries() {
                let (notice, detail) = self.engine.expired(id, departed);
                self.notices.push(notice);
                self.expiries.push(detail);
            }
        }
    }

    /// Records that a key is about to change. Returns whether a `new` event is due if the change creates the key.
    pub(super) fn note_effects(&mut self, database: DatabaseId, key: &[u8]) -> bool {
        let is_new = self.wanted.wants(EventClasses::NEW) && !self.is_there(database, key);
        self.note_departed();
        self.note_change(key);
        is_new
    }

    /// Records a `new` event if the key exists now.
    pub(super) fn note_new(&mut self, database: DatabaseId, key: &[u8]) {
        if self.is_there(database, key) {
            self.notify(database, EventClasses::NEW, "new", key);
        }
    }
}
