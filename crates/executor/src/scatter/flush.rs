//! `FLUSHALL` and `FLUSHDB` in a cluster: which databases are cleared together, and how a node clears its partitions.

use std::sync::Arc;

use coterie_base::databases::Databases;
use coterie_cluster::topology::Policy;
use coterie_disk::wal::NoRoom;
use coterie_engine::Scope;
use coterie_protocol::{DatabaseId, OwnedRequest, PartitionId, Request};
use coterie_store::effect::Effect;

use super::{combine, doubt, everywhere, scanned};
use crate::admission::seal::SEALED;
use crate::clients::outstanding::Outstanding;
use crate::conditions::{Basis, await_commit};
use crate::error::MOVING;
use crate::node::Node;
use crate::reply::{OK, Status, WRITE_UNKNOWN, cleared_only, error};
use crate::routing::router::{LocalRoute, Router, may_execute};
use crate::session::{Origin, Session};
use crate::{CommandError, CommandResult, Deferred, commit};

/// Databases that the same nodes clear.
pub struct Pass {
    /// Those that it clears.
    pub cleared: Databases,
    /// Those that the command names too, but that are left to other passes.
    pub spared: Databases,
}

/// Executes `FLUSHALL` (`everything`) or `FLUSHDB`, or the share of it that this node was sent.
///
/// # Errors
/// The arguments are invalid.
pub(crate) fn begin(
    node: &Arc<Node>,
    session: &Session,
    request: Request<'_>,
    everything: bool,
) -> Result<Deferred, CommandError> {
    check_flush(request)?;
    let (node, mut origin) = (node.clone(), session.origin.clone());
    let named = match everything {
        true => Databases::first(node.engine.store().databases()),
        false => std::iter::once(origin.database).collect(),
    };
    let databases = named.without(&session.request.spared);
    let here = session.request.partitions.clone();
    if let Some(partitions) = here.filter(|_| !session.request.is_relayed) {
        return Ok(Box::pin(async move {
            flush(&node, &origin, &partitions, &databases).await
        }));
    }
    let (asked, request) = (scanned(&node, session), OwnedRequest::from(request));
    Ok(Box::pin(async move {
        let mut replies = Vec::new();
        for alike in alike(&node, &databases) {
            // Nodes are chosen by the policy of what is cleared, whichever database the client has selected.
            origin.database = alike[0];
            let cleared: Databases = alike.into_iter().collect();
            let spared = named.without(&cleared);
            let pass = Some(Arc::new(Pass { cleared, spared }));
            replies.extend(everywhere(&node, &origin, asked.clone(), request.clone(), pass).await);
            if replies
                .iter()
                .any(|reply| Status::of(reply) != Status::Applied)
            {
                break;
            }
        }
        doubt(&replies, origin.resp)
            .unwrap_or_else(|| combine(&replies, origin.resp, |reply, _| reply.ok()))
    }))
}

/// Divides databases into those of each pass, none of them empty. Leaders clear the linearizable ones. Eventually consistent
/// ones are cleared like any plain write, by the replica that the client reads from, which depends on their policy.
fn alike(node: &Node, databases: &Databases) -> Vec<Vec<DatabaseId>> {
    let routes = node.replication().map(|it| it.routes());
    let mut passes: Vec<(Option<Policy>, Vec<DatabaseId>)> = Vec::new();
    for database in databases.iter() {
        let policy = routes.as_ref().map(|routes| routes.policy(database));
        let eventual = policy.filter(Policy::merges);
        match passes.iter_mut().find(|pass| pass.0 == eventual) {
            Some(pass) => pass.1.push(database),
            None => passes.push((eventual, vec![database])),
        }
    }
    // Leaders first: without a majority, the flush is then refused before anything is cleared (I3).
    passes.sort_by_key(|pass| pass.0.is_some());
    passes.into_iter().map(|pass| pass.1).collect()
}

/// Checks the arguments of `FLUSHALL [ASYNC|SYNC]` and `FLUSHDB`.
fn check_flush(request: Request<'_>) -> CommandResult {
    let is_mode =
        |word: &[u8]| word.eq_ignore_ascii_case(b"async") || word.eq_ignore_ascii_case(b"sync");
    match request.len() {
        1 => Ok(()),
        2 if is_mode(request.arg(1)) => Ok(()),
        _ => Err(CommandError::Syntax),
    }
}

