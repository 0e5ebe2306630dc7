//! Tells `INFO`, `ROLE` and the console whom a node follows, and how far behind it is.

use coterie_executor::cluster::ClusterView;
use coterie_executor::feeds::inbound::{LinkProgress, LinkState, Plan, Progress, Stage, lag_bytes};
use coterie_executor::node::Node;
use coterie_feeds::redis_replication::inbound::upkeep::is_runner_lost;
use coterie_protocol::ReplyWriter;

use crate::report::{Field, Value, human_bytes};

/// The state of inbound replication, over all links.
pub struct Summary {
    plan: Plan,
    progress: Progress,
    /// Address of the node that runs the links.
    runner: String,
    now_ms: u64,
}

impl Summary {
    /// Returns the state; `None` if the node follows nobody.
    pub fn of(node: &Node) -> Option<Summary> {
        let plan = node.inbound.plan()?;
        let view = ClusterView::of(node);
        let member = view.topology.members.get(&plan.runner);
        let runner = member.map_or_else(|| plan.runner.to_string(), |it| it.address.to_string());
        let mut progress = node.inbound.progress.lock().clone();
        if is_runner_lost(node, &plan) {
            (progress.links.iter_mut()).for_each(|link| link.state = LinkState::Down);
            progress.last_error = format!(
                "node {runner} owns the replication link and does not answer; run REPLICAOF on another node to take it over"
            );
        }
        Some(Summary {
            plan,
            progress,
            runner,
            now_ms: node.now_ms(),
        })
    }

    /// Returns whether the copy is whole, and all streams are being applied.
    pub fn is_up(&self) -> bool {
        self.state() == LinkState::Up
    }

    /// Returns the state of the link that is furthest behind.
    fn state(&self) -> LinkState {
        let least = self.progress.links.iter().map(|link| link.state).min();
        match least.unwrap_or_default() {
            LinkState::Up if self.plan.stage != Stage::Whole => LinkState::Copying,
            least => least,
        }
    }

    fn sum(&self, of: impl Fn(&LinkProgress) -> u64) -> u64 {
        self.progress
            .links
            .iter()
            .map(of)
            .fold(0, u64::saturating_add)
    }

    fn copy_bytes(&self) -> Option<u64> {
        let are_known = self.progress.links.iter().all(|it| it.copy_bytes.is_some());
        are_known.then(|| self.sum(|link| link.copy_bytes.unwrap_or(0)))
    }

    /// Returns the age of the oldest change that may be missing here; `None` if it is unknown.
    fn lag_ms(&self) -> Option<u64> {
        let times = self.progress.links.iter().map(|link| link.applied_until_ms);
        let until_ms = times.min().filter(|ms| *ms > 0)?;
        Some(self.now_ms.saturating_sub(until_ms))
    }

    /// Describes the state for people.
    pub fn sentence(&self) -> String {
        let (source, error) = (&self.plan.source, &self.progress.last_error);
        let state = match self.state() {
            LinkState::Down if error.is_empty() => "connecting".to_owned(),
            LinkState::Down => format!("the link is down: {error}"),
            LinkState::Copying => {
                let read = human_bytes(self.sum(|link| link.copied_bytes));
                let of = self
                    .copy_bytes()
                    .map(|all| format!(" of {}", human_bytes(all)));
                let keys = self.sum(|link| link.copied_keys);
                format!(
                    "full sync in progress, {keys} keys and {read}{} so far",
                    of.unwrap_or_default()
                )
            }
            LinkState::Up => {
                let age = self
                    .lag_ms()
                    .map(|ms| format!(" and at most {:.1} s", ms as f64 / 1000.0));
                format!(
                    "{}{} behind",
                    human_bytes(self.sum(lag_bytes)),
                    age.unwrap_or_default()
                )
            }
        };
        format!("Read-only replica of {source}: {state}.")
    }

