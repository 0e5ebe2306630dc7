//! Changes cluster-wide state (users, libraries, settings) through the topology's consensus.

use super::CommandError;
use crate::node::Node;
use crate::node::cluster_view::ProposalError;
use crate::topology::{Amendment, Entries};

/// Number of drafts after which a change gives way to those of other nodes.
const DRAFTS_MAX: usize = 200;

/// Refusal of a change in a cluster that has agreed on nothing so far.
pub const NOT_BEGUN: CommandError = CommandError::line(
    "TRYAGAIN Cluster-wide settings are not available yet: the nodes are starting, or some run an older version",
);

/// The new values of entries, and the result of the command that makes them.
pub type Drafted<T> = Result<(Entries, T), CommandError>;

pub fn refusal(error: ProposalError) -> CommandError {
    CommandError::Line(error.to_string().into())
}

/// Has the cluster agree on a change that needs no client's rights.
pub async fn agree_for_node<T>(
    node: &Node,
    draft: impl FnMut(&Node) -> Drafted<T>,
) -> Result<T, CommandError> {
    catch_up(node).await?;
    // The semaphore is never closed.
    let _turn = node.agreed.turn.acquire().await;
    amend(node, draft, || Ok(())).await
}

pub async fn catch_up(node: &Node) -> Result<(), CommandError> {
    let cluster = node.cluster().ok_or_else(ProposalError::no_member);
    cluster.map_err(refusal)?.catch_up().await.map_err(refusal)
}

pub async fn amend<T>(
    node: &Node,
    mut draft: impl FnMut(&Node) -> Drafted<T>,
    admit: impl Fn() -> Result<(), CommandError>,
) -> Result<T, CommandError> {
    let cluster = node.cluster().ok_or_else(ProposalError::no_member);
    let cluster = cluster.map_err(refusal)?;
    for _ in 0..DRAFTS_MAX {
        // Read before the draft: if the draft sees anything later, it is refused.
        let common = node.agreed.in_force();
        let (mut entries, result) = draft(node)?;
        entries.retain(|(topic, name), value| common.get(*topic, name) != Some(value));
        // A command that was sent to each node may have taken its own rights away, and has nothing left to change.
        if !entries.is_empty() {
            admit()?;
        }
        let (id, base) = (rand::random(), common.revision);
        let amended = cluster.amend(Amendment { id, base, entries });
        if amended.await.map_err(refusal)? {
            return Ok(result);
        }
        catch_up(node).await?;
    }
    Err(CommandError::line(
        "TRYAGAIN The change kept conflicting with concurrent changes on other nodes. Nothing was done.",
    ))
}
