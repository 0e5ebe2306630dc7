//! The background work of each linked node: it polls the other side, and finishes interrupted changes of roles.

use std::sync::Arc;
use std::time::Duration;

use coterie_executor::cluster::ClusterView;
use coterie_executor::feeds::region::{Region, Role};
use coterie_executor::node::Node;
use coterie_executor::upgrade;
use tokio::time::{Instant, sleep};

use super::message::Question;
use super::metadata::{Fingerprint, adopt};
use super::peer::Peer;
use super::roles::{hear, settle};
use super::storage::current;
use super::{ControlError, Refusal, Step, change};

/// Pause between two exchanges with the other side.
pub(super) const POLL_EVERY: Duration = Duration::from_millis(250);
/// Time that a new standby has to record its link before the primary reports an error.
const LINKED_WITHIN: Duration = Duration::from_secs(5);
/// Time that the node which began a change of roles has before the others join in.
const SETTLED_WITHIN: Duration = Duration::from_secs(1);
/// Time after which a standby aborts a switchover that nobody finishes. It exceeds the limits of a running one.
const ABANDONED_AFTER: Duration = Duration::from_secs(30);
/// Time without a majority after which a node of the other side is left for the next. An election is shorter.
const CUT_OFF_AFTER: Duration = Duration::from_secs(3);

async fn wait_for(node: &Node, holds: impl Fn(&Region) -> bool) {
    // The sender lives as long as the node.
    let _ = node
        .region
        .watch()
        .wait_for(|state| state.as_deref().is_some_and(&holds))
        .await;
}

/// Finishes changes of roles whose node has failed.
pub async fn resume(node: Arc<Node>) {
    let mut settled = None;
    loop {
        let has_work = |role| matches!(role, Role::Promoting | Role::Opening | Role::Fenced);
        wait_for(&node, |it| has_work(it.role) && Some(it.epoch) != settled).await;
        let epoch = current(&node).epoch;
        sleep(SETTLED_WITHIN).await;
        if current(&node).epoch == epoch && !node.is_removed() {
            match settle(&node).await {
                Ok(()) => settled = Some(epoch),
                Err(error) => {
                    tracing::warn!(%error, "could not finish the change of this region's role yet")
                }
            }
        }
    }
}

/// Exchanges states with the other side while there is a link.
pub async fn poll(node: Arc<Node>) {
    loop {
        wait_for(&node, |it| it.link.is_some() && !node.is_removed()).await;
        let (mut poller, began) = (Poller::default(), Instant::now());
        while current(&node).link.is_some() && !node.is_removed() {
            let error = poller.exchange(&node).await.err().map(|it| it.to_string());
            // A new standby refuses the login until it has recorded the link.
            let is_new = began.elapsed() < LINKED_WITHIN && !current(&node).has_standby;
            let error = error.filter(|_| !is_new || node.region.role() != Role::Primary);
            if let Some(error) = error
                .as_ref()
                .filter(|_| node.region.contact().error.is_empty())
            {
                tracing::warn!(%error, "no contact with the other region");
            }
            node.region
                .update_contact(|it| it.error = error.unwrap_or_default());
            sleep(POLL_EVERY).await;
        }
        upgrade::note_other_side(&node, None, None);
    }
}

#[derive(Default)]
struct Poller {
    peer: Option<Peer>,
    /// Since when all answers have come from nodes without a majority.
    cut_off: Option<Instant>,
    /// The metadata that this node has adopted last.
    known: Fingerprint,
    /// The step that aborts the switchover for which the primary is sealed, and when this node learned of that.
    sealed: Option<(Step, Instant)>,
}

impl Poller {
    async fn exchange(&mut self, node: &Arc<Node>) -> Result<(), ControlError> {
        let (region, view) = (current(node), ClusterView::of(node));
        let is_in_charge = region.role == Role::Standby
            && (node.others().is_none() || view.leader == Some(view.own));
        let question = if is_in_charge {
            Question::Metadata(self.known)
        } else {
            self.known = Fingerprint::default();
            Question::State
        };
        let answer = Peer::ask_again(&mut self.peer, node, &region, question).await;
        let told = answer.as_ref().ok().map(|it| it.sender.upgrade);
        upgrade::note_other_side(
            node,
            region.link.as_ref().map(|it| it.id),
            told.map(|it| it.unwrap_or(upgrade::Progress::UNKNOWN)),
        );
        let answer = answer?;
        hear(node, &answer.sender).await?;
        self.cut_off = (!answer.has_quorum).then(|| self.cut_off.unwrap_or_else(Instant::now));
        if self.cut_off.is_some_and(|it| it.elapsed() >= CUT_OFF_AFTER) {
            self.peer = None;
            return Err(Refusal::NoQuorum.into());
        }
        if is_in_charge && answer.sender.report.role == Role::Sealed {
            self.abort_if_abandoned(node, &region).await?;
        }
        adopt(
            node,
            region.epoch,
            answer.metadata.as_ref(),
            &mut self.known,
        )
        .await
    }

    async fn abort_if_abandoned(
        &mut self,
        node: &Arc<Node>,
        standby: &Region,
    ) -> Result<(), ControlError> {
        let abort = Step::Abort {
            epoch: standby.epoch,
            aborts: standby.aborts,
        };
        match self.sealed.as_ref().filter(|(step, _)| *step == abort) {
            Some((_, since)) if since.elapsed() >= ABANDONED_AFTER => {
                change(node, abort).await?;
                tracing::warn!(
                    "aborted an unfinished switchover, so that the primary accepts writes again"
                );
            }
            Some(_) => {}
            None => self.sealed = Some((abort, Instant::now())),
        }
        Ok(())
    }
}
