//! One connection that this node opened, after its handshake.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize};
use std::time::{Duration, Instant};

use bytes::Bytes;
use coterie_base::lock::Mutex;
use coterie_base::working_memory::SMALL_BYTES;
use coterie_protocol::internal::handshake::clock_offset_ms;
use coterie_protocol::internal::{Frame, Kind, Reason, Refusal, Service};
use foldhash::fast::FixedState;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::timeout;

use super::error::{CallError, Ended, SendError};
use super::handshake::{Opened, PeerIdentity, check_clock};
use super::output::Output;
use super::round_trip::RoundTrip;
use super::stream::{FrameReader, Silence, farewell, on_its_timer, write_queued};
use super::traffic::Traffic;
use super::{CallId, Handler, IDLE_PERIOD, Shared};

/// An idle link, on which nothing was sent and no reply is awaited, pings only once in this many ticks, if it is watched.
const IDLE_TICKS: u32 = 5;
/// Call id of an unsolicited pong, which answers no ping.
pub(super) const UNASKED: u64 = 0;
/// Size of the large replies that may wait for their callers, before the next one is delayed.
const UNCLAIMED_BYTES_MAX: usize = 4 << 20;
/// Longest delay of such a reply. A caller may wait for a later one first.
const CLAIMED_WITHIN: Duration = Duration::from_millis(10);

/// The body of a frame. A large reply has its share of [`UNCLAIMED_BYTES_MAX`].
type Body = (Bytes, Option<OwnedSemaphorePermit>);

/// State that callers share with the tasks of the connection.
pub(super) struct LinkSession {
    pub(super) peer: PeerIdentity,
    pub(super) output: Output,
    pub(super) silence: Silence,
    pub(super) since: Instant,
    /// The hasher has no random key, so that calls break in the same order whenever a simulation is replayed.
    calls: Mutex<HashMap<CallId, Caller, FixedState>>,
    call_limit: usize,
    next_call: Arc<AtomicU64>,
    round_trip_us: AtomicU64,
    pub(super) network_round_trip: Mutex<RoundTrip>,
    clock_offset_ms: AtomicI64,
    /// Bytes that are still missing of the frame that is being received.
    arriving: AtomicUsize,
}

/// The receiver of a call's reply.
struct Caller {
    sender: oneshot::Sender<Body>,
    /// Whether the node is busy until the reply comes.
    is_work: bool,
}

impl LinkSession {
    pub(super) fn new(peer: PeerIdentity, shared: &Shared) -> LinkSession {
        let options = &shared.options;
        LinkSession {
            clock_offset_ms: AtomicI64::new(peer.clock_offset_ms),
            output: Output::new(
                options.output_limit,
                options.body_limit_of(peer.who.is_client()),
            ),
            peer,
            silence: Silence::default(),
            since: Instant::now(),
            calls: Mutex::default(),
            call_limit: options.call_limit,
            next_call: shared.next_call.clone(),
            round_trip_us: AtomicU64::new(0),
            network_round_trip: Mutex::default(),
            arriving: AtomicUsize::new(0),
        }
    }

    pub(super) fn send(&self, service: Service, body: &[u8]) -> Result<(), SendError> {
        self.output.push(Kind::Send, service as u8, 0, body)
    }

    /// Returns whether another call can be queued.
    pub(super) fn has_room(&self) -> bool {
        self.calls.lock().len() < self.call_limit && self.output.has_room()
    }

    /// Queues a call at once. The result waits for its reply.
    pub(super) fn call(
        self: Arc<Self>,
        service: Service,
        body: &[u8],
        is_work: bool,
    ) -> Result<Pending, SendError> {
        let id = self.next_call.fetch_add(1, Relaxed);
        let (sender, reply) = oneshot::channel();
        {
            let mut calls = self.calls.lock();
            if calls.len() >= self.call_limit {
                return Err(SendError::Busy);
            }
            calls.insert(id, Caller { sender, is_work });
        }
        let pending = Pending {
            session: self,
            id,
            reply,
        };
        let session = &pending.session;
        session.output.push(Kind::Call, service as u8, id, body)?;
        Ok(pending)
    }

