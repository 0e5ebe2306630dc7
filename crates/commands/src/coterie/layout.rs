//! `COTERIE.LAYOUT`: whether all partitions share one leader.

use std::time::Duration;

use coterie_cluster::topology::{Entries, Topic, layout};
use coterie_config::{Layout, Redirect};
use coterie_executor::cluster::{LayoutStatus, poses_as_standalone};
use coterie_executor::consensus::Drafted;
use coterie_executor::node::Node;
use coterie_executor::{CommandError, CommandResult, Control, Deferred};
use coterie_protocol::internal::Capability;
use tokio::time::timeout;

use super::topology::view_for_client;
use crate::agreement::Proposer;

/// Longest time that the reply to a change waits until this node has applied it.
const APPLIED_WITHIN: Duration = Duration::from_secs(5);

const HELP: &[&str] = &[
    "GET",
    "    Return the layout of the cluster.",
    "    Reply: a map of the `configured` layout, the `effective` one (`single` or `sharded`), its",
    "    `state` (`moving`, `electing` or `stable`), and the address of the `leader` of all",
    "    partitions, or null.",
    "SET SINGLE|SHARDED|AUTO",
    "    Start changing the layout of the cluster. SHARDED also merges the replica sets of a",
    "    cluster that has more of them than nodes.",
    "    Reply: OK.",
];

pub fn help(call: &mut Control<'_, '_>) -> CommandResult {
    crate::help::help(call.reply, "COTERIE.LAYOUT", HELP);
    Ok(())
}

pub fn get(call: &mut Control<'_, '_>) -> CommandResult {
    let status = LayoutStatus::of(call.node, &view_for_client(call));
    call.reply.map(4);
    call.reply.bulk(b"configured");
    call.reply.bulk_display(status.configured);
    call.reply.bulk(b"effective");
    call.reply.bulk_display(status.effective);
    call.reply.bulk(b"state");
    call.reply.bulk_display(status.state.as_str());
    call.reply.bulk(b"leader");
    match status.leader {
        Some(address) => call.reply.bulk_display(address),
        None => call.reply.null(),
    }
    Ok(())
}

pub fn set(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let wanted = Layout::named(call.request.arg(2))
        .ok_or_else(|| CommandError::err("layout must be one of single, sharded, auto"))?;
    let replication = call.node.replication();
    let replication = replication.filter(|it| it.routes().topology.has_grown());
    let replication = replication.cloned().ok_or_else(|| {
        CommandError::err(
            "This server is standalone; its setting 'layout' applies when another node joins",
        )
    })?;
    let proposer = Proposer::of(call);
    Ok(call.defer_ok(async move {
        let set = proposer.agree(|node| draft(node, wanted));
        let set = set.await;
        let revision = proposer.node.agreed.in_force().revision;
        let _late = timeout(APPLIED_WITHIN, replication.reached_revision(revision)).await;
        set
    }))
}

fn draft(node: &Node, wanted: Layout) -> Drafted<()> {
    let mut entries = layout::entries(wanted);
    if wanted == Layout::Sharded && poses_as_standalone(node) {
        entries.extend(hide_shards(node)?);
    }
    if wanted == Layout::Sharded {
        entries.insert((Topic::Setting, layout::FEW_SETS.into()), b"yes"[..].into());
    }
    if wanted == Layout::Auto && node.config.load().redirect == Redirect::Moved {
        // The planner sees only cluster-wide settings, and this one may come from a file or a flag.
        let name = (Topic::Setting, layout::REDIRECT.into());
        entries.insert(name, Redirect::Moved.as_str().into());
    }
    Ok((entries, ()))
}

/// Returns the entries that a sharded cluster needs in order to present itself as one Redis.
pub fn hide_shards(node: &Node) -> Result<Entries, CommandError> {
    if !node.config.load().announces_members() {
        return Ok(Entries::new());
    }
    if !node.may_write(Capability::OneRedis) {
        return Err(CommandError::err(
            "The previous version ignores 'cluster-enabled no' in the sharded layout. Finalize the upgrade first",
        ));
    }
    let name = (Topic::Setting, layout::HIDDEN_SHARDS.into());
    Ok(Entries::from([(name, b"yes"[..].into())]))
}
