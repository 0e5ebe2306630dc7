//! Answers a question from this node's own index: takes a snapshot, matches, and loads the documents.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use coterie_protocol::{DatabaseId, PartitionId};
use coterie_search::{Query, Scope};

use super::Search;
use super::contents::{Contents, Key, Logged};
use super::document;
use super::drain::{Drained, now_ms};
use super::live::LiveIndex;
use super::load::Loader;
use super::pace::{Interrupt, Pace};
use super::question::{Answer, Count, Question};
use crate::aside::aside;
use crate::executor::{CommandError, reply_limit};
use crate::lock::ReadGuard;
use crate::node::Node;
use crate::store::region::Access;
use crate::store::{PartitionGuard, Store};

/// Number of runs of a query whose documents keep changing. The last one omits those (Q4).
const RUNS: usize = 3;
/// Estimate from which a query does not try to run on a thread that other clients share, in nanoseconds.
const BRIEF_NS: u64 = 1_000_000;
/// Number of documents that can be counted or listed in that time.
const BRIEF_DOCUMENTS: usize = 16 * 1024;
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
    pub fn with<R>(
        &mut self,
        id: PartitionId,
        database: DatabaseId,
        pace: &Pace,
        visit: impl FnOnce(&mut PartitionGuard<'_>) -> R,
    ) -> Result<R, Interrupt> {
        match self {
            Data::Locked(guards, _) => Ok(visit(&mut guards[id.index()])),
            Data::Shared(store) => {
                let mut guard = pace.wait(|time| store.lock_within(id, time))?;
                let half = guard.half_of(database);
                guard.show(half);
                Ok(visit(&mut guard))
            }
        }
    }
}

/// A question to this node.
pub struct Task {
    pub index: Arc<LiveIndex>,
    pub question: Arc<Question>,
    /// The partitions that it concerns, in ascending order; `None` for all.
    pub partitions: Option<Arc<[PartitionId]>>,
    pub deadline: Option<Instant>,
}

pub struct Found {
    pub answer: Answer,
    /// The changes that it may be based on, which need not be committed yet (Q2).
    pub seen: BTreeMap<PartitionId, Logged>,
    /// Whether it was found on a thread of its own.
    pub took_long: bool,
}

