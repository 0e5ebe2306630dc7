//! The operations of `COTERIE.REGION`. Each can be repeated after an interruption.

use std::sync::Arc;
use std::time::Duration;

use coterie_config::Address;
use coterie_executor::feeds::region::{Region, Role};
use coterie_executor::node::Node;
use coterie_executor::upgrade;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::message::{Question, Shape};
use super::metadata::{Fingerprint, adopt};
use super::peer::Peer;
use super::roles::{catch_up, check_fit, keep_changes, settle};
use super::storage::{current, latest};
use super::{ControlError, Refusal, Step, change};
use crate::redis_replication::inbound::apply::check_empty;
use crate::redis_replication::inbound::trouble::Trouble;
use crate::regions::apply;

/// Time that an operation spends on telling its outcome to a side that may be gone.
const TOLD_WITHIN: Duration = Duration::from_secs(5);
/// Time after which a promotion takes a silent primary for lost.
const PROBED_WITHIN: Duration = Duration::from_secs(2);
/// Time that an operation waits for a whole copy to be loaded, and the interval at which it looks.
const LOADED_WITHIN: Duration = Duration::from_secs(30);
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Makes this side the standby of the primary at an address. The credentials are used only this once.
pub async fn follow(
    node: &Arc<Node>,
    address: Address,
    credentials: (&str, &str),
) -> Result<(), ControlError> {
    // This excludes `REPLICAOF` too. The semaphore is never closed.
    let _turn = node.inbound.turn.acquire().await;
    check_fit(node)?;
    let before = latest(node).await?;
    let mut peer = Peer::at(node, &address, credentials).await?;
    let is_empty = before.link.is_none()
        && match check_empty(node).await {
            Err(Trouble::Stop(_)) => false,
            checked => checked.map(|()| true)?,
        };
    let shape = Shape::of(node);
    let answer = peer
        .ask(node, &before, Question::Attach { is_empty, shape })
        .await?;
    let (primary, mut link) = (
        answer.sender.report,
        answer.link.ok_or(Refusal::Superseded)?,
    );
    (link.peer_id, link.peer) = (answer.sender.id, vec![address]);
    link.learn(&primary.addresses);
    keep_changes(node).await?;
    let standby = change(
        node,
        Step::Follow {
            primary,
            epoch: before.epoch,
            link,
        },
    )
    .await?;
    adopt(
        node,
        standby.epoch,
        answer.metadata.as_ref(),
        &mut Fingerprint::default(),
    )
    .await
}

/// Makes this standby the primary without losing a write, and the primary its standby.
pub async fn switch_over(node: &Arc<Node>) -> Result<(), ControlError> {
    let (before, mut peer) = (linked(node).await?, None);
    match before.role {
        Role::Standby => take_over(node, &before, &mut peer).await?,
        Role::Sealed | Role::Fenced => return Err(Refusal::NotStandby(before.role).into()),
        Role::Promoting | Role::Opening | Role::Primary => {}
    }
    let finished = finish_promotion(node).await;
    tell(&mut peer, node, &current(node), Question::State).await;
    finished
}

async fn take_over(
    node: &Arc<Node>,
    standby: &Region,
    peer: &mut Option<Peer>,
) -> Result<(), ControlError> {
    check_complete(node).await?;
    let (epoch, aborts, mut known) = (standby.epoch, standby.aborts, Fingerprint::default());
    // Most failures show here, while the primary still accepts writes.
    let asked = Peer::ask_again(peer, node, standby, Question::Metadata(known));
    let (answer, ()) = tokio::try_join!(asked, catch_up(node))?;
    upgrade::check_standby(node, answer.sender.upgrade)?;
    let mut metadata = answer.metadata;
    adopt(node, epoch, metadata.as_ref(), &mut known).await?;
    let taken = async {
        let answer = Peer::ask_again(peer, node, standby, Question::Seal(known)).await?;
        adopt(node, epoch, answer.metadata.as_ref(), &mut known).await?;
        metadata = answer.metadata.or(metadata.take());
        catch_up(node).await?;
        change(node, Step::TakeOver { epoch, aborts }).await
    };
    let promoting = match taken.await {
        Ok(promoting) => promoting,
        Err(error) => {
            let aborted = change(node, Step::Abort { epoch, aborts }).await?;
            tell(peer, node, &aborted, Question::State).await;
            return Err(error);
        }
    };
    // Until the epoch rose, the late answer to a poll could put older metadata in force.
    if let Err(error) = adopt(node, promoting.epoch, metadata.as_ref(), &mut known).await {
        tracing::warn!(%error, "could not compare the users and functions with the old primary's once more");
    }
    Ok(())
}

