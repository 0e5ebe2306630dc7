//! Answers a question from this node's own index: takes a snapshot, matches, and loads the documents.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use coterie_base::lock::ReadGuard;
use coterie_base::offload::offload;
use coterie_base::test_hooks::{inject_bug, preempt};
use coterie_base::working_memory::Consumer;
use coterie_executor::CommandError;
use coterie_executor::node::Node;
use coterie_protocol::{DatabaseId, PartitionId};
use coterie_search::{Index, Matches, Query, Scope};
use coterie_store::keyspace::marks::Part;
use coterie_store::linearizable::region::Access;
use coterie_store::{PartitionGuard, Store};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use crate::contents::{Contents, Seen};
use crate::document::{self, Key};
use crate::drain::{Drained, now_ms};
use crate::live::LiveIndex;
use crate::load::{Loader, Matched, State};
use crate::pace::{Interrupt, Pace};
use crate::question::{Answer, Count, Question};
use crate::snapshot::Snapshot;
use crate::{Search, THREADS_MAX, reservation};

/// Number of runs of a query whose documents keep changing. The last one omits those (Q4).
const RUNS: usize = 3;
/// Estimate from which a query does not try to run on a thread that other clients share, in nanoseconds.
const BRIEF_NS: u64 = 1_000_000;
/// Number of documents that can be counted or listed in that time.
const BRIEF_DOCUMENTS: usize = 16 * 1024;
/// Size of the copies that a query makes before it applies them. It is above the backlog at which writers wait.
const QUEUED_BYTES_MAX: usize = 32 << 20;
/// Interval at which a query looks whether an index has been built.
const LOOK_EVERY: Duration = Duration::from_millis(2);
/// How long a count waits for that, so that a small index never shows as being built.
const COUNTED_WITHIN: Duration = Duration::from_millis(100);

/// The partitions of a node, as a command reaches them.
pub enum Data<'a, 't> {
    /// Each is locked when it is needed.
    Shared(&'a Store),
    /// A transaction holds all of them, and has this time.
    Locked(&'a mut [PartitionGuard<'t>], u64),
}

impl Data<'_, '_> {
    fn now_ms(&self, node: &Node) -> u64 {
        match self {
            Data::Shared(_) => now_ms(node),
            Data::Locked(_, now_ms) => *now_ms,
        }
    }

    /// Visits a partition, of which a long command may hold other keys than this one.
    pub fn with<R>(
        &mut self,
        (id, key): (PartitionId, Option<&[u8]>),
        database: DatabaseId,
        pace: &Pace,
        visit: impl FnOnce(&mut PartitionGuard<'_>) -> R,
    ) -> Result<R, Interrupt> {
        match self {
            Data::Locked(guards, _) => Ok(visit(&mut guards[id.index()])),
            Data::Shared(store) => {
                let mut guard =
                    pace.lock(store, id, |rest| key.is_some_and(|it| !rest.lacks(it)))?;
                let mode = guard.mode_of(database);
                guard.show(mode);
                Ok(visit(&mut guard))
            }
        }
    }
}

/// A question to this node.
#[derive(Clone)]
pub struct Task {
    pub index: Arc<LiveIndex>,
    pub question: Arc<Question>,
    /// The partitions that it concerns, in ascending order; `None` for all.
    pub partitions: Option<Arc<[PartitionId]>>,
    pub deadline: Option<Instant>,
    /// For a follower's linearizable read, the time by which its leader may have found keys expired.
    pub expired_until_ms: Option<u64>,
}

/// The outcome of a look at the index.
pub enum Examined {
    Answered(Found),
    Matched(Matched),
    /// A document that it has loaded no longer matches, so it has to run again.
    Stale,
}

/// The right to threads of its own, which a query keeps once any part of it takes long. Such a thread has it too, since it
/// goes on when the query is abandoned.
type Threads = Option<Arc<OwnedSemaphorePermit>>;

pub struct Found {
    pub answer: Answer,
    pub seen: Seen,
    /// Whether it was found on a thread of its own.
    pub took_long: bool,
}

impl Task {
    /// Answers on this thread as far as that is quick. Waits without a thread while the index is built (Q7).
    pub async fn run(self: Arc<Self>, node: &Arc<Node>) -> Result<Found, Interrupt> {
        if let Some(earlier) = self.for_predecessor().map(Arc::new) {
            match earlier.run_on_own_index(node).await {
                Err(_) if earlier.index.subscription.is_cancelled() => {}
                done => return done,
            }
        }
        self.run_on_own_index(node).await
    }

