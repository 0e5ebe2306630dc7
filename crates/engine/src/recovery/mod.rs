//! Recovers the acknowledged state from a data directory: first the checkpoint, then the log.
//!
//! The checkpoint was taken partition by partition while writes went on. For each partition, it has the version at
//! which its walk began. Everything up to that version is in the checkpoint, so the log is replayed only from there. An
//! effect is skipped if the entry that it would change already has its version or a later one.

pub(crate) mod check;
mod followed;
mod old_copies;
pub(crate) mod replay;
mod resync;
mod share;
#[cfg(test)]
pub(crate) mod tests;
mod unsettled;
pub mod value_files;
mod values;

use std::path::Path;
use std::sync::Arc;

use coterie_base::clock::Clock;
use coterie_base::cluster_version::ClusterVersion;
use coterie_disk::wal::checkpoint::{Checkpoint, CheckpointError};
use coterie_disk::wal::{Log, LogOffset, Loss, OpenError};
use coterie_protocol::{DatabaseId, PartitionId, Partitions};
use coterie_store::access::LfuSettings;
use coterie_store::{AccessClock, Store};

use crate::changes::retention::decode_retention;
use crate::checkpoint::{Checkpoints, Manifest, decode_received, layout_payload};
use crate::eventual::Marks;
use crate::linearizable::old_copies::{OldCopies, OldCopyEnds};
use crate::memory::eviction::Pool;
use crate::memory::reclaimer::Reclaimer;
use crate::records::{LAYOUT, Problem, node_header};
use crate::space::Expected;
use crate::tiering::{TierOptions, Tiering};
use crate::{Engine, EngineOptions, FORMAT, Watch};
use replay::{Change, Loader, Loading, Untimed};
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
    /// The replicas that went back to their last complete state could not be saved.
    #[error("can't go back to the last complete state: {0}")]
    OldCopies(#[from] crate::CheckpointError),
    /// A thread could not be started.
    #[error("can't start a thread: {0}")]
    Thread(#[from] std::io::Error),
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

pub(crate) fn open(
    mut options: EngineOptions,
    lfu: Option<LfuSettings>,
    tier: TierOptions,
    old_copy_ends: &OldCopyEnds,
) -> Result<(Engine, RecoverySummary), RecoveryError> {
    options.log.directory = options.directory.clone();
    let failed = |error| values::failure(&options.directory, error);
    values::check_new(&options.directory, &tier).map_err(failed)?;
    let start = checkpoint_start(&options.directory)?;
    // The log is locked from here on: only now is it certain that nobody else uses the directory.
    let (log, recovery) = Log::open(options.log, start)?;
    let now_ms = Clock::System.now_ms();
    let untimed = coterie_disk::wal::untimed_end(&options.directory)?
        .map(|(end, left_ms)| Untimed { end, left_ms });
    let segment_bytes = log.segment_bytes();
    let checkpoint = Checkpoint::open_latest(&options.directory)?;
    let seed = options.seed.unwrap_or(log.id() as u64);
    let store = Store::new(options.partitions, options.databases, seed);
    let has_local_values = tier.values.is_none();
    let tiering = Tiering::open(&options.directory, &store, tier).map_err(failed)?;
    if let Some(checkpoint) = &checkpoint {
        check_layout(options.partitions, checkpoint.metadata())?;
    } else if recovery.record_count() == 0 {
        log.append(node_header(LAYOUT), &layout_payload(options.partitions));
    }
    let marks = Marks::default();
    if let Some(checkpoint) = &checkpoint {
        let received = decode_received(checkpoint.metadata());
        received.for_each(|(mode, incarnation, at)| marks.raise(mode, incarnation, at));
    }
    let manifest = checkpoint.as_ref().map(Manifest::of).transpose()?;
    if !has_local_values {
        tiering.tier().claim(log.id()).map_err(failed)?;
    }
    let keeps_unlisted = has_local_values && log.loss().is_some_and(Loss::includes_synced);
    let manifest = manifest.unwrap_or_default();
    values::recover(&options.directory, &tiering, manifest, keeps_unlisted).map_err(failed)?;
    let expected = Arc::new(Expected::new(store.account()));
    let for_log = expected.clone();
    let last_id = checkpoint.as_ref().and_then(Checkpoint::id_in_name);
    let checkpoints = Checkpoints::new(
        options.directory.clone(),
        has_local_values,
        start,
        last_id.unwrap_or(0),
        expected,
    );
    let working_memory = store.working_memory().clone();
    store.large_replies().count_in(&working_memory);
    let engine = Engine {
        store,
        log: log.into(),
        waited_keys: Arc::default(),
        long_commands: Arc::default(),
        interruptions: Arc::default(),
        working_memory,
        backlogs: Default::default(),
        appliers: crate::linearizable::appliers::Appliers::new(options.threads),
        precopier: Default::default(),
        prior_votes: Default::default(),
        old_copies: coterie_base::lock::Mutex::new(OldCopies::new(options.partitions.count())),
        discarded_files: Default::default(),
        everywhere: Default::default(),
        new_creation_pins: 0.into(),
        sibling_databases: Default::default(),
        has_sibling_databases: Default::default(),
        cluster_format: ClusterVersion::OLDEST_WRITTEN.format().into(),
        tracks_written_keys: Default::default(),
        outbound_snapshots: Default::default(),
        unlogged_locks: crate::transaction::unlogged_locks::UnloggedLocks::new(options.partitions),
        time: Default::default(),
        reclaimer: Reclaimer::start()?,
        claimed_bytes: Default::default(),
        eviction: Pool::new(options.partitions.count()),
        tiering,
        checkpoints,
        marks,
        retention: coterie_base::lock::Mutex::new(
            checkpoint
                .as_ref()
                .map(|it| decode_retention(it.metadata()))
                .unwrap_or_default(),
        ),
        backup_log_start: Default::default(),
        backup_log_bytes: Default::default(),
        watch: Watch::default(),
        lfu: coterie_base::lock::Mutex::new(lfu),
        segment_bytes,
    };
    let load = Load {
        engine: &engine,
        first_file: engine.tiering.tier().next_file(),
        access: AccessClock::new(now_ms, lfu),
        checkpoint: checkpoint.as_ref(),
        log: &recovery,
        unsettled: unsettled::Unsettled::of(&recovery),
        spill_failed: Default::default(),
        untimed,
        old_copy_ends,
        threads: options.threads.max(1),
        gate: coterie_base::lock::RwLock::new(()),
    };
    let checkpoint_entries = load.run()?;
    load.find_old_copies();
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
    if !old_copy_ends.is_empty() {
        engine.adopt_old_copies(old_copy_ends)?;
    }
    if let Some(loss) = engine.log.loss() {
        engine.forget_prior_votes();
        engine.note_possible_log_loss(loss);
        // A repair may have left no record of any replica's state. Its note stays until the node knows whether it is a member of
        // a cluster.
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
        for mode in partition.consistency_modes() {
            partition.show(mode);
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
