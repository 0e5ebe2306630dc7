//! Sends a snapshot of a partition to a peer, chunk by chunk, within its log stream.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use coterie_base::offload::offload;
use coterie_consensus::{Position, Term};
use coterie_disk::wal::LogOffset;
use coterie_engine::linearizable::deferred::{Deferred, OnDamage};
use coterie_engine::{LONG_CHUNK_BYTES, SnapshotChunk, TakesLong};
use coterie_protocol::{DatabaseId, PartitionId};
use tokio::time::Instant;

use super::Sending;
use crate::streams::outflow::Ended;
use crate::wire::linearizable::{self, About, Item};

/// Bytes under way up to which another snapshot chunk is sent: changes wait behind it.
const CHUNKS_BYTES: usize = 512 * 1024;
/// Room in a batch for what comes with a chunk.
const CHUNK_MARGIN: usize = 1024;
/// Pause after a value on disk could not be read.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The leader's state of the snapshot transfer to one of the peer's replicas.
pub(super) struct SnapshotTransfer {
    pub partition: PartitionId,
    term: Term,
    /// Where the next chunk begins: a database, and a position among its keys.
    next: (DatabaseId, u64),
    /// Keys of the current chunk that are not in its block. The stream waits until it has sent them.
    deferred: Option<Deferred>,
    pub retry_at: Option<Instant>,
    _announced: Arc<()>,
}