    async fn run_on_own_index(self: &Arc<Self>, node: &Arc<Node>) -> Result<Found, Interrupt> {
        let (search, mut threads) = (Search::of(node), None);
        let offloads = search.offloads.load(SeqCst);
        let began_alone = search.threads.available_permits() == THREADS_MAX;
        let ran_alone = |own: &Threads| {
            began_alone && search.offloads.load(SeqCst) == offloads + u64::from(own.is_some())
        };
        match self.attempt(node, &mut threads).await {
            // Queries that fit only one at a time take turns.
            Err(Interrupt::Memory(error)) if error.is_temporary() && !ran_alone(&threads) => {
                drop(threads);
                let all = search
                    .threads(THREADS_MAX, self.deadline)
                    .await
                    .map_err(|_| error)?;
                self.attempt(node, &mut Some(Arc::new(all))).await
            }
            outcome => outcome,
        }
    }

    async fn attempt(
        self: &Arc<Self>,
        node: &Arc<Node>,
        threads: &mut Threads,
    ) -> Result<Found, Interrupt> {
        let mut runs = 0;
        loop {
            runs += 1;
            let omits = runs == RUNS;
            let found = match self.match_when_built(node, threads, omits).await? {
                Examined::Stale => None,
                Examined::Answered(found) => Some(found),
                Examined::Matched(matched) => {
                    let load = move |task: &Task, node: &Node, pace: &Pace| {
                        let data = &mut Data::Shared(node.engine.store());
                        task.load(node, data, &matched, pace, omits)
                    };
                    self.perform(node, threads, load).await?
                }
            };
            if let Some(found) = found {
                return Ok(Found {
                    took_long: threads.is_some(),
                    ..found
                });
            }
        }
    }

    /// Answers under the locks of a transaction (Q5).
    pub fn answer(
        &self,
        node: &Node,
        data: &mut Data<'_, '_>,
        pace: &Pace,
    ) -> Result<Found, Interrupt> {
        if let Some(earlier) = self.for_predecessor() {
            match earlier.answer(node, data, pace) {
                Err(_) if earlier.index.subscription.is_cancelled() => {}
                done => return done,
            }
        }
        let found = match self.examine(node, data, pace, true)? {
            Examined::Answered(found) => Some(found),
            Examined::Matched(matched) => self.load(node, data, &matched, pace, true)?,
            Examined::Stale => None,
        };
        Ok(found.expect("a run that omits documents is the last"))
    }

    /// Does a part of the work, on another thread once any part takes long.
    async fn perform<R: Send + 'static>(
        self: &Arc<Self>,
        node: &Arc<Node>,
        threads: &mut Threads,
        work: impl Fn(&Task, &Node, &Pace) -> Result<R, Interrupt> + Send + 'static,
    ) -> Result<R, Interrupt> {
        preempt().await;
        if threads.is_none() {
            match work(self, node, &Pace::brief()) {
                Err(Interrupt::TakesLong) => {}
                done => return done,
            }
            *threads = Some(Arc::new(Search::of(node).threads(1, self.deadline).await?));
            Search::of(node).offloads.fetch_add(1, SeqCst);
        }
        let (task, node, threads) = (self.clone(), node.clone(), threads.clone());
        offload(move || {
            let _threads = threads;
            work(&task, &node, &Pace::until(task.deadline))
        })
        .await
    }