    fn fields(&self) -> Vec<Field> {
        let (links, state) = (&self.progress.links, self.state());
        let known = |number: Option<u64>| number.map_or(Value::Integer(-1), Value::count);
        let sum = |of: fn(&LinkProgress) -> u64| Value::count(self.sum(of));
        let heard_ms = links
            .iter()
            .map(|it| it.heard_ms)
            .min()
            .filter(|ms| *ms > 0);
        let silent = heard_ms.map(|ms| self.now_ms.saturating_sub(ms) / 1000);
        let lineage: Vec<_> = links.iter().flat_map(|it| it.lineage.clone()).collect();
        let fields = [
            ("role", Value::text("slave")),
            ("master_host", Value::text(&self.plan.source.host)),
            ("master_port", Value::count(self.plan.source.port)),
            (
                "master_link_status",
                Value::text(if self.is_up() { "up" } else { "down" }),
            ),
            ("master_last_io_seconds_ago", known(silent)),
            (
                "master_sync_in_progress",
                Value::flag(state == LinkState::Copying),
            ),
            ("master_sync_total_bytes", known(self.copy_bytes())),
            ("master_sync_read_bytes", sum(|link| link.copied_bytes)),
            ("master_sync_keys", sum(|link| link.copied_keys)),
            ("master_sync_count", Value::count(self.progress.copies)),
            (
                "master_copy_whole",
                Value::flag(self.plan.stage == Stage::Whole),
            ),
            ("master_lag_bytes", sum(lag_bytes)),
            ("master_lag_ms", known(self.lag_ms())),
            ("master_link_node", Value::text(&self.runner)),
            ("master_link_stopped", Value::flag(self.progress.is_stopped)),
            ("master_last_error", Value::text(&self.progress.last_error)),
            (
                "master_estimated_timestamps",
                sum(|link| link.estimated_timestamps),
            ),
            ("master_lineage", Value::text(lineage.join(" "))),
            ("slave_read_repl_offset", sum(|link| link.read_offset)),
            ("slave_repl_offset", sum(|link| link.applied_offset)),
            // The Sentinels of the source find this replica, and must never promote it.
            ("slave_priority", Value::count(0)),
            ("slave_read_only", Value::flag(true)),
        ];
        let fields = fields
            .into_iter()
            .map(|(name, value)| Field::new(name, value));
        fields
            .chain(links.iter().enumerate().map(link_field))
            .collect()
    }
}

/// Returns the word of `ROLE` for a state.
fn word(state: LinkState) -> &'static str {
    match state {
        LinkState::Down => "connect",
        LinkState::Copying => "sync",
        LinkState::Up => "connected",
    }
}

fn link_field((index, link): (usize, &LinkProgress)) -> Field {
    let values = [
        ("host", Value::text(&link.address.host)),
        ("port", Value::count(link.address.port)),
        ("state", Value::text(word(link.state))),
        ("offset", Value::count(link.applied_offset)),
        ("lag_bytes", Value::count(lag_bytes(link))),
    ];
    let values = values.map(|(name, value)| (name.into(), value));
    Field::of("source", index.to_string(), Value::Record(values.into()))
}

/// Returns the fields of `INFO replication`: those of a master, with the role and fields of a replica if it is one.
pub(crate) fn with_source(node: &Node, of_master: Vec<Field>) -> Vec<Field> {
    let Some(summary) = Summary::of(node) else {
        return of_master;
    };
    let mut fields = summary.fields();
    fields.extend(of_master.into_iter().filter(|field| field.name != "role"));
    fields
}

/// Writes the reply of a replica to `ROLE`. Returns whether the node is one.
pub(crate) fn write_role(node: &Node, reply: &mut ReplyWriter<'_>) -> bool {
    let Some(summary) = Summary::of(node) else {
        return false;
    };
    let offset = i64::try_from(summary.sum(|link| link.applied_offset)).ok();
    reply.array(5);
    reply.bulk(b"slave");
    reply.bulk(summary.plan.source.host.as_bytes());
    reply.integer(summary.plan.source.port.into());
    reply.bulk(word(summary.state()).as_bytes());
    reply.integer(offset.filter(|_| summary.is_up()).unwrap_or(-1));
    true
}
