//! The `conflicts` field of `COTERIE.POLICY`: whether a database keeps concurrent values as siblings.

use coterie_cluster::topology::Policy;
use coterie_executor::cluster::{Proposal, ProposalError};
use coterie_executor::consensus::refusal;
use coterie_executor::node::Node;
use coterie_executor::{CommandError, CommandResult, Control, Deferred};
use coterie_protocol::{DatabaseId, Epoch, ReplyWriter};

use super::write_epoch;
use crate::agreement::Proposer;

/// Removes the field from the names and values of a change. Returns whether it asks for siblings, if it is there.
pub(super) fn take(words: &mut Vec<&[u8]>) -> Result<Option<bool>, CommandError> {
    let (mut keeps, mut others) = (None, Vec::new());
    for pair in words.chunks(2) {
        match pair {
            [name, value] if name.eq_ignore_ascii_case(b"conflicts") => keeps = Some(parse(value)?),
            _ => others.extend_from_slice(pair),
        }
    }
    *words = others;
    Ok(keeps)
}

fn parse(value: &[u8]) -> Result<bool, CommandError> {
    match value.to_ascii_lowercase().as_slice() {
        b"siblings" => Ok(true),
        b"last-write-wins" => Ok(false),
        _ => Err(CommandError::line(
            "ERR conflicts must be one of last-write-wins, siblings",
        )),
    }
}

/// Writes the field of a database that keeps siblings. Others lack it, so that older nodes accept their policies.
pub(super) fn write_field(reply: &mut ReplyWriter<'_>) {
    reply.bulk(b"conflicts");
    reply.bulk(b"siblings");
}

/// Checks that a database with this policy can keep siblings.
pub(super) fn check(database: Option<DatabaseId>, policy: Policy) -> CommandResult {
    match database {
        None => Err(CommandError::line(
            "ERR 'conflicts siblings' applies to a numbered database, not to DEFAULT",
        )),
        Some(_) if !policy.merges() => Err(CommandError::line(
            "ERR Only an eventually consistent database keeps siblings. Add 'consistency available', or \
             'conflicts last-write-wins' to keep only the newest value of each key",
        )),
        Some(_) => Ok(()),
    }
}

fn check_cluster(node: &Node) -> CommandResult {
    match node
        .replication()
        .is_some_and(|it| it.routes().topology.has_grown())
    {
        true => Ok(()),
        false => Err(CommandError::line(
            "ERR This server is standalone, and 'conflicts siblings' needs a cluster",
        )),
    }
}

/// Sets the policy of a database that begins or ceases to keep siblings.
pub(super) fn switch(
    call: &Control<'_, '_>,
    database: DatabaseId,
    policy: Policy,
    keeps: bool,
) -> Result<Deferred, CommandError> {
    if keeps {
        check_cluster(call.node)?;
    }
    let agreed = agree(Proposer::of(call), database, policy, keeps);
    Ok(call.defer(agreed, write_epoch))
}

/// Makes two changes, in such an order that a database with siblings is always eventually consistent.
async fn agree(
    proposer: Proposer,
    database: DatabaseId,
    policy: Policy,
    keeps: bool,
) -> Result<Epoch, CommandError> {
    let cluster = proposer.node.cluster().ok_or_else(ProposalError::no_member);
    let cluster = cluster.map_err(refusal)?;
    let draft = move |node: &Node| Ok((node.agreed.in_force().with_siblings(database, keeps), ()));
    let proposal = Proposal::SetPolicy(database, policy);
    if keeps {
        let epoch = cluster.propose(proposal).await.map_err(refusal)?;
        proposer.agree(draft).await.map_err(|it| partly(&it))?;
        Ok(epoch.max(cluster.topology().epoch))
    } else {
        proposer.agree(draft).await?;
        let epoch = cluster.propose(proposal).await;
        epoch.map_err(|it| partly(&refusal(it)))
    }
}

/// Returns the error of the second change, which must not claim that nothing was done (I3).
fn partly(cause: &CommandError) -> CommandError {
    refusal(ProposalError::Unknown(format!(
        "The policy was changed only in part, so repeat the command. The rest failed with: {}",
        String::from_utf8_lossy(&cause.to_line())
    )))
}