/// Records that this standby will not finish any switchover that it has begun, so that the primary may write again.
pub async fn abort(node: &Arc<Node>) -> Result<(), ControlError> {
    let before = linked(node).await?;
    if before.role != Role::Standby {
        return Err(Refusal::NotStandby(before.role).into());
    }
    let aborted = change(
        node,
        Step::Abort {
            epoch: before.epoch,
            aborts: before.aborts,
        },
    )
    .await?;
    tell(&mut None, node, &aborted, Question::State).await;
    Ok(())
}

/// Makes this standby the primary with all the data that it can get. The former primary learns that from the next exchange.
pub async fn promote(node: &Arc<Node>) -> Result<(), ControlError> {
    let before = linked(node).await?;
    if before.role == Role::Standby {
        check_complete(node).await?;
        // A primary that fails meanwhile is lost like any other. One that goes on answering has writes to be fetched.
        if let Some(primary) = live_primary(node).await
            && let Err(error) = drain_primary(node, &before, primary).await
            && live_primary(node).await.is_some()
        {
            tracing::warn!(%error, "could not fetch the last writes of the primary");
            let (epoch, aborts) = (before.epoch, before.aborts);
            change(node, Step::Abort { epoch, aborts }).await?;
            return Err(Refusal::PrimaryIsAlive.into());
        }
        // A new copy may have become whole meanwhile.
        check_complete(node).await?;
    }
    change(node, Step::Promote).await?;
    finish_promotion(node).await
}

/// Returns a node of the other side that answers as this standby's primary, with a majority. All are asked at once, since
/// some may be silent.
async fn live_primary(node: &Arc<Node>) -> Option<Peer> {
    let standby = current(node);
    let probe = |address: &Address| {
        let (node, standby, address) = (node.clone(), standby.clone(), address.clone());
        async move {
            let mut peer = Peer::at(&node, &address, standby.link.as_ref()?.credentials())
                .await
                .ok()?;
            let answer = peer.ask(&node, &standby, Question::State).await.ok()?;
            let is_primary = matches!(
                answer.sender.report.role,
                Role::Primary | Role::Sealed | Role::Opening
            );
            (is_primary && answer.has_quorum).then_some(peer)
        }
    };
    let mut probes = JoinSet::from_iter(standby.link.as_ref()?.peer.iter().map(probe));
    let deadline = Instant::now() + PROBED_WITHIN;
    loop {
        if let Ok(Some(peer)) = timeout_at(deadline, probes.join_next()).await.ok()?? {
            return Some(peer);
        }
    }
}

/// Stops the writes of the primary, and waits until this standby has all of them.
async fn drain_primary(
    node: &Arc<Node>,
    standby: &Region,
    mut primary: Peer,
) -> Result<(), ControlError> {
    let mut known = Fingerprint::default();
    let answer = primary.ask(node, standby, Question::Seal(known)).await?;
    adopt(node, standby.epoch, answer.metadata.as_ref(), &mut known).await?;
    catch_up(node).await
}

/// Ends the link. This side keeps its data and accepts writes.
pub async fn unlink(node: &Arc<Node>, is_forced: bool) -> Result<(), ControlError> {
    let before = latest(node).await?;
    if before.role == Role::Standby && !is_forced {
        check_complete(node).await?;
    }
    change(node, Step::Unlink { is_forced }).await?;
    if before.role == Role::Standby {
        tell(&mut None, node, &before, Question::Detach).await;
    }
    settle(node).await
}

async fn linked(node: &Node) -> Result<Arc<Region>, ControlError> {
    let region = latest(node).await?;
    match region.link {
        Some(_) => Ok(region),
        None => Err(Refusal::NotLinked.into()),
    }
}

/// Refuses early, so that a copy under way is not interrupted in vain. Waits for one that only has to be loaded.
async fn check_complete(node: &Arc<Node>) -> Result<(), ControlError> {
    let deadline = Instant::now() + LOADED_WITHIN;
    let mut is_staged = true;
    loop {
        match apply::progress(node).await? {
            progress if progress.is_complete => return Ok(()),
            // A load that has just ended deletes its file, so the progress is read once more.
            _ if !is_staged => return Err(Refusal::Incomplete.into()),
            _ if Instant::now() >= deadline => return Err(Refusal::Loading.into()),
            progress => is_staged = apply::is_staged(node, &progress).await,
        }
        sleep(LOOK_EVERY).await;
    }
}

async fn finish_promotion(node: &Arc<Node>) -> Result<(), ControlError> {
    settle(node).await?;
    match node.region.role() {
        Role::Standby => Err(Refusal::Incomplete.into()),
        _ => Ok(()),
    }
}

/// Sends a message whose loss does not undo the operation.
async fn tell(peer: &mut Option<Peer>, node: &Node, region: &Region, question: Question) {
    let told = timeout(TOLD_WITHIN, Peer::ask_again(peer, node, region, question)).await;
    if !matches!(told, Ok(Ok(_))) {
        tracing::warn!(
            "the other region has not confirmed a change of roles: see its COTERIE.REGION STATUS"
        );
    }
}
