//! A node's part in moves: it fetches the partitions that it gets, reports which epochs it has drained, and deletes the
//! partitions that it no longer holds.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use coterie_protocol::{Epoch, NodeId, PartitionId};
use futures_util::{Stream, StreamExt};
use tokio::sync::{mpsc, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;

use crate::topology::consensus::{Fetch, Report};
use crate::topology::plane::{BoxFuture, DataPlane, SyncSummary};
use crate::topology::{Step, Topology};

/// Time after which a report that did not arrive is sent again.
const AGAIN: Duration = Duration::from_millis(100);
/// Interval at which a report is repeated while partitions move. The leader keeps reports only in memory, and if one
/// of a released version restarts within the election timeout, it resumes its term without any sign to the others.
const REPEAT_EVERY: Duration = Duration::from_secs(1);

/// Sends reports to the leader.
pub trait Reporter: Send + Sync + 'static {
    /// Sends a report. Returns the leader's epoch, or `None` if the leader was not reached.
    fn report(&self, report: Report) -> BoxFuture<'static, Option<Epoch>>;
}

/// Result of a background task.
enum Event {
    Drained(Epoch),
    Fetched(PartitionId, Epoch, Result<SyncSummary, String>),
    Reported(Option<Epoch>),
}

/// Carries out this node's part in moves.
pub struct Participant {
    node: NodeId,
    plane: Arc<dyn DataPlane>,
    reporter: Arc<dyn Reporter>,
    topology: Arc<Topology>,
    tasks: JoinSet<Event>,
    /// Highest epoch for which no request of an earlier one is in flight.
    drained: Epoch,
    draining: bool,
    /// Fetches that the leader has ordered, but whose epoch this node has not reached yet.
    asked: BTreeMap<PartitionId, Fetch>,
    fetching: BTreeMap<(PartitionId, Epoch), AbortHandle>,
    in_sync: BTreeSet<(PartitionId, Epoch)>,
    /// Partitions to delete, each once no request of an epoch before this one is in flight.
    leaving: BTreeMap<PartitionId, Epoch>,
    /// Whether the topology was confirmed, since the start, to be no older than the leader's.
    confirmed: bool,
    /// Whether there is anything new to report to the leader.
    has_unreported: bool,
    reporting: bool,
    /// Earliest time of the next report.
    report_at: Instant,
    /// Time of the next report without news; `None` while nothing moves.
    repeat_at: Option<Instant>,
}

impl Participant {
    pub fn new(
        node: NodeId,
        plane: Arc<dyn DataPlane>,
        reporter: Arc<dyn Reporter>,
        topology: Arc<Topology>,
    ) -> Participant {
        Participant {
            node,
            plane,
            reporter,
            topology,
            tasks: JoinSet::new(),
            drained: Epoch::default(),
            draining: false,
            asked: BTreeMap::new(),
            fetching: BTreeMap::new(),
            in_sync: BTreeSet::new(),
            leaving: BTreeMap::new(),
            confirmed: false,
            has_unreported: true,
            reporting: false,
            report_at: Instant::now(),
            repeat_at: None,
        }
    }

