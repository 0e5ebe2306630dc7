//! Produces the steps that bring a peer's replicas from their common positions up to its log stream.
//!
//! The replay never overtakes the stream. A chunk of keys is sent when both are exactly where the log ended when it was read.
//! So the replica gets the keys between the right changes, and after the last chunk, the stream continues without a gap.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use coterie_base::working_memory::{Consumer, Reservation};
use coterie_consensus::Term;
use coterie_disk::wal::{LogOffset, TailError};
use coterie_engine::SnapshotChunk;
use coterie_engine::linearizable::deferred::{Deferred, OnDamage};
use coterie_engine::linearizable::history::History;
use coterie_engine::linearizable::resync::Divergence;
use coterie_engine::records::payloads::LoggedChange;
use coterie_protocol::PartitionId;
use coterie_store::effect::Effects;
use coterie_store::linearizable::divergence::DIVERGED_BYTES_MAX;

use super::wire::{Action, Divergences, put_step};
use crate::Replication;
use crate::streams::outflow::BATCH_BYTES;

/// A replay may read this much more than a full resynchronization would, since it starts at an earlier anchor.
const EXCESS_BYTES: u64 = 32 << 20;
/// Size up to which the replay for a whole group is one batch.
const WHOLE_BYTES_MAX: usize = 32 << 20;

/// A replica that is being resynchronized.
struct Replica {
    term: Term,
    /// Its keys are those that have not been read yet.
    divergence: Divergence,
    /// Number of keys that have been read.
    copied_keys: usize,
}

impl Replica {
    /// Notes keys that a change may leave different; `None` if only a full resynchronization helps.
    fn examine(&mut self, change: &LoggedChange<'_>, budget: &mut usize) -> Option<()> {
        let Divergence { keys, time_ms, .. } = &mut self.divergence;
        let mut effects = Effects::new(change.database, change.effects).flatten();
        // Diverged keys would move to another database or name.
        if keys.len() + self.copied_keys > 0 && effects.any(|(_, effect)| effect.moves_values()) {
            return None;
        }
        keys.add_early_edits((change.version, change.payload()), *time_ms, budget)
    }
}

/// See the module.
pub struct Replay {
    replication: Arc<Replication>,
    history: History,
    /// Those that are neither finished nor given up.
    replicas: BTreeMap<PartitionId, Replica>,
    is_begun: bool,
    /// No change after this offset is earlier than the time of a replica, so all diverged keys are known there.
    keys_known_at: LogOffset,
    /// Memory left for further diverged keys, in bytes.
    budget: usize,
    /// Chunks that wait for the changes before them.
    chunks: VecDeque<(PartitionId, SnapshotChunk, Deferred)>,
    /// The steps so far, for as long as they may still become one batch (G6).
    withheld: Option<Vec<u8>>,
    /// For those, or for the latest batch.
    reservation: Reservation,
}

impl Replay {
    /// Prepares the replay after the bases of some replicas. Blocks.
    pub fn new(
        replication: Arc<Replication>,
        terms: &BTreeMap<PartitionId, Term>,
        mut agreed: Divergences,
    ) -> Result<Self, TailError> {
        let history = replication
            .engine
            .history(agreed.iter().map(|(id, it)| (*id, it.base)))?;
        let (engine, leaders) = (&replication.engine, &replication.linearizable.leaders);
        let (unread, data) = (
            engine.log_bytes_since(history.offset()),
            engine.store().allocated_bytes() as u64
                + engine.tiering().tier().statistics().file_bytes,
        );
        // A full resynchronization also has to send the current term.
        agreed.retain(|id, _| {
            unread <= data + engine.log_bytes_since(leaders.started_at(*id)) + EXCESS_BYTES
        });
        // Once a majority has the start of the term, another replica is complete and could lead.
        let is_needed =
            |(id, term): (&PartitionId, &Term)| term.is_grouped() && !leaders.is_ready(*id);
        let is_whole = agreed.len() == engine.store().ids().count() && terms.iter().all(is_needed);
        let replicas = agreed.into_iter().map(|(id, divergence)| {
            (
                id,
                Replica {
                    term: terms[&id],
                    divergence,
                    copied_keys: 0,
                },
            )
        });
        Ok(Replay {
            history,
            replicas: replicas.collect(),
            is_begun: false,
            keys_known_at: replication.engine.log().appended(),
            budget: DIVERGED_BYTES_MAX,
            chunks: VecDeque::new(),
            withheld: is_whole.then(Vec::new),
            reservation: engine.working_memory().reservation(Consumer::Replication),
            replication,
        })
    }

    /// Returns the partitions that it is still working on, with their terms.
    pub fn partitions(&self) -> BTreeMap<PartitionId, Term> {
        self.replicas
            .iter()
            .map(|(id, it)| (*id, it.term))
            .collect()
    }

    /// Returns the offset at which the stream has to wait for the next chunk.
    pub(crate) fn next_chunk_at(&self) -> Option<LogOffset> {
        self.chunks.front().map(|(_, chunk, _)| chunk.at)
    }

    /// Returns whether it can go on while the stream is at an offset.
    pub fn is_ready(&self, stream: LogOffset) -> bool {
        !self.is_begun
            || self.history.offset() < stream
            || self.next_chunk_at().unwrap_or(self.keys_known_at) <= stream
    }

