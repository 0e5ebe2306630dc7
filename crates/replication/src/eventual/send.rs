//! Sends this node's log to one peer: the records this node coordinated, of partitions the peer holds.
//!
//! The log itself is the queue. A peer that is slow or away costs no memory: its place in the log stays behind, and
//! the log is kept for it as far as `hint-log-size` allows. When it comes back it says how far it has followed, and
//! the stream goes on from there: that is all a hint is.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use coterie_cluster::transport::{Link, Service};
use coterie_disk::wal::{Durability, LogOffset, Record, TailError};
use coterie_protocol::{Epoch, Incarnation};
use smallvec::SmallVec;

use super::hints::Skip;
use crate::Replication;
use crate::peers::Peer;
use crate::streams::outflow::{self, BATCH_BYTES, Ended, RETRY_AFTER, grown, sendable};
use crate::wire::{self, Reader, SentRecord};

/// How often it is looked whether this node has a new incarnation.
const LOST_LOG_PAUSE: Duration = Duration::from_millis(200);
/// How often it is noted where the log is while there is nothing to send.
const REST: Duration = Duration::from_secs(1);
/// Follows the log for a peer, for as long as the process lives.
pub async fn run(replication: Arc<Replication>, peer: Arc<Peer>) {
    loop {
        if let Some(epoch) = peer.fence() {
            replication.reached(epoch).await;
            peer.lift_fence(epoch);
        }
        let changed = peer.changed();
        match peer.link().filter(|link| link.is_up()) {
            None => changed.await,
            Some(link) => {
                let Err(ended) = Stream::open(&replication, &peer, link).await;
                if let Ended::Tail(error @ TailError::NoRecord(_)) = &ended {
                    tracing::error!(peer = %peer.id, %error, "the write-ahead log is damaged: resynchronizing by comparing all data");
                    peer.open_gap();
                    peer.pass(LogOffset::ZERO, sendable(replication.engine.log()));
                }
                tracing::debug!(peer = %peer.id, reason = %ended, "log stream ended");
                tokio::time::sleep(RETRY_AFTER).await;
            }
        }
    }
}

struct Stream<'a> {
    replication: &'a Arc<Replication>,
    peer: &'a Arc<Peer>,
    link: Arc<Link>,
    incarnation: Incarnation,
    skip: Option<Skip>,
    /// Ends and sizes of batches that are not acknowledged.
    in_flight: VecDeque<(LogOffset, usize)>,
    in_flight_bytes: usize,
}

impl<'a> Stream<'a> {
    async fn open(
        replication: &'a Arc<Replication>,
        peer: &'a Arc<Peer>,
        link: Arc<Link>,
    ) -> Result<std::convert::Infallible, Ended> {
        let Some(incarnation) = replication.incarnation() else {
            peer.changed().await;
            return Err(Ended::Link);
        };
        // Before the question: with it the peer learns that it may have missed something.
        let skip = replication.skip_for(peer);
        let log = replication.engine.log();
        let answer = link
            .call(Service::Records, &incarnation.0.to_le_bytes())
            .await?;
        let position = Reader::new(&answer).offset()?;
        let told = log.started_at().max(peer.acknowledged()).max(peer.sent());
        if position > told {
            // It has records that this node lost with the end of its log. New ones at the same places would pass for
            // those, so nothing is sent before this node has another incarnation.
            peer.open_gap();
            replication.log_lost.notify_one();
            tokio::time::sleep(LOST_LOG_PAUSE).await;
            return Err(Ended::Lost);
        }
        // The last acknowledgements may have been lost with the link before.
        peer.acknowledge(position);
        replication.waiters.marks_moved();
        let mut stream = Stream {
            replication,
            peer,
            link,
            incarnation,
            skip,
            in_flight: VecDeque::new(),
            in_flight_bytes: 0,
        };
        // What it does not need may be gone.
        stream.follow(peer.after_passed(position)).await
    }

    async fn follow(&mut self, position: LogOffset) -> Result<std::convert::Infallible, Ended> {
        let log = self.replication.engine.log().clone();
        let mut reader = match log.tail(position) {
            Ok(reader) => reader,
            Err(error) => {
                // What is gone from the log is left to anti-entropy, as is what the peer has of a log that this node
                // lost the end of.
                self.peer.open_gap();
                tracing::warn!(peer = %self.peer.id, %error, "the peer can't resume the log stream from its offset: resynchronizing by comparing all data");
                log.tail(self.replication.engine.oldest_for_peer(position))?
            }
        };
        loop {
            if let Some(position) = self.rest().await {
                reader = log.tail(position)?;
            }
            let changed = self.peer.changed();
            self.forget_acknowledged();
            // What it was not sent does not concern it.
            if self.in_flight.is_empty() && self.peer.acknowledge(reader.position()) {
                self.replication.waiters.marks_moved();
            }
            if !self.link.is_up() || self.replication.incarnation() != Some(self.incarnation) {
                return Err(Ended::Link);
            }
            if self.peer.fence().is_some() {
                return Err(Ended::Fenced);
            }
            let limit = sendable(&log);
            if self.in_flight_bytes > self.replication.window.bytes(&self.replication.transport) {
                changed.await;
            } else if reader.position() < limit {
                self.send_batch(&mut reader, limit).await?;
            } else {
                coterie_base::test_hooks::select! {
                    grown = grown(&log, limit) => if !grown {
                        return Err(Ended::Stopped);
                    },
                    () = changed => {}
                }
            }
        }
    }

