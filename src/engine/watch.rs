//! Delivers notices of changes and events once the changes are visible.
//!
//! A transaction records the notices that are wanted, and delivers them after it has unlocked its partitions. While
//! none are wanted, this costs reading one number.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};

use coterie_protocol::{DatabaseId, PartitionId};

use super::Engine;
use crate::store::Departure;
use crate::store::effect::{Effect, Effects};
use crate::store::events::EventClasses;

/// Filter of notices: classes of events, and whether changed keys are included.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Wanted(u32);

/// Flag for changed keys, besides the bits of [`EventClasses`].
const CHANGES: u32 = 1 << 16;

impl Wanted {
    /// Creates a filter for events of these classes and, with `changes`, for every changed key.
    pub fn new(events: EventClasses, changes: bool) -> Self {
        let changes = if changes { CHANGES } else { 0 };
        Wanted(u32::from(events.bits()) | changes)
    }

    /// Returns whether no notices are wanted.
    #[inline]
    pub fn is_nothing(self) -> bool {
        self.0 == 0
    }

    /// Returns whether events of this class are wanted.
    #[inline]
    pub fn wants(self, class: EventClasses) -> bool {
        self.0 & u32::from(class.bits()) != 0
    }

    /// Returns whether changed keys are wanted.
    #[inline]
    pub fn wants_changes(self) -> bool {
        self.0 & CHANGES != 0
    }
}

/// Report of a change, an event or a published message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Notice {
    /// A keyspace event, as in Redis.
    Event {
        /// Its class.
        class: EventClasses,
        /// Its name.
        name: &'static str,
        /// Database of the key.
        database: DatabaseId,
        /// The key.
        key: Box<[u8]>,
    },
    /// A key, or fields of it, expired and were removed.
    Expired {
        /// Database of the key.
        database: DatabaseId,
        /// The key.
        key: Box<[u8]>,
        /// What expired.
        what: Departure,
        /// Whether this node publishes the event. Only one of the replicas does.
        told_here: bool,
    },
    /// A key may have been changed or deleted.
    Changed {
        /// The key.
        key: Box<[u8]>,
    },
    /// A database was cleared, at least in one partition.
    Cleared,
    /// A message was published.
    Published {
        /// Whether it is a shard channel.
        shard: bool,
        /// The channel.
        channel: Box<[u8]>,
        /// The message.
        message: Box<[u8]>,
    },
}

/// Receiver of notices. It must not begin transactions.
pub trait Watcher: Send + Sync {
    /// Handles notices, in the order in which they occurred. `client` caused them; 0 for none.
    fn told(&self, client: u64, notices: Vec<Notice>);
}

/// Filter of the notices that are wanted, and their receiver.
#[derive(Default)]
pub struct Watch {
    wanted: AtomicU32,
    watcher: OnceLock<Box<dyn Watcher>>,
}

impl Watch {
    /// Sets the receiver of notices. Only the first call has an effect.
    pub fn attach(&self, watcher: Box<dyn Watcher>) {
        let attached = self.watcher.set(watcher);
        debug_assert!(attached.is_ok());
    }

    /// Returns the current filter.
    #[inline]
    pub fn wanted(&self) -> Wanted {
        Wanted(self.wanted.load(Ordering::Relaxed))
    }

    /// Delivers notices that a client caused; 0 for none.
    pub fn tell(&self, client: u64, notices: Vec<Notice>) {
        if !notices.is_empty()
            && let Some(watcher) = self.watcher.get()
        {
            watcher.told(client, notices);
        }
    }
}

impl Engine {
    /// Returns the filter and the receiver of notices.
    pub fn watch(&self) -> &Watch {
        &self.watch
    }

    /// Sets the filter. It applies to transactions that begin later.
    pub fn set_wanted(&self, wanted: Wanted) {
        let events = [
            EventClasses::EXPIRED,
            EventClasses::HASH,
            EventClasses::GENERIC,
        ];
        let departed =
            events.into_iter().any(|class| wanted.wants(class)) || wanted.wants_changes();
        self.store.departed().set_wanted(departed);
        self.watch.wanted.store(wanted.0, Ordering::Relaxed);
    }

    /// Delivers notices of keys that were found expired outside transactions.
    pub fn tell_departed(&self) {
        let departed = self.store.departed().take();
        if departed.is_empty() {
            return;
        }
        let notices = departed
            .into_iter()
            .map(|(partition, database, key, what)| self.expired(partition, (database, key, what)));
        self.watch.tell(0, notices.collect());
    }

    pub(super) fn expired(
        &self,
        partition: PartitionId,
        (database, key, what): (DatabaseId, Box<[u8]>, Departure),
    ) -> Notice {
        Notice::Expired {
            database,
            key,
            what,
            told_here: self.eviction.leads(partition),
        }
    }

    /// Delivers notices of changes that another node made. The partitions must be unlocked.
    pub(super) fn tell_merged(&self, database: DatabaseId, effects: &[u8]) {
        if self.watch.wanted().wants_changes() {
            let mut last_key = None;
            let notices = Effects::new(database, effects).filter_map(|effect| {
                let (_, effect) = effect.ok()?;
                match effect.key() {
                    // A collection has an effect for each element.
                    Some(key) if last_key.replace(key) == Some(key) => None,
                    Some(key) => Some(Notice::Changed { key: key.into() }),
                    None => matches!(effect, Effect::Clear).then_some(Notice::Cleared),
                }
            });
            self.watch.tell(0, notices.collect());
        }
        self.tell_departed();
    }
}
