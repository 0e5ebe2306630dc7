//! The clocks, randomness and injected bug of the simulation that runs on this thread, if one does.

use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;
use std::time::Instant;

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};

use super::{FastPath, TcpStream};

/// A way to break a rule of `crates/consensus/README.md`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum InjectedBug {
    /// R1: a follower changes its replica by itself.
    FollowerWrites,
    /// R2: a vote is sent before it is on disk.
    UnsyncedVote,
    /// R2: a candidate that has lost its own vote is not told of it.
    HidesLostVote,
    /// R3: a candidate leads although another voter is more up to date.
    WorseCopyLeads,
    /// R4: a replica joins a term without the changes in its start record.
    StartWithoutChanges,
    /// R5: an out-of-sync replica counts toward commits.
    CountsCopyApart,
    /// R5: a read in a stretched cluster does not wait for the commit of its key.
    ReadsUncommitted,
    /// R6: a leader goes on when it hears of a higher term.
    IgnoresHigherTerm,
    /// R6: a deposed leader campaigns for a term below the one that has deposed it.
    ForgetsHigherTerm,
    /// R7: a replica ends a snapshot transfer without having applied the chunks.
    SnapshotWithoutChunks,
    /// R17: a replica that catches up misses the changes of earlier terms.
    ReplaysOnlyCurrentTerm,
    /// R18: a replica is rewound, but keeps the keys that its abandoned changes wrote.
    KeepsDivergedKeys,
    /// R19: changes are replayed on keys that have expired only on the replica.
    IgnoresEarlyExpiry,
    /// R19: the `expired` events of such keys are kept for the next failover.
    KeepsDivergedExpiries,
    /// R20: a damaged key gets the value of another replica without the later changes.
    RepairsWithoutReplay,
    /// R21: a replica resumes its resynchronization without the keys that it has deleted.
    ResumesWithoutDivergedKeys,
    /// R8: a leader answers reads without a lease.
    ReadsWithoutLease,
    /// R9: a node votes while a lease that it has granted to another one lasts.
    VotesDuringLease,
    /// R9: a node keeps to an extended lease only as long as to an ordinary one.
    IgnoresLeaseExtension,
    /// R9: a node forgets in a restart that it has given extended leases.
    ForgetsLeaseExtension,
    /// R10: a record does not note its request.
    ForgetsOperation,
    /// R11: a replica does not report possible log loss after a power loss.
    HidesLostTail,
    /// R11: replicas with possible log loss elect a leader without the others.
    ShortMajorityElects,
    /// R11: a node that has lost the consensus state of its replicas merges them, as versions before leaders did.
    TakesCrashForOldVersion,
    /// R12: the new replicas decide alone while a partition moves.
    NewSetDecidesAlone,
    /// R12: a replica is brought in sync by batches of a move that was rolled back.
    TakesEarlierMove,

    /// R13: a node that returns is not given its partitions back.
    KeepsLeading,
    /// R14: a follower removes keys by its own clock.
    FollowerExpires,
    /// R15: requests don't go around a cut link.
    NoRelay,
    /// X1: a request uses a key that a distributed transaction has locked.
    IgnoresKeyLocks,
    /// X2: a transaction goes on although a key that it has read has expired.
    IgnoresExpiredLock,
    /// X3: a participant that has only read votes to commit although it has lost its locks.
    SkipsReadValidation,
    /// X3: a prepared transaction is known only to the leader.
    ForgetsPrepared,
    /// X4: the home confirms a commit although its intent is no longer active.
    DecidesWithoutIntent,
    /// X5: the home answers that a transaction has not committed, and lets it commit later.
    AbortsWithoutFence,
    /// X6: the home forgets a commit before the participants know of it.
    ForgetsDecisionEarly,
    /// X7: a key expires although a prepared transaction prolongs its life.
    ExpiresWhilePrepared,
    /// X8: a read of several partitions takes whatever each has at its moment.
    ReadsOnce,
    /// X10: followers acknowledge a prepare before they have synced it.
    SkipsPrepareSync,
    /// X11: recovery commits a transaction without asking its participants.
    CommitsUnprepared,
    /// X11: recovery aborts a transaction that all participants have prepared.
    AbortsPrepared,
    /// X12: a participant forgets a transaction when it applies it.
    DropsEvidence,
    /// X13: a scan does not wait for prepared transactions.
    ScansPastIntents,
    /// X14: a vote lacks the changes that the coordinator has made to fetched keys.
    DropsUnsentChanges,
    /// R16: a pipelined write is executed although the one before it was not.
    IgnoresPredecessor,
    /// G1: a follower logs each section of a transaction as a record of its own.
    LogsSectionsApart,
    /// G2: the partitions of a group elect their leaders one by one.
    ElectsPartitionsApart,
    /// G3: a replica leads although only some of its partitions were in sync.
    PartialReplicaLeads,
    /// G4: a replica counts for a commit although it lacks another partition of the group.
    CountsPartialReplica,
    /// G5: a group counts as dissolved as soon as the topology asks for that.
    DissolvesByTopology,
    /// G6: a complete replica follows a new leader in some partitions before it has what the others lack.
    JoinsInPart,
    /// F1: a read takes a read index that was requested before it arrived.
    ReusesReadIndex,
    /// F2: a replica answers from changes that may be undone.
    ShowsUncommitted,
    /// F3: a follower expires keys for its reads by its own clock.
    ReadsByOwnClock,
    /// F4: a follower answers although it is out of sync, or has a prepared intent.
    ReadsPastIntents,
    /// F5: a read keeps its read index past a forwarded write of its connection.
    OvertakesOwnWrite,
    /// F6: a leader lets followers read a partition in which a transaction has an active intent.
    ReadsPastActiveIntents,
    /// F7: a follower reads several keys, one of which a transaction has locked since the read index.
    ReadsPastLaterIntents,
    /// E1: a leader replies early although the quorum needs a third replica.
    RepliesWithoutQuorum,
    /// E2: an early reply is sent before its change.
    ReplyOvertakesLog,
    /// E3: an origin releases an early reply although it has voted since.
    ReleasesOutOfSync,
    /// E4: an origin releases an early reply before it has synced the change.
    ReleasesBeforeSync,
    /// E5: an early reply waits for its origin however far that lags.
    WaitsForOrigin,
    /// C3: a source does not wait for the commit.
    DeliversUncommitted,
    /// C5: each link begins with a new copy.
    IgnoresCursor,
    /// C9: an expiry has no event.
    HidesExpiry,
    /// S1: a standby logs effects without their position.
    KeepsPosition,
    /// S10: a claim does not complete the staged parts.
    ForgetsStaged,
    /// S11: a promotion aborts the intents of decided transactions.
    AbortsDecided,
    /// A standby passes a barrier before the primary has repeated it.
    PassesBarrierEarly,
    /// Q1: a query does not wait for the marks that the indexer has left.
    SkipsMarks,
    /// Q2: a query does not wait for the commit of what it has seen.
    FindsUncommitted,
    /// Q3: a query runs on a batch that has only some of the marks.
    QueriesBetweenSnapshots,
    /// Q4: a document that has changed is returned without being matched again.
    ReturnsChangedDocument,
    /// Q5: a query in a transaction leaves the marks to the indexer.
    MissesOwnWrites,
    /// Q6: a query does not wait for prepared transactions.
    QueriesPastIntents,
    /// Q6: a new leader's query does not wait for the prepared transactions of earlier terms.
    QueriesPastInheritedIntents,
    /// Q7: a query runs while its index is built.
    QueriesDuringBackfill,
    /// Q8: a standby answers queries during its copy.
    QueriesDuringCopy,
    /// Q9: a merged change marks nothing.
    MergesWithoutMarks,
    /// Q10: a cold value is not indexed.
    SkipsColdValues,
    /// A saved index keeps the documents that were deleted since.
    TrustsSavedIndex,
}

