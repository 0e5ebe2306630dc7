//! Decides how much of the log is kept as history, and remembers across restarts where that begins.
//!
//! History takes no [`Hold`](coterie_disk::wal::Hold), which would turn direct writes off. Its segments are only removed later.

use std::io;
use std::sync::atomic::Ordering::Relaxed;

use coterie_consensus::Position;
use coterie_disk::wal::{LogOffset, Loss, Record};
use coterie_protocol::PartitionId;
use coterie_store::PartitionGuard;
use coterie_store::linearizable::log_index::LogIndex;
use xxhash_rust::xxh3::xxh3_64;

use super::standalone::{Boundary, Terms};
use crate::Engine;
use crate::checkpoint::{LAYOUT_BYTES, layout_payload, split_metadata};
use crate::linearizable::history::history_start;
use crate::records::payloads::numbers;
use crate::records::{LAYOUT, node_header};

/// The state of retention, as a [`LAYOUT`] record and the metadata of a checkpoint end with it: little-endian `u64`s.
#[derive(Clone, Default)]
pub(crate) struct Retention {
    /// The value of `change-log-size`.
    bytes: u64,
    /// Records that end here or before are no history, since expiries may be missing among them.
    pub(super) since: LogOffset,
    /// The history to which the terms belong. A node gets another one when it joins a cluster.
    pub(super) history: u64,
    pub(super) terms: Terms,
}

impl Retention {
    pub fn encode(&self, out: &mut Vec<u8>) {
        let starts = self.terms.0.iter().flat_map(|it| it.to_bits());
        let numbers = [self.bytes, self.since.to_u64(), self.history]
            .into_iter()
            .chain(starts);
        out.extend(numbers.flat_map(u64::to_le_bytes));
    }

    /// Reads it from a [`LAYOUT`] record.
    pub fn of(record: &Record<'_>) -> Retention {
        Retention::decode(record.payload.get(LAYOUT_BYTES..).unwrap_or_default())
    }

    /// Returns whether there was a history, and it has been turned off.
    fn has_ended(&self) -> bool {
        self.bytes == 0 && !self.terms.0.is_empty()
    }

    /// Returns the default for data that was written without it.
    pub fn decode(encoded: &[u8]) -> Retention {
        let Some([bytes, since, history]) = numbers(encoded) else {
            return Retention::default();
        };
        let starts = encoded[24..].chunks(16).filter_map(numbers::<2>);
        Retention {
            bytes,
            since: LogOffset::from_u64(since),
            history,
            terms: Terms(starts.map(Boundary::from_bits).collect()),
        }
    }
}

/// Returns whether a record turns retention off, so that later expiries are not logged.
pub fn ends_history(record: &Record<'_>) -> bool {
    record.kind == LAYOUT && Retention::of(record).has_ended()
}

impl Engine {
    /// Returns whether history is retained.
    pub fn keeps_changes(&self) -> bool {
        self.store.logs_expiry()
    }

    /// Returns the ID of the history (C1). Like the hash seed, it is that of the cluster's first data directory.
    pub fn history_id(&self) -> u64 {
        xxh3_64(&self.store.seed().to_le_bytes())
    }

    /// Returns about how many bytes of history there are.
    pub fn change_log_bytes(&self) -> u64 {
        let since = self.retention.lock().since;
        match self.keeps_changes() {
            true => self.log_bytes_since(since.max(self.log.oldest())),
            false => 0,
        }
    }

    /// Returns the position of a partition that is locked as a whole.
    pub fn change_position(&self, guard: &PartitionGuard<'_>) -> Position {
        match guard.replica() {
            Some(replica) => replica.position(),
            None => self.standalone_position(self.log.appended()),
        }
    }

    /// Returns the position of an offset in a standalone server's present term.
    pub fn standalone_position(&self, offset: LogOffset) -> Position {
        self.retention.lock().terms.last().position_of(offset)
    }

    /// Sets how much history is kept. Zero ends the history.
    pub fn set_change_log_size(&self, bytes: u64) {
        let mut retention = self.retention.lock();
        let before = std::mem::replace(&mut retention.bytes, bytes);
        self.store.set_logs_expiry(bytes > 0);
        if before == 0 && bytes > 0 {
            self.begin_history(&mut retention);
        } else if before != bytes {
            self.log_retention(&retention);
        }
    }

    /// Keeps up to so many bytes of the log after an offset for the next backups, whatever `change-log-size` is.
    pub fn retain_for_backups(&self, start: LogOffset, bytes: u64) {
        self.backup_log_start.store(start.to_u64(), Relaxed);
        self.backup_log_bytes.store(bytes, Relaxed);
    }