    /// Runs until the topology is no longer published. `leaders` must yield whenever there is another leader.
    pub async fn run(
        mut self,
        mut topologies: watch::Receiver<Arc<Topology>>,
        leaders: impl Stream<Item = ()>,
        orders: &mut mpsc::Receiver<Vec<Fetch>>,
    ) {
        let mut leaders = pin!(leaders);
        topologies.mark_changed();
        loop {
            self.report();
            let due = self.report_due();
            coterie_base::test_hooks::select! {
                changed = topologies.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    let topology = Arc::clone(&topologies.borrow_and_update());
                    self.take_over(topology);
                }
                changed = leaders.next() => {
                    if changed.is_none() {
                        return;
                    }
                    self.has_unreported = true;
                }
                Some(order) = orders.recv() => {
                    self.asked.extend(order.into_iter().map(|fetch| (fetch.partition, fetch)));
                    self.fetch();
                }
                Some(event) = self.tasks.join_next() => match event {
                    Ok(event) => self.ended(event),
                    Err(error) if error.is_panic() => tracing::error!(%error, "a partition migration task failed"),
                    Err(_) => {}
                },
                () = tokio::time::sleep_until(due.unwrap_or(self.report_at)), if due.is_some() => {}
            }
        }
    }

    /// Adopts a new topology: stops outdated fetches, and starts new ones.
    fn take_over(&mut self, topology: Arc<Topology>) {
        for index in 0..topology.placements.len() {
            let partition = PartitionId(index as u16);
            let mine = topology.placements[index].involves(self.node);
            let before = self.topology.placements.get(index);
            if mine {
                self.leaving.remove(&partition);
            } else if before.is_some_and(|before| before.involves(self.node)) {
                self.leaving.insert(partition, topology.epoch);
            }
        }
        let is_moving = topology.placements.iter().any(|p| p.under_way().is_some());
        self.repeat_at = is_moving.then(|| Instant::now() + REPEAT_EVERY);
        self.topology = topology;
        let current = |topology: &Topology, &(partition, since): &(PartitionId, Epoch)| {
            let change = topology.placement(partition).change.as_ref();
            change.is_some_and(|change| {
                (change.step, change.since) == (Step::WriteBothReadOld, since)
            })
        };
        let topology = &self.topology;
        self.in_sync.retain(|step| current(topology, step));
        self.fetching.retain(|step, task| {
            let goes_on = current(topology, step);
            if !goes_on {
                task.abort();
            }
            goes_on
        });
        self.asked.retain(|_, fetch| {
            fetch.since > topology.epoch || current(topology, &(fetch.partition, fetch.since))
        });
        self.fetch();
        self.drain();
    }

    /// Waits until no request of an epoch before the present one is in flight. A wait for an older epoch is finished
    /// first: if it began again with each epoch, it might never end.
    fn drain(&mut self) {
        let epoch = self.topology.epoch;
        if self.draining || epoch <= self.drained {
            return;
        }
        self.draining = true;
        let drained = self.plane.drained(epoch);
        self.tasks.spawn(async move {
            drained.await;
            Event::Drained(epoch)
        });
    }

    /// Starts the fetches that the leader has ordered and whose epoch this node has reached.
    fn fetch(&mut self) {
        let due: Vec<PartitionId> = (self.asked.values())
            .filter(|fetch| fetch.since <= self.topology.epoch)
            .map(|fetch| fetch.partition)
            .collect();
        for partition in due {
            let Some(Fetch { since, from, .. }) = self.asked.remove(&partition) else {
                continue;
            };
            let step = (partition, since);
            let Some(placement) = self.topology.placements.get(partition.index()) else {
                continue;
            };
            let wanted = (placement.change.as_ref()).is_some_and(|change| {
                (change.step, change.since) == (Step::WriteBothReadOld, since)
                    && change.to.contains(&self.node)
            });
            if self.in_sync.contains(&step) {
                self.has_unreported = true;
            } else if wanted && !self.fetching.contains_key(&step) {
                let fetched = self.plane.synchronize(partition, since, from);
                let task = self
                    .tasks
                    .spawn(async move { Event::Fetched(partition, since, fetched.await) });
                self.fetching.insert(step, task);
            }
        }
    }

    fn ended(&mut self, event: Event) {
        match event {
            Event::Drained(epoch) => {
                self.draining = false;
                self.drained = self.drained.max(epoch);
                // The leader does not need to know while nothing moves.
                self.has_unreported |= self.topology.placements.iter().any(|p| p.change.is_some());
                self.forget();
                self.drain();
            }
            Event::Fetched(partition, since, result) => {
                let current = self.fetching.remove(&(partition, since)).is_some();
                match result {
                    Ok(summary) if current => {
                        tracing::debug!(%partition, keys = summary.keys, bytes = summary.bytes, "partition is in sync");
                        self.in_sync.insert((partition, since));
                        self.has_unreported = true;
                    }
                    Ok(_) => {}
                    // The leader orders it again.
                    Err(error) => {
                        tracing::warn!(%partition, error, "partition could not be fetched")
                    }
                }
            }
            Event::Reported(epoch) => {
                self.reporting = false;
                // A report that did not arrive, or that arrived before this node was up to date, is sent again.
                let up_to_date = epoch.is_some_and(|epoch| epoch <= self.topology.epoch);
                if up_to_date && !self.confirmed {
                    self.confirm();
                }
                if epoch.is_none() || !self.confirmed {
                    self.has_unreported = true;
                    self.report_at = Instant::now() + AGAIN;
                }
            }
        }
    }

    /// Called once after a start, when this node's topology is confirmed to be up to date. Schedules the partitions for
    /// deletion that this node does not hold (any more).
    fn confirm(&mut self) {
        self.confirmed = true;
        for (index, placement) in self.topology.placements.iter().enumerate() {
            if !placement.involves(self.node) {
                self.leaving
                    .insert(PartitionId(index as u16), self.topology.epoch);
            }
        }
        self.forget();
    }

    fn forget(&mut self) {
        let drained = self.drained;
        let confirmed = self.confirmed;
        let due = |_: &PartitionId, epoch: &mut Epoch| confirmed && *epoch <= drained;
        for (partition, left) in self.leaving.extract_if(.., due) {
            self.plane.forget(partition, left);
        }
    }

    /// Returns when to send the next report, if there is one to send.
    fn report_due(&self) -> Option<Instant> {
        let due = self
            .has_unreported
            .then_some(self.report_at)
            .or(self.repeat_at);
        due.filter(|_| !self.reporting)
    }

    fn report(&mut self) {
        let now = Instant::now();
        if self.report_due().is_none_or(|due| now < due) {
            return;
        }
        self.repeat_at = self.repeat_at.and(Some(now + REPEAT_EVERY));
        self.has_unreported = false;
        self.reporting = true;
        let report = self.reporter.report(Report {
            drained: self.drained,
            in_sync: self.in_sync.iter().copied().collect(),
        });
        self.tasks
            .spawn(async move { Event::Reported(report.await) });
    }
}