    /// Appends the next steps, unless they have to wait for the rest. Returns the partitions that they finish. Blocks.
    pub fn advance(&mut self, stream: LogOffset, out: &mut Vec<u8>) -> Vec<PartitionId> {
        let Some(mut steps) = self.withheld.take() else {
            let finished = self.put_steps(stream, out);
            self.reservation.resize(out.len());
            return finished;
        };
        let (count, mut finished) = (self.replicas.len(), Vec::new());
        while !self.replicas.is_empty() && steps.len() < WHOLE_BYTES_MAX && self.is_ready(stream) {
            finished.append(&mut self.put_steps(stream, &mut steps));
            self.reservation.resize(steps.len());
        }
        // The stream has the next changes of a partition that is finished or given up, and must not overtake its steps.
        match self.replicas.len() == count && steps.len() < WHOLE_BYTES_MAX {
            true => self.withheld = Some(steps),
            false => {
                // Appending them to the head would take their memory twice.
                steps.splice(..0, out.drain(..));
                *out = steps;
            }
        }
        finished
    }

    fn put_steps(&mut self, stream: LogOffset, out: &mut Vec<u8>) -> Vec<PartitionId> {
        self.drop_failed();
        if !std::mem::replace(&mut self.is_begun, true) {
            self.put_rewinds(out);
        }
        self.put_changes(stream, out);
        self.drop_failed();
        if self.history.offset() < stream || stream < self.keys_known_at {
            return Vec::new();
        }
        if self.chunks.is_empty() {
            self.read_chunks();
        }
        let (mut finished, full_at) = (Vec::new(), out.len() + BATCH_BYTES);
        while let Some((partition, chunk, deferred)) =
            self.chunks.pop_front_if(|(_, it, _)| it.at <= stream)
        {
            let was_deferred = !deferred.is_empty();
            if self.put_chunk(partition, chunk, deferred, out) {
                finished.push(partition);
            }
            if was_deferred && out.len() >= full_at {
                break;
            }
        }
        finished
    }

    /// Gives up partitions whose history is broken, or whose term is over.
    fn drop_failed(&mut self) {
        let store = self.replication.engine.store();
        self.replicas.retain(|id, it| {
            store.voted_term(*id) == (it.term, true) && self.history.position(*id).is_some()
        });
    }

    fn put_rewinds(&self, out: &mut Vec<u8>) {
        for (
            id,
            Replica {
                term, divergence, ..
            },
        ) in &self.replicas
        {
            let deletions = divergence.keys.deletions();
            let change = LoggedChange::untimed(divergence.base, &deletions);
            put_step(
                (*id, *term),
                Action::Rewind(divergence.position),
                change,
                out,
            );
        }
    }

    fn put_changes(&mut self, limit: LogOffset, out: &mut Vec<u8>) {
        self.history.read(limit, |id, change| {
            let Some(replica) = self.replicas.get_mut(&id) else {
                return;
            };
            self.replication.announce(change.effects.len());
            match replica.examine(&change, &mut self.budget) {
                Some(()) => put_step((id, replica.term), Action::Replay, change, out),
                None => _ = self.replicas.remove(&id),
            }
        });
    }

    /// Reads a chunk of as many partitions as fit into a batch, so that they wait for the log together.
    fn read_chunks(&mut self) {
        let mut bytes = 0;
        for (id, replica) in &mut self.replicas {
            let keys = &mut replica.divergence.keys;
            let before = keys.len();
            if let Some((chunk, deferred)) =
                self.replication
                    .engine
                    .chunk_of_keys(*id, replica.term, keys)
            {
                self.replication.announce(deferred.long_bytes());
                replica.copied_keys += before - keys.len();
                bytes += chunk.block.len() + chunk.operations.as_ref().map_or(0, Vec::len);
                self.chunks.push_back((*id, chunk, deferred));
            }
            if bytes >= BATCH_BYTES {
                break;
            }
        }
    }

    /// Appends the steps of a chunk. Returns whether they finish its partition.
    fn put_chunk(
        &mut self,
        id: PartitionId,
        mut chunk: SnapshotChunk,
        mut deferred: Deferred,
        out: &mut Vec<u8>,
    ) -> bool {
        let is_level = self.history.position(id) == Some(chunk.position);
        let Some(replica) = self.replicas.remove(&id).filter(|_| is_level) else {
            return false;
        };
        if !deferred.is_empty()
            && let Err(error) =
                deferred.encode_next(&self.replication.engine, OnDamage::Fail, &mut chunk.block)
        {
            tracing::warn!(partition = %id, %error, "a partial resynchronization can't read a value");
            return false;
        }
        let (block, version, position) = (
            std::mem::take(&mut chunk.block),
            chunk.version,
            chunk.position,
        );
        let change = |data| LoggedChange {
            version,
            ..LoggedChange::untimed(position, data)
        };
        if replica.copied_keys > 0 {
            self.replication.announce(block.len());
            put_step((id, replica.term), Action::Restore, change(&block), out);
        }
        if !deferred.is_empty() {
            self.chunks.push_front((id, chunk, deferred));
            self.replicas.insert(id, replica);
            return false;
        }
        let Some(operations) = &chunk.operations else {
            self.replicas.insert(id, replica);
            return false;
        };
        put_step((id, replica.term), Action::Finish, change(operations), out);
        let counters = &self.replication.linearizable.resyncs;
        counters.partial.fetch_add(1, Relaxed);
        counters
            .diverged_keys
            .fetch_add(replica.copied_keys as u64, Relaxed);
        true
    }
}
