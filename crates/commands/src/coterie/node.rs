//! `COTERIE.NODE`: the members of the cluster.

use std::future::ready;

use coterie_base::offload::try_offload;
use coterie_executor::cluster::{ClusterView, Proposal};
use coterie_executor::{CommandError, CommandResult, Control, Deferred};
use coterie_protocol::NodeId;

use super::topology::{view_for_client, write_members};

/// Minimum number of digits of an abbreviated id.
const PREFIX_MIN: usize = 4;

const HELP: &[&str] = &[
    "DRAIN <node-id>",
    "    Start moving all partitions of a node to other nodes.",
    "    Reply: the epoch of the new topology.",
    "LIST",
    "    List the nodes of the cluster.",
    "    Reply: an array of node maps, ordered by id.",
    "RECOVER [<plan-id>]",
    "    Return a plan for continuing after a majority is permanently lost. With the id of that",
    "    plan, carry it out: acknowledged writes may be lost, and the connection may close before",
    "    the reply. Every node that no survivor reaches counts as lost, so rule out a network",
    "    partition first.",
    "    Reply: a map of the plan's `id`, the `survivors` and the `lost` nodes (each with `id`",
    "    and `address`), and `partitions` (each `intact`, `stale`, `incomplete` or `lost`).",
    "REMOVE <node-id>",
    "    Remove a drained or permanently lost node from the cluster.",
    "    Reply: the epoch of the new topology.",
    "REPLACE <old-node-id> <new-node-id>",
    "    Start moving all partitions of a node to another member, which takes its place.",
    "    Reply: the epoch of the new topology.",
    "RESTART [FORCE]",
    "    Shut this node down gracefully and start it again with the same command line. FORCE",
    "    restarts it even if partitions have no quorum without it.",
    "    Reply: OK, before the restart.",
    "RESUME <node-id>",
    "    Cancel an unfinished drain or replacement, so that the node gets partitions again.",
    "    Reply: the epoch of the new topology.",
    "A node id can be abbreviated to a unique prefix of at least four digits.",
];

pub fn help(call: &mut Control<'_, '_>) -> CommandResult {
    crate::help::help(call.reply, "COTERIE.NODE", HELP);
    Ok(())
}

pub fn list(call: &mut Control<'_, '_>) -> CommandResult {
    write_members(&view_for_client(call), call.reply);
    Ok(())
}

pub fn drain(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    retire(call, |_, id| Ok(Proposal::Drain(id)))
}

pub fn restart(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let is_forced = match call.request.len() {
        2 => false,
        3 if call.request.arg(2).eq_ignore_ascii_case(b"force") => true,
        _ => return Err(CommandError::Syntax),
    };
    let needing = ClusterView::of(call.node).needing_own();
    if needing > 0 && !is_forced {
        return Err(CommandError::err(format_args!(
            "{needing} partitions have too few replicas without this node"
        )));
    }
    let node = call.node.clone();
    Ok(call.defer_ok(async move {
        let checked = node.clone();
        let obstacle = try_offload(move || checked.restart_obstacle()).await;
        match obstacle.unwrap_or_else(|error| Some(error.to_string())) {
            Some(why) => Err(CommandError::err(format_args!(
                "The node would not start again: {why}"
            ))),
            None if node.restart() => Ok(()),
            None => Err(CommandError::err("This node is already shutting down")),
        }
    }))
}

pub fn resume(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let id = member(&ClusterView::of(call.node), call.request.arg(2))?;
    super::propose(call, Proposal::Resume(id))
}

pub fn remove(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    retire(call, |_, id| Ok(Proposal::Remove(id)))
}

pub fn replace(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let new = call.request.arg(3).to_vec();
    retire(call, |view, old| match member(view, &new)? {
        new if new == old => Err(CommandError::err("A node can't replace itself")),
        new => Ok(Proposal::Replace { old, new }),
    })
}

/// Proposes a step that takes the named node out of the cluster. It succeeds too if healing was faster and has removed it.
fn retire(
    call: &mut Control<'_, '_>,
    step: impl FnOnce(&ClusterView, NodeId) -> Result<Proposal, CommandError>,
) -> Result<Deferred, CommandError> {
    let (view, word) = (ClusterView::of(call.node), call.request.arg(2));
    let healed = view.topology.healed_nodes();
    let removed = healed.filter(|id| !view.topology.members.contains_key(id));
    match member(&view, word) {
        Err(_) if find(removed, word).is_ok() => {
            Ok(call.defer(ready(Ok(view.topology.epoch)), super::write_epoch))
        }
        id => super::propose(call, step(&view, id?)?),
    }
}

/// Returns the member whose id begins with this word.
pub(super) fn member(view: &ClusterView, word: &[u8]) -> Result<NodeId, CommandError> {
    find(view.topology.members.keys().copied(), word)
}

fn find(ids: impl Iterator<Item = NodeId>, word: &[u8]) -> Result<NodeId, CommandError> {
    let unknown = || CommandError::quoting("ERR Unknown node ", word, "");
    let prefix = str::from_utf8(word).map_err(|_| unknown())?;
    let prefix = prefix.to_ascii_lowercase();
    if prefix.len() < PREFIX_MIN {
        return Err(unknown());
    }
    let mut found = ids.filter(|id| id.to_string().starts_with(&prefix));
    match (found.next(), found.next()) {
        (Some(id), None) => Ok(id),
        (Some(_), Some(_)) => Err(CommandError::quoting(
            "ERR More than one node's id begins with ",
            word,
            "",
        )),
        (None, _) => Err(unknown()),
    }
}