impl Sending<'_> {
    /// Reads the next chunk of a partition that the peer lacks, unless much is under way.
    pub(super) async fn read_chunk(&mut self) {
        if let Some(snapshot_transfer) = &mut self.snapshot_transfer {
            snapshot_transfer
                .retry_at
                .take_if(|at| *at <= Instant::now());
            if snapshot_transfer.retry_at.is_some() {
                return;
            }
        }
        let window = self.replication.transport.window(CHUNKS_BYTES);
        // Partitions that this node leads no more are passed over at once: nothing would wake an idle stream for the next.
        while self.chunk.is_none() && self.in_flight_bytes <= window {
            let Some(mut snapshot_transfer) = self
                .snapshot_transfer
                .take()
                .or_else(|| self.next_snapshot_transfer())
            else {
                return;
            };
            let engine = &self.replication.engine;
            let (partition, term, next) = (
                snapshot_transfer.partition,
                snapshot_transfer.term,
                snapshot_transfer.next,
            );
            let read = match engine.next_short_chunk(partition, term, next) {
                Ok(chunk) => chunk,
                Err(TakesLong) => offload(engine.next_long_chunk(partition, term, next)).await,
            };
            (self.chunk, snapshot_transfer.deferred) = read.unzip();
            // Changes wait behind all parts of a value.
            self.replication.announce(
                snapshot_transfer
                    .deferred
                    .as_ref()
                    .map_or(0, Deferred::long_bytes),
            );
            self.snapshot_transfer = self.chunk.is_some().then_some(snapshot_transfer);
        }
    }

    /// Returns the next snapshot transfer, for a partition that is not being handed over.
    fn next_snapshot_transfer(&self) -> Option<SnapshotTransfer> {
        self.peer.lacks.unsent().into_iter().find_map(|partition| {
            let (term, leads) = self.replication.engine.store().voted_term(partition);
            let is_next = leads
                && self.resync.has_failed(partition, term)
                && !self.replication.forget_if_obsolete(self.peer, partition);
            is_next.then(|| SnapshotTransfer {
                partition,
                term,
                next: (DatabaseId(0), 0),
                deferred: None,
                retry_at: None,
                _announced: self.replication.engine.announce_snapshot_transfer(),
            })
        })
    }

    /// Adds the next deferred keys to the block of a chunk. If they are unreadable, the whole chunk is read again later.
    async fn read_deferred(
        &mut self,
        snapshot_transfer: &mut SnapshotTransfer,
        mut chunk: SnapshotChunk,
    ) -> Option<SnapshotChunk> {
        let Some(mut deferred) = snapshot_transfer
            .deferred
            .take()
            .filter(|it| !it.is_empty())
        else {
            return Some(chunk);
        };
        let engine = self.replication.engine.clone();
        let read = offload(move || {
            // One lost value must not keep a replica from counting for all other keys.
            deferred
                .encode_next(&engine, OnDamage::PassOn, &mut chunk.block)
                .map(|()| (chunk, deferred))
        });
        match read.await {
            Ok((chunk, deferred)) => {
                snapshot_transfer.deferred = (!deferred.is_empty()).then_some(deferred);
                Some(chunk)
            }
            Err(error) if error.is_interrupted() => {
                tracing::info!(peer = %self.peer.id, %error, "the full resynchronization of a partition begins again");
                // The next changes may copy the incomplete value to a key that the peer has already.
                snapshot_transfer.next = (DatabaseId(0), 0);
                None
            }
            Err(error) => {
                tracing::warn!(peer = %self.peer.id, %error, "a full resynchronization waits for a value on disk");
                snapshot_transfer.retry_at = Some(Instant::now() + RETRY_AFTER);
                None
            }
        }
    }

    /// Returns a batch with the block of a chunk, which it takes out.
    async fn begin_chunk_batch(
        &mut self,
        (partition, term): (PartitionId, Term),
        chunk: &mut SnapshotChunk,
    ) -> Vec<u8> {
        self.replication.announce(chunk.block.len());
        let mut body = Vec::with_capacity(
            chunk.block.len() + CHUNK_MARGIN + chunk.operations.as_ref().map_or(0, Vec::len),
        );
        linearizable::begin_batch(self.replication.routes().epoch, self.incarnation, &mut body);
        if (chunk.database, chunk.from) == (DatabaseId(0), 0) {
            Item::SnapshotBegin(partition, term).put(&mut body);
            let mut modes = Vec::new();
            self.replication
                .engine
                .modes_of(partition)
                .encode(&mut modes);
            let modes = Item::Modes {
                end: LogOffset::ZERO,
                version: chunk.version,
                partition,
                body: &modes,
            };
            modes.put(&mut body);
        }
        let (database, range) = (chunk.database, (chunk.from, chunk.to.unwrap_or(u64::MAX)));
        let (block, is_long) = (
            std::mem::take(&mut chunk.block),
            body.capacity() > LONG_CHUNK_BYTES,
        );
        let put = move || {
            let item = Item::SnapshotChunk {
                partition,
                term,
                database,
                range,
                block: &block,
            };
            item.put(&mut body);
            body
        };
        if is_long { offload(put).await } else { put() }
    }

    pub(super) async fn send_chunk(&mut self, end: LogOffset) -> Result<(), Ended> {
        let (Some(chunk), Some(mut snapshot_transfer)) =
            (self.chunk.take(), self.snapshot_transfer.take())
        else {
            return Ok(());
        };
        let Some(mut chunk) = self.read_deferred(&mut snapshot_transfer, chunk).await else {
            self.snapshot_transfer = Some(snapshot_transfer);
            return Ok(());
        };
        let (partition, term) = (snapshot_transfer.partition, snapshot_transfer.term);
        let mut body = self.begin_chunk_batch((partition, term), &mut chunk).await;
        let counters = &self.replication.linearizable.resyncs;
        counters.bytes.fetch_add(body.len() as u64, Relaxed);
        if snapshot_transfer.deferred.is_some() {
            // The rest covers an empty range, so it replaces nothing.
            chunk.from = chunk.to.unwrap_or(u64::MAX);
            if self.replication.engine.store().voted_term(partition) == (term, true) {
                (self.chunk, self.snapshot_transfer) = (Some(chunk), Some(snapshot_transfer));
            }
            return self.send(body, end, About::default(), true).await;
        }
        snapshot_transfer.next = match chunk.to {
            Some(to) => (chunk.database, to),
            None => (DatabaseId(chunk.database.0 + 1), 0),
        };

        if let Some(operations) = &chunk.operations {
            let executed = Item::Change {
                end: chunk.position.end,
                version: chunk.version,
                partition,
                database: DatabaseId::DEFAULT,
                effects: operations,
            };
            executed.put(&mut body);
            Item::SnapshotEnd(partition, Position::new(term, chunk.position.end)).put(&mut body);
            self.peer.lacks.note_sent(partition);
            self.resync.forget(partition);
            counters.full.fetch_add(1, Relaxed);
            counters.bytes.fetch_add(operations.len() as u64, Relaxed);
        } else {
            self.snapshot_transfer = Some(snapshot_transfer);
        }

        self.send(body, end, About::default(), true).await
    }
}
