//! Decides what a node serves while it may have missed a change of users, functions or indexes.

use crate::executor::CommandError;
use crate::executor::batch::Batch;
use crate::executor::delay::Delay;
use crate::executor::session::{Origin, Session, multi};
use crate::executor::spec::{CommandSpec, Flags, Handler};
use crate::node::Node;
use crate::node::metadata_lease::{Contact, MetadataState};
use crate::topology::Quorum;

const STALE: CommandError = CommandError::line(
    "TRYAGAIN This node has not applied the latest users, functions and indexes yet",
);
const UNCONFIRMED: CommandError = CommandError::line(
    "CLUSTERDOWN No majority of the voting nodes confirms this node's functions and indexes",
);

/// Returns what a request must wait for on a node without a metadata lease.
#[cold]
pub(super) fn check(
    node: &Node,
    session: &Session,
    spec: &CommandSpec,
    batch: &Batch,
) -> Result<Option<Delay>, CommandError> {
    let (origin, flags) = (&session.origin, multi::flags(session, spec));
    let runs_commands = flags.contains(Flags::CALLS_FUNCTION)
        || matches!(spec.handler, Handler::Script(_) | Handler::Unit(_));
    // The client's node has checked the user, but functions and aliases are looked up where they are used.
    let looks_up = origin.forwarded && runs_commands && !flags.contains(Flags::TWO_PHASE);
    if origin.internal && !looks_up || origin.is_link || node.is_removed() {
        return Ok(None);
    }
    let uses_data = runs_commands || flags.may_write() || flags.contains(Flags::READONLY);
    let uses_definitions = flags.contains(Flags::CALLS_FUNCTION)
        || spec.uses_search_metadata() && flags.contains(Flags::READONLY);
    let waits = match batch.metadata {
        MetadataState::Current => false,
        MetadataState::CatchingUp => true,
        MetadataState::Stale if !is_served_when_stale(spec.name) => return Err(STALE),
        MetadataState::Stale => false,
        _ if !uses_data => false,
        _ if accepts_stale_data(origin, flags, batch) => false,
        MetadataState::Unconfirmed(Contact::Reconnecting) => true,
        // These have a quorum of their own, which may outlast that of the voters.
        _ if !uses_definitions => false,
        MetadataState::Unconfirmed(Contact::Majority) => true,
        MetadataState::Unconfirmed(Contact::Minority) => return Err(UNCONFIRMED),
    };
    Ok(waits.then_some(Delay::Append))
}

/// Returns whether a command is open to users that may have been deleted.
fn is_served_when_stale(name: &str) -> bool {
    let container = name.split_once('|').map_or(name, |it| it.0);
    match name {
        "auth" | "hello" | "ping" | "quit" | "reset" | "client|setname" | "client|setinfo"
        | "coterie.native" => true,
        // After a refusal of these, the rest of a pipeline could run with another meaning.
        "select"
        | "multi"
        | "discard"
        | "watch"
        | "unwatch"
        | "readonly"
        | "readwrite"
        | "client|id"
        | "client|tracking"
        | "client|caching"
        | "client|no-touch"
        | "client|reply"
        | "coterie.consistency" => true,
        // Open subscriptions and replicas go on.
        "unsubscribe" | "punsubscribe" | "sunsubscribe" | "replconf" => true,
        // Clients find the other nodes with these.
        "role" | "cluster|slots" | "cluster|shards" | "cluster|nodes" => true,
        _ if matches!(container, "command" | "sentinel") => true,
        // For `doctor` and `cluster status`.
        "info"
        | "cluster|info"
        | "coterie.topology"
        | "config|get"
        | "acl|getuser"
        | "coterie.backup|state"
        | "coterie.config|sources"
        | "coterie.layout|get"
        | "coterie.upgrade|status"
        | "coterie.region|status" => true,
        // For repairs.
        "shutdown" | "script|kill" | "function|kill" => true,
        _ => container == "coterie.node",
    }
}

impl Node {
    /// Refuses a request that is no command, and so passes no admission, while this node knows its users to be stale.
    #[doc(hidden)]
    pub fn check_users(&self) -> Result<(), CommandError> {
        match self.metadata_state() {
            MetadataState::Stale => Err(STALE),
            _ => Ok(()),
        }
    }
}

/// Returns whether the database or the client has chosen availability over consistency.
fn accepts_stale_data(origin: &Origin, flags: Flags, batch: &Batch) -> bool {
    batch.routes.as_ref().is_some_and(|(routes, _)| {
        let (policy, chosen) = (routes.policy(origin.database), origin.consistency);
        let reads_one =
            chosen.local_reads || chosen.read.unwrap_or(policy.read_quorum) == Quorum::Count(1);
        policy.merges() || reads_one && flags.contains(Flags::READONLY)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stale_users_can_repair_but_get_no_data_and_no_code() {
        for name in "auth info cluster|slots coterie.backup|state coterie.node|recover".split(' ') {
            assert!(is_served_when_stale(name), "{name}");
        }
        let refused = "get exec subscribe monitor function|list function|dump sync psync coterie.backup|snapshot \
            coterie.watch slowlog|get config|set acl|setuser";
        for name in refused.split(' ') {
            assert!(!is_served_when_stale(name), "{name}");
        }
    }
}
