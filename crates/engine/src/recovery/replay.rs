//! Replays the records of the log over the partitions that one thread loads.

use coterie_consensus::{Position, ReplicaState, State};
use coterie_disk::wal::{LogOffset, Record};
use coterie_protocol::{DatabaseId, Epoch, Incarnation, PartitionId, Stamp, Version};
use coterie_store::effect::{EXPIRY, Effect, Stamped, Timing};
use coterie_store::linearizable::replies::Source;
use coterie_store::{AccessClock, ConsistencyMode, PartitionGuard, Store};

use super::followed::Versions;
use super::unsettled::Unsettled;
use super::{RecoveryError, check_layout};
use crate::MANY;
use crate::eventual::Marks;
use crate::linearizable::snapshot_transfer::replace_part;
use crate::records::modes::replay_modes;
use crate::records::payloads::decode_changes;
use crate::records::sections::{self, Section};
use crate::records::{CHANGED_OVER, LAYOUT, PRIOR_VOTES, Payload, Problem, Shipped};

/// The part of the log that a format before 9 has written. There, a single server did not state the time of a change whose
/// version was ahead of its clock. Those changes are at least not later than the upgrade.
#[derive(Clone, Copy)]
pub(crate) struct Untimed {
    pub end: LogOffset,
    /// When the format was raised, in Unix milliseconds.
    pub left_ms: u64,
}

pub(crate) struct Loader<'a> {
    pub store: &'a Store,
    marks: &'a Marks,
    /// Whether this thread records up to where other nodes' records were received.
    notes: bool,
    /// By partition; `None` for those of other threads.
    pub partitions: Vec<Option<Loading<'a>>>,
    pub access: AccessClock,
    pub untimed: Option<Untimed>,
}

pub(crate) struct Loading<'a> {
    pub partition: PartitionGuard<'a>,
    /// Version at which the checkpoint's walk of the partition began.
    pub start: Version,
    /// Where the replay ends, if the partition goes back to its old copy.
    pub old_copy_end: Option<LogOffset>,
    /// Whether all records are known to be new, whatever the versions of the entries say.
    pub skips_nothing: bool,
    /// `None` for a backup, which answers no retries.
    pub unsettled: Option<&'a Unsettled<'a>>,
}

impl<'a> Loader<'a> {
    pub fn new(
        (store, access): (&'a Store, AccessClock),
        marks: &'a Marks,
        turn: usize,
        threads: usize,
    ) -> Self {
        let mine = |id: PartitionId| id.index() % threads == turn;
        let partitions = store
            .ids()
            .map(|id| mine(id).then(|| Loading::new(store, id)))
            .collect();
        Loader {
            store,
            marks,
            notes: turn == 0,
            partitions,
            access,
            untimed: None,
        }
    }

    pub fn replay(&mut self, record: &Record<'_>) -> Result<(), RecoveryError> {
        match record.kind {
            LAYOUT => return check_layout(self.store.layout(), record.payload),
            PRIOR_VOTES => return Ok(()),
            _ => {}
        }
        let replayed = sections::of(record).try_for_each(|section| {
            let section = section?;
            match self.loading(section.partition) {
                Some(loading) if loading.is_after_old_copy(&section) => loading.pass_over(&section),
                _ => self.replay_section(&section),
            }
        });
        replayed.map_err(|problem| RecoveryError::Record {
            offset: record.offset,
            problem,
        })
    }

    fn replay_section(&mut self, record: &Section<'_>) -> Result<(), Problem> {
        let (stamped, incarnation, effects) = match record.decoded()? {
            Payload::Effects(effects) => {
                self.note_change(record, record.end);
                (false, Incarnation::default(), effects)
            }
            Payload::Followed(
                Shipped {
                    origin,
                    end,
                    effects,
                },
                leader,
            ) => {
                if self.notes {
                    self.marks.raise(ConsistencyMode::Linearizable, origin, end);
                }
                self.note_change(record, end);
                if let Some(leader) = leader {
                    return self.replay_ahead(record, leader, effects);
                }
                (false, Incarnation::default(), effects)
            }
            Payload::Coordinated(incarnation, effects) => (true, incarnation, effects),
            Payload::Received(Shipped {
                origin,
                end,
                effects,
            }) => {
                if self.notes {
                    self.marks.raise(ConsistencyMode::Eventual, origin, end);
                }
                (true, origin, effects)
            }
            payload => {
                let access = self.access;
                let loading = self.loading(record.partition);
                let replayed = loading.map(|it| it.replay_state(record, payload, &access));
                return replayed.transpose().map(drop);
            }
        };
        if record.partition != MANY && self.loading(record.partition).is_none() {
            return Ok(());
        }
        let stamp = Stamp::new(record.version, incarnation);
        let mode = if stamped {
            ConsistencyMode::Eventual
        } else {
            ConsistencyMode::Linearizable
        };
        let untimed = self.untimed.filter(|it| record.end <= it.end);
        let begin = |loading: &mut Loading<'_>| {
            if !stamped {
                loading.begin_own_change(record.version, effects, untimed);
            }
        };
        // A change may have nothing but its time.
        self.loading(record.partition).into_iter().for_each(begin);
        for effect in Stamped::new(record.database, stamp, effects).of(mode) {
            let (database, effect, stamp) = effect?;
            let change = (database, &effect, stamp, stamped);
            let access = self.access;
            if let Some(key) = effect.key() {
                if let Some(loading) = self.loading(self.store.partition_of(key)) {
                    if record.partition == MANY {
                        begin(loading);
                    }
                    loading.replay(change, key, record.version, &access);
                }
            } else if record.partition != MANY {
                if let Some(loading) = self.loading(record.partition) {
                    loading.replay_everywhere(change, &access);
                }
            } else {
                for loading in self.partitions.iter_mut().flatten() {
                    begin(loading);
                    loading.replay_everywhere(change, &access);
                }
            }
        }
        Ok(())
    }

