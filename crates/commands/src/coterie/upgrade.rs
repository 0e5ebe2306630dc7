//! `COTERIE.UPGRADE`: reports on an upgrade, and finalizes it.

use coterie_base::cluster_version::ClusterVersion;
use coterie_executor::{CommandError, CommandResult, Control, Deferred, upgrade};

const HELP: &[&str] = &[
    "STATUS",
    "    Return whether the last upgrade can still be rolled back.",
    "    Reply: a map of the `cluster_version`, this node's `server_version`, `held`, which is",
    "    always `yes`, and the `obstacle` to finalizing, or null.",
    "FINALIZE",
    "    Raise the cluster version to that of the nodes, which can't be undone.",
    "    Reply: OK.",
];

pub fn help(call: &mut Control<'_, '_>) -> CommandResult {
    crate::help::help(call.reply, "COTERIE.UPGRADE", HELP);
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
    Ok(call.defer(work, |reply, ((_, verdict), version)| {
        reply.map(4);
        reply.bulk(b"cluster_version");
        reply.bulk_display(version);
        reply.bulk(b"server_version");
        reply.bulk_display(ClusterVersion::NEWEST);
        reply.bulk(b"held");
        reply.bulk(b"yes");
        reply.bulk(b"obstacle");
        match verdict {
            Err(obstacle) if version < ClusterVersion::NEWEST => reply.bulk_display(obstacle),
            _ => reply.null(),
        }
    }))
}

pub fn finalize(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let node = call.node.clone();
    Ok(call.defer_ok(async move { upgrade::finalize(&node).await }))
}