impl Task {
    /// Answers on this thread if that is quick, or else on another. Waits without a thread while the index is built (Q7).
    pub async fn run(self: Arc<Self>, node: &Arc<Node>) -> Result<Found, Interrupt> {
        let began = tokio::time::Instant::now();
        loop {
            let is_urgent = began.elapsed() >= COUNTED_WITHIN;
            let mut found = self.attempt(node, &Pace::brief(), is_urgent);
            if let Err(Interrupt::TakesLong) = found {
                let thread = Search::of(node).thread(self.deadline).await?;
                let (task, node) = (self.clone(), node.clone());
                found = aside(move || {
                    let _thread = thread;
                    let found = task.attempt(&node, &Pace::until(task.deadline), is_urgent);
                    found.map(|it| Found {
                        took_long: true,
                        ..it
                    })
                })
                .await;
            }
            if !matches!(found, Err(Interrupt::Building)) || Pace::until(self.deadline).is_over() {
                return found;
            }
            if !matches!(*self.question, Question::Count) {
                self.index.check_memory(node)?;
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    fn attempt(&self, node: &Node, pace: &Pace, is_urgent: bool) -> Result<Found, Interrupt> {
        let found = self.answer(node, &mut Data::Shared(node.engine.store()), pace);
        match (found, &*self.question) {
            (Err(Interrupt::Building), Question::Count) if is_urgent => {
                let contents = self.index.contents_from(node, 0, pace)?;
                self.describe(&contents, now_ms(node), pace)
            }
            (found, _) => found,
        }
    }

    pub fn answer(
        &self,
        node: &Node,
        data: &mut Data<'_, '_>,
        pace: &Pace,
    ) -> Result<Found, Interrupt> {
        let mut run = 0;
        loop {
            run += 1;
            let now_ms = match data {
                Data::Shared(_) => now_ms(node),
                Data::Locked(_, now_ms) => *now_ms,
            };
            self.check_copied(node, data, pace)?;
            let contents = self.snapshot(node, data, now_ms, pace)?;
            let Question::Rows(query) = &*self.question else {
                return self.describe(&contents, now_ms, pace);
            };
            pace.allow(contents.index.estimate(query) <= BRIEF_NS)?;
            let matches = self.in_scope(now_ms, pace, |scope| contents.index.find(query, scope))?;
            let mut seen = contents.logged.clone();
            drop(contents);
            self.check_copied(node, data, pace)?;
            let loader = self.loader(node, query, (now_ms, pace), run == RUNS);
            if let Some(partial) = loader.load(&matches, data, &mut seen)? {
                return Ok(Found::new(Answer::Rows(partial), seen));
            }
        }
    }

    /// Fails while a standby copies one of the partitions from its primary (Q8). A copy may begin at any time.
    fn check_copied(
        &self,
        node: &Node,
        data: &mut Data<'_, '_>,
        pace: &Pace,
    ) -> Result<(), Interrupt> {
        if !node.region.is_standby() {
            return Ok(());
        }
        for id in node.engine.store().ids().filter(|id| self.includes(*id)) {
            let access = data.with(id, self.index.database, pace, |it| it.region().access())?;
            if access == Access::Loading {
                return Err(LOADING.into());
            }
        }
        Ok(())
    }

    fn loader<'a>(
        &'a self,
        node: &'a Node,
        query: &'a Query,
        (now_ms, pace): (u64, &'a Pace),
        omits: bool,
    ) -> Loader<'a> {
        Loader {
            store: node.engine.store(),
            index: &self.index,
            query,
            now_ms,
            pace,
            omits,
            bytes_max: reply_limit::of_server(&node.config.load()),
        }
    }

    /// Returns the contents with every write that was made before the call, and no field that has expired (Q1, Q3).
    fn snapshot(
        &self,
        node: &Node,
        data: &mut Data<'_, '_>,
        now_ms: u64,
        pace: &Pace,
    ) -> Result<ReadGuard<'_, Contents>, Interrupt> {
        let (index, store) = (&*self.index, node.engine.store());
        let is_asked = |key: &&Key| self.includes(store.partition_of(key));
        let mut has_read_again = false;
        loop {
            let contents = self.catch_up(node, data, pace)?;
            let mut unreadable = contents.unreadable.iter().filter(|it| is_asked(&it.0));
            if has_read_again && let Some((key, error)) = unreadable.next() {
                return Err(document::unreadable(key, error).into());
            }
            let stale = unreadable.map(|it| it.0);
            let stale = stale.chain(contents.lapses.due(now_ms).filter(is_asked));
            let stale = Vec::from_iter(stale.cloned());
            if stale.is_empty() {
                return Ok(contents);
            }
            drop(contents);
            for key in stale {
                pace.check()?;
                data.with(
                    store.partition_of(&key),
                    index.database,
                    pace,
                    |partition| {
                        index.mark(partition, &key);
                    },
                )?;
            }
            has_read_again = true;
        }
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
            match index.drain(node, pace)? {
                Drained::Building => return Err(Interrupt::Building),
                Drained::Behind(_) => {}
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
    fn describe(&self, contents: &Contents, now_ms: u64, pace: &Pace) -> Result<Found, Interrupt> {
        let index = &contents.index;
        pace.allow(index.len() <= BRIEF_DOCUMENTS)?;
        let answer = self.in_scope(now_ms, pace, |scope| {
            Ok(match &*self.question {
                Question::Tags(field) => Answer::Names(index.tag_values(field, scope)?),
                Question::Keys => {
                    let own = index
                        .keys()
                        .filter(|it| self.includes(PartitionId(it.1.partition)));
                    Answer::Names(own.map(|it| it.0.to_vec()).collect())
                }
                Question::Count | Question::Rows(_) => {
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
        })?;
        Ok(Found::new(answer, contents.logged.clone()))
    }

    pub fn includes(&self, id: PartitionId) -> bool {
        (self.partitions.as_ref()).is_none_or(|it| it.binary_search(&id).is_ok())
    }

    fn in_scope<R>(
        &self,
        now_ms: u64,
        pace: &Pace,
        work: impl FnOnce(&Scope<'_>) -> Result<R, coterie_search::Error>,
    ) -> Result<R, Interrupt> {
        let includes = |number: u16| self.includes(PartitionId(number));
        let scope = Scope {
            partitions: (self.partitions.is_some()).then_some(&includes as &dyn Fn(u16) -> bool),
            stop: &|| pace.is_over(),
            alone: self.partitions.is_none(),
            ..Scope::all(now_ms)
        };
        work(&scope).map_err(|error| pace.explain(error))
    }
}

const LOADING: CommandError = CommandError::line(
    "LOADING The copy from the primary region has not finished: see COTERIE.REGION STATUS",
);
pub const CHANGED: CommandError =
    CommandError::line("ERR The index was altered or dropped during the query");

impl Found {
    fn new(answer: Answer, seen: BTreeMap<PartitionId, Logged>) -> Found {
        Found {
            answer,
            seen,
            took_long: false,
        }
    }
}
