//! The leader of each partition, as far as this node knows.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use coterie_base::clock::now_ns;
use coterie_base::lock::Mutex;
use coterie_base::test_hooks::watch;
use coterie_consensus::{NodeSet, Sets, Term};
use coterie_disk::wal::LogOffset;
use coterie_protocol::{Epoch, PartitionId};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::group::FIRST;
use crate::peers::Peer;

/// Pause before this node asks another one again to lead a partition.
const GIVEN_AGAIN_AFTER: Duration = Duration::from_secs(5);

/// Number of terms given up whose replies may still wait.
const SETTLED_MAX: usize = 4;

/// How long a live leader may go without claiming a partition until another one takes it over.
const CLAIMED_FOR: Duration = Duration::from_millis(500);

/// For how long it counts that a majority of replicas was missing.
const LACKED_FOR: Duration = Duration::from_secs(1);

/// The leader of a partition.
pub enum Leader {
    /// This node, in this term.
    Own(Term),
    /// Another node.
    Peer(Arc<Peer>),
    /// Nobody that this node can reach, or nobody yet.
    Nobody,
}

/// The leadership of a partition. Timers read this for all partitions, so it is kept in an array of its own.
#[derive(Default)]
struct Leadership {
    /// The latest term that has begun.
    term: AtomicU64,
    /// Whether this node leads in that term.
    leads: AtomicBool,
    /// Whether this node leads in that term, and a majority has its start.
    is_ready: AtomicBool,
}

/// The fields that each read needs come first, in one cache line.
#[derive(Default)]
#[repr(C, align(64))]
struct Place {
    lease: PlaceLease,
    /// End of the last change of this node that a majority is known to have. Its next term starts further on in the log.
    committed: AtomicU64,
    /// When this node asked another one to lead, and which.
    given: Mutex<Option<(Instant, NodeSet)>>,
    /// When requests first and last found that no majority of replicas can be reached.
    lacked_at: Mutex<Option<(Instant, Instant)>>,
    /// Notified when the partition may have another leader, or one that is ready.
    changed: Notify,
    /// When this node began to lead: leases that were asked for earlier are not for this term.
    began_ns: AtomicU64,
    /// Where the start of that term ends.
    started_at: AtomicU64,
    /// Whether this node has given the partition up, and waits until what it did is committed.
    is_releasing: AtomicBool,
    /// Whether a replica told meanwhile that it follows another leader.
    is_refused: AtomicBool,
    /// The latest epoch whose replicas have committed the start of a term.
    agreed: AtomicU64,
    /// The replicas with which this node began to lead.
    sets: Mutex<Option<Sets>>,
    /// The last terms that this node gave up, and up to where its changes were committed by then.
    settled: Mutex<VecDeque<(Term, LogOffset)>>,
}

/// The lease that this node has to answer reads of a partition: see `leases`.
#[derive(Default)]
struct PlaceLease {
    /// The term it is for.
    term: AtomicU64,
    until: AtomicU64,
    /// Held by who changes it.
    change: Mutex<()>,
}

impl PlaceLease {
    fn set(&self, term: Term, until_ns: u64) {
        let _change = self.change.lock();
        if self.term.load(Ordering::Acquire) != term.to_bits() {
            self.until.store(0, Ordering::Release);
            self.term.store(term.to_bits(), Ordering::Release);
        }
        self.until.store(until_ns, Ordering::Release);
    }

    #[inline]
    fn is_valid(&self, term: Term, now_ns: u64) -> bool {
        // Between two looks at the same term, the time can't be that of another one.
        let is_same = || self.term.load(Ordering::Acquire) == term.to_bits();
        is_same() && self.until.load(Ordering::Acquire) > now_ns && is_same()
    }
}

/// See the module.
pub struct Leaders {
    leaderships: Box<[Leadership]>,
    places: Box<[Place]>,
    /// The lease of all partitions in a grouped term.
    group_lease: PlaceLease,
    /// When each partition was claimed by its leader, or got another one.
    claimed_at: Mutex<Box<[Option<Instant>]>>,
    /// Where the log was before the first term of this process.
    first_start: OnceLock<LogOffset>,
    terms_begun: AtomicU64,
    changed: watch::Sender<u64>,
}

impl Leaders {
    pub(crate) fn new(partitions: usize) -> Self {
        Leaders {
            leaderships: (0..partitions).map(|_| Leadership::default()).collect(),
            places: (0..partitions).map(|_| Place::default()).collect(),
            group_lease: PlaceLease::default(),
            claimed_at: Mutex::new(vec![None; partitions].into()),
            first_start: OnceLock::new(),
            terms_begun: AtomicU64::new(0),
            changed: watch::Sender::new(0),
        }
    }

