//! Samples the cluster all the time, so that a page that is opened after an alert shows its cause.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use super::events::{Event, Observer};
use super::load::Sample;
use super::nodes::{Status, Statuses};
use super::survey::survey;
use crate::http::Site;
use crate::node::cluster_view::ClusterView;

const INTERVAL: Duration = Duration::from_secs(2);
/// A quarter of an hour.
const SAMPLES_MAX: usize = 450;
const EVENTS_MAX: usize = 200;

/// The latest samples and events, oldest first.
#[derive(Default)]
pub struct History {
    pub(super) statuses: Statuses,
    pub(super) own_load: VecDeque<Sample>,
    pub(super) cluster_load: VecDeque<Sample>,
    pub(super) events: VecDeque<Event>,
}

impl History {
    fn add_load(&mut self, view: &ClusterView, statuses: Statuses, at_ms: u64) {
        let readings = |id| {
            let (earlier, later) = (self.statuses.get(id)?, statuses.get(id)?);
            (earlier.run_id == later.run_id).then_some([&earlier.load, &later.load])
        };
        if let Some(own) = readings(&view.own) {
            let all: Vec<_> = statuses.keys().filter_map(readings).collect();
            push(&mut self.own_load, Sample::of_node(own, at_ms), SAMPLES_MAX);
            push(
                &mut self.cluster_load,
                Sample::of_cluster(&all, at_ms),
                SAMPLES_MAX,
            );
        }
        self.statuses = statuses;
    }
}

fn push<T>(latest: &mut VecDeque<T>, item: T, limit: usize) {
    if latest.len() == limit {
        latest.pop_front();
    }
    latest.push_back(item);
}

/// Takes samples for ever.
pub async fn sample(site: Arc<Site>) {
    let (node, mut observer) = (&site.node, Observer::default());
    loop {
        let (view, at_ms) = (ClusterView::of(node), node.now_ms());
        let mut events = observer.of_cluster(node, &view);
        let answers = survey::<Status>(node, &view).await;
        let answers = view.topology.members.keys().zip(answers);
        let statuses = answers
            .filter_map(|(id, it)| Some((*id, it?.ok()?)))
            .collect();
        events.extend(observer.of_nodes(&view, &statuses));
        {
            let mut history = site.history.lock();
            history.add_load(&view, statuses, at_ms);
            for text in events {
                push(&mut history.events, Event { at_ms, text }, EVENTS_MAX);
            }
        }
        tokio::time::sleep(INTERVAL).await;
    }
}
