//! Replicas of linearizable partitions: see `coterie-consensus`. Their state is that of a single node, so each replica comes to
//! the same one by applying the same changes.
//!
//! Expiry is not a change: the partition's time says which keys are gone (`time.rs`). Only the leader lets it pass.

use coterie_consensus::{Position, ReplicaState, Standing, State, Term};
use coterie_disk::wal::LogOffset;
use coterie_protocol::{DatabaseId, Version};

use super::{Partition, Time, discard};
use crate::containers::table::position;
use crate::effect::{Effect, Effects, OperationId};
use crate::linearizable::divergence::Progress;
use crate::linearizable::intents::{Intent, Intents};
use crate::linearizable::last_writes::LastWrites;
use crate::linearizable::log_index::{Anchor, LogIndex};
use crate::linearizable::operations::{Known, Operations};
use crate::linearizable::past::{Past, PastChange};
use crate::linearizable::replies::{Dictionary, Selection, Source};
use crate::value::cold::Wait;
use crate::value::entry::Entry;
use crate::{Departure, ExpiryDetail};

/// State of a linearizable replica besides its keys.
#[derive(Default)]
pub(crate) struct Linearizable {
    replica: ReplicaState,
    /// Requests that were executed for other nodes lately.
    operations: Operations,
    past: Past,
    last_writes: Option<Box<LastWrites>>,
    index: LogIndex,
    /// Only while the replica is being resynchronized, and until a full resynchronization changes it.
    progress: Option<Box<Progress>>,
    /// Whether this is one of two parts, of which the other has all of the above and makes the changes.
    is_read_only: bool,
}

impl Linearizable {
    /// Returns the last writes, with the kept changes up to a position if they lack those.
    fn last_writes_until(&mut self, position: Position, partitions: usize) -> &mut LastWrites {
        let new = || Box::new(LastWrites::new(partitions));
        let writes = self.last_writes.get_or_insert_with(new);
        if writes.position() != position {
            let mut before = self.past.start();
            for change in self.past.between(before, position) {
                writes.note(before, change.end, &change.effects);
                before.end = change.end;
            }
        }
        writes
    }

    /// Returns what a part needs that is only read.
    pub fn read_only(&self) -> Linearizable {
        Linearizable {
            replica: self.replica.clone(),
            is_read_only: true,
            ..Linearizable::default()
        }
    }

    /// Begins or ends the progress after a change of a replica that is, or was, being resynchronized.
    #[cold]
    fn review_progress(&mut self, before: Standing, time_ms: u64) {
        let now = self.replica.standing();
        if before.snapshot_transfer.is_none() {
            let is_shared = before.is_complete() && before.position.term > Term::ZERO;
            self.progress = is_shared.then(|| Box::new(Progress::at(before.position, time_ms)));
        } else if now.snapshot_transfer.is_none() || now.position != before.position {
            self.progress = None;
        } else if let Some(progress) = &mut self.progress {
            progress.time_ms = progress.time_ms.max(time_ms);
        }
    }
}

impl Partition {
    /// Returns the replica's consensus state; `None` unless this is a linearizable replica.
    pub fn replica(&self) -> Option<&ReplicaState> {
        self.linearizable
            .as_ref()
            .map(|linearizable| &linearizable.replica)
    }

    /// Changes the replica's consensus state. Makes the partition a linearizable replica if it is not one yet.
    pub fn change_replica<R>(&mut self, change: impl FnOnce(&mut ReplicaState) -> R) -> R {
        let linearizable = self.linearizable.get_or_insert_default();
        assert!(
            !linearizable.is_read_only,
            "only one part of a replica changes"
        );
        let (before, standing) = (
            linearizable.replica.state(),
            linearizable.replica.standing(),
        );
        let result = change(&mut linearizable.replica);
        let after = linearizable.replica.state();
        if after != before {
            linearizable.index.state_changed(after);
        }
        if standing.snapshot_transfer.is_some() || matches!(after, State::SnapshotTransfer(_)) {
            linearizable.review_progress(standing, self.time.reached());
        }
        if after != before && matches!(after, State::SnapshotTransfer(_)) {
            // Requests whose changes were not chosen have not been executed. The leader tells of all others.
            linearizable.operations = Operations::default();
            self.replaced_bytes = 0;
            self.region = Default::default();
            // The same goes for their time.
            self.time = Time::ZERO;
        } else if after == State::OutOfSync
            && standing.snapshot_transfer.is_some()
            && linearizable.replica.position().term == Term::ZERO
        {
            // A recovered cluster keeps what it has of the keys, which is less than a standby's position says.
            self.region = Default::default();
        }
        self.follows = !linearizable.replica.leads();
        if self.follows {
            linearizable.operations.intents.abort_active();
            self.observers.unlogged.all.clear();
        }
        result
    }

