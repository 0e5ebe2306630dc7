//! Decides what a node serves while it may have missed a change of users, functions or indexes.

use coterie_protocol::DatabaseId;

use coterie_protocol::internal::Capability;

use super::Source;
use super::permissions::database_of;
use crate::CommandError;
use crate::batch::Batch;
use crate::delay::Delay;
use crate::metadata::lease::{Contact, MetadataState};
use crate::node::Node;
use crate::session::{Session, multi};
use crate::spec::{CommandSpec, Flags, Handler};

const STALE: CommandError = CommandError::line(
    "TRYAGAIN This node has not applied the latest users, functions and indexes yet",
);
const UNCONFIRMED: CommandError = CommandError::line(
    "CLUSTERDOWN No majority of the voting nodes confirms this node's users, functions and indexes",
);

/// Returns what a request must wait for on a node without a metadata lease.
#[cold]
pub(super) fn check(
    node: &Node,
    session: &Session,
    spec: &CommandSpec,
    batch: &Batch,
    source: Source,
) -> Result<Option<Delay>, CommandError> {
    let (origin, flags) = (&session.origin, multi::flags(session, spec));
    let runs_commands = flags.contains(Flags::CALLS_FUNCTION)
        || matches!(spec.handler, Handler::Script(_) | Handler::Transaction(_));
    // The client's node has checked the user, but functions and aliases are looked up where they are used.
    let looks_up = origin.forwarded && runs_commands && !flags.contains(Flags::TWO_PHASE);
    if origin.internal && !looks_up || origin.is_link || node.is_removed() {
        return Ok(None);
    }
    let copies_all = spec.returns_all_values;
    let uses_data = runs_commands || copies_all || flags.intersects(Flags::WRITE | Flags::READONLY);
    let waits = match batch.metadata {
        MetadataState::Current => false,
        MetadataState::CatchingUp => true,
        MetadataState::Stale if !spec.allowed.with_stale_users => return Err(STALE),
        MetadataState::Stale => false,
        _ if !uses_data => false,
        _ if stays_available(node, (!copies_all).then(|| database_of(session, source))) => false,
        MetadataState::Unconfirmed(Contact::Majority | Contact::Reconnecting) => true,
        MetadataState::Unconfirmed(Contact::Minority) => return Err(UNCONFIRMED),
    };
    Ok(waits.then_some(Delay::Append))
}

impl Node {
    /// Refuses a request that needs a capability which the cluster version lacks.
    pub fn require(&self, capability: Capability) -> Result<(), CommandError> {
        if self.may_write(capability) {
            return Ok(());
        }
        Err(CommandError::err(
            "The previous version of Coterie does not have this feature. Finalize the upgrade first",
        ))
    }

    /// Refuses a request that is no command, and so passes no admission, while this node knows its users to be stale.
    pub fn check_users(&self) -> Result<(), CommandError> {
        match self.metadata_state() {
            MetadataState::Stale => Err(STALE),
            _ => Ok(()),
        }
    }

    /// The same for a request for data, which also needs a lease unless its database is eventually consistent.
    pub fn check_users_of(&self, database: DatabaseId) -> Result<(), CommandError> {
        match self.metadata_state() {
            MetadataState::Unconfirmed(_) if !stays_available(self, Some(database)) => {
                Err(UNCONFIRMED)
            }
            _ => self.check_users(),
        }
    }
}

/// Returns whether the operator has chosen availability over consistency for a database, or else for all. A client's choice
/// does not count, since its user may be a deleted one.
fn stays_available(node: &Node, database: Option<DatabaseId>) -> bool {
    let Some(topology) = node.cluster().map(|it| it.topology()) else {
        return true;
    };
    let is_eventual = |database| topology.policy(database).merges();
    match database {
        Some(database) => is_eventual(database),
        None => {
            topology.default_policy.merges() && topology.policies.keys().copied().all(is_eventual)
        }
    }
}
