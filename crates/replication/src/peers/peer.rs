//! One node of the cluster: whether it is heard, and how far it has followed this node's log.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU16, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use coterie_base::clock::now_ns;
use coterie_base::lock::Mutex;
use coterie_cluster::transport::Link;
use coterie_disk::wal::LogOffset;
use coterie_protocol::{Epoch, Incarnation, NodeId};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::linearizable::{Lease, ReadRequests};
use crate::peers::grace::Grace;
use crate::peers::hearing::Hearing;
use crate::peers::lacking::Lacking;
use crate::peers::progress::Progress;
use crate::peers::staleness::TopologyReport;
use crate::wire::leases::{Fitness, Health};

/// A node that has been silent for longer does not count as a replica that could acknowledge, though its connection stands.
const GONE_AFTER: Duration = Duration::from_secs(1);

/// A node that has been silent for longer leads no more. This is the minimum of `failure-timeout-ms`; the links deduct
/// the rest of that setting from the silence that all limits here are compared with.
pub(crate) const LOST_AFTER: Duration = Duration::from_millis(160);

/// A node that has not been heard for longer, and leads, is one to which only the own link is cut.
const OUT_OF_REACH_AFTER: Duration = Duration::from_millis(150);

/// A set of nodes of which each is a bit: the bit of its [`Peer::index`].
pub type NodeSet = u128;

/// Another node, or (with index 0) this one.
pub struct Peer {
    /// Its id.
    pub id: NodeId,
    /// Its bit in a [`NodeSet`]. Never reused while the process lives.
    pub index: usize,
    /// Its latest incarnation; 0 before it has one.
    incarnation: AtomicU16,
    /// Its log has all of this node's records that concern it up to here.
    acknowledged: AtomicU64,
    pub(crate) link: ArcSwapOption<Link>,
    /// How often it may have missed records that it will not be sent…
    gaps: AtomicU64,
    /// … and up to which of these times it has been compared with since.
    closed_gaps: AtomicU64,
    /// Where the log was when its link came up last.
    back_at: AtomicU64,
    /// Records of databases without hints that end here or before may never have been sent to it.
    skipped: AtomicU64,
    /// Having the log up to the first, it needs nothing before the second.
    passed: Mutex<(LogOffset, LogOffset)>,
    /// It refuses records of epochs before this one.
    fence: AtomicU64,
    /// End offset of the records that this process has sent to it.
    sent: AtomicU64,
    /// Bytes of records that it was sent and has not acknowledged.
    pub(crate) under_way: AtomicUsize,
    /// How far it has followed linearizable changes.
    pub linearizable: Progress,
    /// Whether no database is eventually consistent, so that nothing else has to be followed.
    rests: AtomicBool,
    /// Partitions in which it is out of sync, and counts for no commit.
    pub lacks: Lacking,
    /// Its lease.
    pub lease: Lease,
    /// This node's requests for its read index.
    pub(crate) read_index: ReadRequests,
    pub(crate) grace: Grace,
    health: Mutex<Health>,
    /// Whether its disk is full, as it has reported last.
    pub(crate) is_full: AtomicBool,
    /// When it last reported its health, which it does with each request for a lease, in nanoseconds.
    reported_ns: AtomicU64,
    /// The fields of its latest [`TopologyReport`].
    epoch: AtomicU64,
    is_stale: AtomicBool,
    hearing: Mutex<Hearing>,
    /// The same, but with the pauses that `failure-timeout-ms` tolerates.
    strict_hearing: Mutex<Hearing>,
    /// Notified when it has fallen out of reach.
    lost: Notify,
    /// Notified at each [look](Self::look).
    looked: Notify,
    changed: Notify,
}

impl Peer {
    pub(crate) fn new(id: NodeId, index: usize) -> Self {
        Peer {
            id,
            index,
            incarnation: AtomicU16::new(0),
            acknowledged: AtomicU64::new(0),
            link: ArcSwapOption::empty(),
            gaps: AtomicU64::new(0),
            closed_gaps: AtomicU64::new(0),
            back_at: AtomicU64::new(0),
            skipped: AtomicU64::new(0),
            passed: Mutex::new((LogOffset::ZERO, LogOffset::ZERO)),
            fence: AtomicU64::new(0),
            sent: AtomicU64::new(0),
            under_way: AtomicUsize::new(0),
            linearizable: Progress::default(),
            rests: AtomicBool::new(true),
            lacks: Lacking::default(),
            lease: Lease::default(),
            read_index: ReadRequests::default(),
            grace: Grace::default(),
            health: Mutex::default(),
            is_full: AtomicBool::new(false),
            reported_ns: AtomicU64::new(0),
            epoch: AtomicU64::new(0),
            is_stale: AtomicBool::new(false),
            hearing: Mutex::default(),
            strict_hearing: Mutex::default(),
            lost: Notify::new(),
            looked: Notify::new(),
            changed: Notify::new(),
        }
    }