    async fn match_when_built(
        self: &Arc<Self>,
        node: &Arc<Node>,
        threads: &mut Threads,
        omits: bool,
    ) -> Result<Examined, Interrupt> {
        let (is_count, mut waited) = (matches!(*self.question, Question::Count), Duration::ZERO);
        loop {
            let examine = move |task: &Task, node: &Node, pace: &Pace| match task.examine(
                node,
                &mut Data::Shared(node.engine.store()),
                pace,
                omits,
            ) {
                Err(Interrupt::Building) if is_count && waited >= COUNTED_WITHIN => {
                    let contents = task.index.contents_from(node, 0, pace)?;
                    let state = State::of(&contents, now_ms(node));
                    task.ask(node, &contents.index, state, pace, &|| pace.is_over())
                }
                examined => examined,
            };
            match self.perform(node, threads, examine).await {
                // A follower leaves the query to its leader instead.
                Err(Interrupt::Building)
                    if self.expired_until_ms.is_none() && !Pace::until(self.deadline).is_over() => {
                }
                examined => return examined,
            }
            if !is_count {
                self.index.check_memory(node)?;
            }
            *threads = None;
            tokio::time::sleep(LOOK_EVERY).await;
            waited += LOOK_EVERY;
        }
    }

    /// Takes a snapshot, and finds all that it tells. Only a query with many hits also loads its documents here.
    fn examine(
        &self,
        node: &Node,
        data: &mut Data<'_, '_>,
        pace: &Pace,
        omits: bool,
    ) -> Result<Examined, Interrupt> {
        self.check_copied(node, data, pace)?;
        let mut pins = !pace.is_brief();
        let examined = loop {
            let (contents, now_ms) = match self.expired_until_ms {
                Some(expired_until_ms) => (
                    self.unexpired_snapshot(node, data, expired_until_ms, pace)?,
                    expired_until_ms,
                ),
                None => self.snapshot(node, data, pace)?,
            };
            let state = State::of(&contents, now_ms);
            if !pins {
                break self.ask(node, &contents.index, state, pace, &|| pace.is_over())?;
            }
            let snapshot = Snapshot::pin(node, &self.index, contents);
            let examined = if self.may_stream() {
                self.stream((node, data), snapshot, state, pace, omits)
            } else {
                let stop = || pace.is_over() || !snapshot.review();
                let examined = self.ask(node, &snapshot.index, state, pace, &stop);
                snapshot.end(examined, pace)
            };
            match examined? {
                Some(examined) => break examined,
                None => pins = false,
            }
        };
        self.check_copied(node, data, pace).map(|()| examined)
    }

    fn ask(
        &self,
        node: &Node,
        index: &Index,
        state: State,
        pace: &Pace,
        stop: &dyn Fn() -> bool,
    ) -> Result<Examined, Interrupt> {
        self.in_scope(node, state.now_ms, stop, |scope| {
            match self.question.query() {
                Some(query) => self.find(query, index, state, scope, pace),
                None => {
                    let answer = self.describe(node, index, scope, pace)?;
                    Ok(Examined::Answered(Found::new(answer, state.seen)))
                }
            }
        })
    }

    /// Matches a query, and answers it at once if it needs no documents.
    fn find(
        &self,
        query: &Query,
        index: &Index,
        state: State,
        scope: &Scope<'_>,
        pace: &Pace,
    ) -> Result<Examined, Interrupt> {
        pace.allow(!pace.is_brief() || index.estimate(query) <= BRIEF_NS)?;
        let found = match *self.question {
            Question::Matching(_) => {
                let mut memory = scope.pool.reservation(Consumer::Query);
                let keys = index.matching_keys(query, scope, &mut memory);
                let answer = Answer::Names(keys.map_err(|error| pace.explain(error))?, memory);
                return Ok(Examined::Answered(Found::new(answer, state.seen)));
            }
            Question::Rows(_) if !query.needs_contents() => {
                (index.answer(query, scope)).map(|(matches, rows)| (matches, Some(rows)))
            }
            _ => index.find(query, scope).map(|matches| (matches, None)),
        };
        let (matches, rows) = found.map_err(|error| pace.explain(error))?;
        self.check_ties(&matches)?;
        Ok(match rows {
            Some(rows) => Examined::Answered(Found::new(Answer::Rows(rows), state.seen)),
            None => Examined::Matched(Matched { matches, state }),
        })
    }

    /// Ties can have another order on each node, and all pages of a result must have the same.
    pub(crate) fn check_ties(&self, matches: &Matches) -> Result<(), Interrupt> {
        match self.expired_until_ms.is_some() && matches.may_cut_ties {
            true => Err(CommandError::NotLed.into()),
            false => Ok(()),
        }
    }

