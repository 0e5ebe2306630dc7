//! Recovers the acknowledged state from a data directory: first the checkpoint, then the log.
//!
//! The checkpoint was taken partition by partition while writes went on. For each partition, it has the version at
//! which its walk began. Everything up to that version is in the checkpoint, so the log is replayed only from there. An
//! effect is skipped if the entry that it would change already has its version or a later one.

mod followed;
pub(super) mod rebuilt;
mod resync;
mod share;
mod values;

use std::path::Path;
use std::sync::Arc;

use coterie_protocol::{Actor, DatabaseId, Epoch, PartitionId, Partitions, Stamp, Version};

use super::checkpoint::{Checkpoints, Manifest, decode_received, decode_retention, layout_payload};
use super::eviction::Pool;
use super::filling::replace_part;
use super::modes::replay_modes;
use super::past::decode_changes;
use super::reclaimer::Reclaimer;
use super::records::{CHANGED_OVER, LAYOUT, Payload, Shipped};
use super::replicated::Marks;
use super::sections::{self, Section};
use super::space::Expected;
use super::tiering::{TierOptions, Tiering};
use super::{Engine, EngineOptions, FORMAT, MANY, Watch};
use crate::clock::Clock;
use crate::order::{PartitionCopy, Position, State};
use crate::store::access::LfuSettings;
use crate::store::effect::{EXPIRY, Effect, MalformedEffect, Stamped};
use crate::store::{AccessClock, Half, PartitionGuard, Store};
use crate::wal::checkpoint::{Checkpoint, CheckpointError};
use crate::wal::{Log, LogOffset, Loss, OpenError, Record, RecordHeader};
use followed::Versions;
use share::Load;

/// Why a data directory can't be opened.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    /// The log can't be opened.
    #[error(transparent)]
    Log(#[from] OpenError),
    /// The checkpoint can't be read.
    #[error(transparent)]
    Checkpoint(#[from] CheckpointError),
    /// This version does not understand a record.
    #[error("record at {offset}: {problem}")]
    Record {
        /// Position of the record.
        offset: LogOffset,
        /// What is wrong with it.
        problem: Problem,
    },
    /// This version does not understand a block of the checkpoint.
    #[error("checkpoint of partition {partition}: {problem}")]
    Block {
        /// Partition of the block.
        partition: PartitionId,
        /// What is wrong with it.
        problem: Problem,
    },
    /// The directory was created with another number of partitions.
    #[error(
        "the data directory was created with {created} partitions, and is opened with {configured}: this number can't be changed"
    )]
    Partitions {
        /// Number of partitions in the directory.
        created: u16,
        /// Configured number of partitions.
        configured: u16,
    },
    /// The directory was created by another version of the program.
    #[error("the data directory has format {found}, and this version reads only {FORMAT}")]
    Format {
        /// Format of the directory.
        found: u16,
    },
    /// More databases are in use than configured.
    #[error(
        "the data directory has keys in database {database}, and only {configured} databases are configured"
    )]
    Databases {
        /// A database with keys that is beyond the configured number.
        database: DatabaseId,
        /// Configured number of databases.
        configured: u32,
    },
    /// A thread could not be started.
    #[error("can't start a thread: {0}")]
    Thread(#[from] std::io::Error),
}

