//! What distributed transactions hold in a partition: key locks, staged changes and commit decisions.
//!
//! An active intent exists only in the leader's memory. The others are logged as [`Effect::Operation`]s of a reserved origin,
//! so they reach followers, checkpoints and new replicas together with the table of requests.

#[cfg(test)]
mod model;
pub mod phase;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coterie_base::working_memory::{Consumer, MemoryPool, Reservation};
use coterie_protocol::{DatabaseId, Incarnation};
use serde::{Deserialize, Serialize};

use crate::effect::{
    Effect, Effects, MalformedEffect, OperationId, OperationKind, encode_database,
};
pub use crate::linearizable::staged_events::Event;
use crate::{ConsistencyMode, Entry};
use phase::Evidence;
pub use phase::Phase;

/// Origin and kind that no request has.
const ORIGIN: Incarnation = Incarnation(u16::MAX);
const KIND: OperationKind = OperationKind {
    again: false,
    many: true,
};

/// What the effect of an intent tells readers that don't decode its state. It takes the place of a request's watermark.
#[derive(Clone, Copy)]
enum Mark {
    Plain = 0,
    Abort = 1,
    /// It needs no sync of its own (X12).
    Unsynced = 2,
}

impl Mark {
    fn is_on(self, effect: &Effect<'_>) -> bool {
        matches!(effect, Effect::Operation { settled, .. } if *settled == self as u64)
    }
}

/// One attempt at a distributed transaction.
#[derive(Clone, Copy, Default, Debug, Serialize, Deserialize)]
pub struct Owner {
    pub id: u64,
    pub coordinator: Incarnation,
    /// The time of the first attempt, and a number that breaks ties. Lower means older.
    pub creation: (u64, u64),
}

/// The uncommitted changes of a key.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct Staged {
    /// Effects, none of which sets an expiry: the key must not vanish while they are applied later.
    #[serde(with = "crate::byte_string")]
    pub effects: Vec<u8>,
    /// Whether they replace the whole value.
    pub replaces: bool,
    /// The expiry after them.
    pub expire_at: Option<u64>,
    /// The expiry that an abort restores, if preparing has postponed it (X7).
    pub postponed_from: Option<u64>,
    /// How many bytes of effects steps have replayed for lack of a working copy.
    #[serde(skip)]
    pub replayed_bytes: usize,
    #[serde(skip)]
    pub working_copy: WorkingCopy,
}

impl Staged {
    /// Returns the sum of [`Effect::steps`].
    pub fn steps(&self) -> usize {
        Effects::new(DatabaseId::DEFAULT, &self.effects)
            .flatten()
            .map(|it| it.1.steps())
            .sum()
    }

    /// Returns its effects, all of which must concern a key.
    pub fn decode(
        &self,
        database: DatabaseId,
        key: &[u8],
    ) -> Result<Vec<Effect<'_>>, MalformedEffect> {
        let effects = Effects::new(database, &self.effects).of(ConsistencyMode::Linearizable);
        let checked = effects.map(|read| match read? {
            (_, effect) if effect.key() == Some(key) => Ok(effect),
            _ => Err(MalformedEffect { at: 0 }),
        });
        checked.collect()
    }

    /// Returns what the next step starts from: the working copy, or else the effects.
    pub fn check_out(&mut self) -> Staged {
        if self.working_copy.0.is_none() {
            self.replayed_bytes += self.effects.len();
            return self.clone();
        }
        self.replayed_bytes = 0;
        Staged {
            working_copy: std::mem::take(&mut self.working_copy),
            expire_at: self.expire_at,
            ..Staged::default()
        }
    }

    /// Adds the changes of a step. Returns by how many bytes the effects have grown.
    pub fn append(&mut self, later: Staged) -> usize {
        let before = self.effects.len();
        match later.replaces {
            true => (self.effects, self.replaces) = (later.effects, true),
            false => self.effects.extend(later.effects),
        }
        (self.expire_at, self.working_copy) = (later.expire_at, later.working_copy);
        self.effects.len().saturating_sub(before)
    }
}

/// A key as its staged effects leave it. It only saves replaying them, so a clone is empty.
#[derive(Default)]
pub struct WorkingCopy(pub Option<Entry>);

impl Clone for WorkingCopy {
    fn clone(&self) -> Self {
        WorkingCopy(None)
    }
}

impl std::fmt::Debug for WorkingCopy {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple("WorkingCopy").finish_non_exhaustive()
    }
}

/// Uncommitted changes by key and database.
pub type Changes = BTreeMap<Vec<u8>, BTreeMap<DatabaseId, Staged>>;

/// Keys of a partition, in all databases.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct KeySet {
    pub named: BTreeSet<Vec<u8>>,
    pub is_all: bool,
}

impl KeySet {
    pub fn contains(&self, key: &[u8]) -> bool {
        self.is_all || self.named.contains(key)
    }