    /// Keeps a change that came after this position, for replicas that may lack it. None lacks those up to `everywhere`.
    pub fn keep_change(
        &mut self,
        before: Position,
        change: (LogOffset, Version, DatabaseId),
        effects: &[u8],
        everywhere: LogOffset,
    ) {
        self.time.is_untold = false;
        if let Some(linearizable) = &mut self.linearizable {
            linearizable.past.forget_until(everywhere);
            linearizable.past.push(before, change, effects);
        }
    }

    /// Notes the keys of a change that this replica has made after a position.
    #[inline(never)]
    pub fn note_written_keys(&mut self, before: Position, effects: &[u8], partitions: usize) {
        if let Some(linearizable) = &mut self.linearizable {
            let end = linearizable.replica.position().end;
            (linearizable.last_writes_until(before, partitions)).note(before, end, effects);
        }
    }

    /// Notes the keys of the latest changes, which were made before keys were noted.
    pub fn recall_written_keys(&mut self, partitions: usize) {
        if let Some(linearizable) = self.linearizable.as_mut().filter(|it| it.replica.leads()) {
            let position = linearizable.replica.position();
            linearizable.last_writes_until(position, partitions);
        }
    }

    /// Returns an offset of the leader's log after which a key has not changed; `None` unless this is a linearizable replica.
    pub fn last_change_of(&self, key: &[u8]) -> Option<LogOffset> {
        let linearizable = self.linearizable.as_ref()?;
        let (position, writes) = (
            linearizable.replica.position(),
            linearizable.last_writes.as_ref(),
        );
        Some(writes.map_or(position.end, |it| it.of(key, position)))
    }

    /// Returns the changes since a position, as far as they are kept.
    pub fn changes_since(&self, from: Position) -> Vec<PastChange> {
        let linearizable = self.linearizable.as_ref();
        linearizable.map_or_else(Vec::new, |it| it.past.between(from, it.replica.position()))
    }

    /// Returns the index of its positions in the log; `None` unless it is a linearizable replica that may be changed.
    pub fn log_index(&mut self) -> Option<&mut LogIndex> {
        let linearizable = self.linearizable.as_mut().filter(|it| !it.is_read_only);
        linearizable.map(|it| &mut it.index)
    }

    /// Notes that its next changes are the records after an offset.
    pub fn index_position(&mut self, offset: LogOffset) {
        self.index_position_after(Version::ZERO, offset);
    }

    /// The same for only those records with higher versions than one.
    pub fn index_position_after(&mut self, version: Version, offset: LogOffset) {
        let complete = self
            .replica()
            .filter(|it| it.standing().snapshot_transfer.is_none());
        if let Some((position, index)) = complete
            .map(|it| it.position().intact())
            .zip(self.log_index())
        {
            index.add(Anchor {
                position,
                version,
                offset,
                is_rewind: false,
            });
        }
    }

    /// Notes that the replica's state was logged. During a resynchronization, no reader of the history gets past that record:
    /// a partial one may be starting over as a full one, in the same term and so with the same state.
    pub fn index_logged_state(&mut self) {
        if self
            .replica()
            .is_some_and(|it| it.standing().snapshot_transfer.is_some())
            && let Some(index) = self.log_index()
        {
            index.interrupt();
        }
    }

