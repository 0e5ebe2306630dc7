//! Keeps the plan, which is an agreed value.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use coterie_base::clock::now_ns;
use coterie_cluster::topology::{Topic, joins_others};
use coterie_config::{Address, Config};
use coterie_disk::wal::durable::{self, Readers};
use coterie_executor::cluster::ClusterView;
use coterie_executor::feeds::inbound::{Plan, Progress, Stage};
use coterie_executor::metadata::agreed_value::{AgreedValue, Importance};
use coterie_executor::node::Node;
use coterie_executor::{CommandError, CommandResult, consensus};

/// Name of the file which shows that a standalone server was promoted. A cluster has an entry without a plan instead.
const PROMOTED: &str = "promoted";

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
        is_staged: earlier.is_some_and(|it| it.runner == runner && it.is_staged),
    }
}

/// Renews the loaded plan, or makes one for the setting `replicaof`. A cluster's agreement overrides it later.
///
/// # Errors
/// The file can't be written.
pub fn open(node: &Node, replicaof: Option<Address>) -> io::Result<()> {
    let config = node.config.load_full();
    let kept = node.inbound.plan().filter(|_| !joins_others(&config));
    let has_data = node.engine.store().has_keys() || node.functions.libraries().iter().len() > 0;
    let wanted = replicaof.filter(|_| kept.is_some() || !(config.joins() || has_data));
    let source = wanted.or_else(|| kept.as_ref().map(|it| it.source.clone()));
    let plan = source.map(|source| Plan {
        is_taken_over: false,
        ..new(node, source, kept.as_ref())
    });
    match plan {
        Some(_) => PLAN.save(node, plan)?,
        // The file stays, since a start with a mistaken `join` is refused later.
        None => apply(node, None),
    }
    Ok(())
}

/// Checks that a node with the setting `replicaof` does not take writes by mistake, once its cluster's agreement is in force.
pub fn check_followed(node: &Node, source: &Address) -> io::Result<()> {
    if node.inbound.is_on() {
        return Ok(());
    }
    let (config, agreed) = (node.config.load(), node.agreed.in_force());
    if config.dir.join(PROMOTED).exists()
        || agreed.get(Topic::Setting, PLAN.name.as_bytes()).is_some()
    {
        tracing::warn!("'replicaof' is ignored after a promotion. Remove it from the settings");
    } else if config.joins() {
        tracing::warn!(
            "'replicaof' is ignored because this node is joining a cluster. If the cluster is not yet a replica of \
             {source}, run REPLICAOF to make it one"
        );
    } else {
        let text = format!(
            "'replicaof' is set, but this node has data that a full sync from {source} would replace. Remove the \
             setting. If you don't need the data, then run FLUSHALL and REPLICAOF"
        );
        return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
    }
    Ok(())
}

/// Leaves the mark of a promotion, before the plan's own file is removed.
fn mark_promotion(node: &Node, next: Option<&Plan>) -> io::Result<()> {
    if next.is_none() && node.inbound.is_on() {
        durable::replace(&node.config.load().dir.join(PROMOTED), b"", Readers::Owner)?;
    }
    Ok(())
}

/// Replaces the plan by what `draft` makes of it. All nodes that can be reached have it in force afterwards.
pub async fn change(
    node: &Arc<Node>,
    draft: impl Fn(Option<Plan>) -> Result<Option<Plan>, CommandError>,
) -> CommandResult {
    let edit = |plan: &mut Option<Plan>| draft(plan.take()).map(|next| *plan = next);
    consensus::change(node, &PLAN, edit).await?;
    Ok(())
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

pub const PLAN: AgreedValue<Option<Plan>> = AgreedValue {
    name: "following",
    importance: Importance::Needed,
    if_damaged: "If you delete it, the node stops replicating and may hold the data of an incomplete full sync",
    predates_checksum: true,
    side_file: Some((PROMOTED, |node, next| mark_promotion(node, next.as_ref()))),
    encode: |plan| serde_json::to_vec(plan).unwrap_or_default(),
    decode: |bytes| serde_json::from_slice(bytes).ok(),
    current: |node| node.inbound.plan(),
    apply,
};

fn apply(node: &Node, plan: Option<Plan>) {
    let turn = plan.as_ref().map(|it| it.turn);
    if turn != node.inbound.plan().map(|it| it.turn) {
        node.inbound.lease_ns.store(0, Relaxed);
        *node.inbound.progress.lock() = Progress {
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
    node.inbound.set_plan(plan);
}