    pub fn is_empty(&self) -> bool {
        !self.is_all && self.named.is_empty()
    }
}

/// The state of one transaction in a partition. This is a stored format.
#[derive(Clone, Debug, Deserialize)]
pub struct Intent {
    pub owner: Owner,
    /// The database and key by which its messages are routed here.
    pub database: DatabaseId,
    pub anchor: Vec<u8>,
    pub phase: Phase,
    pub locks: KeySet,
    pub changes: Changes,
    #[serde(deserialize_with = "crate::linearizable::staged_events::deserialize")]
    pub events: Vec<Event>,
    /// Whether its home could not be asked, so that waiting for its locks is of no use.
    #[serde(skip)]
    pub is_in_doubt: bool,
}

impl Intent {
    pub fn is_active(&self) -> bool {
        matches!(self.phase, Phase::Active { .. })
    }

    /// Returns the databases that it depends on.
    pub fn databases(&self) -> impl Iterator<Item = DatabaseId> {
        self.changes
            .values()
            .flat_map(BTreeMap::keys)
            .copied()
            .chain([self.database])
    }

    /// Moves on to a logged phase. Once it has committed, it keeps neither its changes nor its locks.
    pub fn enter(&mut self, phase: Phase) {
        if phase.evidence() == Evidence::Commit {
            (self.locks, self.changes) = (KeySet::default(), Changes::new());
            self.events.clear();
        }
        self.phase = phase;
    }

    /// Encodes its fields in their order. A phase beyond the first three follows them, and the nearest of those takes its place.
    pub fn encode(&self) -> Vec<u8> {
        #[derive(Serialize)]
        struct Events<'a>(
            #[serde(serialize_with = "crate::linearizable::staged_events::serialize")]
            &'a [Event],
        );

        let basic = self.phase.nearest_basic(&self.anchor);
        let (phase, events) = (basic.as_ref().unwrap_or(&self.phase), Events(&self.events));
        let fields = (
            self.owner,
            self.database,
            &self.anchor,
            phase,
            &self.locks,
            &self.changes,
            events,
        );
        let state = match basic {
            Some(_) => postcard::to_vec(&(fields, &self.phase)),
            None => postcard::to_vec(&fields),
        };
        state.expect("plain data can be encoded")
    }

    pub fn decode(state: &[u8]) -> Option<Intent> {
        let (mut intent, rest) = postcard::take_from_bytes::<Intent>(state).ok()?;
        if !rest.is_empty() {
            intent.phase = postcard::from_bytes(rest).ok()?;
        }
        Some(intent)
    }

    /// If an effect is about an intent, returns the id of its owner, and its new state unless it has ended.
    #[inline]
    pub fn logged_by(effect: &Effect<'_>) -> Option<(u64, Option<Intent>)> {
        let Effect::Operation { reply, .. } = effect else {
            return None;
        };
        Some((Self::owner_in(effect)?, Self::decode(reply)))
    }

    /// Returns only that id.
    #[inline]
    pub(crate) fn owner_in(effect: &Effect<'_>) -> Option<u64> {
        match *effect {
            Effect::Operation { id, kind: KIND, .. } if id.origin == ORIGIN => Some(id.number),
            _ => None,
        }
    }

    /// Returns whether a change logs a phase of an intent that replicas sync before they acknowledge it (X10).
    pub fn is_among(effects: &[u8]) -> bool {
        coterie_base::test_hooks::inject_bug!(SkipsPrepareSync, return false);
        let mut effects = Effects::new(DatabaseId::DEFAULT, effects).map_while(Result::ok);
        effects.any(|(_, it)| Self::owner_in(&it).is_some() && !Mark::Unsynced.is_on(&it))
    }

    /// Returns the effect that stores it, given its [encoding](Self::encode).
    pub fn effect<'a>(&'a self, state: &'a [u8]) -> Effect<'a> {
        let mark = match self.phase.is_applied() {
            true => Mark::Unsynced,
            false => Mark::Plain,
        };
        operation(self.owner.id, &self.anchor, state, mark)
    }

    /// Returns the effect that removes it. A standby has to tell an abort from a commit, which waits for its decision.
    pub fn end(&self, commits: bool) -> Effect<'_> {
        let mark = if commits { Mark::Plain } else { Mark::Abort };
        operation(self.owner.id, &self.anchor, &[], mark)
    }

    /// Returns whether such an effect is that of an abort.
    pub fn is_abort(end: &Effect<'_>) -> bool {
        Mark::Abort.is_on(end)
    }
}

/// Returns the effect that records that the partition of a key has no intent of a transaction (X5).
pub fn absence(id: u64, key: &[u8]) -> Effect<'_> {
    operation(id, key, &[], Mark::Abort)
}

fn operation<'a>(id: u64, key: &'a [u8], state: &'a [u8], mark: Mark) -> Effect<'a> {
    Effect::Operation {
        key,
        id: OperationId {
            origin: ORIGIN,
            number: id,
        },
        settled: mark as u64,
        kind: KIND,
        reply: state,
    }
}

