//! The keys that a subscription is about.

use std::collections::{BTreeMap, BTreeSet};

use coterie_protocol::{DatabaseId, PartitionId};
use coterie_store::Store;
use serde::{Deserialize, Serialize};

use super::{Copied, Cursor};

/// A choice of keys by name.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Keys {
    #[default]
    All,
    Prefix(Vec<u8>),
    One(Vec<u8>),
}

impl Keys {
    pub fn contains(&self, key: &[u8]) -> bool {
        match self {
            Keys::All => true,
            Keys::Prefix(prefix) => key.starts_with(prefix),
            Keys::One(one) => key == one.as_slice(),
        }
    }
}

/// Selects the effects and snapshots that a subscription delivers.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct Scope {
    /// `None` for all. A swap of the one database arrives as a reset.
    pub database: Option<DatabaseId>,
    pub keys: Keys,
    /// Whether the consumer is a standby. It needs the table of requests with a snapshot, and heartbeats while it is behind.
    pub is_replica: bool,
    /// Whether a snapshot has a deletion for a damaged value, instead of failing. Only for a source on the same node.
    #[serde(skip)]
    pub skips_damaged: bool,
    /// The keys in which the consumer differs from its cursor. Each of these partitions starts with a snapshot of only them.
    pub named: BTreeMap<PartitionId, BTreeSet<(DatabaseId, Vec<u8>)>>,
}

impl Scope {
    /// Returns the partitions that may have its keys.
    pub(super) fn partitions(&self, store: &Store) -> Vec<PartitionId> {
        match &self.keys {
            Keys::One(key) => vec![store.partition_of(key)],
            Keys::Prefix(prefix) if has_hash_tag(prefix) => vec![store.partition_of(prefix)],
            _ => store.ids().collect(),
        }
    }

    /// Returns whether the snapshots of a cursor are within its databases. A user can make up a cursor.
    pub(super) fn admits(&self, cursor: &Cursor, store: &Store) -> bool {
        let mut snapshots = cursor.iter().filter_map(|(_, it)| it.snapshot);
        snapshots.all(|it| {
            let database = it.next.0;
            let exists = u32::from(database.0) < store.databases();
            it == Copied::NAMED || exists && self.database.is_none_or(|own| database <= own)
        })
    }

    pub(super) fn has_database(&self, database: DatabaseId) -> bool {
        self.database.is_none_or(|it| it == database)
    }

    pub(super) fn is_everything(&self) -> bool {
        self.database.is_none() && self.keys == Keys::All
    }
}

fn has_hash_tag(prefix: &[u8]) -> bool {
    let rest = memchr::memchr(b'{', prefix).map(|open| &prefix[open + 1..]);
    rest.and_then(|rest| memchr::memchr(b'}', rest)) > Some(0)
}
