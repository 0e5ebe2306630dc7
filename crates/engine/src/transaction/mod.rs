//! One atomic unit of reads and changes, over one partition or several.

mod change;
mod claim;
pub(crate) mod creation_pins;
mod extend;
mod group;
mod key_locks;
pub mod links;
mod loading;
pub mod loads;
pub mod long_commands;
mod long_write;
mod lookup;
mod merge;
mod moving;
mod narrowing;
mod notices;
#[cfg(test)]
mod observer_tests;
pub(crate) mod precopy;
mod record;
mod region;
mod reply;
mod siblings;
mod staging;
mod temporary;
pub(crate) mod unlogged_locks;

use std::sync::OnceLock;

use bytes::Bytes;
use coterie_disk::wal::LogOffset;
use coterie_protocol::{DatabaseId, Incarnation, PartitionId, Version};
use coterie_store::{ConsistencyMode, Partition, PartitionGuard, Store, View};
use smallvec::SmallVec;

use crate::notices::watch::{Notice, Wanted};
use crate::{Engine, Moment};
pub use key_locks::Locked;
pub use narrowing::Beside;
use record::Undo;
pub use siblings::Replacement;

/// Which partitions a transaction locks.
pub enum Scope<'i, 'k> {
    /// The partition of one key.
    Key(&'k [u8]),
    /// The partitions of several keys.
    Keys(&'i mut dyn Iterator<Item = &'k [u8]>),
    /// Every partition.
    All,
    /// One partition as a whole.
    Partition(PartitionId),
}

/// Locked partitions, the changes in them, and the log record of these changes.
///
/// Changes are applied at once, so that later reads in the same transaction see them. Nothing is logged before
/// [`Transaction::commit`]. A transaction over several keys that is dropped before (because of a panic or an error)
/// rolls its changes back. One over a single key makes at most one change for a command, which is complete by itself.
pub struct Transaction<'a> {
    engine: &'a Engine,
    guards: SmallVec<PartitionGuard<'a>, 1>,
    /// Whether some of them may lack keys, which another transaction has.
    is_narrow: bool,
    /// For a long write in a cluster, the version at which its changes begin in each locked partition.
    first_versions: Option<Box<[Version]>>,
    /// Whether its partition may hold copies of other partitions' keys, until a rollback.
    is_tentative: bool,
    moment: Moment,
    /// Version of the record and its first effect; zero until the first change.
    version: Version,
    /// Version of the next effect. Effects are numbered consecutively.
    next: Version,
    payload: &'a mut Vec<u8>,
    /// Length of the payload of the write group's earlier requests: see [`Transaction::begin_in_write_group`].
    settled_bytes: usize,
    /// The value of the last effect, if that is a `Put` which the payload has without it.
    large_value: Option<Box<Bytes>>,
    /// Database of the record, and of the last effect in it.
    record_database: DatabaseId,
    last_database: DatabaseId,
    /// Whether the record has effects in several databases.
    mixed: bool,
    /// Number of bytes that the log has confirmed room for.
    room: usize,
    /// Number of bytes that later commands of the transaction may add.
    later_bytes: usize,
    /// Changes to roll back. `None` unless the scope is [`Scope::Keys`] or there are several commands.
    undo: Option<Vec<Undo>>,
    /// Whether the current change has already saved the whole key for a rollback.
    has_whole_undo_image: bool,
    /// Number of lookups that found a key, and of those that did not.
    lookups: (u64, u64),
    counts_lookups: bool,
    /// Incarnation that makes the changes; `None` unless they are eventually consistent.
    incarnation: Option<Incarnation>,
    /// Filter of the notices to record.
    wanted: Wanted,
    /// Notices so far, in order.
    notices: Vec<Notice>,
    /// The details of the expiries among them.
    expiries: Vec<coterie_store::ExpiryDetail>,
    /// Memory of the published messages among them, in bytes.
    published_bytes: usize,
    loading: OnceLock<Box<loading::Loading>>,
    linking: links::Linking,
    /// The values to which the recorded reply of the current request may refer.
    sources: Option<Box<reply::Sources>>,
    /// Whether the current request has an id, with which its reply is recorded.
    records_reply: bool,
    /// It is dropped after the guards, which add the memory to the store's account.
    claim: claim::Claim<'a>,
}