    /// Gives a caller its reply, unless it has one already or is gone.
    pub(super) fn complete(&self, call: CallId, body: Body) {
        let caller = self.calls.lock().remove(&call);
        if let Some(caller) = caller {
            let _ = caller.sender.send(body);
        }
    }

    /// Closes the connection for new frames, and ends all pending calls as broken.
    pub(super) fn close(&self) {
        self.output.close();
        self.calls.lock().clear();
    }

    pub(super) fn arriving(&self) -> usize {
        self.arriving.load(Relaxed)
    }

    pub(super) fn round_trip(&self) -> Duration {
        Duration::from_micros(self.round_trip_us.load(Relaxed))
    }

    pub(super) fn clock_offset_ms(&self) -> i64 {
        self.clock_offset_ms.load(Relaxed)
    }

    /// Serves the connection until it breaks or is closed, and returns the reason.
    pub(super) async fn run(
        &self,
        shared: &Shared,
        opened: Opened,
        traffic: &Traffic,
        is_watched: &AtomicBool,
    ) -> Ended {
        let Opened {
            mut reader,
            mut writer,
            ..
        } = opened;
        let stuck_after = || shared.broken_after();
        let mut writing = std::pin::pin!(write_queued(
            &self.output,
            &mut writer,
            traffic,
            stuck_after
        ));
        let ended = coterie_base::test_hooks::select! {
            ended = self.read(shared, &mut reader, traffic) => ended,
            ended = on_its_timer(self.ping(shared, is_watched)) => ended,
            ended = &mut writing => return ended,
        };
        if let Ended::Refusing(refusal) = &ended {
            shared.refusing(self.peer.who.address, refusal);
            self.output.push_control(Kind::Refuse, 0, &refusal.encode());
            farewell(&self.output, writing, &mut reader).await;
        }
        ended
    }

    async fn read(&self, shared: &Shared, reader: &mut FrameReader, traffic: &Traffic) -> Ended {
        let handler = shared.handler();
        let coming = |missing| self.arriving.store(missing, Relaxed);
        let mut unclaimed = Arc::new(Semaphore::new(UNCLAIMED_BYTES_MAX));
        loop {
            let (frame, body) = match reader.next_telling(traffic, &self.silence, coming).await {
                Ok(next) => next,
                Err(ended) => return ended,
            };
            let mut room = None;
            if frame.kind == Kind::Reply && body.len() > SMALL_BYTES {
                // Backpressure: a reply counts as working memory only once its caller has it.
                let share = body.len().min(UNCLAIMED_BYTES_MAX) as u32;
                let acquired = timeout(CLAIMED_WITHIN, unclaimed.clone().acquire_many_owned(share));
                room = acquired.await.ok().and_then(Result::ok).or_else(|| {
                    // Replies that stay unclaimed must not delay each later one.
                    unclaimed = Arc::new(Semaphore::new(UNCLAIMED_BYTES_MAX));
                    unclaimed.clone().try_acquire_many_owned(share).ok()
                });
            }
            if let Err(ended) = self.handle(shared, &*handler, frame, (body, room)) {
                return ended;
            }
        }
    }

    fn handle(
        &self,
        shared: &Shared,
        handler: &dyn Handler,
        frame: Frame,
        (body, room): Body,
    ) -> Result<(), Ended> {
        match (frame.kind, Service::new(frame.service)) {
            (Kind::Reply, _) => self.complete(frame.call, (body, room)),
            (Kind::Push, Some(service)) => {
                handler.pushed(self.peer.who.node, service, body);
            }
            (Kind::Pong, _) => self.pong(shared, frame.call, &body)?,
            (Kind::Refuse, _) => return Err(Ended::Refused(Refusal::decode(&body))),
            _ => {
                return Err(Ended::Refusing(Refusal::new(
                    Reason::Garbage,
                    format!("a frame {:?} of service {}", frame.kind, frame.service),
                )));
            }
        }
        Ok(())
    }

