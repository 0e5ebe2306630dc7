//! Changes cluster-wide state (users, libraries, settings, agreed values) through the topology's consensus.

use std::sync::Arc;
use std::time::Duration;

use coterie_base::offload::try_offload;
use coterie_cluster::topology::{Amendment, Entries};
use tokio::sync::SemaphorePermit;

use crate::CommandError;
use crate::cluster::ProposalError;
use crate::metadata::agreed_value::AgreedValue;
use crate::node::Node;

/// Number of drafts after which a change gives way to those of other nodes.
const DRAFTS_MAX: usize = 200;
/// How long a change waits for a new cluster's first amendment.
const BEGUN_WITHIN: Duration = Duration::from_secs(2);

/// Refusal of a change in a cluster that has agreed on nothing so far.
pub const NOT_BEGUN: CommandError = CommandError::line(
    "TRYAGAIN Cluster-wide settings are not available yet: the nodes are starting",
);

/// The new values of entries, and the result of the command that makes them.
pub type Drafted<T> = Result<(Entries, T), CommandError>;

pub fn refusal(error: ProposalError) -> CommandError {
    CommandError::Line(error.to_string().into())
}

/// Changes an agreed value, and returns it. `edit` is called again whenever another change came first. Afterwards, all
/// nodes that can be reached have the result in force, or a later one.
pub async fn change<T: Clone + Default + PartialEq + Send, E: From<CommandError>>(
    node: &Arc<Node>,
    agreed: &'static AgreedValue<T>,
    edit: impl Fn(&mut T) -> Result<(), E>,
) -> Result<T, E> {
    let edited = || {
        let before = (agreed.current)(node);
        let mut value = before.clone();
        edit(&mut value).map(|()| (value != before, value))
    };
    if let Some(turn) = LoneTurn::take(node).await? {
        let (is_changed, value) = edited()?;
        if is_changed {
            let new = value.clone();
            let saved = turn.run(move |node| agreed.save(node, new));
            saved.await?.map_err(|error| {
                CommandError::err(format!("Can't write the file '{}': {error}", agreed.name))
            })?;
        }
        return Ok(value);
    }
    // A refusal is an empty amendment, so that it too is drafted again if it rests on an outdated value.
    let draft = |_: &Node| match edited() {
        Ok((true, value)) => Ok((agreed.entry(&value), Ok(value))),
        other => Ok((Entries::new(), other.map(|(_, value)| value))),
    };
    agree_for_node(node, draft).await?
}

/// Replaces an agreed value, whatever it was.
pub async fn set<T: Clone + Default + PartialEq + Send + Sync>(
    node: &Arc<Node>,
    agreed: &'static AgreedValue<T>,
    new: T,
) -> Result<(), CommandError> {
    let replace = |value: &mut T| {
        value.clone_from(&new);
        Ok(())
    };
    change(node, agreed, replace).await.map(drop)
}

/// The turn of a node that has always been alone to change its files. Their handover to a cluster waits for it.
pub struct LoneTurn(Arc<Node>);

impl LoneTurn {
    /// Waits for the turn. Returns `None` if the change has to go through the consensus, as soon as that is possible.
    pub async fn take(node: &Arc<Node>) -> Result<Option<LoneTurn>, CommandError> {
        let is_alone = || !node.agreed.is_begun() && node.others().is_none();
        if is_alone() {
            // The semaphore is never closed, and `drop` returns the permit.
            let _ = node
                .agreed
                .turn
                .acquire()
                .await
                .map(SemaphorePermit::forget);
            let turn = LoneTurn(node.clone());
            if is_alone() {
                return Ok(Some(turn));
            }
        }
        begun(node).await.map(|()| None)
    }

    /// Does blocking work, which keeps the turn until it ends even if the caller is dropped.
    pub async fn run<R: Send + 'static>(
        self,
        work: impl FnOnce(&Node) -> R + Send + 'static,
    ) -> Result<R, CommandError> {
        let done = try_offload(move || {
            let turn = self;
            work(&turn.0)
        });
        done.await.map_err(CommandError::err)
    }
}

impl Drop for LoneTurn {
    fn drop(&mut self) {
        self.0.agreed.turn.add_permits(1);
    }
}

/// Waits for a new cluster's first amendment.
pub async fn begun(node: &Node) -> Result<(), CommandError> {
    let begun = tokio::time::timeout(BEGUN_WITHIN, node.agreed.reached(1)).await;
    begun.map_err(|_| NOT_BEGUN)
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