impl<'a> Transaction<'a> {
    #[inline(always)]
    pub(crate) fn begin(
        engine: &'a Engine,
        scope: Scope<'_, '_>,
        beside: Option<Beside<'a>>,
        moment: Moment,
        payload: &'a mut Vec<u8>,
    ) -> Self {
        let store = &engine.store;
        let can_undo = matches!(scope, Scope::Keys(_));
        let is_narrow = beside.is_some();
        let mut guards = match (beside, scope) {
            (Some(Beside(guards)), _) => guards.into(),
            (_, Scope::Key(key)) => {
                return Self::of_one(engine, store.partition_of(key), moment, payload);
            }
            (_, Scope::Partition(id)) => return Self::of_one(engine, id, moment, payload),
            (_, Scope::Keys(keys)) => lock_all(store, &mut keys.map(|key| store.partition_of(key))),
            (_, Scope::All) => lock_all(store, &mut store.ids()),
        };
        let kept = adapt(engine, &mut guards, moment);
        let undo = can_undo.then(Vec::new);
        Self::of(engine, guards, (undo, is_narrow), kept, payload)
    }

    /// Begins in one partition. The guard goes straight to its place, which spares the usual command two copies.
    #[inline(always)]
    fn of_one(
        engine: &'a Engine,
        id: PartitionId,
        moment: Moment,
        payload: &'a mut Vec<u8>,
    ) -> Self {
        let mut guards = [engine.store.lock_inline(id)];
        let kept = adapt(engine, &mut guards, moment);
        Self::of(
            engine,
            SmallVec::inline(guards),
            (None, false),
            kept,
            payload,
        )
    }

    #[inline(always)]
    fn of(
        engine: &'a Engine,
        guards: SmallVec<PartitionGuard<'a>, 1>,
        (undo, is_narrow): (Option<Vec<Undo>>, bool),
        (incarnation, moment): (Option<Incarnation>, Moment),
        payload: &'a mut Vec<u8>,
    ) -> Self {
        payload.clear();
        Transaction {
            engine,
            guards,
            is_narrow,
            moment,
            first_versions: None,
            is_tentative: false,
            version: Version::ZERO,
            next: Version::ZERO,
            payload,
            record_database: DatabaseId(0),
            last_database: DatabaseId(0),
            mixed: false,
            settled_bytes: 0,
            large_value: None,
            room: 0,
            later_bytes: 0,
            undo,
            has_whole_undo_image: false,
            lookups: (0, 0),
            counts_lookups: false,
            incarnation,
            wanted: engine.watch.wanted(),
            notices: Vec::new(),
            expiries: Vec::new(),
            published_bytes: 0,
            loading: OnceLock::new(),
            linking: links::Linking::Refused,
            sources: None,
            records_reply: false,
            claim: claim::Claim::new(&engine.claimed_bytes),
        }
    }

    /// Makes this a transaction of several commands, with any number of changes, which can all be rolled back.
    pub fn of_several(mut self) -> Self {
        self.undo.get_or_insert_default();
        self
    }

    /// Returns whether the transaction can make several changes and roll them back.
    pub fn is_of_several(&self) -> bool {
        self.undo.is_some()
    }

    /// Begins the next of several commands. Those after it may add `later_bytes` to the record.
    pub fn begin_command(&mut self, touch: bool, later_bytes: usize) {
        debug_assert!(self.undo.is_some());
        self.moment.touch = touch;
        self.later_bytes = later_bytes;
        self.lookups = (0, 0);
        self.counts_lookups = false;
    }

