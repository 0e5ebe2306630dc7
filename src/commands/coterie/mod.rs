//! `COTERIE.…`: commands that Redis does not have, for consistency and policies, the members, the topology, and backups.

mod backup;
mod consistency;
mod load;
mod node;
mod policy;
mod recover;
mod table;
#[cfg(test)]
mod tests;
mod topology;

use coterie_protocol::{ReplyWriter, RespVersion};

use crate::executor::{CommandError, CommandResult, Control, Deferred};
use crate::node::cluster_view::{Proposal, ProposalError};

pub use table::COMMANDS;
pub(crate) use topology::write as write_topology;

const HELP: &[&str] = &[
    "COTERIE.BACKUP HELP",
    "    Explain how coterie-ctl reads a backup from this node.",
    "COTERIE.CONSISTENCY [READ <quorum>] [WRITE <quorum>]",
    "    Choose how many replicas the requests of this connection wait for: one, majority,",
    "    all, or a number. Without arguments, return the present choice.",
    "COTERIE.CONSISTENCY DEFAULT",
    "    Go back to the policy of each database.",
    "COTERIE.NODE HELP",
    "    Explain how to see and change the members.",
    "COTERIE.POLICY HELP",
    "    Explain how to see and change how a database is replicated.",
    "COTERIE.TOPOLOGY",
    "    Return the replicas of every partition, and the moves under way, for programs.",
];

fn help(call: &mut Control<'_, '_>) -> CommandResult {
    super::help::help(call.reply, "COTERIE", HELP);
    Ok(())
}

/// Proposes a change of the topology. The reply is the epoch in which it was agreed on.
fn propose(call: &Control<'_, '_>, change: Proposal) -> Result<Deferred, CommandError> {
    let resp = call.session.origin.resp;
    let cluster = call.node.cluster().ok_or_else(|| {
        CommandError::err("This node is not part of a cluster; its settings define its policy")
    })?;
    let agreed = cluster.propose(change);
    Ok(Box::pin(async move {
        let answer = agreed.await.map(|epoch| epoch.0);
        encode(resp, &answer)
    }))
}

fn encode(resp: RespVersion, answer: &Result<u64, ProposalError>) -> Vec<u8> {
    let mut out = Vec::new();
    let mut reply = ReplyWriter::new(&mut out, resp);
    match answer {
        Ok(epoch) => reply.integer(*epoch as i64),
        Err(error) => reply.error_display(error),
    }
    out
}

fn yes_or_no(value: bool) -> &'static str {
    if value { "yes" } else { "no" }
}
