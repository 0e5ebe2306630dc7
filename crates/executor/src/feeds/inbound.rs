//! The state of a node that follows a Redis or Valkey, alone or with its cluster (`REPLICAOF`).

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use coterie_base::lock::Mutex;
use coterie_config::Address;
use coterie_protocol::NodeId;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, Semaphore, oneshot, watch};

/// The order to follow a source. It outlasts restarts, and all nodes of a cluster agree on it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Plan {
    /// The server that was named. If it is part of a Redis Cluster, all masters of that are followed.
    pub source: Address,
    /// The node that runs the links.
    pub runner: NodeId,
    /// A random number that tells this order from earlier ones.
    pub turn: u64,
    /// Time of the order, in Unix milliseconds.
    pub since_ms: u64,
    /// How much of the source's data is here.
    pub stage: Stage,
    /// Whether an earlier runner may still hold its lease.
    pub is_taken_over: bool,
    /// Whether the runner has a whole copy in a file, and is loading it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_staged: bool,
}

/// How much of the source's data is here.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Stage {
    /// Nothing was copied, and nothing was deleted.
    Waiting,
    /// A part of a copy.
    Copying,
    /// A whole copy, and changes since.
    Whole,
}

/// The state of the links. The runner tells it to the other nodes.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Progress {
    /// The order that it belongs to.
    pub turn: u64,
    /// One for each master.
    pub links: Vec<LinkProgress>,
    /// Number of full copies that were begun.
    pub copies: u64,
    /// The latest failure, which may be over.
    pub last_error: String,
    /// Whether nothing more happens until the next order.
    pub is_stopped: bool,
    /// When this node last got a report from the runner, by [`coterie_base::clock::now_ns`].
    #[serde(skip)]
    pub told_ns: u64,
}

/// The state of the link to one master.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct LinkProgress {
    /// The master.
    pub address: Address,
    /// The state of the link.
    pub state: LinkState,
    /// Size of the copy, if the master has announced it.
    pub copy_bytes: Option<u64>,
    /// Bytes of the copy that have been read.
    pub copied_bytes: u64,
    /// Keys of the copy that have been read.
    pub copied_keys: u64,
    /// Offset up to which the master's stream was received.
    pub read_offset: u64,
    /// Offset up to which it is committed here.
    pub applied_offset: u64,
    /// Offset that the master last reported.
    pub source_offset: u64,
    /// All that the master did before this time is committed here; Unix milliseconds by its clock, 0 if unknown.
    pub applied_until_ms: u64,
    /// When the master last sent something, in Unix milliseconds.
    pub heard_ms: u64,
    /// Beginnings of the replication ids of the master, and of the servers that it follows in turn.
    pub lineage: Vec<String>,
    /// Number of increments of time series that have come without a timestamp.
    pub estimated_timestamps: u64,
}

/// The state of a link.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub enum LinkState {
    /// It has no connection.
    #[default]
    Down,
    /// It waits for a full copy, or reads it.
    Copying,
    /// It applies the stream of changes.
    Up,
}

/// A request to the runner to end inbound replication.
pub struct Ending {
    /// Whether to end although data is missing.
    pub is_forced: bool,
    /// Takes the outcome: nothing, or the line of an error.
    pub outcome: oneshot::Sender<Result<(), String>>,
}

/// Whether a node follows a source, and how far it has come.
pub struct Inbound {
    plan: watch::Sender<Option<Plan>>,
    /// Whether there is a plan. Every command asks.
    is_on: AtomicBool,
    /// Until when this node may apply the source's changes, by [`coterie_base::clock::now_ns`].
    pub lease_ns: AtomicU64,
    /// The state of the links.
    pub progress: Mutex<Progress>,
    /// Lets one `REPLICAOF host port` run at a time.
    pub turn: Semaphore,
    ending: Mutex<Option<Ending>>,
    has_ending: Notify,
}

impl Default for Inbound {
    fn default() -> Self {
        Inbound {
            plan: watch::Sender::default(),
            is_on: AtomicBool::new(false),
            lease_ns: AtomicU64::new(0),
            progress: Mutex::default(),
            turn: Semaphore::new(1),
            ending: Mutex::default(),
            has_ending: Notify::new(),
        }
    }
}

impl Inbound {
    /// Returns whether a source is followed.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.is_on.load(Relaxed)
    }

    /// Returns whether a source is followed of which no whole copy is here.
    pub fn is_loading(&self) -> bool {
        let is_partial = |plan: &Plan| plan.stage != Stage::Whole;
        self.is_on() && self.plan.borrow().as_ref().is_some_and(is_partial)
    }

    /// Returns the plan in force.
    pub fn plan(&self) -> Option<Plan> {
        self.plan.borrow().clone()
    }

    /// Puts a plan in force, or none.
    pub fn set_plan(&self, plan: Option<Plan>) {
        self.is_on.store(plan.is_some(), Relaxed);
        self.plan.send_replace(plan);
    }

    /// Waits until the plan meets a condition, and returns it.
    pub async fn plan_that(&self, holds: impl Fn(Option<&Plan>) -> bool) -> Option<Plan> {
        let mut plans = self.plan.subscribe();
        let plan = plans.wait_for(|plan| holds(plan.as_ref())).await;
        // The sender lives as long as `self`.
        plan.ok().and_then(|plan| plan.clone())
    }

    /// Asks the runner on this node to end inbound replication.
    pub fn ask_to_end(&self, ending: Ending) {
        *self.ending.lock() = Some(ending);
        self.has_ending.notify_one();
    }

    /// Drops a request to end that the runner has not taken.
    pub fn withdraw_ending(&self) {
        *self.ending.lock() = None;
    }

    /// Waits for a request to end whose client still waits.
    pub async fn ending(&self) -> Ending {
        loop {
            let ending = self.ending.lock().take();
            match ending.filter(|it| !it.outcome.is_closed()) {
                Some(ending) => return ending,
                None => self.has_ending.notified().await,
            }
        }
    }
}

/// Returns how much of the stream of a master is known not to be applied.
pub fn lag_bytes(link: &LinkProgress) -> u64 {
    let end = link.source_offset.max(link.read_offset);
    end.saturating_sub(link.applied_offset)
}