    fn keeps_old_segments(&self) -> bool {
        self.keeps_changes() || self.backup_log_bytes.load(Relaxed) > 0
    }

    /// Returns the start of the log that is kept for backups. That is on by default, so it leaves twice its size free.
    fn start_for_backups(&self) -> Option<LogOffset> {
        let wanted = Some(self.backup_log_bytes.load(Relaxed)).filter(|it| *it > 0)?;
        let affordable = self.log.headroom().ok()? / 2;
        let needed = LogOffset::from_u64(self.backup_log_start.load(Relaxed));
        Some(self.log.start_of_last(wanted.min(affordable)).max(needed))
    }

    /// Goes on with the history that recovery has found. The settings of a cluster are known only later.
    pub(crate) fn resume_history(&self) {
        let is_repaired = self.log.loss() == Some(Loss::Repair);
        for id in self.store.ids() {
            let mut guard = self.store.lock(id);
            match self.log.loss() {
                // Its anchors may lie beyond the cut.
                Some(Loss::Repair) => drop(guard.log_index().map(std::mem::take)),
                Some(Loss::Copy) => {
                    guard.index_position(self.log.appended());
                    guard.log_index().map(LogIndex::retire);
                    guard.index_position(self.log.appended());
                }
                Some(Loss::Reboot) | None => {}
            }
        }
        let is_standalone = !self.store.lock(PartitionId(0)).is_linearizable_replica();
        let mut retention = self.retention.lock();
        if retention.bytes == 0 {
            return;
        }
        self.store.set_logs_expiry(true);
        if is_repaired || is_standalone && retention.history != self.history_id() {
            self.begin_history(&mut retention);
        } else if is_standalone {
            self.begin_term(&mut retention);
        }
    }

    /// Gives up the history so far, which does not lead to the next changes.
    pub(crate) fn restart_history(&self) {
        if self.keeps_changes() {
            self.begin_history(&mut self.retention.lock());
        }
    }

    fn begin_history(&self, retention: &mut Retention) {
        (retention.since, retention.history) = (self.log.appended(), self.history_id());
        retention.terms.begin(retention.since, LogOffset::MAX);
        self.log_retention(retention);
    }

    fn begin_term(&self, retention: &mut Retention) {
        retention
            .terms
            .begin(self.log.appended(), self.log.oldest());
        self.log_retention(retention);
    }

    fn log_retention(&self, retention: &Retention) {
        let mut payload = layout_payload(self.store.layout());
        retention.encode(&mut payload);
        self.log.append(node_header(LAYOUT), &payload);
        self.log.request_sync();
    }

    /// Returns whether a present or former history has segments that recovery does not need.
    pub fn has_old_segments(&self) -> bool {
        let is_history = self.keeps_old_segments() || self.retention.lock().has_ended();
        is_history && self.log.oldest().segment() < self.checkpoints.status().log_start.segment()
    }

    /// Returns the oldest offset that is worth sending to a peer that has got as far as another. If it needs a
    /// resynchronization anyway, the history would only delay that.
    pub fn oldest_for_peer(&self, reached: LogOffset) -> LogOffset {
        let oldest = self.log.oldest();
        match self.keeps_old_segments() && reached < oldest {
            true => oldest.max(history_start(self.checkpoints.status().log_start)),
            false => oldest,
        }
    }

    /// Removes the history beyond `change-log-size` and `backup-log-size`, and as much more as writes need of the disk. Blocks.
    pub fn trim_history(&self) {
        if self.has_old_segments()
            && let Err(error) = self.trim_log(self.checkpoints.status().log_start)
        {
            tracing::warn!(%error, "can't remove old log segments");
        }
    }

    /// Removes the log before the start of a checkpoint, except for the history that is kept. Blocks.
    pub(crate) fn trim_log(&self, checkpoint: LogOffset) -> io::Result<()> {
        let Retention { bytes, since, .. } = *self.retention.lock();
        let for_changes = (bytes > 0).then(|| self.log.start_of_last(bytes).max(since));
        let Some(kept) = for_changes
            .into_iter()
            .chain(self.start_for_backups())
            .min()
        else {
            return self.log.remove_before(checkpoint).map(drop);
        };
        self.log.remove_before(kept.min(checkpoint))?;
        while self.log.oldest().segment() < checkpoint.segment() && self.needs_history_space() {
            let next = LogOffset::new(self.log.oldest().segment() + 1, 0);
            if self.log.remove_before(next)? == 0 {
                break;
            }
            tracing::warn!(
                "the disk is almost full; keeping less history than change-log-size or backup-log-size"
            );
        }
        Ok(())
    }
}

pub(crate) fn decode_retention(metadata: &[u8]) -> Retention {
    Retention::decode(split_metadata(metadata).1)
}
