//! Keys that expired and were removed, until watchers are notified.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use coterie_base::events::{EventClasses, Subkeys};
use coterie_base::lock::Mutex;
use coterie_protocol::{DatabaseId, PartitionId};

use crate::{ConsistencyMode, Kind};

/// A key that expired, or whose fields did, with the details.
pub type Expiry = (DatabaseId, Box<[u8]>, Departure, ExpiryDetail);

#[derive(Default)]
pub struct ExpiryDetail {
    /// The deadline of a whole key, in Unix milliseconds.
    pub deadline: u64,
    /// The fields that expired, if their names are wanted.
    pub fields: Subkeys,
}

impl ExpiryDetail {
    pub fn of_key(deadline: u64) -> Self {
        ExpiryDetail {
            deadline,
            ..Self::default()
        }
    }
}

/// The details of expiries that partitions record.
#[derive(Clone, Copy, Default)]
pub(crate) struct Noted {
    pub keys: bool,
    pub fields: bool,
}

/// The expiries in one subpartition.
type Expiries = (PartitionId, ConsistencyMode, Discards, Vec<Expiry>);

/// How many times this node's replicas had discarded changes at some moment. An expiry is stamped with it under its partition's
/// lock, since a resynchronization may undo the expiry before it is reported.
#[derive(Clone, Copy, Default)]
pub struct Discards(u64);

/// Which part of a key has expired.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Departure {
    /// The whole key.
    Key,
    /// Some fields of a hash, or members of a set.
    Fields(Kind),
    /// The last ones, which removes the key.
    LastField(Kind),
}

impl Departure {
    /// Returns the classes and names of its keyspace events.
    pub fn events(self) -> &'static [(EventClasses, &'static str)] {
        const FIELDS: (EventClasses, &str) = (EventClasses::HASH, "hexpired");
        const MEMBERS: (EventClasses, &str) = (EventClasses::SET, "sexpired");
        const DELETED: (EventClasses, &str) = (EventClasses::GENERIC, "del");
        match self {
            Departure::Key => &[(EventClasses::EXPIRED, "expired")],
            Departure::Fields(Kind::Set) => &[MEMBERS],
            Departure::Fields(_) => &[FIELDS],
            Departure::LastField(Kind::Set) => &[MEMBERS, DELETED],
            Departure::LastField(_) => &[FIELDS, DELETED],
        }
    }
}

/// Queue of expired keys. Partitions add to it only while notifications are wanted.
#[derive(Default)]
pub struct Departed {
    wanted: AtomicBool,
    wants_fields: AtomicBool,
    any: AtomicBool,
    keys: Mutex<Vec<Expiries>>,
    discards: AtomicU64,
    /// By partition: the value of `discards` after that partition's latest discard.
    discarded_at: Box<[AtomicU64]>,
}

impl Departed {
    pub(crate) fn new(partitions: u16) -> Self {
        Departed {
            discarded_at: (0..partitions).map(|_| AtomicU64::new(0)).collect(),
            ..Departed::default()
        }
    }

    /// Returns the stamp for expiries in partitions that are still locked.
    pub fn discards(&self) -> Discards {
        Discards(self.discards.load(Ordering::Acquire))
    }

    /// Notes that a replica discards some or all of its changes: it is rewound, copied in full or emptied. This must
    /// precede the arrival of new data, whose expiries would otherwise count as discarded too.
    pub fn note_discarded(&self, partition: PartitionId) {
        let count = self.discards.fetch_add(1, Ordering::AcqRel) + 1;
        self.discarded_at[partition.index()].fetch_max(count, Ordering::AcqRel);
    }

    /// Returns whether a replica has discarded changes after a stamp was taken.
    pub fn has_discarded_since(&self, partition: PartitionId, since: Discards) -> bool {
        self.discarded_at[partition.index()].load(Ordering::Acquire) > since.0
    }

    #[inline]
    pub(crate) fn noted(&self) -> Noted {
        let keys = self.wanted.load(Ordering::Relaxed);
        Noted {
            keys,
            fields: keys && self.wants_fields.load(Ordering::Relaxed),
        }
    }

    /// Sets whether recorded expiries name the fields of hashes.
    pub fn set_wants_fields(&self, wanted: bool) {
        self.wants_fields.store(wanted, Ordering::Relaxed);
    }

    /// Sets whether partitions record expired keys.
    pub fn set_wanted(&self, wanted: bool) {
        self.wanted.store(wanted, Ordering::Relaxed);
    }

    /// Adds the expired keys that a partition recorded. It must still be locked.
    pub(crate) fn add(&self, partition: PartitionId, mode: ConsistencyMode, expiries: Vec<Expiry>) {
        self.keys
            .lock()
            .push((partition, mode, self.discards(), expiries));
        self.any.store(true, Ordering::Release);
    }

    /// Removes and returns all recorded keys with their deadlines, by partition.
    #[inline]
    pub fn take_expiries(&self) -> Vec<Expiries> {
        if !self.any.load(Ordering::Acquire) {
            return Vec::new();
        }
        let mut keys = self.keys.lock();
        self.any.store(false, Ordering::Relaxed);
        std::mem::take(&mut keys)
    }
}
