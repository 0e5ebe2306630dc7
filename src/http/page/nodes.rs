//! `/api/nodes`: version, memory, disk, keys and clients of each node.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use coterie_cluster::transport::endpoint::released::{self, Route};
use coterie_executor::cluster::{ClusterView, log_failure};
use coterie_executor::metadata::last_backup;
use coterie_executor::node::Node;
use coterie_executor::telemetry::key_count::{count_cold, count_keys};
use coterie_executor::telemetry::memory::total_system_bytes;
use coterie_feeds::regions::summary::Summary;
use coterie_protocol::NodeId;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::load::Reading;
use super::survey::Report;
use crate::http::Site;
use crate::http::refusal::Refusal;
use crate::http::visitor::Visitor;

/// The status of the members that have answered.
pub type Statuses = BTreeMap<NodeId, Status>;

/// A node's report that is cheap enough to be sampled all the time.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    pub figures: Figures,
    pub load: Reading,
    /// Changes when the node restarts.
    pub run_id: String,
    pub log_failure: Option<String>,
    /// The bytes of its write-ahead log that other members have yet to acknowledge, by their ids.
    unacknowledged: BTreeMap<String, u64>,
}

/// Returns how many bytes of the other members' logs a member lacks. Only their writers know that.
pub fn lag_bytes(statuses: &Statuses, id: &NodeId) -> Option<u64> {
    let id = id.to_string();
    let each = statuses
        .values()
        .filter_map(|it| it.unacknowledged.get(&id));
    each.copied().reduce(u64::saturating_add)
}

/// What the page shows of a node.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Figures {
    pub version: String,
    process_id: Option<u32>,
    http_port: Option<u16>,
    /// Whether it still waits for the data of some partition.
    awaits_data: bool,
    pub memory_bytes: usize,
    /// The lowest of `maxmemory`, the container's limit and the machine's memory.
    memory_limit_bytes: u64,
    disk_free_bytes: u64,
    disk_total_bytes: u64,
    /// With those of replicas; `None` while a partition stays locked.
    keys: Option<usize>,
    clients: usize,
    /// `None` if the node has none, or while a partition stays locked.
    disk_tier: Option<DiskTier>,
    change_log_bytes: u64,
    change_log_limit_bytes: u64,
    /// The time up to which the last good backup has all data; 0 without one.
    last_backup_ms: u64,
    /// By the node's clock, since that of a browser may be wrong.
    last_backup_age_ms: u64,
    /// `None` without a link to another region.
    region: Option<Region>,
}

impl Figures {
    pub fn disk_used_bytes(&self) -> Option<u64> {
        (self.disk_total_bytes > 0)
            .then(|| self.disk_total_bytes.saturating_sub(self.disk_free_bytes))
    }

    pub fn standby_lag_ms(&self) -> Option<u64> {
        self.region.as_ref()?.lag_ms
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Region {
    role: String,
    /// The address of a node of the other region.
    peer: String,
    is_up: bool,
    lag_ms: Option<u64>,
}

impl Region {
    fn of(node: &Node) -> Option<Self> {
        let summary = Summary::of(node);
        Some(Region {
            peer: summary.peer?,
            role: summary.role.to_owned(),
            is_up: summary.is_up,
            lag_ms: summary.lag_ms,
        })
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct DiskTier {
    keys: u64,
    disk_bytes: u64,
    compression_ratio: f64,
    hit_rate: f64,
    read_p99_microseconds: u64,
}

impl DiskTier {
    fn of(node: &Node) -> Option<Self> {
        let tier = node.engine.tiering().statistics();
        if !tier.is_on && tier.files.files == 0 {
            return None;
        }
        count_cold(node).map(|totals| DiskTier {
            keys: totals.keys,
            disk_bytes: tier.files.file_bytes,
            compression_ratio: totals.compression_ratio(),
            hit_rate: totals.hit_rate(),
            read_p99_microseconds: tier.files.read_micros_at(0.99),
        })
    }
}

impl Report for Status {
    const ROUTE: Route = released::STATUS;

    fn gather(node: &Node) -> Self {
        let resources = *node.resources.lock();
        let limits = [node.config.load().maxmemory, resources.memory_limit];
        let limits = limits.into_iter().filter(|limit| *limit > 0);
        let view = ClusterView::of(node);
        let (peers, last_backup_ms) = (view.peers.iter(), last_backup::time_ms(node));
        Status {
            unacknowledged: peers
                .filter_map(|(id, it)| Some((id.to_string(), it.behind_bytes?)))
                .collect(),
            figures: Figures {
                version: env!("CARGO_PKG_VERSION").to_owned(),
                process_id: Some(std::process::id()),
                http_port: Some(node.config.load().http_port).filter(|it| *it != 0),
                awaits_data: node
                    .cluster()
                    .is_some_and(|it| it.awaited_data(&view).is_some()),
                memory_bytes: node.sampled_memory(),
                memory_limit_bytes: limits.fold(total_system_bytes(), u64::min),
                disk_free_bytes: resources.disk_free,
                disk_total_bytes: resources.disk_total,
                keys: count_keys(node),
                clients: node.clients.len(),
                disk_tier: DiskTier::of(node),
                change_log_bytes: node.engine.change_log_bytes(),
                change_log_limit_bytes: node.config.load().change_log_size,
                last_backup_ms,
                last_backup_age_ms: node.now_ms().saturating_sub(last_backup_ms),
                region: Region::of(node),
            },
            load: Reading::take(node),
            run_id: node.run_id.clone(),
            log_failure: log_failure(node.engine.log()),
        }
    }
}

/// Returns the figures of the latest sample, by node id.
pub async fn nodes(
    State(site): State<Arc<Site>>,
    visitor: Visitor,
) -> Result<Json<Value>, Refusal> {
    visitor.check_right(&["INFO"])?;
    let history = site.history.lock();
    let each = history.statuses.iter().map(|(id, status)| {
        let mut figures = json!(status.figures);
        figures["lagBytes"] = lag_bytes(&history.statuses, id).into();
        (id.to_string(), figures)
    });
    Ok(Json(each.collect()))
}