    /// Returns whether its one partition reports its changes to nobody: no subscriber, tracking client or Redis replica.
    #[inline]
    pub fn is_unobserved(&self) -> bool {
        self.wanted.is_nothing() && matches!(&self.guards[..], [only] if !only.is_tapped())
    }

    /// Begins another command on a single key. The changes so far are complete, and share their record with its change.
    #[inline]
    pub fn begin_in_write_group(&mut self) {
        debug_assert!(self.undo.is_none() && self.large_value.is_none());
        self.settled_bytes = self.payload.len();
        self.lookups = (0, 0);
        self.counts_lookups = false;
    }

    /// Returns whether the current command may make a change: its first, or one that can be rolled back with the others.
    fn may_change(&self) -> bool {
        self.undo.is_some() || self.payload.len() == self.settled_bytes
    }

    /// Tests the locked partitions, without a loop for the usual single one.
    #[inline(always)]
    fn any_partition(&self, test: impl Fn(&PartitionGuard<'a>) -> bool) -> bool {
        match &self.guards[..] {
            [only] => test(only),
            all => all.iter().any(test),
        }
    }

    /// Returns the index of a partition's guard, or where that would be inserted.
    fn index_of(&self, id: PartitionId) -> Result<usize, usize> {
        // The index is the partition's number less the unlocked ones before it, so many locks leave little to search.
        let unlocked = usize::from(self.engine.store.layout().count()) - self.guards.len();
        let first = id.index().saturating_sub(unlocked);
        let candidates = &self.guards[first..self.guards.len().min(id.index() + 1)];
        let found = candidates.binary_search_by_key(&id, |guard| guard.id());
        found.map(|at| first + at).map_err(|at| first + at)
    }

    /// Returns whether a key is locked.
    pub fn covers(&self, key: &[u8]) -> bool {
        let id = self.engine.store.partition_of(key);
        let found = self.index_of(id);
        found.is_ok_and(|index| !self.guards[index].lacks(key))
    }

    /// Returns whether every partition is locked as a whole.
    pub fn covers_everything(&self) -> bool {
        !self.is_narrow && self.guards.len() == usize::from(self.engine.store.layout().count())
    }

    /// Returns the time that all commands see, in Unix milliseconds.
    pub fn now_ms(&self) -> u64 {
        self.moment.now_ms
    }

    /// Returns the moment that all commands see.
    pub fn moment(&self) -> &Moment {
        &self.moment
    }

    /// Returns the number of databases.
    pub fn databases(&self) -> u32 {
        self.engine.store.databases()
    }

    #[inline]
    fn guard(&self, key: &[u8]) -> usize {
        debug_assert!(
            self.is_tentative || self.covers(key),
            "a key that is not locked"
        );
        if self.guards.len() == 1 {
            return 0;
        }
        self.search_guard(key)
    }

    #[inline(never)]
    fn search_guard(&self, key: &[u8]) -> usize {
        let id = self.engine.store.partition_of(key);
        let found = self.index_of(id);
        found.unwrap_or(0)
    }

    /// Returns whether a database is kept like the one for which the transaction was begun, so that it can be used, too.
    pub fn has_database(&self, database: DatabaseId) -> bool {
        let mut guards = self.guards.iter();
        !self.engine.store.has_eventual_databases()
            || guards.all(|guard| guard.mode_of(database) == guard.mode())
    }

    /// Returns whether a database takes writes. An eventually consistent one does not while it is closed for a switch of modes.
    pub fn takes_writes(&self, database: DatabaseId) -> bool {
        let mut guards = self.guards.iter();
        !self.engine.store.has_eventual_databases()
            || guards.all(|guard| {
                guard.mode() == ConsistencyMode::Linearizable || !guard.closed().contains(database)
            })
    }

    /// Returns whether this node may change the locked partitions. In a linearizable database, only the leader may. In an
    /// eventually consistent one, no node may while it is closed for a switch of modes.
    #[inline(always)]
    pub fn is_led(&self) -> bool {
        coterie_base::test_hooks::inject_bug!(FollowerWrites, return true);
        !self.any_partition(|guard| !guard.is_led())
            && (!self.is_eventually_consistent() || self.takes_writes(self.moment.database))
    }

    /// Returns the end of the last change of the locked partitions, if this node leads them: what a reply may be based on.
    pub fn last_change(&self) -> Option<LogOffset> {
        let replicas = self.guards.iter().filter_map(|guard| guard.replica());
        replicas.map(|replica| replica.position().end).max()
    }

    /// The same for one key, as far as [that is tracked](Engine::track_written_keys).
    pub fn last_change_of(&self, key: &[u8]) -> Option<LogOffset> {
        self.guards[self.guard(key)].last_change_of(key)
    }

    /// Returns whether the locked partitions are those of a cluster.
    pub fn is_clustered(&self) -> bool {
        self.is_eventually_consistent()
            || self
                .guards
                .iter()
                .any(|guard| guard.is_linearizable_replica())
    }

    /// Returns whether the changes are eventually consistent. A deletion must then be recorded even if the key is missing here.
    pub fn is_eventually_consistent(&self) -> bool {
        self.incarnation.is_some()
    }

    /// Returns the incarnation that makes the changes, which is part of the positions of new list elements; 0 on a single
    /// node.
    pub fn incarnation(&self) -> Incarnation {
        self.incarnation.unwrap_or_default()
    }

    /// Returns all locked partitions (`FLUSHALL`, eviction).
    pub fn partitions(&self) -> impl Iterator<Item = &PartitionGuard<'a>> {
        self.guards.iter()
    }

