//! `COTERIE.…`: commands that Redis does not have, for consistency and policies, the members, the topology, and backups.

mod backup;
mod config;
mod conflicts;
mod consistency;
pub(crate) mod layout;
mod load;
mod native;
mod node;
mod policy;
mod recover;
pub(crate) mod table;
#[cfg(test)]
mod tests;
mod topology;
mod upgrade;

use coterie_executor::cluster::Proposal;
use coterie_executor::consensus::refusal;
use coterie_executor::{CommandError, CommandResult, Control, Deferred};
use coterie_protocol::{Epoch, ReplyWriter};

pub use table::COMMANDS;
pub use topology::write as write_topology;

const HELP: &[&str] = &[
    "COTERIE.BACKUP HELP",
    "    List the subcommands that coterie-ctl uses for backups.",
    "COTERIE.CONFIG HELP",
    "    List the subcommands that show and reset the sources of settings and users.",
    "COTERIE.CONSISTENCY [READ <quorum>] [WRITE <quorum>]",
    "    Set the quorums of this connection: `one`, `majority`, `all` or a number. A write to a",
    "    strict database always needs at least a majority.",
    "    Reply: OK. Without arguments, a map of `read` and `write` (a quorum or `default`) and",
    "    `local-reads` (`yes` after READONLY).",
    "COTERIE.CONSISTENCY DEFAULT",
    "    Use the quorums of each database's policy again.",
    "    Reply: OK.",
    "COTERIE.LAYOUT HELP",
    "    List the subcommands that show and change whether all partitions share one leader.",
    "COTERIE.NATIVE",
    "    Switch this connection to the binary protocol of the native client. It keeps its user.",
    "    Any user that has logged in may do so.",
    "    Reply: the newest version of that protocol and the ID of this node, in one string.",
    "COTERIE.NODE HELP",
    "    List the subcommands that manage nodes.",
    "COTERIE.POLICY HELP",
    "    List the subcommands that manage the replication policies of databases.",
    "COTERIE.REGION HELP",
    "    List the subcommands that manage a standby cluster in another region.",
    "COTERIE.REGIONLINK (HELLO | ACK) <message>",
    "    Begin or acknowledge the stream of changes to a standby. Only its nodes send this.",
    "    Reply: compressed frames of changes after HELLO, and none to ACK.",
    "COTERIE.TOPOLOGY",
    "    Return the nodes, the replicas of every partition and the state of rebalancing.",
    "    Reply: a topology map.",
    "COTERIE.UPGRADE HELP",
    "    List the subcommands that report on and finalize an upgrade.",
    "COTERIE.WAITREGION <timeout>",
    "    Wait until the standby region has committed every write that this cluster has acknowledged.",
    "    The timeout is in milliseconds; 0 waits forever.",
    "    Reply: 1 if it has, or 0 after the timeout or a change of roles.",
    "COTERIE.WAITREPLICAS <numreplicas> <timeout>",
    "    Wait until this many Redis replicas of this node have every write that the cluster has",
    "    acknowledged. The timeout is in milliseconds; 0 waits forever.",
    "    Reply: the number of Redis replicas that have those writes.",
    "COTERIE.WATCH <cursor> [KEY <key> | PREFIX <prefix>] [BLOCK <milliseconds>]",
    "    Return the next committed changes of a key, a prefix or the selected database. The first",
    "    cursor is `now` or `snapshot`. BLOCK waits for changes; 0 waits forever.",
    "    Reply: an array of the next cursor and an array of events, each of which is a map.",
];

fn help(call: &mut Control<'_, '_>) -> CommandResult {
    crate::help::help(call.reply, "COTERIE", HELP);
    Ok(())
}

/// Proposes a change of the topology. The reply is the epoch in which it was agreed on.
fn propose(call: &Control<'_, '_>, change: Proposal) -> Result<Deferred, CommandError> {
    let cluster = call.node.cluster().ok_or_else(|| {
        CommandError::err("This node is not part of a cluster; its settings define its policy")
    })?;
    let agreed = cluster.propose(change);
    Ok(call.defer(async { agreed.await.map_err(refusal) }, write_epoch))
}

fn write_epoch(reply: &mut ReplyWriter<'_>, epoch: Epoch) {
    reply.integer(epoch.0 as i64);
}

fn yes_or_no(value: bool) -> &'static str {
    if value { "yes" } else { "no" }
}