/// Names the phase that an effect records, if it is about an intent.
pub fn logged_phase(effect: &Effect<'_>) -> Option<&'static str> {
    Some(match Intent::logged_by(effect)?.1.map(|it| it.phase) {
        Some(Phase::Decided { .. }) => "committed",
        Some(Phase::Applied { .. } | Phase::HomeApplied { .. }) => "applied",
        Some(_) => "prepared",
        None => "finished",
    })
}

/// A request that waits for a lock. Dropping it wakes the request.
pub(crate) type Waiter = Box<dyn Send + Sync>;

/// The intents of a partition, by the id of their owner.
#[derive(Default)]
pub struct Intents {
    pub all: BTreeMap<u64, Intent>,
    /// In their order of arrival.
    pub waiters: BTreeMap<u64, Vec<Waiter>>,
    /// Those that have committed, and only wait for their cleanup. A busy partition has hundreds.
    committed: BTreeSet<u64>,
    memory: BTreeMap<u64, Memory>,
}

/// The working memory of an intent.
struct Memory {
    reservation: Reservation,
    /// The part for the values that it replaces.
    replaced_bytes: usize,
}

impl Intents {
    /// Returns the working memory of an intent.
    pub fn reserved_bytes(&self, id: u64) -> usize {
        self.memory.get(&id).map_or(0, |it| it.reservation.bytes())
    }

    /// Sets that to the size of its staged changes, until it ends.
    pub fn reserve(&mut self, id: u64, pool: &Arc<MemoryPool>, bytes: usize) {
        if bytes == 0 {
            self.memory.remove(&id);
            return;
        }
        let memory = self.memory.entry(id).or_insert_with(|| Memory {
            reservation: pool.reservation(Consumer::Command),
            replaced_bytes: 0,
        });
        memory.reservation.resize(bytes);
        memory.replaced_bytes = 0;
    }

    /// Adds the memory of values that those changes replace.
    pub(crate) fn reserve_replaced(&mut self, id: u64, bytes: usize) {
        if let Some(memory) = self.memory.get_mut(&id) {
            memory
                .reservation
                .resize(memory.reservation.bytes() + bytes);
            memory.replaced_bytes += bytes;
        }
    }

    pub(crate) fn release_all(&mut self) {
        self.memory.clear();
    }

    pub(crate) fn replaced_bytes(&self) -> usize {
        self.memory.values().map(|it| it.replaced_bytes).sum()
    }

    /// Applies an effect if it is about an intent. Returns whether it is.
    pub(crate) fn note(&mut self, effect: &Effect<'_>) -> bool {
        match Intent::logged_by(effect) {
            Some((id, Some(intent))) => {
                match intent.phase.evidence() {
                    Evidence::Commit => self.committed.insert(id),
                    _ => self.committed.remove(&id),
                };
                self.all.insert(id, intent);
            }
            Some((id, None)) => drop(self.remove(id)),
            None => return false,
        }
        true
    }

    /// Returns the phase of a transaction; `None` unless it is logged here.
    pub fn logged_phase(&self, id: u64) -> Option<&Phase> {
        let logged = self.all.get(&id).filter(|it| !it.is_active());
        logged.map(|it| &it.phase)
    }

    /// Returns the logged intents.
    pub fn logged(&self) -> impl Iterator<Item = &Intent> {
        self.all.values().filter(|it| !it.is_active())
    }

    /// Returns whether any is active or prepared.
    pub(crate) fn has_locks(&self) -> bool {
        self.all.len() > self.committed.len()
    }

    /// Removes an intent, and wakes the requests that wait for it.
    pub fn remove(&mut self, id: u64) -> Option<Intent> {
        self.waiters.remove(&id);
        self.memory.remove(&id);
        self.committed.remove(&id);
        self.all.remove(&id)
    }

    /// Aborts a transaction unless it is prepared or committed.
    pub fn abort_if_active(&mut self, id: u64) {
        if self.all.get(&id).is_some_and(Intent::is_active) {
            self.remove(id);
        }
    }

    /// Aborts all transactions that are not prepared or committed, and wakes all requests.
    #[inline]
    pub fn abort_active(&mut self) {
        if !self.all.is_empty() {
            coterie_base::test_hooks::inject_bug!(ForgetsPrepared, *self = Intents::default());
            self.all.retain(|_, intent| !intent.is_active());
            self.memory.retain(|id, _| self.all.contains_key(id));
            self.waiters.clear();
        }
    }

    /// Appends the logged intents as effects.
    pub(crate) fn encode_all(&self, out: &mut Vec<u8>) {
        for intent in self.logged() {
            encode_database(intent.database, out);
            let state = intent.encode();
            operation(intent.owner.id, &intent.anchor, &state, Mark::Plain).encode(out);
        }
    }
}
