//! Samples the cluster all the time, so that a page that is opened after an alert shows its cause.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use coterie_base::lock::Mutex;
use coterie_executor::cluster::ClusterView;
use coterie_executor::node::Node;
use coterie_protocol::NodeId;

use super::backfill::backfill;
use super::events::{self, Event, Observer};
use super::graphs::{Graphs, Values};
use super::load::{Latency, Reading, Sample, rate};
use super::nodes::{Figures, Status, Statuses, lag_bytes};
use super::survey::survey;
use crate::http::Site;

const INTERVAL: Duration = Duration::from_secs(2);
/// A quarter of an hour.
const SAMPLES_MAX: usize = 450;
pub const EVENTS_MAX: usize = 200;

/// The latest samples and events, oldest first.
#[derive(Default)]
pub struct History {
    /// The time of the first sample, here or on the member whose history was copied.
    pub(super) since_ms: Option<u64>,
    pub(super) statuses: Statuses,
    pub(super) own_load: VecDeque<Sample>,
    pub(super) cluster_load: VecDeque<Sample>,
    pub(super) events: VecDeque<Event>,
    pub(super) cluster_graphs: Graphs,
    pub(super) node_graphs: BTreeMap<NodeId, Graphs>,
}

impl History {
    /// Returns that of a node, which stays empty without an HTTP port.
    pub fn of(node: &Node) -> &Arc<Mutex<History>> {
        node.extensions.get()
    }

    fn add_load(&mut self, view: &ClusterView, statuses: Statuses, at_ms: u64) {
        let readings = |id| {
            let (earlier, later) = (self.statuses.get(id)?, statuses.get(id)?);
            (earlier.run_id == later.run_id).then_some([&earlier.load, &later.load])
        };
        let members = &view.topology.members;
        if let Some(own) = readings(&view.own) {
            let all: Vec<_> = statuses.keys().filter_map(readings).collect();
            let (load, ids) = (
                Sample::of_cluster(&all, at_ms),
                Vec::from_iter(members.keys()),
            );
            push(&mut self.own_load, Sample::of_node(own, at_ms));
            push(&mut self.cluster_load, load);
            (self.cluster_graphs).add(at_ms, values(load, &all, &statuses, &ids));
        }
        self.node_graphs.retain(|id, _| members.contains_key(id));
        for id in members.keys() {
            let graphs = self.node_graphs.entry(*id).or_default();
            if let Some(own) = readings(id) {
                let load = Sample::of_node(own, at_ms);
                graphs.add(at_ms, values(load, &[own], &statuses, &[id]));
            }
        }
        self.statuses = statuses;
    }
}

/// Returns the figures of some members. The load is their sum, and the rest that of the worst.
fn values(
    load: Sample,
    readings: &[[&Reading; 2]],
    statuses: &Statuses,
    ids: &[&NodeId],
) -> Values {
    let float = |number: Option<u64>| number.map(|it| it as f64);
    let highest = |level: fn(&Figures) -> Option<u64>| {
        float(
            ids.iter()
                .filter_map(|id| level(&statuses.get(id)?.figures))
                .max(),
        )
    };
    let latency = Latency::of(readings);
    let [execution, forwarding, quorum, disk] = latency.mean_ns;
    [
        Some(load.per_second),
        // A forwarded command fails on two nodes, so a sum would count it twice.
        readings
            .chunks(1)
            .map(|one| rate(one, |it| it.errors))
            .reduce(f64::max),
        Some(rate(readings, |it| it.forwarded)),
        Some(rate(readings, |it| it.spanning)),
        float(load.median_ns),
        float(load.p99_ns),
        highest(|it| Some(it.memory_bytes as u64)),
        highest(Figures::disk_used_bytes),
        float(ids.iter().filter_map(|id| lag_bytes(statuses, id)).max()),
        highest(Figures::standby_lag_ms),
        float(latency.median_ns),
        float(latency.p99_ns),
        execution,
        forwarding,
        quorum,
        disk,
    ]
}

fn push(latest: &mut VecDeque<Sample>, sample: Sample) {
    if latest.len() == SAMPLES_MAX {
        latest.pop_front();
    }
    latest.push_back(sample);
}

/// Takes samples for ever, and gets the earlier ones from another member.
pub async fn sample(site: Arc<Site>) {
    tokio::join!(take_samples(&site), backfill(&site.node));
}

async fn take_samples(site: &Site) {
    let (node, mut observer) = (&site.node, Observer::default());
    loop {
        let (view, at_ms) = (ClusterView::of(node), node.now_ms());
        let mut events = observer.of_cluster(&view);
        let failover = observer.of_leaders(node, &view);
        let answers = survey::<Status>(node, &view).await;
        let answers = view.topology.members.keys().zip(answers);
        let statuses = answers
            .filter_map(|(id, it)| Some((*id, it?.ok()?)))
            .collect();
        events.extend(observer.of_nodes(&view, &statuses));
        events.extend(observer.of_backups(node));
        let failovers = failover.into_iter().chain(observer.of_region(node));
        {
            let mut history = site.history.lock();
            history.since_ms.get_or_insert(at_ms);
            history.add_load(&view, statuses, at_ms);
            let others = events.into_iter().map(|it| (it, false));
            for (text, is_failover) in others.chain(failovers.map(|it| (it, true))) {
                let event = Event::new(at_ms, text, is_failover);
                events::add(&mut history.events, event, EVENTS_MAX);
            }
        }
        tokio::time::sleep(INTERVAL).await;
    }
}
