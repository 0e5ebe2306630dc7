//! The observers of a partition, and the one way in which they learn of an expiry.

use coterie_protocol::{DatabaseId, Version};
use smallvec::SmallVec;

use super::journal::Journal;
use super::unlogged::Unlogged;
use super::walked::Walks;
use crate::keyspace::subscribers::Subscribers;
use crate::partition::departed::{Departure, Expiry, ExpiryDetail, Noted};
use crate::partition::tap::Tap;
use crate::{Entry, Kind};

/// Tentative work runs with the default, which tells nobody.
#[derive(Default)]
pub(crate) struct Observers {
    /// Tells the changes to Redis replicas; `None` if there are none.
    pub tap: Option<Box<Tap>>,
    /// The details that are recorded in `departed`.
    pub noted: Noted,
    /// Keys that expired since the partition was locked.
    pub departed: Vec<Expiry>,
    pub unlogged: Unlogged,
    pub(crate) walks: Walks,
    /// Numbers of keys and of elements that have expired since the start.
    pub(crate) counts: (u64, u64),
    pub(crate) journal: Option<Journal>,
    /// In a scratch partition: the real observers and indexes.
    pub(crate) detached: Option<(Box<Observers>, Indexes)>,
}

type Indexes = Vec<(DatabaseId, Subscribers)>;

/// The operation that has found something expired.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    /// A lookup or active expiry. Only these are counted and cause events, since a replay repeats the others.
    Lookup,
    Edit,
    /// A write of the whole key, which replaces it for Redis replicas and checkpoints too.
    Overwrite,
}

/// The removal of an expired key, or of expired fields.
pub(crate) struct Removal {
    pub database: DatabaseId,
    pub key: SmallVec<u8, 40>,
    /// Version of the key's last change.
    pub version: Version,
    pub kind: Kind,
    pub cause: Cause,
    pub what: Departure,
    /// Number of keys or fields that `INFO` counts.
    pub count: u64,
    pub detail: ExpiryDetail,
}

impl Removal {
    #[cold]
    pub fn of(database: DatabaseId, entry: &Entry, cause: Cause) -> Self {
        Removal {
            database,
            key: SmallVec::from(entry.key()),
            version: entry.version(),
            kind: entry.kind(),
            cause,
            what: Departure::Key,
            count: u64::from(cause == Cause::Lookup),
            detail: ExpiryDetail::of_key(entry.expire_at().unwrap_or(0)),
        }
    }

    /// Returns each field with the type of its key, or else `None` for the whole key.
    pub fn parts(&self) -> impl Iterator<Item = Option<(Kind, &[u8])>> {
        let whole = (self.what == Departure::Key).then_some(None);
        let fields = self.detail.fields.names();
        fields.map(|it| Some((self.kind, it))).chain(whole)
    }
}

impl Observers {
    /// Returns the observers for another part or subpartition of the partition, which takes these keys.
    pub fn split_off(&mut self, keys: &[&[u8]]) -> Observers {
        Observers {
            noted: self.noted,
            unlogged: self.unlogged.split_off(keys),
            ..Observers::default()
        }
    }

    pub(crate) fn wants_fields(&self) -> bool {
        let is_recorded = self.tap.is_some() || self.journal.is_some();
        is_recorded || self.noted.fields || self.unlogged.is_wanted()
    }

    pub(crate) fn has_event(&self, removal: &Removal) -> bool {
        self.noted.keys && removal.cause == Cause::Lookup
    }

    #[cold]
    pub(crate) fn note(&mut self, removal: Removal, is_led: bool) {
        if self.has_event(&removal) {
            let fields = self.noted.fields.then(|| removal.detail.fields.clone());
            let (deadline, fields) = (removal.detail.deadline, fields.unwrap_or_default());
            let (key, detail) = (removal.key[..].into(), ExpiryDetail { deadline, fields });
            (self.departed).push((removal.database, key, removal.what, detail));
        }
        self.record(removal, is_led);
    }

    /// Gives a removal its place among the commands of the transaction, or publishes it if there is no journal.
    pub(crate) fn record(&mut self, removal: Removal, is_led: bool) {
        match removal.what {
            Departure::Key => self.counts.0 += removal.count,
            _ => self.counts.1 += removal.count,
        }
        if let Some(tap) = &mut self.tap
            && removal.cause != Cause::Overwrite
        {
            let (name, is_final) = ((removal.database, &removal.key[..]), self.journal.is_none());
            (removal.parts()).for_each(|field| tap.commands.expired(name, field, is_final));
        }
        match &mut self.journal {
            Some(journal) => journal.removals.push(removal),
            None => self.publish(&removal, is_led),
        }
    }

    pub(crate) fn publish(&mut self, removal: &Removal, is_led: bool) {
        self.walks.add(removal);
        if is_led {
            self.unlogged.add(removal);
        }
    }

    /// Returns the database and version of each expiry that is not logged yet, which follow swaps and renumbering.
    pub(crate) fn pending(&mut self) -> impl Iterator<Item = (&mut DatabaseId, &mut Version)> {
        let unlogged = self.unlogged.all.iter_mut();
        let removals = self.journal.iter_mut().flat_map(|it| &mut it.removals);
        (unlogged.map(|it| (&mut it.database, &mut it.version)))
            .chain(removals.map(|it| (&mut it.database, &mut it.version)))
    }
}
