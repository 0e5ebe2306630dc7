//! The keys in which a replica differs from its leader's history, and how far a partial resynchronization has come.

use std::collections::BTreeSet;

use coterie_consensus::Position;
use coterie_protocol::{DatabaseId, Version};

use crate::effect::{Effect, Effects, Timing, encode_database};
use crate::linearizable::region::is_mark;

/// Memory for the names of diverged keys in all partitions together, in bytes.
pub const DIVERGED_BYTES_MAX: usize = 32 << 20;

/// The database of the first effect, and the effects.
type Payload<'a> = (DatabaseId, &'a [u8]);
type Name = (DatabaseId, Box<[u8]>);

/// Returns whether a replay applies an effect. The request table comes whole at the end instead.
pub fn is_replayed(effect: &Effect<'_>) -> bool {
    !matches!(effect, Effect::Operation { .. }) || is_mark(effect)
}

/// Names of keys that have to be copied from the leader.
#[derive(Clone, Default)]
pub struct DivergedKeys(BTreeSet<Name>);

fn bytes_of(name: &Name) -> usize {
    2 * size_of_val(name) + name.1.len()
}

impl DivergedKeys {
    /// Returns the keys of some [deletions](DivergedKeys::deletions), and deducts their memory from a budget.
    pub fn decode(deletions: &[u8], budget: &mut usize) -> Option<Self> {
        let mut keys = DivergedKeys::default();
        keys.add((DatabaseId::DEFAULT, deletions), |_| true, budget)?;
        Some(keys)
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the memory that they take from a budget.
    pub fn bytes(&self) -> usize {
        self.0.iter().map(bytes_of).sum()
    }

    /// Adds the keys of the effects that `counts` selects, and deducts their memory from a budget. Returns `None` if that is
    /// used up, or if such an effect concerns a whole database.
    pub fn add(
        &mut self,
        (database, effects): Payload<'_>,
        counts: impl Fn(&Effect<'_>) -> bool,
        budget: &mut usize,
    ) -> Option<()> {
        for effect in Effects::new(database, effects) {
            let (database, effect) = effect.ok()?;
            if is_replayed(&effect) && counts(&effect) {
                let name = (database, effect.key()?.into());
                let bytes = bytes_of(&name);
                if self.0.insert(name) {
                    *budget = budget.checked_sub(bytes)?;
                }
            }
        }
        Some(())
    }

    /// The same for the keys that a leader's change edits before a replica's time. They may have expired there (R19).
    pub fn add_early_edits(
        &mut self,
        (version, payload): (Version, Payload<'_>),
        replica_ms: u64,
        budget: &mut usize,
    ) -> Option<()> {
        coterie_base::test_hooks::inject_bug!(IgnoresEarlyExpiry, return Some(()));
        if Timing::of(payload.1).time_or(version) >= replica_ms {
            return Some(());
        }
        let edits = |effect: &Effect<'_>| !effect.replaces_key() && *effect != Effect::Clear;
        self.add(payload, edits, budget)
    }

    /// Returns effects that delete the keys, the first of them in database 0.
    pub fn deletions(&self) -> Vec<u8> {
        let (mut effects, mut last) = (Vec::new(), DatabaseId::DEFAULT);
        for (database, key) in &self.0 {
            if std::mem::replace(&mut last, *database) != *database {
                encode_database(*database, &mut effects);
            }
            Effect::Delete { key }.encode(&mut effects);
        }
        effects
    }

    pub fn into_names(self) -> impl Iterator<Item = (DatabaseId, Vec<u8>)> {
        self.0
            .into_iter()
            .map(|(database, key)| (database, key.into_vec()))
    }

    pub fn first_database(&self) -> Option<DatabaseId> {
        self.0.first().map(|(database, _)| *database)
    }

    /// Removes the first key, if it is in a database.
    pub fn pop_in(&mut self, database: DatabaseId) -> Option<Box<[u8]>> {
        self.first_database().filter(|first| *first == database)?;
        self.0.pop_first().map(|(_, key)| key)
    }
}

/// The data of a replica that is not complete: the history up to a position, except for some keys and the request table.
/// Any leader with that history can resume from there (R21).
#[derive(Clone)]
pub struct Progress {
    pub position: Position,
    /// Keys may have expired there up to this time, in Unix milliseconds.
    pub time_ms: u64,
    pub keys: DivergedKeys,
}

impl Progress {
    /// Returns that of a complete replica.
    pub fn at(position: Position, time_ms: u64) -> Self {
        Progress {
            position,
            time_ms,
            keys: DivergedKeys::default(),
        }
    }

    /// Appends the term and end of its position and its time as little-endian `u64`s, and the deletions of its keys.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let (term, end) = self.position.to_bits();
        let numbers = [term, end, self.time_ms].map(u64::to_le_bytes);
        out.extend_from_slice(numbers.as_flattened());
        out.append(&mut self.keys.deletions());
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (&[term, end, time], _) = bytes.get(..24)?.as_chunks() else {
            return None;
        };
        let [term, end, time_ms] = [term, end, time].map(u64::from_le_bytes);
        Some(Progress {
            position: Position::from_bits((term, end)),
            time_ms,
            keys: DivergedKeys::decode(&bytes[24..], &mut { usize::MAX })?,
        })
    }

    /// Goes back to a position by deleting keys, on a replica that has reached a time. `None` if they are malformed.
    pub(crate) fn rewind(
        &mut self,
        to: Position,
        deletions: Payload<'_>,
        time_ms: u64,
    ) -> Option<()> {
        (self.position, self.time_ms) = (to, self.time_ms.max(time_ms));
        coterie_base::test_hooks::inject_bug!(ResumesWithoutDivergedKeys, return Some(()));
        // The leader has kept these keys within the budget.
        self.keys.add(deletions, |_| true, &mut { usize::MAX })
    }

    /// Goes on to the position after a change. `None` if that may leave a whole database different.
    pub(crate) fn advance(&mut self, to: Position, change: (Version, Payload<'_>)) -> Option<()> {
        self.position = to;
        (self.keys).add_early_edits(change, self.time_ms, &mut { usize::MAX })
    }
}