type Dialer = Rc<dyn Fn(u16, u16) -> TcpStream>;

struct Surroundings {
    chance: Xoshiro256PlusPlus,
    bug: Option<InjectedBug>,
    closed: Vec<FastPath>,
    uptime_ns: u64,
    dialer: Option<Dialer>,
}

thread_local!(static CURRENT: RefCell<Option<Surroundings>> = const { RefCell::new(None) });

fn with<T>(work: impl FnOnce(&mut Surroundings) -> T) -> Option<T> {
    CURRENT.with_borrow_mut(|current| current.as_mut().map(work))
}

/// Has this thread simulate from now on.
pub fn begin(seed: u64, bug: Option<InjectedBug>) {
    CURRENT.set(Some(Surroundings {
        chance: SeedableRng::seed_from_u64(seed),
        bug,
        closed: Vec::new(),
        uptime_ns: 0,
        dialer: None,
    }));
}

/// Returns whether work may go to other threads. A simulation could not replay their order.
pub fn has_threads() -> bool {
    CURRENT.with_borrow(Option::is_none)
}

pub fn is_injected(bug: InjectedBug) -> bool {
    with(|it| it.bug) == Some(Some(bug))
}

/// Closes a fast path for the rest of the simulation.
pub fn close(path: FastPath) {
    with(|it| it.closed.push(path));
}

pub fn has_fast_path(path: FastPath) -> bool {
    with(|it| it.closed.contains(&path)) != Some(true)
}

/// Returns a random number, which in a simulation follows from the seed.
pub fn random_range<T>(range: Range<T>) -> T
where
    T: rand::distr::uniform::SampleUniform + PartialOrd + Clone,
{
    with(|it| it.chance.random_range(range.clone())).unwrap_or_else(|| rand::random_range(range))
}

/// Returns the size at which a batch ends. A simulation often lowers it, so that little data has many boundaries.
pub fn batch_limit(bytes: usize) -> usize {
    let lower = with(|it| {
        it.chance
            .random_bool(0.5)
            .then(|| it.chance.random_range(1..500))
    });
    lower.flatten().unwrap_or(bytes)
}

/// Lets other tasks run for a random time, as other threads would outside of a simulation.
pub async fn preempt() {
    if !has_threads() && random_range(0..3) == 0 {
        let pause = std::time::Duration::from_millis(random_range(1..6));
        tokio::time::sleep(pause).await;
    }
}

/// Sets how the node with one client port connects to another client port.
pub fn set_dialer(dialer: impl Fn(u16, u16) -> TcpStream + 'static) {
    with(|it| it.dialer = Some(Rc::new(dialer)));
}

/// Makes such a connection; `None` outside of a simulation.
pub fn dial(from: u16, to: u16) -> Option<TcpStream> {
    with(|it| it.dialer.clone()).map(|dialer| dialer.expect("a simulated network")(from, to))
}

/// Sets the clock of leases for the machine that runs next.
pub fn set_uptime_ms(uptime_ms: u64) {
    with(|it| it.uptime_ns = uptime_ms * 1_000_000);
}

/// Reads the clock of leases. Like a real one, it never shows the same time twice.
pub fn uptime_ns() -> Option<u64> {
    with(|it| {
        it.uptime_ns += 1;
        it.uptime_ns
    })
}

/// Reads the clock of timers.
pub fn now() -> Option<Instant> {
    with(|_| tokio::time::Instant::now().into_std())
}