    /// Notes that it was taken back to a position by some deletions, and that the records after an offset continue from there.
    pub fn rewound(
        &mut self,
        position: Position,
        deletions: (DatabaseId, &[u8]),
        offset: LogOffset,
    ) {
        let time_ms = self.time();
        self.change_progress(|it| it.rewind(position, deletions, time_ms));
        if let Some(index) = self.log_index() {
            index.add(Anchor {
                position,
                version: Version::ZERO,
                offset,
                is_rewind: true,
            });
        }
    }

    /// Notes that it has applied the change of a leader's history that ends at a position.
    pub fn replayed(&mut self, position: Position, change: (Version, (DatabaseId, &[u8]))) {
        self.change_progress(|it| it.advance(position, change));
    }

    /// Drops the progress unless `change` succeeds.
    fn change_progress(&mut self, change: impl FnOnce(&mut Progress) -> Option<()>) {
        if let Some(linearizable) = &mut self.linearizable {
            linearizable.progress.take_if(|it| change(it).is_none());
        }
    }

    /// Returns from where its resynchronization can be resumed.
    pub fn progress(&self) -> Option<&Progress> {
        self.linearizable.as_ref()?.progress.as_deref()
    }

    /// Sets that from a checkpoint, or drops it when the keys are replaced.
    pub fn set_progress(&mut self, progress: Option<Progress>) {
        if let Some(linearizable) = &mut self.linearizable {
            linearizable.progress = progress.map(Box::new);
        }
    }

    /// Makes it the partition of a node that is alone.
    pub(crate) fn end_replica(&mut self) {
        self.linearizable = None;
        self.replaced_bytes = 0;
        self.follows = false;
    }

    /// Returns whether this is a replica of a linearizable partition. That of a standalone node is not.
    pub fn is_linearizable_replica(&self) -> bool {
        self.linearizable.is_some()
    }

    /// Returns whether this is part of a linearizable replica whose other part makes the changes.
    pub fn is_read_only(&self) -> bool {
        self.linearizable.as_ref().is_some_and(|it| it.is_read_only)
    }

    /// Returns whether this replica may change the partition.
    #[inline]
    pub fn is_led(&self) -> bool {
        !self.follows
    }

    /// Returns the version of the next change if that is made now.
    pub fn next_version(&self, now_ms: u64) -> Version {
        Version::new(now_ms, 0).max(self.clock.last().successor())
    }

    /// Returns the version of the next change from another replica, which had this version there. After a snapshot transfer,
    /// this replica may have had later ones.
    pub fn adopt(&mut self, version: Version) -> Version {
        let version = version.max(self.clock.last().successor());
        self.clock.observe(version);
        version
    }

    /// Records the expired keys that a leader's change is about to replace, if expiries are recorded. Active expiry will
    /// never find them, and this replica may have to send their events after a failover.
    #[inline]
    pub fn note_overwritten(&mut self, database: DatabaseId, effects: &[u8], now_ms: u64) {
        if !self.observers.noted.keys || self.due_at >= now_ms {
            return;
        }
        let mut last = None;
        for (database, effect) in Effects::new(database, effects).flatten() {
            if let Some(key) = effect.key()
                && last.replace((database, key)) != Some((database, key))
                && !matches!(effect, Effect::ExpireAt { .. })
                && let Some(entry) = self.entry(database, key)
                && let Some(deadline) = entry.expire_at().filter(|_| entry.is_expired(now_ms))
            {
                let detail = ExpiryDetail::of_key(deadline);
                (self.observers.departed).push((database, key.into(), Departure::Key, detail));
            }
        }
    }

    pub(crate) fn note_operation(
        &mut self,
        database: DatabaseId,
        effect: &Effect<'_>,
        version: Version,
    ) {
        if let Some(source) = Source::of(effect) {
            self.note_source(database, &source, version);
        } else if !self.region.note(effect)
            && let Some(linearizable) = &mut self.linearizable
        {
            linearizable
                .operations
                .note(database, effect, version, &self.large_replies);
            if let Some(id) = Intent::owner_in(effect) {
                self.account_intent(id);
            }
        }
    }