    /// Waits as long as no database is eventually consistent. Returns where the log was then; `None` if one is.
    async fn rest(&mut self) -> Option<LogOffset> {
        let engine = &self.replication.engine;
        let mut rested = None;
        loop {
            let changed = self.peer.changed();
            // In this order: there is nothing to merge before this.
            let end = engine.log().appended();
            let rests = !engine.store().has_eventual_databases() && self.in_flight.is_empty();
            self.peer.set_resting(rests);
            if !rests || !self.link.is_up() {
                return rested;
            }
            rested = Some(end);
            let _ = tokio::time::timeout(REST, changed).await;
        }
    }

    fn forget_acknowledged(&mut self) {
        let acknowledged = self.peer.acknowledged();
        while let Some(&(end, bytes)) = self.in_flight.front()
            && end <= acknowledged
        {
            self.in_flight.pop_front();
            self.in_flight_bytes -= bytes;
        }
        self.peer.set_under_way(self.in_flight_bytes);
    }

    /// Sends what there is up to `limit`, or a batch of it.
    async fn send_batch(
        &mut self,
        reader: &mut coterie_disk::wal::TailReader,
        limit: LogOffset,
    ) -> Result<(), Ended> {
        // Loaded after the limit: a record before it, of a partition that has just moved to the peer, was written
        // under routes as new as these, or newer.
        let routes = self.replication.routes();
        let mut batches: SmallVec<Outgoing, 1> = SmallVec::new();
        let mut bytes = 0;
        let bit = self.peer.bit();
        let end = reader.read(|record| {
            let is_concerned = record.kind == coterie_engine::COORDINATED
                && record.partition.index() < routes.topology.placements.len()
                && routes.route(record.partition).all_holders() & bit != 0;
            let is_skipped = is_concerned && self.skip.as_ref().is_some_and(|it| it.covers(record));
            if is_skipped {
                self.peer.skip(record.end());
            } else if is_concerned
                && let Some((incarnation, effects)) =
                    coterie_engine::effects_of(record.kind, record.payload)
            {
                // Records of this node under an earlier incarnation are its own all the same.
                if batches
                    .last()
                    .is_none_or(|batch| batch.incarnation != incarnation)
                {
                    batches.push(Outgoing::new(routes.epoch, incarnation));
                }
                if let Some(batch) = batches.last_mut() {
                    batch.add(record, effects);
                    // Those without a say in it are as safe there as that node is set to make them.
                    batch.synced |= routes.wants_sync(Durability::Os, record.database, effects);
                    bytes += record.payload.len();
                }
            }
            bytes < BATCH_BYTES && record.end() < limit
        })?;
        if let Some(last) = batches.last_mut() {
            last.end = end;
        }
        for batch in batches {
            self.send(batch).await?;
        }
        Ok(())
    }

    async fn send(&mut self, mut batch: Outgoing) -> Result<(), Ended> {
        wire::end_records(batch.end, &mut batch.body);
        self.peer.sending(batch.end);
        let service = if batch.synced {
            Service::DurableRecords
        } else {
            Service::Records
        };
        outflow::send(&self.link, service, &batch.body).await?;
        self.in_flight.push_back((batch.end, batch.body.len()));
        self.in_flight_bytes += batch.body.len();
        self.peer.set_under_way(self.in_flight_bytes);
        Ok(())
    }
}

/// A batch of records of one incarnation.
struct Outgoing {
    incarnation: Incarnation,
    end: LogOffset,
    /// Whether it has to be on the disk there before it is acknowledged.
    synced: bool,
    body: Vec<u8>,
}

impl Outgoing {
    fn new(epoch: Epoch, incarnation: Incarnation) -> Self {
        let mut body = Vec::with_capacity(4096);
        wire::begin_records(epoch, incarnation, &mut body);
        Outgoing {
            incarnation,
            end: LogOffset::ZERO,
            synced: false,
            body,
        }
    }

    fn add(&mut self, record: &Record<'_>, effects: &[u8]) {
        let sent = SentRecord {
            start: record.offset,
            end: record.end(),
            version: record.version,
            partition: record.partition,
            database: record.database,
            effects,
        };
        wire::put_record(&sent, &mut self.body);
        self.end = record.end();
    }
}