/// What can be wrong with a record or block whose checksum is correct.
#[derive(Debug, thiserror::Error)]
pub enum Problem {
    /// An effect is malformed.
    #[error(transparent)]
    Effect(#[from] MalformedEffect),
    /// The kind of record is unknown.
    #[error("unknown kind {0}: written by a newer version?")]
    Kind(u8),
    /// The structure of the block is malformed.
    #[error("malformed block")]
    Block,
}

/// Results of recovery, for the log and `INFO`.
#[derive(Clone, Debug, Default)]
pub struct RecoverySummary {
    /// Number of entries in the checkpoint.
    pub checkpoint_entries: u64,
    /// Number of log records after the checkpoint.
    pub records: u64,
    /// Description of what was cut off the end of the log; `None` if it was intact.
    pub torn_tail: Option<String>,
}

pub(super) fn open(
    mut options: EngineOptions,
    lfu: Option<LfuSettings>,
    tier: TierOptions,
) -> Result<(Engine, RecoverySummary), RecoveryError> {
    options.log.directory = options.directory.clone();
    let failed = |error| values::failure(&options.directory, error);
    values::check_new(&options.directory, &tier).map_err(failed)?;
    let start = checkpoint_start(&options.directory)?;
    // The log is locked from here on: only now is it certain that nobody else uses the directory.
    let (log, recovery) = Log::open(options.log, start)?;
    let segment_bytes = log.segment_bytes();
    let checkpoint = Checkpoint::open_latest(&options.directory)?;
    let seed = options.seed.unwrap_or(log.id() as u64);
    let store = Store::new(options.partitions, options.databases, seed);
    let has_local_values = tier.values.is_none();
    let tiering = Tiering::open(&options.directory, &store, tier).map_err(failed)?;
    if let Some(checkpoint) = &checkpoint {
        check_layout(options.partitions, checkpoint.metadata())?;
    } else if recovery.record_count() == 0 {
        let header = RecordHeader {
            version: Version::ZERO,
            partition: MANY,
            database: DatabaseId::DEFAULT,
            kind: LAYOUT,
        };
        log.append(header, &layout_payload(options.partitions));
    }
    let marks = Marks::default();
    if let Some(checkpoint) = &checkpoint {
        let received = decode_received(checkpoint.metadata());
        received.for_each(|(half, actor, at)| marks.raise(half, actor, at));
    }
    let manifest = checkpoint.as_ref().map(Manifest::of).transpose()?;
    if !has_local_values {
        tiering.tier().claim(log.id()).map_err(failed)?;
    }
    let keeps_unlisted = has_local_values && log.loss() == Some(Loss::Repair);
    let manifest = manifest.unwrap_or_default();
    values::recover(&options.directory, &tiering, manifest, keeps_unlisted).map_err(failed)?;
    let expected = Arc::new(Expected::new(store.account()));
    let for_log = expected.clone();
    let last_id = checkpoint.as_ref().map_or(0, |c| c.id());
    let checkpoints = Checkpoints::new(
        options.directory.clone(),
        has_local_values,
        start,
        last_id,
        expected,
    );
    let engine = Engine {
        store,
        log: log.into(),
        waited_keys: Arc::default(),
        long_commands: Arc::default(),
        backlogs: Default::default(),
        prior_votes: Default::default(),
        everywhere: Default::default(),
        sibling_databases: Default::default(),
        has_sibling_databases: Default::default(),
        peers_read_bulk: Default::default(),
        tracks_written_keys: Default::default(),
        peers_copy_keys: Default::default(),
        time_limit_ms: u64::MAX.into(),
        reclaimer: Reclaimer::start()?,
        eviction: Pool::new(options.partitions.count()),
        tiering,
        checkpoints,
        marks,
        retention: crate::lock::Mutex::new(
            checkpoint
                .as_ref()
                .map(|it| decode_retention(it.metadata()))
                .unwrap_or_default(),
        ),
        watch: Watch::default(),
        lfu: crate::lock::Mutex::new(lfu),
        segment_bytes,
    };
    let load = Load {
        engine: &engine,
        first_file: engine.tiering.tier().next_file(),
        access: AccessClock::new(Clock::System.now_ms(), lfu),
        checkpoint: checkpoint.as_ref(),
        log: &recovery,
        threads: options.threads.max(1),
        gate: crate::lock::RwLock::new(()),
    };
    let checkpoint_entries = load.run()?;
    engine.tiering.end_recovery().map_err(failed)?;
    check_databases(&engine.store, engine.store.databases())?;
    let summary = RecoverySummary {
        checkpoint_entries,
        records: recovery.record_count(),
        torn_tail: recovery.torn_tail().map(ToString::to_string),
    };
    // While a recovery lives, old segments are not recycled.
    drop(recovery);
    engine.log.keep_free(Box::new(move || for_log.bytes()));
    engine.resume_history();
    if let Some(loss) = engine.log.loss() {
        engine.set_short(loss);
        // A repair may have left no trace of copies. Its note stays until the node knows whether it is one of several.
        if loss == Loss::Reboot {
            engine.log.settle_loss();
        }
    }
    Ok((engine, summary))
}

/// Returns where replay has to start. Only reads, since another process may be using the directory.
fn checkpoint_start(directory: &Path) -> Result<LogOffset, RecoveryError> {
    match Checkpoint::list(directory)?.last() {
        Some(path) => Ok(Checkpoint::open(path)?.log_start()),
        None => Ok(LogOffset::ZERO),
    }
}

/// Checks the number of partitions and the format that log or checkpoint was created with; see [`layout_payload`].
fn check_layout(configured: Partitions, payload: &[u8]) -> Result<(), RecoveryError> {
    let number = |at: usize| {
        let bytes = payload.get(at..).and_then(|bytes| bytes.first_chunk());
        bytes.map_or(1, |bytes| u16::from_le_bytes(*bytes))
    };
    let (created, found) = (number(0), number(2));
    if found != FORMAT {
        return Err(RecoveryError::Format { found });
    }
    let configured = configured.count();
    if created == configured {
        Ok(())
    } else {
        Err(RecoveryError::Partitions {
            created,
            configured,
        })
    }
}

/// Checks that all keys are in the first `configured` databases.
pub fn check_databases(store: &Store, configured: u32) -> Result<(), RecoveryError> {
    for id in store.ids() {
        let mut partition = store.lock(id);
        for half in partition.halves() {
            partition.show(half);
            let used = |database: &DatabaseId| {
                partition
                    .keyspace(*database)
                    .is_some_and(|keyspace| !keyspace.is_empty())
            };
            if let Some(database) = partition.databases().skip(configured as usize).find(used) {
                return Err(RecoveryError::Databases {
                    database,
                    configured,
                });
            }
        }
    }
    Ok(())
}

struct Loader<'a> {
    store: &'a Store,
    marks: &'a Marks,
    /// Whether this thread records up to where other nodes' records were received.
    notes: bool,
    /// By partition; `None` for those of other threads.
    partitions: Vec<Option<Loading<'a>>>,
    access: AccessClock,
}