    /// Fails while a standby copies one of the partitions from its primary (Q8). A copy may begin at any time.
    fn check_copied(
        &self,
        node: &Node,
        data: &mut Data<'_, '_>,
        pace: &Pace,
    ) -> Result<(), Interrupt> {
        inject_bug!(QueriesDuringCopy, return Ok(()));
        if !node.region.is_standby() {
            return Ok(());
        }
        for id in node.engine.store().ids().filter(|id| self.includes(*id)) {
            let access = data.with((id, None), self.index.database, pace, |it| {
                it.region().access()
            })?;
            // An open partition has yet to begin its copy.
            if access != Access::Sealed {
                return Err(LOADING.into());
            }
        }
        Ok(())
    }

    /// Returns `None` if a document no longer matches, unless it `omits` those (Q4).
    fn load(
        &self,
        node: &Node,
        data: &mut Data<'_, '_>,
        matched: &Matched,
        pace: &Pace,
        omits: bool,
    ) -> Result<Option<Found>, Interrupt> {
        let mut loader = Loader::new(node, self, &matched.state, pace, omits);
        let answer = match &*self.question {
            Question::Series(it) => {
                it.load((node, self), &matched.matches.hits, &mut loader, data)?
            }
            _ => self
                .in_scope(node, matched.state.now_ms, &|| pace.is_over(), |scope| {
                    loader.load(&matched.matches, data, scope)
                })?
                .map(Answer::Rows),
        };
        if omits {
            self.check_copied(node, data, pace)?;
        }
        Ok(answer.map(|it| Found::new(it, loader.seen)))
    }

    /// Returns the contents with every write that was made before the call, and a time by which they have no field that has
    /// expired (Q1, Q3).
    fn snapshot(
        &self,
        node: &Node,
        data: &mut Data<'_, '_>,
        pace: &Pace,
    ) -> Result<(ReadGuard<'_, Contents>, u64), Interrupt> {
        let (index, store) = (&*self.index, node.engine.store());
        let is_asked = |key: &&Key| self.includes(store.partition_of(key));
        let (mut began_ms, mut has_read_again) = (u64::MAX, false);
        loop {
            let contents = self.catch_up(node, data, pace)?;
            let now_ms = data.now_ms(node);
            // Fields that keep expiring must not keep the query from starting.
            began_ms = began_ms.min(now_ms);
            let mut unreadable = contents.unreadable.iter().filter(|it| is_asked(&it.0));
            if has_read_again && let Some((key, error)) = unreadable.next() {
                return Err(document::unreadable(key, error).into());
            }
            let expiries = &contents.field_expiries;
            let mistimed = expiries.overdue(began_ms).chain(expiries.premature(now_ms));
            let stale = unreadable.map(|it| it.0).chain(mistimed.filter(is_asked));
            let stale = Vec::from_iter(stale.cloned());
            if stale.is_empty() {
                return Ok((contents, began_ms));
            }
            drop(contents);
            for key in stale {
                pace.check()?;
                let id = store.partition_of(&key);
                data.with((id, Some(&key)), index.database, pace, |it| {
                    index.mark(it, &key, Part::Whole)
                })?;
            }
            has_read_again = true;
        }
    }