    /// Notes how far the history of a linearizable partition goes.
    fn note_change(&mut self, record: &Section<'_>, end: LogOffset) {
        if record.partition != MANY
            && let Some(loading) = self.loading(record.partition)
            && record.version > loading.start
            && loading.is_linearizable_replica()
        {
            loading
                .partition
                .change_replica(|replica| replica.replayed(end));
            loading.partition.clock().observe(record.version);
        }
    }

    /// Returns a partition if this thread loads it.
    pub fn loading(&mut self, id: PartitionId) -> Option<&mut Loading<'a>> {
        self.partitions.get_mut(id.index())?.as_mut()
    }
}

/// An effect of a record: its database, its stamp, and whether it is to be merged rather than applied.
pub(crate) type Change<'e, 'p> = (DatabaseId, &'e Effect<'p>, Stamp, bool);

impl<'a> Loading<'a> {
    pub fn new(store: &'a Store, id: PartitionId) -> Self {
        Loading {
            partition: store.lock(id),
            start: Version::ZERO,
            old_copy_end: None,
            skips_nothing: false,
            unsettled: None,
        }
    }

    /// Goes to the time of a change whose version is that of its leader.
    fn begin_own_change(&mut self, version: Version, effects: &[u8], untimed: Option<Untimed>) {
        let timing = match untimed.filter(|_| !self.is_linearizable_replica()) {
            Some(untimed) => Timing::of_change(version, version.millis().min(untimed.left_ms)),
            None => Timing::of(effects),
        };
        self.begin_change(
            Versions {
                own: version,
                leader: version,
            },
            timing,
        );
    }

    /// Goes to the time of a change, unless the checkpoint has it.
    pub(crate) fn begin_change(&mut self, Versions { own, leader }: Versions, timing: Timing) {
        self.partition.show(ConsistencyMode::Linearizable);
        if own > self.start {
            self.partition.begin_change(own, leader, timing);
            // A change without effects counts too.
            self.partition.clock().observe(own);
            drop(self.partition.take_garbage());
        }
    }

    /// Returns whether the partition was one of a cluster with leaders by then. Shows its linearizable subpartition.
    pub fn is_linearizable_replica(&mut self) -> bool {
        self.partition.show(ConsistencyMode::Linearizable);
        self.partition.is_linearizable_replica()
    }

    /// Replays that the partition was emptied, or only its eventually consistent databases because it was moving here since an
    /// epoch.
    fn forget(&mut self, record: &Section<'_>, since: Option<Epoch>) {
        let is_in_checkpoint = self.is_linearizable_replica() && record.version <= self.start;
        if since.is_none() && !is_in_checkpoint {
            self.partition.empty();
            drop(self.partition.take_garbage());
            return;
        }
        if since.is_some() {
            self.partition.assume_eventual_if_unrecorded();
        }
        // All that was merged since is in the log, too.
        self.partition.show(ConsistencyMode::Eventual);
        if let Some(since) = since {
            self.partition.set_joined(since);
        }
        self.partition.clear_all();
        drop(self.partition.take_garbage());
    }

    /// Ends the blocks of a walk that began at this version.
    pub fn restored(&mut self, start: Version) {
        self.start = start;
        for mode in self.partition.consistency_modes() {
            self.partition.show(mode);
            self.partition.hold_tombstones(false);
            self.partition.clock().observe(self.start);
        }
        self.partition.show(ConsistencyMode::Linearizable);
    }

