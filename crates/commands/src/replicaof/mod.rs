//! The command `REPLICAOF`: its checks before inbound replication begins, and its way to the runner to end it.

pub mod report;
mod table;

use std::sync::Arc;
use std::time::Duration;

use coterie_config::Address;
use coterie_executor::cluster::ClusterView;
use coterie_executor::feeds::inbound::{Ending, Plan};
use coterie_executor::node::Node;
use coterie_executor::{CommandError, CommandResult, Control, Deferred, forward};
use coterie_feeds::redis_replication::inbound::apply::{check_empty, check_linearizable, session};
use coterie_feeds::redis_replication::inbound::lookout::Lookout;
use coterie_feeds::redis_replication::inbound::plan::{self, OVERTAKEN};
use coterie_feeds::redis_replication::inbound::trouble::{Trouble, shown};
use coterie_feeds::redis_replication::inbound::upkeep::is_runner_lost;
use coterie_protocol::OwnedRequest;
use tokio::sync::oneshot;
use tokio::time::timeout;

pub use table::COMMANDS;

/// Time that the command gives the source to show that it is unfit. The link checks again.
const CHECKED_WITHIN: Duration = Duration::from_secs(2);

enum Order {
    Follow(Address),
    End { is_forced: bool },
}

/// `REPLICAOF host port` and `REPLICAOF NO ONE [FORCE]`.
fn replicaof(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let words: Vec<_> = call.request.iter().skip(1).map(shown).collect();
    let lower: Vec<_> = words.iter().map(|it| it.to_ascii_lowercase()).collect();
    let order = match lower.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["no", "one"] => Order::End { is_forced: false },
        ["no", "one", "force"] => Order::End { is_forced: true },
        [_, port] if Address::read("host", port).is_none() => {
            return Err(CommandError::line("ERR Invalid master port"));
        }
        [_, port] => Order::Follow(
            Address::read(&words[0], port).ok_or(CommandError::line("ERR Invalid master host"))?,
        ),
        _ => return Err(CommandError::Syntax),
    };
    let (node, is_forwarded) = (call.node.clone(), call.session.origin.forwarded);
    let work = async move {
        match order {
            Order::Follow(source) => begin(&node, source).await,
            Order::End { is_forced } => end(&node, is_forced, is_forwarded).await.map(|()| "OK"),
        }
    };
    Ok(call.defer(work, |reply, text| reply.simple(text)))
}

async fn begin(node: &Arc<Node>, source: Address) -> Result<&'static str, CommandError> {
    // The semaphore is never closed.
    let _turn = node.inbound.turn.acquire().await;
    if node.region.state().is_some_and(|it| it.link.is_some()) {
        return Err(CommandError::line(
            "ERR Can't start replication: this cluster is linked to another region. Run COTERIE.REGION UNLINK first",
        ));
    }
    let earlier = node.inbound.plan();
    let is_stopped = node.inbound.progress.lock().is_stopped;
    let goes_on = |it: &Plan| it.source == source && !is_stopped && !is_runner_lost(node, it);
    if earlier.as_ref().is_some_and(goes_on) {
        return Ok("OK Already connected to specified master");
    }
    check_linearizable(node).map_err(refusal)?;
    let mut lookout = Lookout::new(node, source.clone());
    if let Ok(Err(circle @ Trouble::Stop(_))) = timeout(CHECKED_WITHIN, lookout.sample()).await {
        return Err(refusal(circle));
    }
    if earlier.is_none() {
        check_empty(node).await.map_err(refusal)?;
    }
    let draft = |plan: Option<Plan>| Ok(Some(plan::new(node, source.clone(), plan.as_ref())));
    plan::change(node, draft).await?;
    tracing::info!("replicating from {source}: clients can't write until REPLICAOF NO ONE");
    Ok("OK")
}

fn refusal(trouble: Trouble) -> CommandError {
    match trouble {
        Trouble::Stop(reason) => {
            CommandError::err(format_args!("Can't start replication: {reason}"))
        }
        other => CommandError::Line(format!("TRYAGAIN Can't start replication: {other}").into()),
    }
}

async fn end(node: &Arc<Node>, is_forced: bool, is_forwarded: bool) -> CommandResult {
    if node.agreed.is_begun() {
        // A node that has not learned of the plan yet would report a switch that never was.
        coterie_executor::consensus::catch_up(node).await?;
    }
    let Some(plan) = node.inbound.plan() else {
        return Ok(());
    };
    if plan.runner != ClusterView::of(node).own {
        if is_forwarded {
            return Err(OVERTAKEN);
        }
        match end_at_runner(node, &plan, is_forced).await {
            Some(done) => return done,
            None if is_forced => {
                let take_over = |it: Plan| Some(plan::new(node, it.source.clone(), Some(&it)));
                plan::change_turn(node, plan.turn, take_over).await?;
            }
            None => {
                return Err(CommandError::line(
                    "ERR The node that owns the replication link does not answer, so changes may be missing. \
                     REPLICAOF host port starts a new full sync through this node; REPLICAOF NO ONE FORCE keeps the \
                     data as it is",
                ));
            }
        }
    }
    end_here(node, is_forced).await
}

async fn end_here(node: &Node, is_forced: bool) -> CommandResult {
    let own = ClusterView::of(node).own;
    let (outcome, mut told) = oneshot::channel();
    node.inbound.ask_to_end(Ending { is_forced, outcome });
    let is_not_own = |plan: Option<&Plan>| plan.is_none_or(|it| it.runner != own);
    let told = tokio::select! {
        biased;
        told = &mut told => told,
        plan = node.inbound.plan_that(is_not_own) => {
            // The runner answers a request that it has taken. Any other would wait for the next plan, and end that.
            node.inbound.withdraw_ending();
            if plan.is_some() {
                return Err(OVERTAKEN);
            }
            told.await
        }
    };
    told.map_err(|_| OVERTAKEN)?
        .map_err(|line| CommandError::Line(line.into()))
}

/// Has the runner end inbound replication; `None` if it does not answer.
async fn end_at_runner(node: &Node, plan: &Plan, is_forced: bool) -> Option<CommandResult> {
    let peer = node.replication()?.peers.find(plan.runner)?;
    let words = ["REPLICAOF", "NO", "ONE", "FORCE"];
    let request = OwnedRequest::new(&words[..3 + usize::from(is_forced)]);
    let reply = forward::ask(node, &peer, session(node), request.request()).await?;
    Some(match reply.strip_prefix(b"-") {
        Some(line) => Err(CommandError::Bytes(line.trim_ascii_end().to_vec())),
        None => Ok(()),
    })
}