    /// The same for a follower, which fails if the leader has to decide about an expiry (F3) or read a value.
    fn unexpired_snapshot(
        &self,
        node: &Node,
        data: &mut Data<'_, '_>,
        expired_until_ms: u64,
        pace: &Pace,
    ) -> Result<ReadGuard<'_, Contents>, Interrupt> {
        let contents = self.catch_up(node, data, pace)?;
        let expiries = &contents.field_expiries;
        let is_certain = expiries.overdue(expired_until_ms).next().is_none()
            && expiries.premature(0).next().is_none()
            && !contents.index.has_expired(expired_until_ms)
            && contents.unreadable.is_empty();
        is_certain
            .then_some(contents)
            .ok_or(CommandError::NotLed.into())
    }

    fn catch_up(
        &self,
        node: &Node,
        data: &mut Data<'_, '_>,
        pace: &Pace,
    ) -> Result<ReadGuard<'_, Contents>, Interrupt> {
        let index = &*self.index;
        loop {
            // The changes since then have not been marked. A query that began before may still use the index.
            let check_live = || match index.subscription.is_cancelled() {
                true => Err(Interrupt::Failed(CHANGED)),
                false => Ok(()),
            };
            check_live()?;
            if let Data::Locked(guards, now_ms) = data {
                let number = index.drain_in_transaction(node, guards, *now_ms, pace)?;
                return index.contents_from(node, number, pace);
            }
            inject_bug!(
                SkipsMarks,
                if index.unscanned() == 0 {
                    return index.contents_from(node, 0, pace);
                }
            );
            match index.drain(node, pace)? {
                Drained::Building => {
                    inject_bug!(
                        QueriesDuringBackfill,
                        return index.contents_from(node, 0, pace)
                    );
                    return Err(Interrupt::Building);
                }
                Drained::Behind(_) if index.queued() > QUEUED_BYTES_MAX => {
                    drop(index.contents_from(node, u64::MAX, pace)?)
                }
                Drained::Behind(_) => {
                    inject_bug!(
                        QueriesBetweenSnapshots,
                        return index.contents_from(node, u64::MAX, pace)
                    );
                }
                Drained::Snapshot(number) => {
                    check_live()?;
                    let contents = index.contents_from(node, number, pace)?;
                    if contents.is_snapshot {
                        return Ok(contents);
                    }
                }
            }
            pace.check()?;
        }
    }

    /// Answers the questions that need no documents.
    fn describe(
        &self,
        node: &Node,
        index: &Index,
        scope: &Scope<'_>,
        pace: &Pace,
    ) -> Result<Answer, Interrupt> {
        pace.allow(index.len() <= BRIEF_DOCUMENTS)?;
        let mut memory = reservation(node);
        Ok(match &*self.question {
            Question::Spelling(check) => {
                let report = index.check_spelling(check, scope, &mut memory);
                Answer::Report(report.map_err(|error| pace.explain(error))?, memory)
            }
            Question::Profile(question) => question.answer(node, index, scope, pace)?,
            Question::Tags(field) => {
                let tags = index.tag_values(field, scope, &mut memory);
                Answer::Names(tags.map_err(|error| pace.explain(error))?, memory)
            }
            Question::Keys => {
                let own = index
                    .keys()
                    .filter(|it| self.includes(PartitionId(it.1.partition)));
                let names = Vec::from_iter(own.map(|it| it.0.to_vec()));
                let bytes = names.iter().map(|it| size_of_val(it) + it.len()).sum();
                self.question.reserve(&mut memory, bytes)?;
                Answer::Names(names, memory)
            }
            Question::Count | Question::Rows(_) | Question::Matching(_) | Question::Series(_) => {
                let queue = self.index.queue.lock();
                let unscanned = queue
                    .unscanned
                    .iter()
                    .filter(|id| self.includes(**id))
                    .count();
                drop(queue);
                Answer::Count(Count {
                    documents: index.count(scope),
                    unscanned,
                })
            }
        })
    }

    pub fn includes(&self, id: PartitionId) -> bool {
        (self.partitions.as_ref()).is_none_or(|it| it.binary_search(&id).is_ok())
    }

    pub(crate) fn in_scope<R>(
        &self,
        node: &Node,
        now_ms: u64,
        stop: &dyn Fn() -> bool,
        work: impl FnOnce(&Scope<'_>) -> R,
    ) -> R {
        let includes = |number: u16| self.includes(PartitionId(number));
        let scope = Scope {
            partitions: (self.partitions.is_some()).then_some(&includes as &dyn Fn(u16) -> bool),
            stop,
            alone: self.partitions.is_none(),
            now: now_ms,
            pool: node.engine.working_memory(),
        };
        work(&scope)
    }
}

const LOADING: CommandError = CommandError::line(
    "LOADING The copy from the primary region has not finished: see COTERIE.REGION STATUS",
);
pub const CHANGED: CommandError =
    CommandError::line("ERR The index was altered or dropped during the query");

impl Found {
    pub fn new(answer: Answer, seen: Seen) -> Found {
        Found {
            answer,
            seen,
            took_long: false,
        }
    }
}
