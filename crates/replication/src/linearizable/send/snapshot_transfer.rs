//! Sends all keys of a partition to a peer, piece by piece, within its log stream.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use coterie_base::offload::aside;
use coterie_disk::wal::LogOffset;
use coterie_engine::linearizable::deferred::{Deferred, OnDamage};
use coterie_engine::{LONG_PIECE_BYTES, Piece, TakesLong};
use coterie_order::{Position, Term};
use coterie_protocol::{DatabaseId, PartitionId};
use tokio::time::Instant;

use super::Sending;
use crate::streams::outflow::Ended;
use crate::wire::linearizable::{self, About, Item};

/// Bytes under way up to which another piece of a copy is sent: changes wait behind it.
const PIECES_BYTES: usize = 512 * 1024;
/// Room in a batch for what comes with a piece.
const PIECE_MARGIN: usize = 1024;
/// Pause after a value on disk could not be read.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// A copy of the peer that is being filled.
pub(super) struct Filling {
    pub partition: PartitionId,
    term: Term,
    /// Where the next piece begins.
    next: (DatabaseId, u64),
    /// Keys of the current piece that are not in its block. The stream waits until it has sent them.
    deferred: Option<Deferred>,
    pub retry_at: Option<Instant>,
    _announced: Arc<()>,
}

impl Sending<'_> {
    /// Reads the next piece of a copy that the peer lacks, unless much is under way.
    pub(super) async fn read_piece(&mut self) {
        if let Some(filling) = &mut self.filling {
            filling.retry_at.take_if(|at| *at <= Instant::now());
            if filling.retry_at.is_some() {
                return;
            }
        }
        let window = self.replication.transport.window(PIECES_BYTES);
        // Partitions that this node leads no more are passed over at once: nothing would wake an idle stream for the next.
        while self.piece.is_none() && self.in_flight_bytes <= window {
            let Some(mut filling) = self.filling.take().or_else(|| self.next_filling()) else {
                return;
            };
            let engine = &self.replication.engine;
            let (partition, term, next) = (filling.partition, filling.term, filling.next);
            let read = match engine.next_short_piece(partition, term, next) {
                Ok(piece) => piece,
                Err(TakesLong) => aside(engine.next_long_piece(partition, term, next)).await,
            };
            (self.piece, filling.deferred) = read.unzip();
            // Changes wait behind all parts of a value.
            self.replication
                .announce(filling.deferred.as_ref().map_or(0, Deferred::long_bytes));
            self.filling = self.piece.is_some().then_some(filling);
        }
    }

    /// Returns the next copy to fill, of those whose partitions are not being handed over.
    fn next_filling(&self) -> Option<Filling> {
        self.peer
            .lacks
            .unfilled()
            .into_iter()
            .find_map(|partition| {
                let (term, leads) = self.replication.engine.store().promised(partition);
                let is_next = leads
                    && self.resync.has_failed(partition, term)
                    && !self.replication.forget_if_obsolete(self.peer, partition);
                is_next.then(|| Filling {
                    partition,
                    term,
                    next: (DatabaseId(0), 0),
                    deferred: None,
                    retry_at: None,
                    _announced: self.replication.engine.announce_filling(),
                })
            })
    }

    /// Adds the next deferred keys to the block of a piece. If they are unreadable, all of the piece is taken again later.
    async fn read_deferred(&mut self, filling: &mut Filling, mut piece: Piece) -> Option<Piece> {
        let Some(mut deferred) = filling.deferred.take().filter(|it| !it.is_empty()) else {
            return Some(piece);
        };
        let engine = self.replication.engine.clone();
        let read = aside(move || {
            // One lost value must not keep a replica from counting for all other keys.
            deferred
                .encode_next(&engine, OnDamage::PassOn, &mut piece.block)
                .map(|()| (piece, deferred))
        });
        match read.await {
            Ok((piece, deferred)) => {
                filling.deferred = (!deferred.is_empty()).then_some(deferred);
                Some(piece)
            }
            Err(error) if error.is_interrupted() => {
                tracing::info!(peer = %self.peer.id, %error, "the full resynchronization of a partition begins again");
                // The next changes may copy the incomplete value to a key that the peer has already.
                filling.next = (DatabaseId(0), 0);
                None
            }
            Err(error) => {
                tracing::warn!(peer = %self.peer.id, %error, "a full resynchronization waits for a value on disk");
                filling.retry_at = Some(Instant::now() + RETRY_AFTER);
                None
            }
        }
    }

    /// Returns a batch with the block of a piece, which it takes out.
    async fn begin_piece_batch(
        &mut self,
        (partition, term): (PartitionId, Term),
        piece: &mut Piece,
    ) -> Vec<u8> {
        self.replication.announce(piece.block.len());
        let mut body = Vec::with_capacity(
            piece.block.len() + PIECE_MARGIN + piece.operations.as_ref().map_or(0, Vec::len),
        );
        linearizable::begin_batch(self.replication.routes().epoch, self.actor, &mut body);
        if (piece.database, piece.from) == (DatabaseId(0), 0) {
            Item::Fill(partition, term).put(&mut body);
            let mut modes = Vec::new();
            self.replication
                .engine
                .modes_of(partition)
                .encode(&mut modes);
            let modes = Item::Modes {
                end: LogOffset::ZERO,
                version: piece.version,
                partition,
                body: &modes,
            };
            modes.put(&mut body);
        }
        let (database, range) = (piece.database, (piece.from, piece.to.unwrap_or(u64::MAX)));
        let (block, is_long) = (
            std::mem::take(&mut piece.block),
            body.capacity() > LONG_PIECE_BYTES,
        );
        let put = move || {
            let item = Item::Piece {
                partition,
                term,
                database,
                range,
                block: &block,
            };
            item.put(&mut body);
            body
        };
        if is_long { aside(put).await } else { put() }
    }

    pub(super) async fn send_piece(&mut self, end: LogOffset) -> Result<(), Ended> {
        let (Some(piece), Some(mut filling)) = (self.piece.take(), self.filling.take()) else {
            return Ok(());
        };
        let Some(mut piece) = self.read_deferred(&mut filling, piece).await else {
            self.filling = Some(filling);
            return Ok(());
        };
        let (partition, term) = (filling.partition, filling.term);
        let mut body = self.begin_piece_batch((partition, term), &mut piece).await;
        let counters = &self.replication.ordered.resyncs;
        counters.bytes.fetch_add(body.len() as u64, Relaxed);
        if filling.deferred.is_some() {
            // The rest covers an empty range, so it replaces nothing.
            piece.from = piece.to.unwrap_or(u64::MAX);
            if self.replication.engine.store().promised(partition) == (term, true) {
                (self.piece, self.filling) = (Some(piece), Some(filling));
            }
            return self.send(body, end, About::default(), true).await;
        }
        filling.next = match piece.to {
            Some(to) => (piece.database, to),
            None => (DatabaseId(piece.database.0 + 1), 0),
        };

        if let Some(operations) = &piece.operations {
            let executed = Item::Change {
                end: piece.position.end,
                version: piece.version,
                partition,
                database: DatabaseId::DEFAULT,
                effects: operations,
            };
            executed.put(&mut body);
            Item::Filled(partition, Position::new(term, piece.position.end)).put(&mut body);
            self.peer.lacks.filled(partition);
            self.resync.forget(partition);
            counters.full.fetch_add(1, Relaxed);
            counters.bytes.fetch_add(operations.len() as u64, Relaxed);
        } else {
            self.filling = Some(filling);
        }

        self.send(body, end, About::default(), true).await
    }
}
