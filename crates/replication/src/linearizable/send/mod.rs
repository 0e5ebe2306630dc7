//! Sends this node's log to one peer: the terms that it has begun, and its changes in them. In between, it resynchronizes the
//! peer's replicas that differ (R7): from the log if `resync/` can, or else by a snapshot transfer.
//!
//! This is the leader's side of a write's replication. `Sending::follow` tails the log and sends batches, which `follow/`
//! applies, logs and acknowledges at the peer. [`Replication::followed`] records the acknowledged offset, and `commit/` wakes
//! the replies for which that completes a quorum.
//!
//! The log is the queue, so a slow peer costs no memory. A snapshot is sent in the order of the log, too: each chunk is read
//! under the lock of its partition, and sent behind all records that were there by then. So the peer sees each key at one
//! moment, and every later change of it after that.

mod delayed_acknowledgements;
mod dormancy;
mod replica_status;
mod snapshot_transfer;

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed};

use coterie_base::offload::offload;
use coterie_cluster::transport::{Link, Service};
use coterie_consensus::Position;
use coterie_disk::wal::{LogOffset, TailError};
use coterie_engine::SnapshotChunk;
use coterie_protocol::{Incarnation, PartitionId};
use tokio::time::{Instant, timeout_at};

use super::batches::Batches;
use super::flow_control::FlowControl;
use super::parts::{self, PARTS_BYTES};
use super::read_index::Permits;
use super::resync::Resync;
use crate::Replication;
use crate::commit::batching_delay::PAUSE;
use crate::peers::Peer;
use crate::streams::intake::QUEUED_BATCHES_MAX;
use crate::streams::outflow::{self, Ended, RETRY_AFTER, grown, sendable};
use crate::wire::compression::compress;
use crate::wire::linearizable::{self, About, Item};
use delayed_acknowledgements::Delay;
use dormancy::Dormancy;
use snapshot_transfer::SnapshotTransfer;

/// Number of batches under way: as many may wait there from an earlier connection.
const WINDOW_BATCHES: usize = QUEUED_BATCHES_MAX / 2;
/// Size of a batch from which collecting more saves little.
const SMALL_BYTES: usize = 32 * 1024;

/// Follows the log for a peer, for as long as the process lives.
pub async fn run(replication: Arc<Replication>, peer: Arc<Peer>) {
    let mut first_reported = HashMap::new();
    let mut sound_from = LogOffset::ZERO;
    loop {
        let changed = peer.linearizable.changed();
        match peer.link().filter(|link| link.is_up()) {
            None => changed.await,
            Some(link) => {
                replication.announce_leadership_to(&peer);
                let Err(ended) =
                    open(&replication, &peer, link, &mut first_reported, sound_from).await;
                if let Ended::Tail(error @ TailError::NoRecord(_)) = &ended {
                    tracing::error!(peer = %peer.id, %error, "the write-ahead log is damaged: the peer gets a full resynchronization instead");
                    sound_from = sendable(replication.engine.log());
                }
                tracing::debug!(peer = %peer.id, reason = %ended, "log stream ended");
                tokio::time::sleep(RETRY_AFTER).await;
            }
        }
    }
}

