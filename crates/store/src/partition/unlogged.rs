//! Expired keys and elements that a leader has removed, until it logs them for the change feed (C9).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use coterie_protocol::{DatabaseId, Version};

use super::Partition;
use super::observers::Removal;
use crate::effect::{Effect, Effects, Kind};

/// A key, hash field or set member that has expired.
pub struct Expired {
    pub database: DatabaseId,
    key: Box<[u8]>,
    field: Option<(Kind, Vec<u8>)>,
    /// Version of the key's last change before.
    pub(crate) version: Version,
}

impl Expired {
    pub fn effect(&self) -> Effect<'_> {
        let key = &self.key[..];
        match self.field() {
            Some((kind, element)) => Effect::ElementDelete { kind, key, element },
            None => Effect::Delete { key },
        }
    }

    fn field(&self) -> Option<(Kind, &[u8])> {
        self.field.as_ref().map(|(kind, name)| (*kind, &name[..]))
    }

    /// Follows its database through a swap.
    pub fn swap(&mut self, one: DatabaseId, other: DatabaseId) {
        follow_swap(&mut self.database, one, other);
    }
}

pub(crate) fn follow_swap(database: &mut DatabaseId, one: DatabaseId, other: DatabaseId) {
    if *database == one {
        *database = other;
    } else if *database == other {
        *database = one;
    }
}

#[derive(Default)]
pub(crate) struct Unlogged {
    /// Shared by all partitions of a store.
    pub is_wanted: Arc<AtomicBool>,
    pub(crate) all: Vec<Expired>,
    /// Time of the last expiries that came from a leader, in Unix milliseconds.
    followed_ms: u64,
}

impl Unlogged {
    pub(crate) fn is_wanted(&self) -> bool {
        self.is_wanted.load(Ordering::Relaxed)
    }

    pub(crate) fn add(&mut self, removal: &Removal) {
        if self.is_wanted() {
            self.all.extend(removal.parts().map(|field| Expired {
                database: removal.database,
                key: removal.key[..].into(),
                field: field.map(|(kind, name)| (kind, name.to_vec())),
                version: removal.version,
            }));
        }
    }

    /// Takes out the expiries of some keys.
    pub fn split_off(&mut self, keys: &[&[u8]]) -> Unlogged {
        Unlogged {
            is_wanted: self.is_wanted.clone(),
            followed_ms: self.followed_ms,
            all: self
                .all
                .extract_if(.., |it| keys.contains(&&it.key[..]))
                .collect(),
        }
    }
}

impl Partition {
    /// Applies a leader's logged expiries, and returns the version of their record here. Clients see versions, so the keys
    /// keep theirs, and the next change can have that of the record, as at the leader.
    #[cold]
    pub fn follow_expiries(
        &mut self,
        leader: Version,
        database: DatabaseId,
        effects: &[u8],
    ) -> Version {
        let (version, clock) = (leader.max(self.next_version(0)), self.clock);
        for (database, effect) in Effects::new(database, effects).flatten() {
            self.remove_expired(database, effect.key().unwrap_or_default(), leader);
        }
        self.observers.unlogged.followed_ms = self.time();
        self.clock = clock;
        self.clock
            .observe(Version::from_bits(version.to_bits() - 1));
        version
    }

    /// Returns when its leader last logged expiries, in Unix milliseconds.
    pub fn expiries_followed_ms(&self) -> u64 {
        self.observers.unlogged.followed_ms
    }

    #[inline(always)]
    pub fn has_unlogged(&self) -> bool {
        !self.observers.unlogged.all.is_empty()
    }

    /// Takes the expiries that precede a change with this version. Those of keys that it wrote itself have to follow it.
    pub fn take_unlogged(&mut self, before: Version) -> Vec<Expired> {
        let mut earlier = std::mem::take(&mut self.observers.unlogged.all);
        self.observers.unlogged.all = earlier.extract_if(.., |it| it.version >= before).collect();
        self.recheck_unlogged(&|_| true);
        earlier
    }

    /// Forgets the expiries of other partitions' keys, and of anything that exists again, which logging them would delete.
    #[cold]
    pub(crate) fn recheck_unlogged(&mut self, is_own: &dyn Fn(&[u8]) -> bool) {
        let mut all = std::mem::take(&mut self.observers.unlogged.all);
        all.retain(|it| is_own(&it.key) && self.is_absent(it.database, &it.key, it.field()));
        self.observers.unlogged.all = all;
    }
}
