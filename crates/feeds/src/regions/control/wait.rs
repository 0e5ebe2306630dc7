//! `COTERIE.WAITREGION`. All clients that wait on a node share one question to the standby at a time.

use std::sync::Arc;

use coterie_base::test_hooks::select;
use coterie_executor::admission::region::check_primary;
use coterie_executor::feeds::region::{Region, Role};
use coterie_executor::node::Node;
use tokio::time::sleep;

use super::message::Question;
use super::peer::Peer;
use super::storage::current;
use super::upkeep::POLL_EVERY;
use super::{ControlError, Refusal};

/// Returns whether the standby may still get this side's writes.
fn is_followed(region: &Region) -> bool {
    region.link.is_some() && matches!(region.role, Role::Primary | Role::Sealed | Role::Opening)
}

/// Waits until the standby has all that is committed now. Returns false if it ceases to be the standby first.
pub async fn wait(node: &Node) -> Result<bool, ControlError> {
    if !is_followed(&current(node)) {
        check_primary(node)?;
        return Err(Refusal::NotLinked.into());
    }
    let (mut waits, mut states, mut own) = (node.region.waits.subscribe(), node.region.watch(), 0);
    node.region.waits.send_modify(|waits| {
        waits.latest += 1;
        own = waits.latest;
    });
    let confirmed = async { waits.wait_for(|it| it.confirmed >= own).await.is_ok() };
    let ended = async {
        states
            .wait_for(|it| !it.as_deref().is_some_and(is_followed))
            .await
            .is_ok()
    };
    select! {
        is_confirmed = confirmed => Ok(is_confirmed),
        _ = ended => Ok(false),
    }
}

/// Asks the standby on behalf of the waiting clients.
pub async fn confirm(node: Arc<Node>) {
    let (waits, mut peer) = (&node.region.waits, None);
    let mut requests = waits.subscribe();
    loop {
        // Every other receiver is a client. The sender lives as long as the node.
        let _ = requests
            .wait_for(|it| it.latest > it.confirmed && waits.receiver_count() > 1)
            .await;
        let latest = waits.borrow().latest;
        match ask(&node, &mut peer).await {
            Ok(()) => waits.send_modify(|it| it.confirmed = latest),
            Err(error) => {
                tracing::debug!(%error, "the standby region has not confirmed the latest writes");
                sleep(POLL_EVERY).await;
            }
        }
    }
}

async fn ask(node: &Node, peer: &mut Option<Peer>) -> Result<(), ControlError> {
    let region = current(node);
    let answer = Peer::ask_again(peer, node, &region, Question::CatchUp).await?;
    match region.is_followed_by(&answer.sender.report) {
        true => Ok(()),
        false => Err(Refusal::Superseded.into()),
    }
}
