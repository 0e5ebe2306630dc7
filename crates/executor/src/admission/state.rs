//! Checks that the state of a connection and its node allows a command. The order of the checks is that of Redis.

use coterie_protocol::RespVersion;

use crate::cluster::REMOVED;
use crate::node::Node;
use crate::session::Session;
use crate::spec::{CommandSpec, Flags};
use crate::{CommandError, CommandResult};

/// Makes the checks that come before the user's permissions.
#[inline(always)]
pub(super) fn check_client(node: &Node, session: &Session, spec: &CommandSpec) -> CommandResult {
    if session.origin.client.port_kind.is_sentinel {
        check_sentinel(spec)?;
    }
    if node.scripts.is_busy() && !spec.flags.contains(Flags::ALLOW_BUSY) {
        return Err(CommandError::line(
            "BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.",
        ));
    }
    if session.needs_password() && !spec.flags.contains(Flags::NO_AUTH) {
        return Err(CommandError::line("NOAUTH Authentication required."));
    }
    if session.queue.is_some() && spec.flags.contains(Flags::NO_MULTI) {
        return Err(CommandError::line(
            "ERR Command not allowed inside a transaction",
        ));
    }
    Ok(())
}

/// Makes those that come after them, for subscribers, monitors, removed nodes and internal commands.
#[inline(always)]
pub(super) fn check_role(node: &Node, session: &Session, spec: &CommandSpec) -> CommandResult {
    if session.is_subscriber()
        && session.origin.resp == RespVersion::Resp2
        && !spec.flags.contains(Flags::WHILE_LISTENING)
    {
        return Err(not_while_subscribed(spec));
    }
    let keys = Flags::READONLY | Flags::WRITE | Flags::MAY_REPLICATE;
    if node.is_removed() && spec.flags.intersects(keys) {
        return Err(CommandError::line(REMOVED));
    }
    if spec.flags.contains(Flags::INTERNAL) && !session.origin.internal {
        return Err(CommandError::line(
            "ERR This command can only be called by nodes of the cluster",
        ));
    }
    if session.monitor && spec.flags.intersects(keys) {
        // Redis treats a monitor like a replica, and says so.
        return Err(CommandError::line(
            "ERR Replica can't interact with the keyspace",
        ));
    }
    Ok(())
}

#[cold]
fn not_while_subscribed(spec: &CommandSpec) -> CommandError {
    CommandError::err(format_args!(
        "Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context",
        spec.name
    ))
}

/// Checks that a sentinel has a command.
#[cold]
fn check_sentinel(spec: &CommandSpec) -> CommandResult {
    if spec.allowed.at_sentinel_port {
        return Ok(());
    }
    let name = spec.name.split('|').next().unwrap_or_default();
    Err(CommandError::err(format_args!(
        "unknown command '{name}' at the sentinel-port. SENTINEL GET-MASTER-ADDR-BY-NAME returns the address to send it to"
    )))
}
