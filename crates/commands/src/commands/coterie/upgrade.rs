//! `COTERIE.UPGRADE`: holds and finalizes an upgrade.

use std::sync::Arc;

use coterie_base::cluster_version::ClusterVersion;
use coterie_executor::executor::{CommandError, CommandResult, Control, Deferred, upgrade};
use coterie_executor::node::Node;
use coterie_protocol::ReplyWriter;

use super::yes_or_no;
use crate::commands::agreement::Proposer;

const HELP: &[&str] = &[
    "STATUS",
    "    Return whether the last upgrade can still be rolled back.",
    "    Reply: a map of the `cluster_version`, this node's `server_version`, whether upgrades are",
    "    `held` (`yes` or `no`), and the `obstacle` to finalizing, or null.",
    "HOLD",
    "    Keep the current or next upgrade from being finalized by itself.",
    "    Reply: OK.",
    "FINALIZE",
    "    Raise the cluster version to that of the nodes, which can't be undone, and end the hold.",
    "    Reply: OK.",
];

pub fn help(call: &mut Control<'_, '_>) -> CommandResult {
    super::super::help::help(call.reply, "COTERIE.UPGRADE", HELP);
    Ok(())
}

pub fn status(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let work = |node: Arc<Node>| async move {
        let surveyed = upgrade::survey(&node, false).await;
        Ok((
            surveyed.map_err(CommandError::err)?,
            node.engine.cluster_version(),
        ))
    };
    defer(call, work, |reply, ((progress, verdict), version)| {
        reply.map(4);
        reply.bulk(b"cluster_version");
        reply.bulk_display(version);
        reply.bulk(b"server_version");
        reply.bulk_display(ClusterVersion::NEWEST);
        reply.bulk(b"held");
        reply.bulk_display(yes_or_no(progress.has_hold()));
        reply.bulk(b"obstacle");
        match verdict {
            Err(obstacle) if version < ClusterVersion::NEWEST => reply.bulk_display(obstacle),
            _ => reply.null(),
        }
    })
}

pub fn hold(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let work = |node| async move { upgrade::hold(&node).await };
    defer(call, work, |reply, ()| reply.ok())
}

pub fn finalize(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let work = |node| async move { upgrade::finalize(&node).await };
    defer(call, work, |reply, ()| reply.ok())
}

fn defer<T: 'static, F: Future<Output = Result<T, CommandError>> + Send + 'static>(
    call: &Control<'_, '_>,
    work: impl FnOnce(Arc<Node>) -> F,
    write: fn(&mut ReplyWriter<'_>, T),
) -> Result<Deferred, CommandError> {
    let (proposer, work) = (Proposer::of(call), work(call.node.clone()));
    Ok(Box::pin(async move { proposer.reply(work.await, write) }))
}