struct Loading<'a> {
    partition: PartitionGuard<'a>,
    /// Version at which the checkpoint's walk of the partition began.
    start: Version,
    /// Whether all records are known to be new, whatever the versions of the entries say.
    skips_nothing: bool,
}

impl<'a> Loader<'a> {
    fn new(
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
        }
    }

    fn replay(&mut self, record: &Record<'_>) -> Result<(), RecoveryError> {
        if record.kind == LAYOUT {
            return check_layout(self.store.layout(), record.payload);
        }
        let replayed = sections::of(record).try_for_each(|section| self.replay_section(&section?));
        replayed.map_err(|problem| RecoveryError::Record {
            offset: record.offset,
            problem,
        })
    }

    fn replay_section(&mut self, record: &Section<'_>) -> Result<(), Problem> {
        let (stamped, actor, effects) = match record.decoded()? {
            Payload::Effects(effects) => {
                self.note_change(record, record.end);
                (false, Actor::default(), effects)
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
                    self.marks.raise(Half::Ordered, origin, end);
                }
                self.note_change(record, end);
                if let Some(leader) = leader {
                    return self.replay_ahead(record, leader, effects);
                }
                (false, Actor::default(), effects)
            }
            Payload::Coordinated(actor, effects) => (true, actor, effects),
            Payload::Received(Shipped {
                origin,
                end,
                effects,
            }) => {
                if self.notes {
                    self.marks.raise(Half::Merging, origin, end);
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
        let stamp = Stamp::new(record.version, actor);
        let half = if stamped {
            Half::Merging
        } else {
            Half::Ordered
        };
        for effect in Stamped::new(record.database, stamp, effects).of(half) {
            let (database, effect, stamp) = effect?;
            let change = (database, &effect, stamp, stamped);
            let access = self.access;
            if let Some(key) = effect.key() {
                if let Some(loading) = self.loading(self.store.partition_of(key)) {
                    loading.replay(change, key, record.version, &access);
                }
            } else if record.partition != MANY {
                if let Some(loading) = self.loading(record.partition) {
                    loading.replay_everywhere(change, &access);
                }
            } else {
                for loading in self.partitions.iter_mut().flatten() {
                    loading.replay_everywhere(change, &access);
                }
            }
        }
        Ok(())
    }

    /// Notes how far the history of an ordered partition goes.
    fn note_change(&mut self, record: &Section<'_>, end: LogOffset) {
        if record.partition != MANY
            && let Some(loading) = self.loading(record.partition)
            && record.version > loading.start
            && loading.is_ordered()
        {
            loading.partition.change_copy(|copy| copy.replayed(end));
            loading.partition.clock().observe(record.version);
        }
    }

    /// Returns a partition if this thread loads it.
    fn loading(&mut self, id: PartitionId) -> Option<&mut Loading<'a>> {
        self.partitions.get_mut(id.index())?.as_mut()
    }
}

/// An effect of a record: its database, its stamp, and whether it is to be merged rather than applied.
type Change<'e, 'p> = (DatabaseId, &'e Effect<'p>, Stamp, bool);

