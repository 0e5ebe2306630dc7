//! Lets a replica acknowledge a leader's changes as soon as they are logged, while a long one is still being applied.
//!
//! A thread holds the partition's lock from before the long change is logged until it has applied all that came behind
//! it: the *backlog*. So whoever gets the lock finds everything that is in the log, and nothing else changes the replica.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};

use bytes::Bytes;
use coterie_base::lock::{Mutex, MutexGuard, place};
use coterie_base::supervision::vital_thread;
use coterie_base::test_hooks::{has_threads, watch};
use coterie_base::working_memory::{Consumer, Reservation};
use coterie_consensus::ReplicaState;
use coterie_disk::wal::LogOffset;
use coterie_protocol::{PartitionId, Version};
use coterie_store::PartitionGuard;
use coterie_store::effect::{Effects, MalformedEffect};

use crate::Engine;
use crate::linearizable::followed::{Change, Checked, Logged};
use crate::tiering::preloading::edits;
use crate::transaction::long_commands::{Needs, Running};
use crate::transaction::precopy::LONG_CHANGE_BYTES;

/// A change with more effects than this is a long one.
pub(crate) const EFFECTS_MAX: u64 = 16 * 1024;
/// Memory of the changes that may wait in one backlog, in bytes.
const WAITING_BYTES_MAX: usize = 32 << 20;
/// Number of backlogs from which another long change waits.
const BACKLOGS_MAX: usize = 4;

/// The work would hold up its thread, and has to go to another one. Nothing was done.
pub struct TakesLong;

/// The backlogs of all partitions.
#[derive(Default)]
pub(crate) struct Backlogs {
    all: Mutex<BTreeMap<PartitionId, Backlog>, { place::TABLE }>,
    /// Spares the lock. One who misses a backlog waits for the partition's lock, which is only slower.
    is_any: AtomicBool,
}

struct Backlog {
    /// The replica's state and version as they will be when the backlog is applied.
    replica: ReplicaState,
    version: Version,
    waiting: VecDeque<(Change, Box<[u8]>)>,
    /// The memory of those; `None` if none may wait.
    reserved: Option<Reservation>,
    /// Closed at its end.
    end: watch::Sender<()>,
}

impl Backlog {
    fn of(guard: &PartitionGuard<'_>, reserved: Option<Reservation>) -> Backlog {
        Backlog {
            replica: guard.replica().cloned().unwrap_or_default(),
            version: guard.version(),
            waiting: VecDeque::new(),
            reserved,
            end: watch::Sender::new(()),
        }
    }

    /// Returns whether a change has room to wait.
    fn reserve(&mut self, effects: &[u8]) -> bool {
        let bytes = waiting_bytes(effects);
        (self.reserved.as_mut())
            .is_some_and(|it| it.bytes() + bytes <= WAITING_BYTES_MAX && it.try_grow(bytes).is_ok())
    }

    fn release(&mut self, effects: &[u8]) {
        if let Some(reserved) = &mut self.reserved {
            reserved.resize(reserved.bytes() - waiting_bytes(effects));
        }
    }

    /// Returns the version that a change is going to have here; `None` if the replica does not accept it.
    fn take(&mut self, change: &Change, checked: Checked) -> Option<Version> {
        if !self.replica.take(change.from, change.end) {
            return None;
        }
        let first = change.version.max(self.version.successor());
        let others = (checked.effects + checked.skipped).saturating_sub(1);
        self.version = Version::from_bits(match checked.is_expiry {
            true => first.to_bits() - 1,
            false => first.to_bits().saturating_add(others),
        });
        Some(first)
    }
}

fn waiting_bytes(effects: &[u8]) -> usize {
    size_of::<(Change, Box<[u8]>)>() + effects.len()
}

impl Backlogs {
    #[inline]
    fn is_any(&self) -> bool {
        self.is_any.load(Ordering::Relaxed)
    }

    /// Returns the state that a replica will have after its backlog; `None` if it has no backlog.
    pub fn replica_of(&self, partition: PartitionId) -> Option<ReplicaState> {
        let all = self.is_any().then(|| self.all.lock())?;
        all.get(&partition).map(|backlog| backlog.replica.clone())
    }

    fn begin(&self, partition: PartitionId, backlog: Backlog) {
        let mut all = self.all.lock();
        all.insert(partition, backlog);
        self.is_any.store(true, Ordering::Relaxed);
    }

