//! Runs the plan on the node that it names: starts the links, begins anew when one must, and ends inbound replication.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use coterie_executor::feeds::inbound::{Ending, LinkProgress, Plan, Stage};
use coterie_executor::node::Node;
use tokio::sync::{OnceCell, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::apply::{Applier, check_empty, check_linearizable};
use super::copy::{CheckLibrary, Checks};
use super::link::Link;
use super::lookout::Lookout;
use super::plan::{self, OVERTAKEN};
use super::staged::{self, Staging, Step};
use super::switch::{Switch, incomplete};
use super::trouble::{Trouble, Wish, unless_halted};
use super::upkeep::{TAKEN_OVER_AFTER, own_plan, renew_lease, report_progress};

/// Pause before the source is tried again.
const PAUSE: Duration = Duration::from_millis(500);
/// Longest such pause. It doubles with each copy that is in vain, as each makes the source fork.
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// Time that the links get to end, and the cluster to agree on that, before the client is told that it takes longer.
const ENDED_WITHIN: Duration = Duration::from_secs(20);
const UNDER_WAY: &str = "NOQUORUM All data from the source has arrived, but the promotion has not finished and may \
     still complete: check role in INFO. REPLICAOF NO ONE FORCE does not wait for the replication links";
const BEING_LOADED: &str = "TRYAGAIN A whole snapshot of the source is replacing the data. Try again once INFO has \
     master_copy_whole:1, and see master_last_error if that does not come";

/// Follows the source whenever the plan names this node.
pub async fn follow(node: Arc<Node>, check_library: CheckLibrary) {
    let run = async {
        let file = staged::file(&node);
        file.remove_unfinished().await;
        loop {
            run_plan(&node, own_plan(&node).await, check_library).await;
            if !node.inbound.plan().is_some_and(|it| it.is_staged) {
                file.remove().await;
            }
        }
    };
    tokio::join!(run, renew_lease(&node), report_progress(&node));
}

async fn run_plan(node: &Arc<Node>, plan: Plan, check_library: CheckLibrary) {
    if plan.is_taken_over {
        sleep(TAKEN_OVER_AFTER).await;
    }
    let (mut pause, mut longer) = (Duration::ZERO, PAUSE);
    let mut is_stopped = false;
    while node.inbound.plan().is_some_and(|it| it.turn == plan.turn) {
        let round = Arc::new(Round::new(node, &plan, check_library));
        let began = Instant::now();
        let start = (!is_stopped).then_some(pause);
        let (outcome, ending) = round.supervise(start).await;
        if let Err(trouble) = &outcome {
            round.note(trouble);
            is_stopped |= matches!(trouble, Trouble::Stop(_));
        }
        if let Some(ending) = ending {
            // A client that has left needs no answer.
            let _ = ending.outcome.send(round.end_regardless().await);
        }
        if began.elapsed() > 2 * PAUSE_MAX {
            longer = PAUSE;
        }
        pause = if round.begun.initialized() {
            longer
        } else {
            PAUSE
        };
        longer = longer.max(PAUSE_MAX.min(pause * 2));
    }
}

/// One full copy from all masters, and their streams as long as they continue it.
pub(super) struct Round {
    pub(super) node: Arc<Node>,
    pub(super) wishes: watch::Sender<Wish>,
    pub(super) switch: Switch,
    plan: Plan,
    check_library: CheckLibrary,
    /// Set once a snapshot arrives. It is staged if it replaces a whole copy, and otherwise the earlier data is gone.
    begun: OnceCell<Option<Staging>>,
    /// Whether the staged snapshots are loaded, so that the streams can begin.
    is_loaded: watch::Sender<bool>,
    /// Number of links whose copy is not whole, or one as long as the masters are unknown.
    copying: AtomicUsize,
}

impl Round {
    fn new(node: &Arc<Node>, plan: &Plan, check_library: CheckLibrary) -> Self {
        Round {
            node: node.clone(),
            wishes: watch::Sender::new(Wish::Run),
            switch: Switch::default(),
            plan: plan.clone(),
            check_library,
            begun: OnceCell::new(),
            is_loaded: watch::Sender::new(false),
            copying: AtomicUsize::new(1),
        }
    }

    /// Runs the links after a pause, or never without one, until they fail or the plan changes. Returns with them a
    /// request to end that does not wait for them.
    async fn supervise(
        self: &Arc<Self>,
        pause: Option<Duration>,
    ) -> (Result<(), Trouble>, Option<Ending>) {
        let inbound = &self.node.inbound;
        let is_other = |plan: Option<&Plan>| plan.is_none_or(|it| it.turn != self.plan.turn);
        let mut work = pin!(self.run(pause));
        let (mut waiting, mut outcome) = (None::<(Ending, Instant)>, None);
        let regardless = loop {
            let asked = waiting.as_ref().map(|(_, asked)| *asked);
            tokio::select! {
                biased;
                _ = inbound.plan_that(is_other) => break None,
                ending = inbound.ending() => match self.obstacle() {
                    _ if self.is_staged() => drop(ending.outcome.send(Err(BEING_LOADED.to_owned()))),
                    _ if ending.is_forced => break Some(ending),
                    Some(obstacle) => drop(ending.outcome.send(Err(obstacle))),
                    None => waiting = Some((ending, Instant::now())),
                },
                ended = &mut work => {
                    outcome = Some(ended);
                    break None;
                }
                line = self.try_to_end(asked) => {
                    if let Some((ending, _)) = waiting.take() {
                        let _ = ending.outcome.send(Err(line));
                    }
                }
            }
        };
        let was_ending = self.wishes.send_replace(Wish::Halt) == Wish::End;
        let outcome = match outcome {
            Some(outcome) => outcome,
            None => work.await,
        };
        if let Some((ending, _)) = waiting {
            let _ = ending.outcome.send(match &outcome {
                Err(trouble) if inbound.is_on() || !was_ending => {
                    Err(incomplete(&trouble.to_string()))
                }
                _ => Ok(()),
            });
        }
        (outcome, regardless)
    }

    /// Ends the links once they have caught up with the moment of a request, if there is one. Returns the line for a
    /// client that has waited long enough.
    async fn try_to_end(&self, asked: Option<Instant>) -> String {
        let Some(asked) = asked else {
            return std::future::pending().await;
        };
        let is_ending = *self.wishes.borrow() == Wish::End;
        if !is_ending && let Err(refusal) = self.switch.catch_up(&self.node, asked).await {
            return refusal;
        }
        // Only this task changes the wish. It is to halt already if a link has failed.
        if *self.wishes.borrow() == Wish::Run {
            self.wishes.send_replace(Wish::End);
        }
        sleep(ENDED_WITHIN).await;
        UNDER_WAY.to_owned()
    }

    /// Returns `Ok` once the links and inbound replication have ended for the switch.
    async fn run(self: &Arc<Self>, pause: Option<Duration>) -> Result<(), Trouble> {
        if self.is_staged() {
            // The source may be gone, and this file the only whole copy.
            self.rest(PAUSE).await?;
            self.load().await?;
        }
        let links = unless_halted(&self.wishes, self.links_after(pause)).await?;
        let mut tasks = JoinSet::new();
        for link in links {
            tasks.spawn(link.run());
        }
        let mut first = Ok(());
        while let Some(ended) = tasks.join_next().await {
            let panicked = |error| {
                Err(Trouble::Anew(format!(
                    "the replication link failed: {error}"
                )))
            };
            if let (Err(trouble), Ok(())) = (ended.unwrap_or_else(panicked), &first) {
                self.wishes.send_replace(Wish::Halt);
                first = Err(trouble);
            }
        }
        first?;
        // A new copy would undo the switch for a client that has lost the reply, or that has moved on.
        self.persist(|_| None).await?;
        tracing::info!("stopped replicating from {}", self.plan.source);
        Ok(())
    }

    async fn links_after(self: &Arc<Self>, pause: Option<Duration>) -> Result<Vec<Link>, Trouble> {
        match pause {
            Some(pause) => sleep(pause).await,
            None => std::future::pending().await,
        }
        let mut lookout = Lookout::new(&self.node, self.plan.source.clone());
        let earlier = self.node.inbound.progress.lock().links.clone();
        let earlier: Vec<_> = earlier.into_iter().map(|link| link.address).collect();
        let lookouts = lookout.masters_or(&earlier).await?;
        self.switch.begin(lookouts.len());
        self.copying.store(lookouts.len(), Relaxed);
        let progress = lookouts.iter().map(|lookout| LinkProgress {
            address: lookout.address().clone(),
            ..LinkProgress::default()
        });
        self.node.inbound.progress.lock().links = progress.collect();
        let links = lookouts.into_iter().enumerate();
        let link = |(index, lookout)| Link::new(self.clone(), index, lookout);
        Ok(links.map(link).collect())
    }

    /// Returns what a snapshot has to meet if it replaces a whole copy.
    pub(super) fn checks(&self) -> Option<Checks> {
        (self.stage() == Some(Stage::Whole)).then(|| Checks {
            databases: self.node.engine.store().databases(),
            library: self.check_library,
        })
    }

    /// Stages or applies a step of a copy, whose keys take at least this much memory.
    pub(super) async fn store(&self, step: Step, least_bytes: u64) -> Result<(), Trouble> {
        match self.begun.get_or_try_init(|| self.begin_copy()).await? {
            Some(staging) => staging.push(&self.node, step, least_bytes).await,
            None => step.apply(&Applier::new(&self.node, &self.wishes)).await,
        }
    }

    /// Makes way for a copy. The first link whose snapshot arrives does so for all.
    async fn begin_copy(&self) -> Result<Option<Staging>, Trouble> {
        check_linearizable(&self.node)?;
        let stage = self.stage().ok_or(Trouble::Halted)?;
        if stage == Stage::Waiting {
            // Clients could still write when the command checked.
            check_empty(&self.node).await?;
        }
        self.node.inbound.progress.lock().copies += 1;
        if stage == Stage::Whole {
            return Staging::begin(&self.node).await.map(Some);
        }
        self.enter(Stage::Copying, false).await?;
        Applier::new(&self.node, &self.wishes).clear().await?;
        Ok(None)
    }

    /// Notes that the copy of one link is whole. If it is staged, this waits until those of all links are loaded.
    pub(super) async fn end_copy(&self) -> Result<(), Trouble> {
        let is_last = self.copying.fetch_sub(1, Relaxed) == 1;
        match self.begun.get().and_then(Option::as_ref) {
            None if is_last => self.enter_whole().await,
            None => Ok(()),
            Some(staging) if is_last => {
                staging.finish().await?;
                self.enter(Stage::Copying, true).await?;
                self.load().await?;
                self.is_loaded.send_replace(true);
                Ok(())
            }
            Some(_) => {
                let mut is_loaded = self.is_loaded.subscribe();
                unless_halted(&self.wishes, async {
                    // The sender lives as long as `self`.
                    let _ = is_loaded.wait_for(|it| *it).await;
                    Ok(())
                })
                .await
            }
        }
    }

    /// Replaces the data by the staged copy. After an interruption, the next round of this node starts that again.
    async fn load(&self) -> Result<(), Trouble> {
        tracing::info!("loading the snapshot from {}", self.plan.source);
        let loaded = staged::load(&Applier::new(&self.node, &self.wishes)).await;
        match &loaded {
            Ok(()) => self.enter_whole().await?,
            // Loading it again would fail again.
            Err(Trouble::Stop(_)) => self.enter(Stage::Copying, false).await?,
            Err(_) => return loaded,
        }
        staged::file(&self.node).remove().await;
        loaded
    }

    async fn enter_whole(&self) -> Result<(), Trouble> {
        self.enter(Stage::Whole, false).await?;
        tracing::info!("the full sync from {} is complete", self.plan.source);
        Ok(())
    }

    async fn enter(&self, stage: Stage, is_staged: bool) -> Result<(), Trouble> {
        let next = |plan| {
            Some(Plan {
                stage,
                is_staged,
                is_taken_over: false,
                ..plan
            })
        };
        self.persist(next).await
    }

    /// Changes the plan, however long the cluster takes to agree.
    async fn persist(&self, draft: impl Fn(Plan) -> Option<Plan>) -> Result<(), Trouble> {
        while let Err(error) = plan::change_turn(&self.node, self.plan.turn, &draft).await {
            self.note(&Trouble::Broken(error.to_string()));
            self.rest(PAUSE).await?;
        }
        Ok(())
    }

    /// Ends inbound replication without the links. A partial copy is deleted, as nothing would tell it from a complete one.
    async fn end_regardless(&self) -> Result<(), String> {
        match self.stage() {
            None => return Err(OVERTAKEN.to_string()),
            Some(_) if self.is_staged() => return Err(BEING_LOADED.to_owned()),
            Some(Stage::Copying) => {
                let wishes = watch::Sender::new(Wish::Run);
                let applier = Applier::new(&self.node, &wishes);
                let cleared = tokio::time::timeout(PAUSE_MAX, applier.clear()).await;
                if cleared != Ok(Ok(())) {
                    return Err(
                        "TRYAGAIN The data of the incomplete full sync could not be deleted"
                            .to_owned(),
                    );
                }
            }
            Some(Stage::Waiting | Stage::Whole) => {}
        }
        let ended = plan::change_turn(&self.node, self.plan.turn, |_| None).await;
        ended.map_err(|error| error.to_string())?;
        tracing::warn!("aborted replication from {}", self.plan.source);
        Ok(())
    }

    fn stage(&self) -> Option<Stage> {
        let plan = self.node.inbound.plan();
        plan.filter(|it| it.turn == self.plan.turn)
            .map(|it| it.stage)
    }

    fn is_staged(&self) -> bool {
        let plan = self.node.inbound.plan();
        plan.is_some_and(|it| it.turn == self.plan.turn && it.is_staged)
    }

    /// Returns the refusal of a switch while data is missing.
    fn obstacle(&self) -> Option<String> {
        if self.copying.load(Relaxed) == 0 {
            return None;
        }
        let error = self.node.inbound.progress.lock().last_error.clone();
        Some(match error.is_empty() {
            true => incomplete("a full sync is in progress"),
            false => incomplete(&format!("the last error was: {error}")),
        })
    }

    /// Waits before something is tried again.
    pub(super) async fn rest(&self, pause: Duration) -> Result<(), Trouble> {
        unless_halted(&self.wishes, async {
            sleep(pause).await;
            Ok(())
        })
        .await
    }

    /// Tells `INFO` and the log of a failure.
    pub(super) fn note(&self, trouble: &Trouble) {
        if *trouble != Trouble::Halted && self.stage().is_some() {
            note_error(&self.node, trouble.to_string());
            self.node.inbound.progress.lock().is_stopped = matches!(trouble, Trouble::Stop(_));
        }
    }
}

/// Tells `INFO` of a failure, and the log unless it is the same as the last one.
pub(super) fn note_error(node: &Node, error: String) {
    let earlier = std::mem::replace(&mut node.inbound.progress.lock().last_error, error.clone());
    if earlier != error {
        tracing::warn!("following: {error}");
    }
}