    /// Replays what the log has of a partition besides its changes.
    fn replay_state(
        &mut self,
        record: &Section<'_>,
        payload: Payload<'_>,
        access: &AccessClock,
    ) -> Result<(), Problem> {
        match payload {
            Payload::MovedAway => self.forget(record, None),
            Payload::MovingHere(since) => self.forget(record, Some(since)),
            _ if record.version <= self.start => {}
            _ => {
                self.partition.show(ConsistencyMode::Linearizable);
                self.replay_linearizable(record, payload, access)?;
                self.partition.clock().observe(record.version);
            }
        }
        Ok(())
    }

    /// Replays a record of a linearizable partition that the checkpoint lacks.
    fn replay_linearizable(
        &mut self,
        record: &Section<'_>,
        payload: Payload<'_>,
        access: &AccessClock,
    ) -> Result<(), Problem> {
        match payload {
            Payload::Modes(modes) | Payload::ChangedOver(modes) => {
                replay_modes(&mut self.partition, modes);
                if record.kind == CHANGED_OVER {
                    self.partition
                        .change_replica(|replica| replica.replayed(record.end));
                }
                drop(self.partition.take_garbage());
            }
            Payload::Start(start) => {
                let position = Position::new(start.term, record.end);
                let replica = ReplicaState::restored(start.term, position, State::InSync, false);
                self.partition.change_replica(|own| *own = replica);
            }
            Payload::Replayed(change) => {
                self.replay_history(record, &change, access)?;
                (self.partition).replayed(change.position, (change.version, change.payload()));
            }
            Payload::Rewound(change) => {
                self.replay_history(record, &change, access)?;
                (self.partition).rewound(change.position, change.payload(), record.end);
            }
            Payload::Alone => {
                self.partition.go_alone();
                drop(self.partition.take_garbage());
            }
            Payload::Joined(replica, changes) => {
                for change in decode_changes(changes).ok_or(Problem::Block)? {
                    // A change states its time if the leader's version has another one.
                    let versions = Versions {
                        own: change.version,
                        leader: change.version,
                    };
                    self.replay_followed(
                        versions,
                        (change.database, &change.effects),
                        |_| true,
                        access,
                    )?;
                }
                self.partition.change_replica(|own| *own = replica);
            }
            Payload::Replica(replica) => {
                self.partition.change_replica(|own| *own = replica);
                self.partition.index_logged_state();
            }
            Payload::SnapshotChunk(part) => {
                replace_part(&mut self.partition, part, access)?;
                drop(self.partition.take_garbage());
            }
            Payload::Effects(_)
            | Payload::Coordinated(..)
            | Payload::Received(_)
            | Payload::Followed(..)
            | Payload::MovedAway
            | Payload::MovingHere(_) => unreachable!("replayed by the callers"),
        }
        Ok(())
    }

    /// Applies a change to a key, unless the checkpoint has it already. `own` is the version of its record here.
    pub fn replay(
        &mut self,
        change: Change<'_, '_>,
        key: &[u8],
        own: Version,
        access: &AccessClock,
    ) {
        let (
            database,
            _,
            Stamp {
                version,
                incarnation,
            },
            stamped,
        ) = change;
        if incarnation == EXPIRY {
            return self.replay_expiry(change, key, own);
        }
        if stamped {
            return self.merge(change, access);
        }
        if version <= self.start {
            return;
        }
        self.partition.show(ConsistencyMode::Linearizable);
        if Source::of(change.1).is_some() && !self.unsettled.is_some_and(|it| it.contains(own)) {
            return;
        }
        let present = self.partition.version_of(database, key);
        // Which requests were executed is no part of the key.
        let is_request = matches!(change.1, Effect::Operation { .. });
        if is_request || self.skips_nothing || present.is_none_or(|present| present < version) {
            self.apply(change, access);
        }
    }

    pub(crate) fn replay_everywhere(&mut self, change: Change<'_, '_>, access: &AccessClock) {
        if change.3 {
            return self.merge(change, access);
        }
        if change.2.version > self.start {
            // A `Clear` may also remove newer entries of the checkpoint. These are in the log, and are replayed after
            // it.
            self.apply(change, access);
        }
    }

    fn apply(&mut self, (database, effect, stamp, _): Change<'_, '_>, access: &AccessClock) {
        self.partition.assume_linearizable_if_unrecorded();
        self.partition
            .apply(database, effect, stamp.version, access);
        // Large values that are replaced during replay are freed here, since no client waits.
        drop(self.partition.take_garbage());
    }

    /// Merges a change. Merging is idempotent, so nothing has to be skipped.
    fn merge(&mut self, (database, effect, stamp, _): Change<'_, '_>, access: &AccessClock) {
        self.partition.assume_eventual_if_unrecorded();
        self.partition.show(ConsistencyMode::Eventual);
        self.partition.merge(database, effect, stamp, access);
        drop(self.partition.take_garbage());
    }
}
