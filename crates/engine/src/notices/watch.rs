//! Reports notices of changes and events to the node.
//!
//! A transaction records the notices that are wanted, and reports them before it unlocks its partitions. While
//! none are wanted, this costs reading one number.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};

use coterie_base::events::{EventClasses, Subkeys};
use coterie_protocol::{DatabaseId, PartitionId};
use coterie_store::effect::{Effect, Effects};
use coterie_store::{ConsistencyMode, Departure, Expiry, ExpiryDetail, PartitionGuard};

use crate::{Basis, Engine, Report, Role};

/// Filter of notices: classes of events, and whether changed keys are included.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Wanted(u32);

/// Flag for changed keys, besides the bits of [`EventClasses`].
const CHANGES: u32 = 1 << 31;

impl Wanted {
    /// Creates a filter for events of these classes and, with `changes`, for every changed key.
    pub fn new(events: EventClasses, changes: bool) -> Self {
        let changes = if changes { CHANGES } else { 0 };
        Wanted(events.bits() | changes)
    }

    /// Returns whether no notices are wanted.
    #[inline]
    pub fn is_nothing(self) -> bool {
        self.0 == 0
    }

    /// Returns whether events of this class are wanted.
    #[inline]
    pub fn wants(self, class: EventClasses) -> bool {
        self.0 & class.bits() != 0
    }

    /// Returns whether changed keys are wanted.
    #[inline]
    pub(crate) fn wants_changes(self) -> bool {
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
    /// The fields of a hash that the preceding event is about.
    Fields(Subkeys),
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
    /// A script has read a key for another node's client, which may cache it.
    Read {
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

/// Filter of the notices that are wanted, and their receiver.
#[derive(Default)]
pub struct Watch {
    wanted: AtomicU32,
    watcher: OnceLock<Box<dyn Fn(Report) + Send + Sync>>,
}

impl Watch {
    /// Sets the receiver of notices. Only the first call has an effect.
    pub fn report_to(&self, receiver: impl Fn(Report) + Send + Sync + 'static) {
        let attached = self.watcher.set(Box::new(receiver));
        debug_assert!(attached.is_ok());
    }

    /// Returns the current filter.
    #[inline]
    pub fn wanted(&self) -> Wanted {
        Wanted(self.wanted.load(Ordering::Relaxed))
    }

    pub(crate) fn report(&self, report: Report) {
        if !report.notices.is_empty()
            && let Some(watcher) = self.watcher.get()
        {
            watcher(report);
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
            EventClasses::SET,
            EventClasses::GENERIC,
        ];
        let departed =
            events.into_iter().any(|class| wanted.wants(class)) || wanted.wants_changes();
        self.store.departed().set_wanted(departed);
        self.store
            .departed()
            .set_wants_fields(wanted.wants(EventClasses::SUBKEY_WAYS));
        self.watch.wanted.store(wanted.0, Ordering::Relaxed);
    }

    /// Delivers notices of keys that were found expired outside transactions.
    pub fn notify_expired(&self) {
        let departed = self.store.departed();
        for (partition, mode, discards, expiries) in departed.take_expiries() {
            let role = match self.store.voted_term(partition) {
                _ if mode == ConsistencyMode::Eventual => Role::Eventual,
                // These expiries may not be part of the history that this node leads now.
                _ if departed.has_discarded_since(partition, discards) => Role::Follower,
                (term, true) => Role::Leader(term, self.log.appended()),
                // A single node's expiries are sent all the same, since it is the first replica.
                (_, false) => Role::Follower,
            };
            self.report_expiries(
                Basis {
                    partition,
                    role,
                    database: None,
                    is_logged: false,
                    discards,
                },
                expiries,
            );
        }
    }

    /// Reports the keys that have expired in a partition that is still locked, so that no later change overtakes them.
    pub(crate) fn notify_expired_in(&self, guard: &mut PartitionGuard<'_>) {
        if guard.has_departed()
            && let Some(basis) = Basis::of(std::slice::from_ref(guard), None, false)
        {
            self.report_expiries(basis, guard.take_expiries());
        }
    }

    fn report_expiries(&self, basis: Basis, expiries: Vec<Expiry>) {
        let first = expiries.first().map(|it| it.0);
        let database = first.filter(|first| expiries.iter().all(|it| it.0 == *first));
        let (notices, expiries) = expiries
            .into_iter()
            .map(|it| self.expired(basis.partition, it))
            .unzip();
        self.watch.report(Report {
            expiries,
            basis: Some(Basis { database, ..basis }),
            ..Report::new(0, notices)
        });
    }

    /// Returns the notice of an expiry, and its detail.
    pub(crate) fn expired(
        &self,
        partition: PartitionId,
        (database, key, what, detail): Expiry,
    ) -> (Notice, ExpiryDetail) {
        let notice = Notice::Expired {
            database,
            key,
            what,
            told_here: self.eviction.leads(partition),
        };
        (notice, detail)
    }

    /// Delivers notices of changes that another node made. The partitions must be unlocked.
    pub(crate) fn notify_remote_changes<'e>(
        &self,
        changes: impl IntoIterator<Item = (DatabaseId, &'e [u8])>,
    ) {
        let is_wanted = self.watch.wanted().wants_changes();
        for (database, effects) in changes.into_iter().take_while(|_| is_wanted) {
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
            self.watch.report(Report {
                is_foreign: true,
                ..Report::new(0, notices.collect())
            });
        }
        self.notify_expired();
    }
}
