//! A partition's part in replication between regions: its seal, and how far it has followed the primary.
//!
//! Like intents, all this is logged as [`Effect::Operation`]s of a reserved origin, so it shares the records of the data
//! and reaches followers and checkpoints with the table of requests. A single server keeps it too.

use std::collections::BTreeMap;

use coterie_protocol::Incarnation;
use serde::{Deserialize, Serialize};

use crate::effect::{Effect, OperationId, OperationKind};

/// Origin and kind that neither a request nor an intent has.
const ORIGIN: Incarnation = Incarnation(u16::MAX);
const KIND: OperationKind = OperationKind {
    again: true,
    many: true,
};

/// How clients may use a partition. This is a stored format.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug, Serialize, Deserialize)]
pub enum Access {
    #[default]
    Open,
    /// They only read, and nothing is evicted or removed by the clock: the primary may still edit or prolong any key.
    Sealed,
    /// It is sealed, and they can't read its incomplete copy.
    Loading,
}

/// A fencing token. This is a stored format.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug, Serialize, Deserialize)]
pub struct Token {
    /// The epoch of the region's state.
    pub epoch: u64,
    /// The number of the claim within it.
    pub claim: u64,
}

impl Token {
    /// Returns the token of a partition that was opened in an epoch.
    pub fn last(epoch: u64) -> Token {
        Token {
            epoch,
            claim: u64::MAX,
        }
    }
}

/// The seal and the progress of a partition. This is a stored format.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct Mark {
    pub access: Access,
    pub token: Token,
    /// The number of batches that it has ever applied.
    pub sequence: u64,
    /// The primary's history; `None` unless it belongs to a standby.
    pub history: Option<u64>,
    /// Its encoded entry of the primary's cursor; empty if it has none.
    pub position: Vec<u8>,
    /// All partitions have what the primary had committed at this time, in Unix milliseconds.
    pub until_ms: u64,
}

/// The name of an entry in the table.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Name {
    Mark,
    /// Changes of several partitions, which must all be applied.
    Staged,
    /// The primary's intent of a distributed transaction.
    Intent(u64),
}

impl Name {
    /// Returns the effect that stores a value, or removes the entry if that is empty. `key` is any key of the partition.
    pub fn effect<'a>(self, key: &'a [u8], value: &'a [u8]) -> Effect<'a> {
        let (settled, number) = match self {
            Name::Mark => (0, 0),
            Name::Staged => (1, 0),
            Name::Intent(id) => (2, id),
        };
        Effect::Operation {
            key,
            id: OperationId {
                origin: ORIGIN,
                number,
            },
            settled,
            kind: KIND,
            reply: value,
        }
    }

    /// Returns the entry that an effect changes, and its value.
    #[inline]
    pub fn of<'a>(effect: &Effect<'a>) -> Option<(Name, &'a [u8])> {
        match *effect {
            Effect::Operation {
                id,
                settled,
                kind: KIND,
                reply,
                ..
            } if id.origin == ORIGIN => match settled {
                0 => Some((Name::Mark, reply)),
                1 => Some((Name::Staged, reply)),
                _ => Some((Name::Intent(id.number), reply)),
            },
            _ => None,
        }
    }
}

/// Returns whether an effect stores a [`Mark`]. A replica needs those even while it is resynchronized, since the seal
/// decides what the effects after it do to an expired key.
pub fn is_mark(effect: &Effect<'_>) -> bool {
    matches!(Name::of(effect), Some((Name::Mark, _)))
}

/// The entries of a partition.
#[derive(Default)]
pub struct RegionTable {
    /// That of the mark, for the path of all commands.
    access: Access,
    key: Vec<u8>,
    entries: BTreeMap<Name, Vec<u8>>,
}

impl RegionTable {
    #[inline(always)]
    pub fn access(&self) -> Access {
        self.access
    }

    /// Returns the value of an entry; empty if there is none.
    pub fn get(&self, name: Name) -> &[u8] {
        self.entries.get(&name).map_or(&[], Vec::as_slice)
    }

    pub fn mark(&self) -> Mark {
        postcard::from_bytes(self.get(Name::Mark)).unwrap_or_default()
    }

    /// Returns the encoded intents with the ids of their transactions.
    pub fn intents(&self) -> impl Iterator<Item = (u64, &[u8])> {
        self.entries.iter().filter_map(|(name, value)| match name {
            Name::Intent(id) => Some((*id, value.as_slice())),
            _ => None,
        })
    }

    /// Applies an effect if it is about this table. Returns whether it is.
    pub(crate) fn note(&mut self, effect: &Effect<'_>) -> bool {
        let Some((name, value)) = Name::of(effect) else {
            return false;
        };
        effect.key().unwrap_or_default().clone_into(&mut self.key);
        match value {
            [] => drop(self.entries.remove(&name)),
            _ => value.clone_into(self.entries.entry(name).or_default()),
        }
        if name == Name::Mark {
            // It is the mark's first field.
            self.access = postcard::from_bytes(value).unwrap_or_default();
        }
        true
    }

    /// Appends all entries as effects.
    pub(crate) fn encode_all(&self, out: &mut Vec<u8>) {
        for (name, value) in &self.entries {
            name.effect(&self.key, value).encode(out);
        }
    }
}