    #[inline]
    fn leadership(&self, partition: PartitionId) -> &Leadership {
        &self.leaderships[partition.index()]
    }

    fn place(&self, partition: PartitionId) -> &Place {
        &self.places[partition.index()]
    }

    #[inline]
    fn lease(&self, partition: PartitionId, term: Term) -> &PlaceLease {
        match term.is_grouped() {
            true => &self.group_lease,
            false => &self.place(partition).lease,
        }
    }

    /// Returns the latest term of a partition that has begun; zero if none is known.
    #[inline]
    pub fn term(&self, partition: PartitionId) -> Term {
        Term::from_bits(self.leadership(partition).term.load(Ordering::Acquire))
    }

    /// Returns whether this node leads a partition, and may answer for it.
    #[inline]
    pub fn is_ready(&self, partition: PartitionId) -> bool {
        self.leadership(partition).is_ready.load(Ordering::Acquire)
    }

    /// Returns whether this node has a lease to lead a partition in a term at this time.
    #[inline]
    pub fn has_lease(&self, partition: PartitionId, term: Term, now_ns: u64) -> bool {
        coterie_base::test_hooks::inject_bug!(ReadsWithoutLease, return true);
        coterie_base::test_hooks::inject_bug!(FollowerWrites, return true);
        self.lease(partition, term).is_valid(term, now_ns)
    }

    /// Returns whether a change of this node is known to be committed.
    #[inline]
    pub fn was_committed(&self, partition: PartitionId, end: LogOffset) -> bool {
        self.place(partition).committed.load(Ordering::Relaxed) >= end.to_u64()
    }

    /// Notes that a change of this node is committed, for the reads that follow.
    pub fn committed(&self, partition: PartitionId, end: LogOffset) {
        self.place(partition)
            .committed
            .fetch_max(end.to_u64(), Ordering::Relaxed);
    }

    /// Sets the lease of a partition, and in a grouped term that of all others, too.
    pub(crate) fn set_lease(&self, partition: PartitionId, term: Term, until_ns: u64) {
        self.lease(partition, term).set(term, until_ns);
    }

    /// Returns when this node began its latest term.
    pub(crate) fn began_ns(&self, partition: PartitionId) -> u64 {
        self.place(partition).began_ns.load(Ordering::Acquire)
    }

    /// Returns from where on others need the own log, if this process has ever led. A later offset could lie within a term, and
    /// a replica would apply only the rest of that term, yet count as complete.
    pub(crate) fn needed_from(&self) -> Option<LogOffset> {
        self.first_start.get().copied()
    }

    /// This node begins to lead: its log is here before that.
    pub(crate) fn begin(&self, partition: PartitionId, term: Term, sets: Sets, log: LogOffset) {
        let (place, leadership) = (self.place(partition), self.leadership(partition));
        *place.sets.lock() = Some(sets);
        leadership.is_ready.store(false, Ordering::Release);
        place.began_ns.store(now_ns(), Ordering::Release);
        self.first_start.get_or_init(|| log);
        leadership.leads.store(true, Ordering::Release);
        leadership.term.store(term.to_bits(), Ordering::Release);
        self.terms_begun.fetch_add(1, Ordering::AcqRel);
    }

    /// Returns a number that grows before this node logs the start of a term.
    pub(crate) fn terms_begun(&self) -> u64 {
        self.terms_begun.load(Ordering::Acquire)
    }

    /// Returns whether this node has begun its latest term with these replicas.
    pub(crate) fn began_with(&self, partition: PartitionId, sets: &Sets) -> bool {
        self.place(partition).sets.lock().as_ref() == Some(sets)
    }

    /// Returns whether these replicas are at most one step of a move away from those of this node's latest term.
    pub(crate) fn began_near(&self, partition: PartitionId, sets: &Sets) -> bool {
        self.place(partition)
            .sets
            .lock()
            .as_ref()
            .is_some_and(|began| began.adjoins(sets))
    }

    /// The start of this node's term ends there in its log.
    pub(crate) fn begun(&self, partition: PartitionId, start: LogOffset) {
        let place = self.place(partition);
        place.started_at.store(start.to_u64(), Ordering::Release);
    }

    /// Returns where the start of this node's latest term ends in its log.
    pub(crate) fn started_at(&self, partition: PartitionId) -> LogOffset {
        LogOffset::from_u64(self.place(partition).started_at.load(Ordering::Acquire))
    }

    /// A majority has the start of this node's term.
    pub(crate) fn set_ready(&self, partition: PartitionId) {
        self.leadership(partition)
            .is_ready
            .store(true, Ordering::Release);
        self.notify_change(partition);
    }