    /// Takes the next change from a backlog, or ends that if there is none.
    fn next(&self, guard: &PartitionGuard<'_>) -> Option<(Change, Box<[u8]>)> {
        let mut all = self.all.lock();
        let backlog = all.get_mut(&guard.id())?;
        if let Some(next) = backlog.waiting.pop_front() {
            backlog.release(&next.1);
            return Some(next);
        }
        // Otherwise a recovery would take the wrong records for part of a checkpoint.
        debug_assert_eq!(guard.version(), backlog.version);
        debug_assert_eq!(guard.replica(), Some(&backlog.replica));
        self.end(all, guard.id());
        None
    }

    fn end(&self, mut all: MutexGuard<'_, BTreeMap<PartitionId, Backlog>>, partition: PartitionId) {
        all.remove(&partition);
        self.is_any.store(!all.is_empty(), Ordering::Relaxed);
    }

    /// Waits for the end of the backlog that `choose` picks, until it picks none.
    async fn wait(&self, choose: impl Fn(&BTreeMap<PartitionId, Backlog>) -> Option<&Backlog>) {
        let end = || choose(&self.all.lock()).map(|backlog| backlog.end.subscribe());
        while self.is_any()
            && let Some(mut end) = end()
        {
            let _ = end.changed().await;
        }
    }
}

/// An empty backlog, until this is dropped.
pub(crate) struct HeldForLong<'e> {
    backlogs: &'e Backlogs,
    partition: PartitionId,
    _running: Running,
}

impl Drop for HeldForLong<'_> {
    fn drop(&mut self) {
        self.backlogs.end(self.backlogs.all.lock(), self.partition);
    }
}

