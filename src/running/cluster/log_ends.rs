//! Members remember how far each other's logs were synced, so that one which has gone back to a snapshot of its disk finds out (R11).
//!
//! The file `PEERS` keeps that across restarts. It is not synced, since an older state only says too little.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use coterie_base::lock::Mutex;
use coterie_base::offload::offload;
use coterie_cluster::transport::endpoint::{Endpoint, EndpointError, Endpoints, encode};
use coterie_disk::wal::{LogOffset, Loss};
use coterie_executor::node::Node;
use coterie_protocol::NodeId;
use coterie_protocol::internal::Capability;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::Notify;
use tokio::time::sleep;

use super::ClusterNode;
use super::upkeep::Upkeep;

/// Tells how far the caller's log is synced.
const REPORT: Endpoint<u64, ()> = Endpoint {
    is_periodic: true,
    since: Some(Capability::LogEnds),
    ..Endpoint::new("log end report")
};
/// Returns what the caller has reported last, or zero.
const RECALL: Endpoint<(), u64> = Endpoint {
    since: Some(Capability::LogEnds),
    ..Endpoint::new("log end recall")
};

/// Shortest interval of reports, and of writes of the file.
const REPORTED_EVERY: Duration = Duration::from_secs(1);
/// Interval of attempts to ask a member, and their time limit.
const ASKED_EVERY: Duration = Duration::from_millis(20);
const ANSWERED_WITHIN: Duration = Duration::from_secs(2);

/// The reports of the other members.
#[derive(Default)]
struct LogEnds {
    known: Mutex<BTreeMap<NodeId, u64>>,
    changed: Notify,
}

fn file(node: &Node) -> PathBuf {
    node.engine.log().directory().join("PEERS")
}

/// Call before the node takes part in elections.
pub(super) fn register(endpoints: &Endpoints, cluster: &Arc<ClusterNode>) {
    let node = cluster.node();
    let stored = fs::read(file(&node)).unwrap_or_default();
    *node.extensions.get::<LogEnds>().known.lock() =
        postcard::from_bytes(&stored).unwrap_or_default();
    endpoints.serve(&REPORT, &node, |node, caller, end| {
        let ends = node.extensions.get::<LogEnds>();
        ends.known.lock().insert(caller.node(), end);
        ends.changed.notify_one();
        async { Some(()) }
    });
    endpoints.serve(&RECALL, &node, |node, caller, ()| {
        let ends = node.extensions.get::<LogEnds>();
        let end = ends.known.lock().get(&caller.node()).copied();
        async move { Some(end.unwrap_or(0)) }
    });
    let log = node.engine.log();
    if !log.is_witnessed() && !log.loss().is_some_and(Loss::includes_synced) {
        let topology = cluster.topology.current();
        let others = topology.members.keys().filter(|id| **id != cluster.own);
        cluster.replication.unconsulted().extend(others);
    }
}

/// Asks each member once whether this node's log had gone further than it does now.
pub(super) async fn consult(upkeep: Upkeep) {
    let (node, replication) = (upkeep.cluster.node(), &upkeep.replication);
    let mut ticks = replication.transport.activity().ticks(ASKED_EVERY);
    loop {
        let topology = upkeep.topology.current();
        (replication.unconsulted()).retain(|id| topology.members.contains_key(id));
        let members = replication.unconsulted().clone();
        if members.is_empty() {
            return;
        }
        let ask = |id| async move {
            let answer = RECALL.ask(&replication.transport, id, &(), ANSWERED_WITHIN);
            (id, answer.await)
        };
        let mut answers = FuturesUnordered::from_iter(members.into_iter().map(ask));
        while let Some((id, answer)) = answers.next().await {
            match answer.map(LogOffset::from_u64) {
                Ok(end) if end > node.engine.log().started_at() => return start_over(&node).await,
                Ok(_) | Err(EndpointError::Unsupported) => {
                    replication.unconsulted().remove(&id);
                }
                Err(_) => {}
            }
        }
        ticks.tick().await;
    }
}

/// Restarts the node as a repaired one. Only a start can tell all replicas so while nothing uses them.
async fn start_over(node: &Node) {
    const REASON: &str = "another node knows that this node's write-ahead log had gone further, so the data directory is from an older snapshot";
    let log = node.engine.log().clone();
    match offload(move || log.note_rollback()).await {
        Ok(()) if node.restart() => tracing::warn!("{REASON}: restarting to fetch the data again"),
        Ok(()) => node.fail(format!("{REASON}. The next start fetches the data again")),
        Err(error) => node.fail(format!("{REASON}, and that can't be recorded: {error}")),
    }
}

/// Tells the other members how far the log is synced.
pub(super) async fn report(upkeep: Upkeep) {
    let replication = &upkeep.replication;
    replication.joined().await;
    let mut durable = replication.engine.log().durable_watch();
    loop {
        sleep(REPORTED_EVERY).await;
        let body = REPORT.body(&replication.engine.log().durable().to_u64());
        for id in upkeep.topology.current().members.keys() {
            // The report would replace what that member has yet to be asked for.
            let is_consulted = !replication.unconsulted().contains(id);
            if is_consulted && let Some(link) = replication.transport.link(*id) {
                // A member that misses it gets the next one.
                drop(REPORT.send(&link, &body));
            }
        }
        if durable.changed().await.is_err() {
            return;
        }
    }
}

/// Keeps the file up to date.
pub(super) async fn store(upkeep: Upkeep) {
    let node = upkeep.cluster.node();
    let ends = node.extensions.get::<LogEnds>();
    loop {
        ends.changed.notified().await;
        let (topology, mut known) = (upkeep.topology.current(), ends.known.lock().clone());
        known.retain(|id, _| topology.members.contains_key(id));
        let path = file(&node);
        if let Err(error) = offload(move || overwrite(&path, &encode(&known))).await {
            tracing::debug!(%error, "can't save how far the logs of the other nodes go");
        }
        sleep(REPORTED_EVERY).await;
    }
}

/// Writes in place, so that a crash leaves no empty file. The rest of a longer one is never read.
fn overwrite(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut options = File::options();
    let options = options.write(true).create(true).truncate(false);
    options.open(path)?.write_all(bytes)
}