/// Clears partitions in their order, up to the first that this node does not coordinate.
async fn flush(
    node: &Arc<Node>,
    origin: &Origin,
    partitions: &[PartitionId],
    databases: &Databases,
) -> Vec<u8> {
    let mut outstanding = Outstanding::default();
    let mut cleared = 0;
    'partitions: for &partition in partitions {
        for (index, group) in groups(node, partition, databases).iter().enumerate() {
            match clear_when_free(node, origin, partition, group, &mut outstanding).await {
                Ok(()) => {}
                Err(refusal) if index == 0 && is_for_another_node(&refusal) => break 'partitions,
                Err(refusal) if outstanding.barrier.is_empty() => {
                    return error(origin.resp, &refusal.to_line());
                }
                Err(_) => return error(origin.resp, WRITE_UNKNOWN),
            }
        }
        cleared += 1;
    }
    let mut out = OK.to_vec();
    outstanding.hold_whole(&out);
    commit::wait(outstanding, node, origin, &mut out).await;
    match cleared {
        _ if out != OK || cleared == partitions.len() => out,
        0 => error(origin.resp, &MOVING.to_line()),
        _ => error(origin.resp, &cleared_only(cleared)),
    }
}

fn is_for_another_node(refusal: &CommandError) -> bool {
    matches!(refusal, CommandError::NotLed) || refusal.to_line() == MOVING.to_line()
}

/// The same as [`clear`], after the long commands that hold keys of the partition.
async fn clear_when_free(
    node: &Arc<Node>,
    origin: &Origin,
    partition: PartitionId,
    databases: &Databases,
    outstanding: &mut Outstanding,
) -> CommandResult {
    loop {
        let cleared = clear(node, origin, partition, databases, outstanding).await;
        if let Err(CommandError::Blocked(wait)) = &cleared
            && let Some(end) = wait.lock.clone()
        {
            end.reached().await;
        } else {
            return cleared;
        }
    }
}

/// Returns the databases to clear in a partition, grouped by their consistency mode.
fn groups(node: &Node, partition: PartitionId, databases: &Databases) -> Vec<Databases> {
    let (eventual, _) = node.engine.modes_in(partition);
    let linearizable = databases.without(&eventual);
    let eventual = databases.without(&linearizable);
    [linearizable, eventual]
        .into_iter()
        .filter(|group| !group.is_empty())
        .collect()
}

/// Clears databases in a partition that this node coordinates.
///
/// # Errors
/// Too few replicas are there, or another node has to do it. Nothing was done.
async fn clear(
    node: &Arc<Node>,
    origin: &Origin,
    partition: PartitionId,
    databases: &Databases,
    outstanding: &mut Outstanding,
) -> Result<(), CommandError> {
    let (Some(replication), Some(first)) = (node.replication(), databases.iter().next()) else {
        return Ok(());
    };
    let mut session = Session::of(origin.clone());
    session.origin.database = first;
    let (routes, guard) = replication.enter();
    let levels = Router {
        node,
        replication,
        routes: &routes,
        session: &session,
    }
    .partition_write(partition)?;
    let bytes = Effect::encoded_bytes_max(64, 64);
    while let Err(reason) = node.engine.log().room(bytes) {
        if reason != NoRoom::Preparing {
            return Err(CommandError::NoRoom(reason, bytes));
        }
        node.engine.log().wait_for_room(bytes).await;
    }
    outstanding.hold(&guard);
    let mut payload = Vec::new();
    let mut moment = node.moment(&node.config.load());
    moment.database = first;
    let scope = Scope::Partition(partition);
    let mut transaction = node.engine.begin(scope, moment, &mut payload);
    let here = LocalRoute { partition, levels };
    let takes_writes = |database| transaction.takes_writes(database);
    if !may_execute(&transaction, Some(&here), true) || !databases.iter().all(takes_writes) {
        return Err(MOVING);
    }
    if transaction.is_sealed() {
        return Err(SEALED);
    }
    transaction.check_all_keys()?;
    for database in databases.iter() {
        transaction.clear(database);
    }
    let Some(offset) = transaction.commit() else {
        return Ok(());
    };
    let synced = databases
        .iter()
        .any(|database| node.is_synced(&node.config.load(), database));
    if here.levels.term.is_some() {
        await_commit(
            (replication, &replication.routes()),
            outstanding,
            &here,
            synced,
            Basis::written(offset),
        );
        return Ok(());
    }
    for quorum in here.levels.write {
        outstanding.barrier.add(quorum.synced(synced), offset);
    }
    Ok(())
}