async fn open(
    replication: &Arc<Replication>,
    peer: &Arc<Peer>,
    link: Arc<Link>,
    first_reported: &mut HashMap<Incarnation, LogOffset>,
    sound_from: LogOffset,
) -> Result<std::convert::Infallible, Ended> {
    let Some(incarnation) = replication.incarnation() else {
        peer.linearizable.changed().await;
        return Err(Ended::Link);
    };
    let connection = link.connects();
    // The peer gives up its requests when a stream begins, and after a restart it numbers them anew.
    peer.linearizable.read_request.store(0, Relaxed);
    let answer = link
        .call(Service::Changes, &incarnation.0.to_le_bytes())
        .await?;
    let (mut followed, statuses) = linearizable::read_acknowledgement(&answer)?;
    let log = replication.engine.log();
    // The first offset that the peer reports is from earlier runs of this node.
    let earlier = *first_reported.entry(incarnation).or_insert(followed);
    if log.started_at() < followed && followed <= earlier {
        // This node's WAL has lost its tail and reused those offsets, so the peer may have none of the new records. Resend from
        // the restart, and take a new incarnation, under which the peer's offsets are unambiguous again.
        followed = log.started_at();
        replication.log_lost.notify_one();
    }
    // Batches whose acknowledgements were lost are sent again.
    let followed = followed.min(log.started_at().max(peer.linearizable.acknowledged()));
    let needed = || replication.linearizable.leaders.needed_from();
    let from = followed.max(needed().unwrap_or_else(|| log.appended()));
    let from = from.min(log.appended());
    let oldest = replication.engine.oldest_for_peer(followed).max(sound_from);
    let gap = from < oldest || followed > log.appended();
    replication.compare_replicas(peer, &statuses, if gap { LogOffset::MAX } else { followed });
    peer.lacks.begin_again();
    peer.linearizable.replies.begin_stream();
    peer.linearizable.acknowledge(followed.min(from));
    replication.waiters.marks_moved();
    let reader = log.tail(if gap { oldest } else { from })?;
    let sending = Sending {
        replication,
        peer,
        link,
        connection,
        incarnation,
        in_flight: VecDeque::new(),
        answers: peer.linearizable.answers(),
        in_flight_bytes: 0,
        gap,
        sent_before: Some(log.appended()),
        resync: Resync::default(),
        resync_answers: None,
        flow_control: FlowControl::default(),
        snapshot_transfer: None,
        chunk: None,
        paused_until: None,
        read_request: 0,
        read_index_at: None,
        read_index_locked: Vec::new(),
        permits: Permits::default(),
        delay: Delay::default(),
        dormancy: None,
        followed: None,
    };
    let batches = Batches {
        replication: replication.clone(),
        incarnation,
        peer: peer.clone(),
        reader,
        replayed: BTreeMap::new(),
    };
    sending.follow(Box::new(batches)).await
}

struct Sending<'a> {
    replication: &'a Arc<Replication>,
    peer: &'a Arc<Peer>,
    link: Arc<Link>,
    /// Number of the connection on which the stream began. The peer ignores batches on a later one.
    connection: u64,
    incarnation: Incarnation,
    /// Sizes of batches that are not acknowledged. Each gets one acknowledgement.
    in_flight: VecDeque<usize>,
    /// Number of acknowledgements of the peer that are taken into account.
    answers: u64,
    in_flight_bytes: usize,
    /// Whether the next batch has to tell that something was missed before it.
    gap: bool,
    /// The end of what earlier connections may have brought, until the peer has been told that it has all of that.
    sent_before: Option<LogOffset>,
    resync: Resync,
    /// The value of `answers` from which the peer has all batches of resynchronizations; `None` if it has them.
    resync_answers: Option<u64>,
    flow_control: FlowControl,
    snapshot_transfer: Option<SnapshotTransfer>,
    /// A snapshot chunk that was read, and is sent behind the records before it.
    chunk: Option<SnapshotChunk>,
    /// When the next batch is due if the peer is spare; `None` after a large one.
    paused_until: Option<Instant>,
    /// The number of the last request for a read index that was taken up.
    read_request: u64,
    /// Until it is answered: how far the log has to be sent first.
    read_index_at: Option<LogOffset>,
    /// The partitions that had active intents when it was taken up.
    read_index_locked: Vec<PartitionId>,
    permits: Permits,
    delay: Delay,
    dormancy: Option<Dormancy>,
    /// A partition in which the peer followed this node at the last check, and is likely to at the next.
    followed: Option<PartitionId>,
}