    /// Adds to the dictionary of the next reply. If a string is missing then, so is the reply.
    fn note_source(&mut self, database: DatabaseId, source: &Source<'_>, version: Version) {
        let mut dictionary = match &mut self.linearizable {
            Some(linearizable) if source.index > 0 => {
                std::mem::take(&mut linearizable.operations.dictionary)
            }
            _ => Dictionary::default(),
        };
        if let Some(entry) = self.entry(database, source.key)
            && let Ok(entry) = self.resident(entry, Wait::Required)
            && let Some(selections) = source.decode()
        {
            Selection::read(&selections, &entry, self.time_of(version), |it| {
                dictionary.add(it)
            });
        }
        if let Some(linearizable) = &mut self.linearizable {
            linearizable.operations.dictionary = dictionary;
        }
    }

    /// Returns a reply with references to the sources that were just applied; `None` if it has none of their strings.
    pub fn encode_reply(&self, reply: &[u8]) -> Option<Vec<u8>> {
        self.linearizable
            .as_ref()?
            .operations
            .dictionary
            .encode(reply)
    }

    /// Returns whether a distributed transaction has anything here.
    #[inline(always)]
    pub fn has_intents(&self) -> bool {
        self.linearizable
            .as_ref()
            .is_some_and(|it| !it.operations.intents.all.is_empty())
    }

    /// Returns whether a distributed transaction has locked keys here. A decision that waits to be forgotten has not.
    #[inline(always)]
    pub fn has_key_locks(&self) -> bool {
        self.has_intents() && (self.linearizable.iter()).any(|it| it.operations.intents.has_locks())
    }

    /// Returns what distributed transactions have here; `None` unless this is a linearizable replica.
    pub fn intents_mut(&mut self) -> Option<&mut Intents> {
        Some(&mut self.linearizable.as_mut()?.operations.intents)
    }

    pub(crate) fn intent(&self, id: u64) -> Option<&Intent> {
        self.linearizable.as_ref()?.operations.intents.all.get(&id)
    }

    /// Returns what is known of a request.
    pub fn operation(&self, id: OperationId) -> Known {
        let linearizable = self.linearizable.as_ref();
        linearizable.map_or(Known::Unknown, |linearizable| {
            linearizable.operations.find(id)
        })
    }

    /// Appends the requests that were executed for other nodes lately, as effects.
    pub fn encode_requests(&self, out: &mut Vec<u8>) {
        if let Some(linearizable) = &self.linearizable {
            linearizable.operations.encode_all(out);
        }
        self.region.encode_all(out);
    }

    /// Appends only the requests that were executed after a version.
    pub fn encode_requests_after(&self, version: Version, out: &mut Vec<u8>) {
        if let Some(linearizable) = &self.linearizable {
            linearizable
                .operations
                .encode_since(version.successor(), out);
        }
    }

    /// Returns the place of a key in the order of a snapshot transfer.
    pub fn place_of(&self, database: DatabaseId, key: &[u8]) -> (DatabaseId, u64) {
        (database, position(self.hash(key)))
    }

    /// Visits the entries of a database from a position on, until `visit` returns true. Returns where to go on.
    pub fn scan_entries(
        &self,
        database: DatabaseId,
        from: u64,
        visit: impl FnMut(&Entry) -> bool,
    ) -> Option<u64> {
        self.keyspace(database)?.scan_until(from, visit)
    }

    /// Removes the keys of a database from one position up to another, if there are any.
    pub fn clear_range(&mut self, database: DatabaseId, from: u64, to: Option<u64>) {
        self.break_tap();
        let end = to.unwrap_or(u64::MAX);
        if from < end {
            self.set_progress(None);
        }
        let mut keys = Vec::new();
        if let Some(keyspace) = self.keyspace(database) {
            keyspace.scan_until(from, |entry| {
                let is_past = position(self.hash(entry.key())) >= end;
                if !is_past {
                    keys.push(entry.key().to_vec());
                }
                is_past
            });
        }
        for key in keys {
            let hash = self.hash(&key);
            self.change(database, |keyspace, garbage| {
                if let Some(entry) = keyspace.remove(&key, hash) {
                    discard(garbage, entry);
                }
            });
        }
    }
}