    /// Resolves when its link, its marks or its fence change after this call. For one task at a time.
    pub fn changed(&self) -> impl Future<Output = ()> + '_ {
        self.changed.notified()
    }

    /// Something about it has changed.
    pub fn notify(&self) {
        self.changed.notify_one();
        self.linearizable.notify();
    }

    /// The epoch this node has to reach before the peer takes its records again.
    pub fn fence(&self) -> Option<Epoch> {
        let epoch = self.fence.load(Ordering::Acquire);
        (epoch > 0).then_some(Epoch(epoch))
    }

    /// It refused records, because it is of this epoch.
    pub(crate) fn set_fence(&self, epoch: Epoch) {
        self.fence.fetch_max(epoch.0, Ordering::AcqRel);
        self.notify();
    }

    /// This node has reached the epoch of the fence.
    pub(crate) fn lift_fence(&self, epoch: Epoch) {
        let _ = self
            .fence
            .compare_exchange(epoch.0, 0, Ordering::AcqRel, Ordering::Relaxed);
    }

    /// Returns the incarnation under which it leads.
    pub fn incarnation(&self) -> Incarnation {
        Incarnation(self.incarnation.load(Ordering::Relaxed))
    }

    pub(crate) fn set_incarnation(&self, incarnation: Incarnation) {
        self.incarnation.store(incarnation.0, Ordering::Relaxed);
    }

    /// Its bit.
    pub fn bit(&self) -> NodeSet {
        1 << self.index
    }

    /// The connection to it that this node opened, if it ever did.
    pub fn link(&self) -> Option<Arc<Link>> {
        self.link.load_full()
    }

    /// Sets the connection to it.
    pub fn set_link(&self, link: Option<Arc<Link>>) {
        self.link.store(link);
        self.notify();
    }

    /// Whether it is connected and was heard from within the last moments. This node itself always is.
    pub fn is_live(&self) -> bool {
        self.index == 0 || self.link.load().as_ref().is_some_and(|link| link.is_live())
    }

    /// Whether it may still lead. A node that works on a large value may be silent for a moment.
    pub fn may_lead(&self) -> bool {
        let is_heard = |link: &Arc<Link>| {
            let overdue_for = link.overdue_for();
            overdue_for.is_some_and(|time| time < LOST_AFTER)
                || link.is_up() && !link.arriving().is_zero()
        };
        self.index == 0 || self.link.load().as_ref().is_some_and(is_heard) || self.is_excused()
    }

    /// How much longer than usual it may be silent.
    pub fn grace(&self) -> Duration {
        self.grace.at(now_ns())
    }

    /// Whether a large value accounts for its silence.
    pub(crate) fn is_excused(&self) -> bool {
        let (grace, link) = (self.grace(), self.link());
        let overdue_for = link.and_then(|link| link.overdue_for());
        !grace.is_zero() && overdue_for.is_some_and(|time| time < LOST_AFTER + grace)
    }

    /// Notes whether it is heard. To be called now and then.
    pub fn look(&self) {
        // While a large frame comes, nothing else does.
        let is_sending = self.is_connected() && !self.arriving().is_zero();
        let (is_heard, now) = (
            self.is_live() || is_sending || self.is_excused(),
            Instant::now(),
        );
        let is_tolerated = |link: Arc<Link>| !link.tolerance().is_zero() && !link.is_responsive();
        let is_prompt = is_heard && (is_sending || !self.link().is_some_and(is_tolerated));
        self.strict_hearing.lock().note(is_prompt, now);
        let mut hearing = self.hearing.lock();
        hearing.note(is_heard, now);
        let is_lost = hearing.is_news(OUT_OF_REACH_AFTER, now);
        drop(hearing);
        if is_lost {
            self.lost.notify_waiters();
        }
        self.end_untimed_waits();
    }

    /// Ends the waits in [`before_next_look`](Self::before_next_look).
    pub(crate) fn end_untimed_waits(&self) {
        self.looked.notify_waiters();
    }

    /// Waits for something until the next [look](Self::look), which is at most 20 ms away while this node is awake. That saves
    /// a timer, which would cost two system calls.
    pub async fn before_next_look<T>(&self, answer: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            answer = answer => Some(answer),
            () = self.looked.notified() => None,
        }
    }

    /// Resolves when it has fallen out of reach.
    pub async fn lost(&self) {
        let lost = self.lost.notified();
        if !self.is_out_of_reach() {
            lost.await;
        }
    }

    /// Waits for its answer; `None` if it falls out of reach first.
    pub async fn unless_lost<T>(&self, answer: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            answer = answer => Some(answer),
            () = self.lost() => None,
        }
    }

    /// Whether it was heard all the time lately. Over a lossy path, a node that leads again would be lost again.
    pub fn is_steady(&self) -> bool {
        self.hearing.lock().is_steady(Instant::now())
    }

    /// Whether it has paused lately, even if that was tolerated here: its own `failure-timeout-ms` may be shorter.
    pub fn has_paused(&self) -> bool {
        !self.strict_hearing.lock().is_steady(Instant::now())
    }

    /// Whether it is heard only now and then.
    pub(crate) fn is_fickle(&self) -> bool {
        self.hearing.lock().is_fickle()
    }

    /// Whether it has not been heard for so long that others must hear it if it still leads.
    pub fn is_out_of_reach(&self) -> bool {
        self.silent_for() > OUT_OF_REACH_AFTER
    }

    /// Returns for how long it has not been heard, with or without a connection.
    pub fn silent_for(&self) -> Duration {
        self.hearing.lock().pause(Instant::now())
    }

    /// Whether it is connected, even if it has not been heard from for a moment.
    pub fn is_connected(&self) -> bool {
        let is_heard = |link: &Arc<Link>| link.overdue_for().is_some_and(|time| time < GONE_AFTER);
        self.index == 0 || self.link.load().as_ref().is_some_and(is_heard) || self.is_excused()
    }

    /// How slowly it reaches a majority of the nodes, in microseconds; the maximum if it is not to lead.
    pub(crate) fn slowness(&self) -> u32 {
        let health = self.health();
        match health.fitness {
            Fitness::Fit | Fitness::Slow => health.round_trip_us,
            Fitness::Leaving | Fitness::Unable => u32::MAX,
        }
    }

    /// Returns its latest report on itself.
    pub fn health(&self) -> Health {
        *self.health.lock()
    }

    /// Notes its report on itself.
    pub(crate) fn set_health(&self, health: Health) {
        *self.health.lock() = health;
        self.reported_ns.store(now_ns(), Ordering::Relaxed);
    }

    /// Notes its report on its topology. Returns whether that has become stale, or has ceased to be.
    pub(crate) fn set_topology_report(&self, report: TopologyReport) -> bool {
        self.epoch.store(report.epoch.0, Ordering::Relaxed);
        self.is_stale.swap(report.is_stale, Ordering::Relaxed) != report.is_stale
    }

    /// Returns the epoch that it has reported last.
    pub(crate) fn epoch(&self) -> Epoch {
        Epoch(self.epoch.load(Ordering::Relaxed))
    }

    /// Whether its topology is stale, so that it acknowledges no writes of other nodes.
    pub fn is_stale(&self) -> bool {
        self.is_stale.load(Ordering::Relaxed)
    }

    /// Returns the time since its latest report.
    pub(crate) fn unreported_for(&self) -> Duration {
        Duration::from_nanos(now_ns().saturating_sub(self.reported_ns.load(Ordering::Relaxed)))
    }

    /// Whether it can be left to hand its partitions over by itself.
    pub(crate) fn is_reliable(&self) -> bool {
        !self.is_fickle() && self.health().fitness != Fitness::Unable
    }

    /// How long it may take until the frame has come that arrives from it: see [`Link::arriving`].
    pub fn arriving(&self) -> Duration {
        let link = self.link.load();
        (link.as_ref()).map_or(Duration::ZERO, |link| link.arriving())
    }

    /// How far it has followed this node's log.
    pub fn acknowledged(&self) -> LogOffset {
        LogOffset::from_u64(self.acknowledged.load(Ordering::Acquire))
    }

    /// How far this process has sent it the log.
    pub fn sent(&self) -> LogOffset {
        LogOffset::from_u64(self.sent.load(Ordering::Acquire))
    }

    /// Records up to here are about to be sent.
    pub fn sending(&self, end: LogOffset) {
        self.sent.fetch_max(end.to_u64(), Ordering::AcqRel);
    }

    /// Sets whether no database is eventually consistent.
    pub(crate) fn set_resting(&self, rests: bool) {
        self.rests.store(rests, Ordering::Release);
    }

    /// How far it has followed this node's log in every respect.
    pub(crate) fn followed_all(&self) -> LogOffset {
        self.followed_with(self.linearizable.acknowledged())
    }

    /// The same, where a dormant stream counts as being at the end of the log.
    pub fn followed_of(&self, end: LogOffset) -> LogOffset {
        match self.linearizable.is_complete() {
            true => self.followed_with(end),
            false => self.followed_all(),
        }
    }

    fn followed_with(&self, linearizable: LogOffset) -> LogOffset {
        match self.rests.load(Ordering::Acquire) {
            true => linearizable,
            false => linearizable.min(self.acknowledged()),
        }
    }

    /// Whether it has acknowledged a record that ends there, of whatever kind.
    pub(crate) fn has_in_any_case(&self, offset: LogOffset) -> bool {
        self.linearizable.acknowledged() >= offset
            && self.lacks.is_empty()
            && (self.rests.load(Ordering::Acquire) || self.has(offset, true))
    }

    /// So many bytes of records were sent to it and are not acknowledged.
    pub(crate) fn set_under_way(&self, bytes: usize) {
        self.under_way.store(bytes, Ordering::Relaxed);
    }

    /// It has everything up to here. Returns whether that is further than before.
    pub fn acknowledge(&self, offset: LogOffset) -> bool {
        let offset = offset.to_u64();
        self.acknowledged.fetch_max(offset, Ordering::AcqRel) < offset
    }

    /// Whether it has acknowledged a record that ends there, of a database with hints or without.
    pub fn has(&self, offset: LogOffset, unhinted: bool) -> bool {
        // In this order: what is skipped is told before it is acknowledged.
        let is_told = offset == LogOffset::ZERO || offset > self.skipped();
        self.acknowledged() >= offset && (!unhinted || is_told)
    }

    /// Where the log was when its link came up last.
    pub(crate) fn back_at(&self) -> LogOffset {
        LogOffset::from_u64(self.back_at.load(Ordering::Acquire))
    }

    /// Its link came up, and the log is here.
    pub(crate) fn set_back_at(&self, offset: LogOffset) {
        self.back_at.store(offset.to_u64(), Ordering::Release);
    }

    /// Its acknowledgements tell of no record of a database without hints that ends here or before.
    pub fn skipped(&self) -> LogOffset {
        LogOffset::from_u64(self.skipped.load(Ordering::Acquire))
    }

    /// It is not sent a record that ends there, of a database without hints.
    pub fn skip(&self, end: LogOffset) {
        self.skipped.fetch_max(end.to_u64(), Ordering::AcqRel);
        self.gaps.fetch_add(1, Ordering::AcqRel);
    }

    /// Where to go on when it has the log up to `position`: between the two there is nothing that it will be sent.
    pub(crate) fn after_passed(&self, position: LogOffset) -> LogOffset {
        let (from, to) = *self.passed.lock();
        // It may have lost what it had at the time.
        if position >= from {
            position.max(to)
        } else {
            position
        }
    }

    /// Having the log up to `from`, it will not be sent anything before `to`.
    pub fn pass(&self, from: LogOffset, to: LogOffset) {
        *self.passed.lock() = (from, to);
    }

    /// Whether it may lack records that it will not be sent, and has not been compared with since.
    pub fn has_gap(&self) -> bool {
        self.gaps() > self.closed_gaps.load(Ordering::Acquire)
    }

    /// It may lack something from now on.
    pub(crate) fn open_gap(&self) {
        self.gaps.fetch_add(1, Ordering::AcqRel);
    }

    /// How often something has been left out for it.
    pub fn gaps(&self) -> u64 {
        self.gaps.load(Ordering::Acquire)
    }

    /// It has been compared with, which began when this was [`Peer::gaps`].
    pub fn close_gaps(&self, gaps: u64) {
        self.closed_gaps.fetch_max(gaps, Ordering::AcqRel);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(number: u64) -> LogOffset {
        LogOffset::from_u64(number)
    }

    #[test]
    fn what_was_left_out_is_not_acknowledged() {
        let peer = Peer::new(NodeId([1; 20]), 1);
        assert!(peer.acknowledge(at(10)));
        peer.skip(at(20));
        peer.pass(at(10), at(25));
        assert!(peer.has_gap());
        assert!(peer.acknowledge(at(30)));
        for (offset, hinted, unhinted) in [(20, true, false), (21, true, true), (31, false, false)]
        {
            assert_eq!(peer.has(at(offset), false), hinted, "{offset}");
            assert_eq!(peer.has(at(offset), true), unhinted, "{offset}");
        }
        assert_eq!(peer.after_passed(at(10)), at(25));
        assert_eq!(peer.after_passed(at(40)), at(40));
        // It lost the end of its log.
        assert_eq!(peer.after_passed(at(5)), at(5));
    }

    #[test]
    fn a_gap_is_closed_by_a_comparison_that_began_after_it() {
        let peer = Peer::new(NodeId([1; 20]), 1);
        peer.open_gap();
        let gaps = peer.gaps();
        peer.skip(at(20));
        peer.close_gaps(gaps);
        assert!(peer.has_gap());
        peer.close_gaps(peer.gaps());
        assert!(!peer.has_gap());
    }
}