    /// Returns whether a call that counts as work awaits its reply.
    pub(super) fn has_calls(&self) -> bool {
        self.calls.lock().values().any(|caller| caller.is_work)
    }

    /// Sends pings, and ends once nothing was received for too many ticks.
    async fn ping(&self, shared: &Shared, is_watched: &AtomicBool) -> Ended {
        let interval = shared.options.ping_interval;
        let activity = &shared.activity;
        let mut timer = activity.ticks(interval);
        let mut idle = IDLE_TICKS;
        loop {
            let has_slept = timer.tick_fast_if(self.silence.ticks() > 0).await;
            // Read first: whatever is sent from here on leads to a ping on the next tick.
            let has_sent = self.output.take_activity() && activity.is_awake();
            let has_calls = self.has_calls();
            if has_calls {
                activity.note_work();
            }
            let is_awaited = has_sent || has_calls || self.silence.ticks() > 0;
            idle += 1;
            let limit = match is_watched.load(Relaxed) {
                true => IDLE_TICKS,
                false => ticks(IDLE_PERIOD, interval),
            };
            if !is_awaited && !has_slept && idle < limit {
                continue;
            }
            idle = 0;
            if self.silence.ticks() >= ticks(shared.options.silence, interval) {
                activity.keep_awake();
            }
            if self.silence.tick() > ticks(shared.broken_after(), interval) {
                return Ended::Silent;
            }
            // The call id is the time of sending, so that no state is needed to compute the round trip.
            let now = shared.started.elapsed().as_micros() as u64;
            self.output
                .push_control(Kind::Ping, now.max(UNASKED + 1), &[]);
        }
    }

    fn pong(&self, shared: &Shared, sent_us: u64, body: &[u8]) -> Result<(), Ended> {
        if sent_us == UNASKED {
            return Ok(());
        }
        let now_us = shared.started.elapsed().as_micros() as u64;
        let (Some(round_trip), Ok(theirs_ms)) = (now_us.checked_sub(sent_us), body.try_into())
        else {
            return Err(Ended::Refusing(Refusal::new(
                Reason::Garbage,
                "a malformed pong",
            )));
        };
        self.round_trip_us.store(round_trip, Relaxed);
        self.network_round_trip
            .lock()
            .note(Duration::from_micros(round_trip));
        let now_ms = shared.options.clock.unchecked_ms();
        let sent_ms = now_ms.saturating_sub(round_trip.div_ceil(1000));
        let offset = clock_offset_ms(sent_ms, now_ms, u64::from_le_bytes(theirs_ms));
        self.clock_offset_ms.store(offset, Relaxed);
        check_clock(shared, self.peer.who.node, offset).map_err(Ended::Refusing)?;
        shared.options.clock.agree(now_ms);
        Ok(())
    }
}

/// Returns how many ticks fit into a time, at least one.
pub(super) fn ticks(time: Duration, interval: Duration) -> u32 {
    let ticks = time.as_nanos() / interval.as_nanos().max(1);
    u32::try_from(ticks).unwrap_or(u32::MAX).max(1)
}

/// A call that waits for its reply. Dropping it discards the reply.
pub(super) struct Pending {
    session: Arc<LinkSession>,
    id: CallId,
    reply: oneshot::Receiver<Body>,
}

impl Pending {
    pub(super) async fn wait(mut self) -> Result<Bytes, CallError> {
        let (body, _room) = (&mut self.reply).await.map_err(|_| CallError::Broken)?;
        Ok(body)
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        if !self.reply.is_terminated() {
            self.session.calls.lock().remove(&self.id);
        }
    }
}