impl Sending<'_> {
    async fn follow(
        mut self,
        mut batches: Box<Batches>,
    ) -> Result<std::convert::Infallible, Ended> {
        let log = self.replication.engine.log().clone();
        loop {
            let (changed, reader) = (self.peer.linearizable.changed(), &batches.reader);
            self.forget_acknowledged();
            if (self.resync_answers.take_if(|it| *it <= self.answers)).is_some() {
                self.peer.lacks.acknowledged();
            }
            if self.in_flight.is_empty()
                && self.chunk.is_none()
                && self.peer.linearizable.acknowledge(reader.position())
            {
                self.replication.waiters.marks_moved();
            }
            if !self.is_current() {
                return Err(Ended::Link);
            }
            if self.is_read_index_due(reader.position()) {
                self.send_read_index(reader.position()).await?;
                continue;
            }
            if let Some(replies) = self.next_early_replies(reader.position()) {
                outflow::send(&self.link, Service::Changes, &replies).await?;
                continue;
            }
            self.resync.poll(self.replication, self.peer, &self.link)?;
            if self.snapshot_transfer.is_some() || !self.peer.lacks.is_empty() {
                self.read_chunk().await;
            }
            let retry_at = self.snapshot_transfer.as_ref().and_then(|it| it.retry_at);
            let limit = sendable(&log).min(self.resync.limit());
            let is_due = self
                .chunk
                .as_ref()
                .is_some_and(|chunk| chunk.at <= reader.position());
            // Pings wait behind the pages of a list as they do behind the parts of a batch.
            let is_page = self
                .chunk
                .as_ref()
                .is_some_and(|it| it.from == it.to.unwrap_or(u64::MAX));
            if self.in_flight_bytes > self.replication.window.bytes(&self.replication.transport)
                || is_page && self.in_flight_bytes > self.replication.transport.window(PARTS_BYTES)
                || self.in_flight.len() >= WINDOW_BATCHES
            {
                changed.await;
            } else if is_due {
                self.send_chunk(reader.position()).await?;
                self.resync_answers = Some(self.answers + self.in_flight.len() as u64);
            } else if self.sent_before.is_some_and(|end| end <= reader.position()) {
                self.send_caught_up(reader.position()).await?;
            } else if self.resync.is_due(reader.position(), limit) {
                self.send_steps(reader.position()).await?;
                self.resync_answers = Some(self.answers + self.in_flight.len() as u64);
                batches.replayed.clone_from(self.resync.active());
            } else if self.must_end_delay() {
                self.end_delay().await?;
            } else if let Some(end) = self.pause() {
                let _ = timeout_at(end, changed).await;
            } else if reader.position() < limit {
                batches = self.send_batch(batches, limit).await?;
            } else if let Some(at) = retry_at {
                if let Ok(false) = timeout_at(at, grown(&log, limit)).await {
                    return Err(Ended::Stopped);
                }
            } else if self.is_dormant() && self.peer.linearizable.wanted() <= limit {
                self.peer
                    .linearizable
                    .set_complete(self.in_flight.is_empty());
                self.peer.before_next_look(changed).await;
                self.peer.linearizable.set_complete(false);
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

    /// Takes up the latest request for a read index. Returns whether the answer is due: it must follow all that was logged
    /// before the request, so that a read sees every write that was acknowledged before it arrived (F1).
    fn is_read_index_due(&mut self, sent: LogOffset) -> bool {
        let latest = self.peer.linearizable.read_request.load(Acquire);
        if self.read_index_at.is_none() && latest > self.read_request {
            self.read_request = latest;
            let engine = &self.replication.engine;
            let (with_active_intents, unlocked_at) = engine.with_active_intents();
            // No client has seen more, since no other replica can have it. But a distributed transaction counts from before it
            // is logged, so the answer also follows what earlier intents have logged, and permits no reads where one is active
            // (F6).
            self.read_index_at = Some(sendable(engine.log()).max(unlocked_at));
            self.read_index_locked = with_active_intents;
        }
        // Before it is caught up, the peer may not know that it has missed changes.
        self.sent_before.is_none() && self.read_index_at.is_some_and(|at| at <= sent)
    }

    async fn send_read_index(&mut self, sent: LogOffset) -> Result<(), Ended> {
        let (follower, locked) = ((&**self.peer, sent), &self.read_index_locked);
        (self.replication).update_permits(&mut self.permits, follower, locked);
        let index = self.replication.answer(self.read_request, &self.permits);
        let mut body = Vec::with_capacity(128);
        // Read afterwards, so that the peer has at least the topology of the answer.
        linearizable::begin_batch(self.replication.routes().epoch, self.incarnation, &mut body);
        index.encode(&mut body);
        self.read_index_at = None;
        outflow::send(&self.link, Service::Changes, &body).await
    }

    fn next_early_replies(&self, sent: LogOffset) -> Option<Vec<u8>> {
        // As for a read index, the peer must know by now whether it has missed changes.
        if self.sent_before.is_some() {
            return None;
        }
        self.replication
            .next_early_replies(self.peer, (sent, self.delay.is_allowed), || {
                let mut head = Vec::with_capacity(128);
                linearizable::begin_batch(
                    self.replication.routes().epoch,
                    self.incarnation,
                    &mut head,
                );
                head
            })
    }

    /// Returns until when changes are collected for a peer that no reply waits for, or that is too far ahead of another.
    fn pause(&mut self) -> Option<Instant> {
        let Replication {
            transport,
            waiters,
            peers,
            ..
        } = &**self.replication;
        // Small batches would use up the window early in a long round trip, and the stream would stall for the rest.
        let is_crowded = self.in_flight.len() >= WINDOW_BATCHES / 2 && transport.is_stretched();
        let collects = self.chunk.is_none()
            && self.read_index_at.is_none()
            && self.resync.active().is_empty()
            && (is_crowded
                || waiters.batching_delay.is_spare(self.peer)
                    && !self.peer.linearizable.replies.has_unsent());
        (self.paused_until)
            .filter(|end| collects && Instant::now() < *end)
            .or_else(|| {
                self.flow_control
                    .pause(peers, self.peer, transport.round_trips(1))
            })
    }

    fn forget_acknowledged(&mut self) {
        while self.answers < self.peer.linearizable.answers()
            && let Some(bytes) = self.in_flight.pop_front()
        {
            self.answers += 1;
            self.in_flight_bytes -= bytes;
        }
        self.peer.linearizable.set_under_way(self.in_flight_bytes);
    }

    async fn send_batch(
        &mut self,
        mut batches: Box<Batches>,
        limit: LogOffset,
    ) -> Result<Box<Batches>, Ended> {
        let limit = (self.chunk.as_ref()).map_or(limit, |chunk| limit.min(chunk.at));
        if self
            .dormant_from()
            .is_some_and(|from| from <= batches.reader.position())
        {
            batches.reader.skip_to(limit);
            return Ok(batches);
        }
        let (batches, unsent) = batches.next(limit).await?;
        for mut batch in unsent.into_iter().flatten() {
            let is_small = batch.body.len() < SMALL_BYTES;
            self.paused_until = is_small.then(|| Instant::now() + PAUSE);
            if let Some(id) = batch.precopy {
                self.complete_head(&mut batch.body, batch.end, batch.about);
                let reference = parts::reference(id, &batch.body);
                self.send_frame(&reference, false).await?;
            } else {
                let catches_up = self.sent_before.is_some();
                (self.send(batch.body, batch.end, batch.about, catches_up)).await?;
            }
        }
        Ok(batches)
    }

    /// Sends the next steps of a partial resynchronization.
    async fn send_steps(&mut self, end: LogOffset) -> Result<(), Ended> {
        let (routes, mut head) = (self.replication.routes(), Vec::new());
        linearizable::begin_batch(routes.epoch, self.incarnation, &mut head);
        let Some(body) = self.resync.next_batch(self.peer, end, head).await else {
            return Ok(());
        };
        (self.replication.linearizable.resyncs.bytes).fetch_add(body.len() as u64, Relaxed);
        let about = About {
            synced: routes.may_want_sync(),
            ..About::default()
        };
        self.send(body, end, about, true).await
    }

    /// Tells the peer that it has all that earlier connections have brought, and in which terms. Possible log loss ends only
    /// when an active leader has resent everything (R11), so terms that are over are left out: their part of the log may have
    /// been skipped, and it has nothing of their successors.
    async fn send_caught_up(&mut self, end: LogOffset) -> Result<(), Ended> {
        self.sent_before = None;
        let mut body = Vec::new();
        linearizable::begin_batch(self.replication.routes().epoch, self.incarnation, &mut body);
        let in_transfer = self.snapshot_transfer.as_ref().map(|it| it.partition);
        for (partition, route) in self.replication.routes().partitions() {
            let (term, leads) = self.replication.engine.store().voted_term(partition);
            let is_sent = route.all_holders() & self.peer.bit() != 0
                && self.replication.linearizable.leaders.started_at(partition) <= end;
            // A replica that is receiving a snapshot would take this for the end of the transfer.
            if leads && is_sent && in_transfer != Some(partition) {
                Item::SnapshotEnd(partition, Position::new(term, end)).put(&mut body);
            }
        }
        let about = About {
            caught_up: true,
            ..About::default()
        };
        self.send(body, end, about, false).await
    }

    fn complete_head(&mut self, body: &mut [u8], end: LogOffset, mut about: About) {
        about.gap = std::mem::take(&mut self.gap);
        about.everywhere = self.replication.engine.everywhere();
        linearizable::end_batch(end, about, body);
        self.offer_delay(body, end);
    }

    /// Sends a batch. Only one that helps the peer catch up is compressed, since commits wait for the others.
    async fn send(
        &mut self,
        mut body: Vec<u8>,
        end: LogOffset,
        about: About,
        catches_up: bool,
    ) -> Result<(), Ended> {
        self.complete_head(&mut body, end, about);
        if body.len() < parts::CUT_FROM_BYTES {
            return self.send_frame(&body, catches_up).await;
        }
        let (bytes, mut cutter) = (body.len(), parts::Cutter::new(body));
        while let Some(part) = cutter.next_part() {
            // The link sends the previous part while that is in the processor's cache, and so its queue need not grow.
            tokio::task::yield_now().await;
            // Other frames wait behind the parts that are under way.
            loop {
                let changed = self.peer.linearizable.changed();
                self.forget_acknowledged();
                self.peer.linearizable.set_under_way(bytes);
                if !self.is_current() {
                    return Err(Ended::Link);
                } else if self.in_flight_bytes <= self.replication.transport.window(PARTS_BYTES) {
                    break;
                }
                changed.await;
            }
            self.send_frame(&part, catches_up).await?;
        }
        // The last part stands for all of it, since the peer takes that long to acknowledge it.
        if let Some(last) = self.in_flight.back_mut() {
            self.in_flight_bytes += bytes - std::mem::replace(last, bytes);
        }
        self.peer.linearizable.set_under_way(self.in_flight_bytes);
        // Freeing it takes milliseconds, too.
        offload(|| drop(cutter)).await;
        Ok(())
    }

    async fn send_frame(&mut self, body: &[u8], catches_up: bool) -> Result<(), Ended> {
        let compressed = match catches_up {
            true => compress(body).await,
            false => None,
        };
        let sent = compressed.as_deref().unwrap_or(body);
        outflow::send(&self.link, Service::Changes, sent).await?;
        let saved = &self.replication.linearizable.resyncs.saved_bytes;
        saved.fetch_add((body.len() - sent.len()) as u64, Relaxed);
        self.in_flight.push_back(body.len());
        self.in_flight_bytes += body.len();
        self.peer.linearizable.set_under_way(self.in_flight_bytes);
        Ok(())
    }

    /// Returns whether the stream may go on.
    fn is_current(&self) -> bool {
        self.link.is_up()
            && self.link.connects() == self.connection
            && self.replication.incarnation() == Some(self.incarnation)
    }
}