impl Engine {
    /// Keeps others from blocking at the lock of a replica, while the stream of its leader waits.
    pub(crate) fn hold_for_long(&self, guard: &PartitionGuard<'_>) -> HeldForLong<'_> {
        // Nobody would apply a change, so there is no room for one.
        let (backlog, partition) = (Backlog::of(guard, None), guard.id());
        self.backlogs.begin(partition, backlog);
        HeldForLong {
            backlogs: &self.backlogs,
            partition,
            _running: self
                .long_commands
                .begin_locked(Needs::Some(vec![partition])),
        }
    }

    /// Like [`Engine::follow`] for a replica that is not receiving a snapshot, unless that would hold up the thread. Then the
    /// change waits for [`Engine::room_for_backlog`], and goes to [`Engine::follow_long`].
    #[inline]
    pub fn follow_short(&self, change: Change, effects: &[u8]) -> Result<Logged, TakesLong> {
        if effects.len() > LONG_CHANGE_BYTES && has_threads() {
            return Err(TakesLong);
        }
        let checked = match self.check_effects(change.partition, change.database, effects) {
            Ok(checked) => checked,
            Err(malformed) => return Ok(Err(malformed)),
        };
        if self.long_commands.is_any() {
            if let Some(added) = self.add_to_backlog(change, effects, checked) {
                return added.map(Ok);
            }
            if self.long_commands.holds(change.partition) {
                return Err(TakesLong);
            }
        }
        let guard = self.store.lock(change.partition);
        // To a replica that waits for a snapshot, each edit of a large string would look like long padding, and take a thread.
        if guard
            .replica()
            .is_some_and(|it| !it.would_take(change.from, change.end))
        {
            return Ok(Ok(None));
        }
        let has_long_effect = || {
            let mut effects = Effects::new(change.database, effects).flatten();
            effects.any(|(database, effect)| guard.takes_long(database, &effect))
        };
        let is_long = checked.steps > EFFECTS_MAX || checked.may_take_long && has_long_effect();
        let pinned = (!is_long)
            .then(|| self.pin_for(&guard, change.database, effects))
            .flatten();
        if pinned.is_none() && has_threads() {
            return Err(TakesLong);
        }
        Ok(Ok(self.follow_checked(guard, change, effects, None)))
    }

    /// Logs a change and leaves it to the partition's backlog; `None` if there is none.
    #[cold]
    fn add_to_backlog(
        &self,
        change: Change,
        effects: &[u8],
        checked: Checked,
    ) -> Option<Result<Option<LogOffset>, TakesLong>> {
        let mut all = self.backlogs.all.lock();
        let backlog = all.get_mut(&change.partition)?;
        // Each edit may bring a value into memory, and none can be spilled while the backlog has the lock.
        let may_load =
            self.store.may_have_stubs() && edits(change.database, effects).next().is_some();
        if may_load || !backlog.reserve(effects) {
            return Some(Err(TakesLong));
        }
        let Some(version) = backlog.take(&change, checked) else {
            backlog.release(effects);
            return Some(Ok(None));
        };
        let own = self.log_followed(&change, version, effects);
        backlog.waiting.push_back((change, effects.into()));
        drop(all);
        self.notify_remote_changes([(change.database, effects)]);
        Some(Ok(Some(own)))
    }

    /// Returns whether any partition has a backlog.
    pub fn has_any_backlog(&self) -> bool {
        self.backlogs.is_any()
    }

    /// Returns whether a partition has a backlog.
    pub fn has_backlog(&self, partition: PartitionId) -> bool {
        self.backlogs.replica_of(partition).is_some()
    }

    /// Waits until a partition has no backlog.
    pub async fn backlog_applied(&self, partition: PartitionId) {
        self.backlogs.wait(|all| all.get(&partition)).await;
    }

    /// Waits until a partition has no backlog, and not too many others have one.
    pub async fn room_for_backlog(&self, partition: PartitionId) {
        let is_full = |all: &BTreeMap<_, _>| all.len() >= BACKLOGS_MAX;
        (self.backlogs)
            .wait(|all| (all.get(&partition)).or(all.values().next().filter(|_| is_full(all))))
            .await;
    }

    /// Like [`Engine::follow`] for a replica that is not receiving a snapshot. Blocks until the change is logged, and leaves it
    /// to a new backlog.
    pub fn follow_long(
        self: &Arc<Self>,
        change: Change,
        effects: &Bytes,
    ) -> Result<Option<LogOffset>, MalformedEffect> {
        let checked = self.check_effects(change.partition, change.database, effects)?;
        let (engine, first, (log, logged)) = (self.clone(), effects.clone(), mpsc::channel());
        // After a panic, only a recovery could apply what was acknowledged.
        let thread = vital_thread("backlog", move || {
            engine.run_backlog(change, (first, checked), &log);
        });
        if let Err(error) = thread {
            tracing::warn!(%error, "can't start a thread to apply a large change; its leader has to wait");
            let guard = self.store.lock(change.partition);
            return Ok(self.follow_checked(guard, change, effects, None));
        }
        let own = logged.recv().ok();
        if own.is_some() {
            // A client that reads the keys again waits for the lock.
            self.notify_remote_changes([(change.database, &effects[..])]);
        }
        Ok(own)
    }

    /// Logs a change and sends the end of its record, unless the replica does not accept it. Then applies it, and its backlog.
    fn run_backlog(
        &self,
        change: Change,
        (effects, checked): (Bytes, Checked),
        log: &mpsc::Sender<LogOffset>,
    ) {
        let mut guard = self.store.lock(change.partition);
        let running = (self.long_commands).begin_locked(Needs::Some(vec![change.partition]));
        let [mut first, waiting] =
            [Consumer::Replication; 2].map(|it| self.working_memory.reservation(it));
        first.resize(effects.len());
        let mut backlog = Backlog::of(&guard, Some(waiting));
        let Some(version) = backlog.take(&change, checked) else {
            return;
        };
        self.backlogs.begin(change.partition, backlog);
        let _ = log.send(self.log_followed(&change, version, &effects));
        coterie_disk::wal::priority::give_way();
        self.apply_logged(&mut guard, &change, &effects);
        drop((effects, first));
        while let Some((change, effects)) = self.backlogs.next(&guard) {
            self.apply_logged(&mut guard, &change, &effects);
        }
        self.free(guard);
        drop(running);
        self.notify_expired();
    }

    fn apply_logged(&self, guard: &mut PartitionGuard<'_>, change: &Change, effects: &[u8]) {
        let _loaded = self.load_for(guard, change.database, effects);
        let applied = self.apply_next(guard, change, effects);
        assert!(
            applied.is_some(),
            "a replica accepts what its backlog has accepted"
        );
        self.waited_keys.changed(change.database, effects);
    }
}
