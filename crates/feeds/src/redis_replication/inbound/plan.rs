//! Keeps the plan: in the cluster's agreement, or in a file while the node has always been alone.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use crate::aside::try_aside;
use crate::clock::now_ns;
use crate::config::{Address, Config};
use crate::executor::{CommandError, CommandResult, consensus};
use crate::node::Node;
use crate::node::cluster_view::ClusterView;
use crate::node::following::{Plan, Progress, Stage};
use crate::topology::{Common, Entries, Topic};
use crate::wal::durable::{self, Readers};

/// Name of the file in the data directory, and of the entry among the agreed settings.
pub const NAME: &str = "following";

/// Returns a new order to follow a source with this node as the runner, in place of an earlier one.
pub fn new(node: &Node, source: Address, earlier: Option<&Plan>) -> Plan {
    let runner = ClusterView::of(node).own;
    Plan {
        source,
        runner,
        turn: rand::random(),
        since_ms: node.now_ms(),
        stage: earlier.map_or(Stage::Waiting, |it| it.stage),
        is_taken_over: earlier.is_some_and(|it| it.runner != runner || it.is_taken_over),
    }
}

/// Puts in force what the data directory or the setting `replicaof` says. A cluster's agreement overrides it later.
///
/// # Errors
/// The file can't be read or written.
pub fn open(node: &Node) -> io::Result<()> {
    let config = node.config.load_full();
    let is_first = !config.joins();
    let kept = read(&config.dir)?.filter(|_| is_first);
    let has_data = node.engine.store().has_keys() || node.functions.libraries().iter().len() > 0;
    let wanted = (config.replicaof.clone()).filter(|_| is_first && (kept.is_some() || !has_data));
    if let Some(source) = config.replicaof.as_ref().filter(|_| wanted.is_none()) {
        tracing::warn!(
            "'replicaof' is ignored because this node has data or is joining a cluster. If the cluster is not yet a \
             replica of {source}, run FLUSHALL and REPLICAOF to make it one"
        );
    }
    let source = wanted.or_else(|| kept.as_ref().map(|it| it.source.clone()));
    let plan = source.map(|source| Plan {
        is_taken_over: false,
        ..new(node, source, kept.as_ref())
    });
    if plan.is_some() {
        write(&config.dir, plan.as_ref())?;
    }
    put(node, plan);
    Ok(())
}

/// Replaces the plan by what `draft` makes of it. All nodes that can be reached have it in force afterwards.
pub async fn change(
    node: &Arc<Node>,
    draft: impl Fn(Option<Plan>) -> Result<Option<Plan>, CommandError>,
) -> CommandResult {
    if node.agreed.is_begun() {
        let draft = |node: &Node| Ok((entries(draft(node.following.plan())?.as_ref()), ()));
        return consensus::agree_for_node(node, draft).await;
    }
    if node.others().is_some() {
        return Err(consensus::NOT_BEGUN);
    }
    // The semaphore is never closed.
    let _turn = node.agreed.turn.acquire().await;
    let (plan, node) = (draft(node.following.plan())?, node.clone());
    let keep = move || write(&node.config.load().dir, plan.as_ref()).map(|()| put(&node, plan));
    let kept = try_aside(keep).await;
    kept.unwrap_or_else(|error| Err(io::Error::other(error)))
        .map_err(|error| CommandError::err(format_args!("Can't write the file '{NAME}': {error}")))
}

/// Changes the plan as [`change`] does, unless another order has replaced that of this turn.
pub async fn change_turn(
    node: &Arc<Node>,
    turn: u64,
    draft: impl Fn(Plan) -> Option<Plan>,
) -> CommandResult {
    let draft = |plan: Option<Plan>| plan.filter(|it| it.turn == turn).map(&draft);
    change(node, |plan| draft(plan).ok_or(OVERTAKEN)).await
}

/// Reply when the plan has changed while a command waited.
pub const OVERTAKEN: CommandError =
    CommandError::line("TRYAGAIN A concurrent REPLICAOF superseded this one");

/// Applies the agreed plan if it has changed since `earlier`. Blocks on the disk.
pub fn put_in_force(node: &Node, common: &Common, earlier: &Common) {
    let mut news = common.since(earlier, Topic::Setting);
    let Some((_, value)) = news.find(|(name, _)| *name == NAME.as_bytes()) else {
        return;
    };
    match serde_json::from_slice(value) {
        Ok(plan) => put(node, plan),
        Err(error) => {
            tracing::error!(%error, "this version can't read the cluster's replication source")
        }
    }
    if let Err(error) = write(&node.config.load().dir, None) {
        tracing::warn!(%error, "could not remove the file '{NAME}', which the cluster overrides");
    }
}

/// Returns the entry for a plan that this node made while it was alone.
pub fn unagreed(node: &Node, common: &Common) -> Entries {
    let is_agreed = common.get(Topic::Setting, NAME.as_bytes()).is_some();
    let plan = node.following.plan().filter(|_| !is_agreed);
    plan.map(|plan| entries(Some(&plan))).unwrap_or_default()
}

fn entries(plan: Option<&Plan>) -> Entries {
    let value = serde_json::to_vec(&plan).unwrap_or_default();
    Entries::from([((Topic::Setting, NAME.into()), value)])
}

fn put(node: &Node, plan: Option<Plan>) {
    let turn = plan.as_ref().map(|it| it.turn);
    if turn != node.following.plan().map(|it| it.turn) {
        node.following.lease_ns.store(0, Relaxed);
        *node.following.progress.lock() = Progress {
            turn: turn.unwrap_or(0),
            told_ns: now_ns(),
            ..Progress::default()
        };
        node.engine.hold_time(plan.as_ref().map(|it| it.since_ms));
    }
    // `CONFIG GET` and `CONFIG REWRITE` tell what is in force.
    let source = plan.as_ref().map(|it| it.source.clone());
    if source != node.config.load().replicaof {
        let Ok(()) = node.change_config(|current| {
            let mut config = Config::clone(current);
            config.replicaof = source;
            Ok::<_, std::convert::Infallible>(config)
        });
    }
    node.following.set_plan(plan);
}

fn read(directory: &Path) -> io::Result<Option<Plan>> {
    let path = directory.join(NAME);
    let damaged = |error| {
        io::Error::other(format!(
            "{} is damaged ({error}). If you delete it, the node stops replicating and may hold the data of an \
             incomplete full sync",
            path.display()
        ))
    };
    match fs::read(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        bytes => serde_json::from_slice(&bytes?).map(Some).map_err(damaged),
    }
}

fn write(directory: &Path, plan: Option<&Plan>) -> io::Result<()> {
    let path = directory.join(NAME);
    match plan {
        Some(plan) => durable::replace(&path, &serde_json::to_vec(plan)?, Readers::Usual).map(drop),
        None if path.exists() => {
            fs::remove_file(path)?;
            File::open(directory)?.sync_all()
        }
        None => Ok(()),
    }
}