impl<'a> Loading<'a> {
    fn new(store: &'a Store, id: PartitionId) -> Self {
        let mut partition = store.lock(id);
        partition.set_time(Clock::System.now_ms());
        Loading {
            partition,
            start: Version::ZERO,
            skips_nothing: false,
        }
    }

    /// Returns whether the partition was one of a cluster with leaders by then. Shows the half with their changes.
    fn is_ordered(&mut self) -> bool {
        self.partition.show(Half::Ordered);
        self.partition.is_ordered()
    }

    /// Replays that the partition was emptied, or what replicas merge of it because it was moving here since an epoch.
    fn forget(&mut self, record: &Section<'_>, since: Option<Epoch>) {
        let is_in_checkpoint = self.is_ordered() && record.version <= self.start;
        if since.is_none() && !is_in_checkpoint {
            self.partition.empty();
            drop(self.partition.take_garbage());
            return;
        }
        if since.is_some() {
            self.partition.merge_all_if_untold();
        }
        // All that was merged since is in the log, too.
        self.partition.show(Half::Merging);
        if let Some(since) = since {
            self.partition.set_joined(since);
        }
        self.partition.clear_all();
        drop(self.partition.take_garbage());
    }

    /// Ends the blocks of a walk that began at this version.
    fn restored(&mut self, start: Version) {
        self.start = start;
        for half in self.partition.halves() {
            self.partition.show(half);
            self.partition.hold_tombstones(false);
            self.partition.clock().observe(self.start);
        }
        self.partition.show(Half::Ordered);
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
                self.partition.show(Half::Ordered);
                self.replay_ordered(record, payload, access)?;
                self.partition.clock().observe(record.version);
            }
        }
        Ok(())
    }

    /// Replays a record of an ordered partition that the checkpoint lacks.
    fn replay_ordered(
        &mut self,
        record: &Section<'_>,
        payload: Payload<'_>,
        access: &AccessClock,
    ) -> Result<(), Problem> {
        match payload {
            Payload::Modes(modes) | Payload::ChangedOver(modes) => {
                replay_modes(&mut self.partition, modes);
                if record.kind == CHANGED_OVER {
                    self.partition.change_copy(|copy| copy.replayed(record.end));
                }
                drop(self.partition.take_garbage());
            }
            Payload::Start(start) => {
                let position = Position::new(start.term, record.end);
                let copy = PartitionCopy::restored(start.term, position, State::InStep, false);
                self.partition.change_copy(|own| *own = copy);
            }
            Payload::Replayed(change) => self.replay_history(record, &change, access)?,
            Payload::Rewound(change) => {
                self.replay_history(record, &change, access)?;
                self.partition.index_rewind(change.position, record.end);
            }
            Payload::Alone => {
                self.partition.go_alone();
                drop(self.partition.take_garbage());
            }
            Payload::Joined(copy, changes) => {
                for change in decode_changes(changes).ok_or(Problem::Block)? {
                    // The record lacks the leader's versions.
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
                self.partition.change_copy(|own| *own = copy);
            }
            Payload::Copy(copy) => {
                self.partition.change_copy(|own| *own = copy);
                self.partition.index_logged_state();
            }
            Payload::Filled(part) => {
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
    fn replay(&mut self, change: Change<'_, '_>, key: &[u8], own: Version, access: &AccessClock) {
        let (database, _, Stamp { version, actor }, stamped) = change;
        if actor == EXPIRY {
            return self.replay_expiry(change, key, own);
        }
        if stamped {
            return self.merge(change, access);
        }
        if version <= self.start {
            return;
        }
        self.partition.show(Half::Ordered);
        let present = self.partition.version_of(database, key);
        // Which requests were executed is no part of the key.
        let is_request = matches!(change.1, Effect::Operation { .. });
        if is_request || self.skips_nothing || present.is_none_or(|present| present < version) {
            self.apply(change, access);
        }
    }

    fn replay_everywhere(&mut self, change: Change<'_, '_>, access: &AccessClock) {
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
        self.partition.merge_none_if_untold();
        self.partition
            .apply(database, effect, stamp.version, access);
        // Large values that are replaced during replay are freed here, since no client waits.
        drop(self.partition.take_garbage());
    }

    /// Merges a change. Merging is idempotent, so nothing has to be skipped.
    fn merge(&mut self, (database, effect, stamp, _): Change<'_, '_>, access: &AccessClock) {
        self.partition.merge_all_if_untold();
        self.partition.show(Half::Merging);
        self.partition.merge(database, effect, stamp, access);
        drop(self.partition.take_garbage());
    }
}