    /// The same in ascending order, for work that changes no key, such as taking the marks of an index.
    pub fn partitions_mut(&mut self) -> &mut [PartitionGuard<'a>] {
        &mut self.guards
    }
}

/// Shows in each partition the subpartition with the moment's database, which is only certain once they are locked. Returns the
/// incarnation for eventually consistent changes, and the moment as the partitions see it.
#[inline(always)]
fn adapt(
    engine: &Engine,
    guards: &mut [PartitionGuard<'_>],
    mut moment: Moment,
) -> (Option<Incarnation>, Moment) {
    let mut incarnation = None;
    if engine.store.has_eventual_databases() {
        for guard in &mut *guards {
            guard.show(guard.mode_of(moment.database));
            if guard.mode() == ConsistencyMode::Eventual {
                // There is no incarnation as long as the node has not entered its cluster again.
                incarnation = Some(engine.store.incarnation().unwrap_or_default());
            }
        }
    }
    moment.now_ms = engine.held(moment.now_ms);
    let now_ms = moment.now_ms;
    for guard in guards
        .iter_mut()
        .filter(|guard| !guard.is_eventually_consistent())
    {
        moment.now_ms = moment.now_ms.max(engine.time_in(guard, now_ms));
    }
    engine.note_time(moment.now_ms);
    (incarnation, moment)
}

/// Locks partitions in ascending order, each once.
#[inline(never)]
fn lock_all<'a>(
    store: &'a Store,
    ids: &mut dyn Iterator<Item = PartitionId>,
) -> SmallVec<PartitionGuard<'a>, 1> {
    let mut ids: SmallVec<PartitionId, 16> = ids.collect();
    ids.sort_unstable();
    ids.dedup();
    ids.into_iter().map(|id| store.lock(id)).collect()
}

impl View for Transaction<'_> {
    fn look(&self, id: PartitionId, _: DatabaseId, visit: &mut dyn FnMut(&Partition)) {
        self.look_at_all(id, visit);
    }

    fn look_at_all(&self, id: PartitionId, visit: &mut dyn FnMut(&Partition)) {
        let found = self.index_of(id);
        debug_assert!(found.is_ok(), "an unlocked partition");
        if let Ok(index) = found {
            visit(&self.guards[index]);
        }
    }
}