    /// Returns whether this node leads a partition, whether or not it may answer for it.
    pub(crate) fn leads(&self, partition: PartitionId) -> bool {
        self.leadership(partition).leads.load(Ordering::Acquire)
    }

    /// This node gives a partition up. Acknowledgements still count until [`Leaders::released`].
    pub(crate) fn release(&self, partition: PartitionId) {
        let place = self.place(partition);
        place.is_refused.store(false, Ordering::Release);
        place.is_releasing.store(true, Ordering::Release);
        self.leadership(partition)
            .is_ready
            .store(false, Ordering::Release);
        self.notify_change(partition);
    }

    pub(crate) fn is_releasing(&self, partition: PartitionId) -> bool {
        self.place(partition).is_releasing.load(Ordering::Acquire)
    }

    /// A replica follows another leader.
    pub(crate) fn refuse(&self, partition: PartitionId) {
        let place = self.place(partition);
        place.is_refused.store(true, Ordering::Release);
    }

    /// This node has given a partition up. Returns whether no replica followed another leader before.
    pub(crate) fn released(&self, partition: PartitionId) -> bool {
        let place = self.place(partition);
        let is_refused = place.is_refused.load(Ordering::Acquire);
        place.is_releasing.store(false, Ordering::Release);
        self.lost(partition);
        !is_refused
    }

    /// The replicas of an epoch have committed the start of a term.
    pub(crate) fn agreed(&self, partition: PartitionId, epoch: Epoch) {
        let agreed = &self.place(partition).agreed;
        agreed.fetch_max(epoch.0, Ordering::AcqRel);
        self.notify_change(partition);
    }

    /// Returns whether the replicas of an epoch, or a later one, have committed the start of a term.
    pub(crate) fn have_agreed(&self, partition: PartitionId, epoch: Epoch) -> bool {
        self.place(partition).agreed.load(Ordering::Acquire) >= epoch.0
    }

    /// This node leads no more.
    pub(crate) fn lost(&self, partition: PartitionId) {
        let leadership = self.leadership(partition);
        leadership.is_ready.store(false, Ordering::Release);
        leadership.leads.store(false, Ordering::Release);
        self.notify_change(partition);
    }

    /// The leader of a partition claims it, or there may be a new one soon.
    pub(crate) fn claim(&self, partition: PartitionId) {
        self.claim_at([partition], Instant::now());
    }

    /// Like [`Leaders::claim`]. The time is in the future if the leader has announced to be silent until then.
    pub(crate) fn claim_at(
        &self,
        partitions: impl IntoIterator<Item = PartitionId>,
        time: Instant,
    ) {
        let mut claimed_at = self.claimed_at.lock();
        for partition in partitions {
            claimed_at[partition.index()] = Some(time);
        }
    }

    /// Returns whether a partition was claimed lately. A leader that may be silent for `grace` claims nothing meanwhile.
    pub(crate) fn is_claimed(&self, partition: PartitionId, grace: Duration) -> bool {
        self.is_claimed_within(partition, CLAIMED_FOR + grace)
    }

    pub(crate) fn is_claimed_within(&self, partition: PartitionId, time: Duration) -> bool {
        let claimed_at = self.claimed_at.lock()[partition.index()];
        claimed_at.is_some_and(|claimed_at| claimed_at.elapsed() < time)
    }

    /// Returns the partitions that this node leads.
    pub fn led(&self) -> impl Iterator<Item = PartitionId> {
        let all = (0..self.places.len() as u16).map(PartitionId);
        all.filter(|partition| self.leads(*partition))
    }

    /// Returns the grouped term in which this node leads all partitions, if there is one.
    pub(crate) fn led_group(&self) -> Option<Term> {
        let term = self.term(FIRST);
        let members = self.led().filter(|id| self.term(*id) == term);
        (term.is_grouped() && members.count() == self.places.len()).then_some(term)
    }

    /// This node has asked another one to lead.
    pub(crate) fn give(&self, partition: PartitionId, to: NodeSet) {
        *self.place(partition).given.lock() = Some((Instant::now(), to));
    }

    /// The connection to a node has ended: it may have restarted, and then knows nothing of what it led or was asked to.
    pub(crate) fn doubt(&self, partition: PartitionId, node: NodeSet, is_leader: bool) {
        let place = self.place(partition);
        place.given.lock().take_if(|(_, to)| *to == node);
        self.claimed_at.lock()[partition.index()].take_if(|_| is_leader);
    }

    /// Returns whether another node was asked to lead lately. If this one leads again, the other could not.
    pub(crate) fn was_given(&self, partition: PartitionId) -> bool {
        let given = *self.place(partition).given.lock();
        given.is_some_and(|(at, _)| at.elapsed() < GIVEN_AGAIN_AFTER)
    }

