//! Support for a checkpoint that walks a partition while it changes: it is told which keys have expired.
//!
//! Removals by expiry are not logged. If a collection expires before the checkpoint has reached it, a replay of
//! the log over that checkpoint could take an earlier change of an element for the creation of a key without an
//! expiry. The checkpoint therefore records such keys.

use coterie_protocol::{DatabaseId, Version};

use super::Partition;
use super::observers::{Cause, Removal};
use super::renaming::RenamedKeys;
use crate::Departure;
use crate::effect::{Effect, Kind};
use crate::value::entry::element_effect;

/// A key that expired during a checkpoint.
pub struct Gone {
    /// Database of the key.
    pub database: DatabaseId,
    /// Name of the key.
    pub key: Box<[u8]>,
    /// Version of its last change.
    pub version: Version,
    expire_at: u64,
}

impl Gone {
    /// Appends effects that create the key as an expired one, for the log records that are replayed on it.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let key = &self.key[..];
        element_effect(Kind::Hash, key, (b"", b"", None)).encode(out);
        let at = Some(self.expire_at);
        Effect::ExpireAt { key, at }.encode(out);
    }
}

/// The walks that a partition can have at the same time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Walker {
    Checkpoint,
    Backup,
}

/// The walks of a partition, by [`Walker`].
#[derive(Default)]
pub(crate) struct Walks {
    are_running: [bool; 2],
    /// The keys that have expired; `None` without a walk, or if the partition is eventually consistent.
    gone: [Option<Vec<Gone>>; 2],
    pub renamed: [Option<RenamedKeys>; 2],
}

impl Walks {
    /// Records an expired key. Strings don't matter, since only effects that add elements create a missing key.
    pub fn add(&mut self, removal: &Removal) {
        let is_collection = removal.what == Departure::Key && removal.kind != Kind::String;
        let matters = is_collection && removal.cause != Cause::Overwrite;
        let is_renamed = |all: &RenamedKeys| all.contains(removal.database, &removal.key);
        let walks = self.gone.iter_mut().zip(&self.renamed);
        let walks = walks.filter(|it| matters && !it.1.as_ref().is_some_and(is_renamed));
        for gone in walks.filter_map(|it| it.0.as_mut()) {
            gone.push(Gone {
                database: removal.database,
                version: removal.version,
                key: removal.key[..].into(),
                expire_at: removal.detail.deadline,
            });
        }
    }

    pub fn split_off(&self) -> Walks {
        Walks {
            are_running: self.are_running,
            gone: self.are_running.map(|it| it.then(Vec::new)),
            // Only a leader narrows locks, and it logs no rename during a walk.
            renamed: Default::default(),
        }
    }

    pub fn join(&mut self, part: &mut Walks) {
        for pair in self.gone.iter_mut().zip(&mut part.gone) {
            if let (Some(own), Some(other)) = pair {
                own.append(other);
            }
        }
    }
}

impl Partition {
    /// Begins or ends a walk. During one, tombstones are kept and expired keys are recorded.
    pub fn set_walking(&mut self, walker: Walker, is_running: bool) {
        self.observers.walks.are_running[walker as usize] = is_running;
        self.observers.walks.gone[walker as usize] =
            (is_running && !self.is_eventually_consistent()).then(Vec::new);
        self.observers.walks.renamed[walker as usize] = None;
        self.hold_tombstones(self.is_walked());
    }

    pub fn is_walked(&self) -> bool {
        self.observers.walks.are_running.contains(&true)
    }

    /// Returns the keys that expired since the last call, or since the walk began.
    pub fn take_gone(&mut self, walker: Walker) -> Vec<Gone> {
        let gone = self.observers.walks.gone[walker as usize].as_mut();
        gone.map(std::mem::take).unwrap_or_default()
    }
}
