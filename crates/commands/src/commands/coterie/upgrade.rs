//! `COTERIE.UPGRADE`: holds and finalizes an upgrade.

use coterie_base::cluster_version::ClusterVersion;
use coterie_executor::executor::{CommandError, CommandResult, Control, Deferred, upgrade};

use super::yes_or_no;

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
    let node = call.node.clone();
    let work = async move {
        let surveyed = upgrade::survey(&node, false).await;
        Ok((
            surveyed.map_err(CommandError::err)?,
            node.engine.cluster_version(),
        ))
    };
    Ok(call.defer(work, |reply, ((progress, verdict), version)| {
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
    }))
}

pub fn hold(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let node = call.node.clone();
    Ok(call.defer_ok(async move { upgrade::hold(&node).await }))
}

pub fn finalize(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let node = call.node.clone();
    Ok(call.defer_ok(async move { upgrade::finalize(&node).await }))
}