    /// Returns whether another node was asked to lead, and may still do so.
    pub(crate) fn is_given(&self, partition: PartitionId, within: Duration) -> bool {
        let given = *self.place(partition).given.lock();
        given.is_some_and(|(at, _)| at.elapsed() < within)
    }

    /// Notes whether a partition lacks a majority of its replicas. Returns for how long it has, as far as requests have noticed.
    pub fn lacks_majority(&self, partition: PartitionId, lacks: bool) -> Duration {
        let mut lacked_at = self.place(partition).lacked_at.lock();
        let now = Instant::now();
        let known = lacked_at.filter(|(_, last)| last.elapsed() < LACKED_FOR);
        let first = known.map_or(now, |(first, _)| first);
        *lacked_at = lacks.then_some((first, now));
        if lacks { now - first } else { Duration::ZERO }
    }

    /// Another node leads in this term.
    pub(crate) fn heard(&self, partition: PartitionId, term: Term) {
        let before = self
            .leadership(partition)
            .term
            .fetch_max(term.to_bits(), Ordering::AcqRel);
        if before < term.to_bits() {
            *self.place(partition).given.lock() = None;
            self.claim(partition);
            self.lost(partition);
        }
    }

    /// Everything up to there was committed when this node gave a partition up.
    pub(crate) fn settle(&self, partition: PartitionId, term: Term, end: LogOffset) {
        let mut settled = self.place(partition).settled.lock();
        settled.push_front((term, end));
        settled.truncate(SETTLED_MAX);
        drop(settled);
        self.notify_change(partition);
    }

    /// Returns whether acknowledgements of a change are known to count: its term goes on, or ended after its commit.
    #[inline]
    pub fn is_settled(&self, partition: PartitionId, term: Term, end: LogOffset) -> bool {
        let is_current = self.term(partition) == term && self.is_ready(partition);
        is_current || self.was_settled(partition, term, end)
    }

    /// Returns whether a change was committed when this node handed its term over.
    pub(crate) fn was_settled(&self, partition: PartitionId, term: Term, end: LogOffset) -> bool {
        let settled = self.place(partition).settled.lock();
        let mut settled = settled.iter();
        settled.any(|(until_term, until)| *until_term == term && end <= *until)
    }

    /// Waits until a partition's leadership may have changed, but not for longer than a limit.
    pub async fn wait_for_change(&self, partition: PartitionId, limit: Duration) {
        let _ = tokio::time::timeout(limit, self.place(partition).changed.notified()).await;
    }

    fn notify_change(&self, partition: PartitionId) {
        self.place(partition).changed.notify_waiters();
        self.changed.send_modify(|count| *count += 1);
    }

    /// Returns a number that grows whenever a partition may have another leader.
    pub fn changes(&self) -> u64 {
        *self.changed.borrow()
    }

    /// Returns a receiver that changes whenever a partition may have another leader.
    pub fn watch(&self) -> watch::Receiver<u64> {
        self.changed.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use coterie_protocol::Incarnation;

    use super::*;

    #[test]
    fn only_the_partitions_of_a_group_share_a_lease() {
        let (leaders, both) = (Leaders::new(2), [FIRST, PartitionId(1)]);
        let lead = |term| {
            for id in both {
                leaders.begin(id, term, Sets::new(0b111, None), LogOffset::ZERO);
            }
            leaders.set_lease(FIRST, term, 10);
        };
        let leased = |term, now| both.map(|id| leaders.has_lease(id, term, now));
        let ungrouped = Term::ZERO.next(Incarnation(1));
        lead(ungrouped);
        assert_eq!(leaders.led_group(), None);
        assert_eq!(leased(ungrouped, 9), [true, false]);
        let grouped = ungrouped.next_grouped(Incarnation(1));
        lead(grouped);
        assert_eq!(leaders.led_group(), Some(grouped));
        assert_eq!(leased(grouped, 9), [true; 2]);
        assert_eq!(leased(grouped, 10), [false; 2]);
        assert_eq!(leased(grouped.next_grouped(Incarnation(1)), 9), [false; 2]);
        leaders.lost(both[1]);
        assert_eq!(leaders.led_group(), None);
    }

    #[test]
    fn a_commit_covers_the_earlier_changes_of_its_partition() {
        let (leaders, at) = (Leaders::new(2), LogOffset::from_u64);
        leaders.committed(PartitionId(0), at(5));
        leaders.committed(PartitionId(0), at(3));
        let asked = [(0, 4), (0, 5), (0, 6), (1, 4)];
        let known = asked.map(|(id, end)| leaders.was_committed(PartitionId(id), at(end)));
        assert_eq!(known, [true, true, false, false]);
    }
}
