//! Claims, seals and opens all partitions. Any node may do so, and may repeat it after an error.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use coterie_base::test_hooks::inject_bug;
use coterie_cluster::transport::endpoint::{Endpoint, encode, released};
use coterie_executor::feeds::region::Role;
use coterie_executor::forward::leaders::{Carrier, LeaderCall};
use coterie_executor::node::Node;
use coterie_protocol::quorum::Quorum;
use coterie_protocol::{OwnedRequest, PartitionId};
use coterie_store::linearizable::intents::phase::committed;
use coterie_store::linearizable::region::{Access, Token};

use super::ApplyError;
use super::leaders::{FIRST, Leaders, eventual};
use super::message::{GATHER, Message, Part, Round, View};
use crate::changes::{Cursor, Scope, Start, Subscription};

/// Interval at which a claim looks whether the cluster's own transactions have ended.
const LOOK_EVERY: Duration = Duration::from_millis(10);

/// The claim of all changes of role. Nodes that make the same change at once must not fence each other.
const ROLE_CLAIM: u64 = u64::MAX - 1;

/// Has a leader merge the writes of all replicas into its partitions. The reply names those for which that has succeeded.
pub static GATHERING: LeaderCall<(), Vec<PartitionId>> = LeaderCall {
    endpoint: Endpoint::at(released::COMMAND),
    carrier: Carrier::Command(GATHER),
    // The replicas may differ by much.
    within: Duration::from_secs(600),
    answer: |node, ()| Box::pin(gather(node)),
};

/// The purpose of a claim.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Claimant {
    Link,
    Role,
}

/// How far a standby has come.
pub(crate) struct Progress {
    /// Whether it can be promoted.
    pub is_complete: bool,
    /// `None` if no partition has a position.
    pub cursor: Option<Cursor>,
    /// It has all that the primary had committed at this time, in Unix milliseconds.
    pub applied_until_ms: u64,
    /// The same for its last complete copy. A copy that only some partitions have completed does not count.
    pub complete_until_ms: u64,
}

impl Progress {
    pub(super) fn of(views: &[View]) -> Self {
        let mut cursor = None;
        for (id, View { mark, .. }) in (0..).map(PartitionId).zip(views) {
            if let (Some(history), Ok(progress)) =
                (mark.history, postcard::from_bytes(&mark.position))
            {
                cursor
                    .get_or_insert_with(|| Cursor::new(history, views.len() as u16))
                    .set(id, Some(progress));
            }
        }
        let marks = || views.iter().map(|it| &it.mark);
        let applied_until_ms = marks().map(|it| it.until_ms).max().unwrap_or(0);
        let loading = marks().filter(|it| it.access == Access::Loading);
        Progress {
            is_complete: marks().all(|it| it.access == Access::Sealed && !needs_copy(&it.position)),
            cursor,
            applied_until_ms,
            complete_until_ms: loading
                .map(|it| it.until_ms)
                .max()
                .unwrap_or(applied_until_ms),
        }
    }
}

/// Returns the entry of a partition as its mark stores it.
pub(super) fn position_in(cursor: &Cursor, partition: PartitionId) -> Vec<u8> {
    cursor
        .get(partition)
        .map(|it| encode(&it))
        .unwrap_or_default()
}

/// Returns whether such an entry is missing, or in a snapshot.
pub(super) fn needs_copy(position: &[u8]) -> bool {
    let progress = postcard::from_bytes::<crate::changes::Progress>(position);
    position.is_empty() || progress.is_ok_and(|it| it.snapshot.is_some())
}

/// Returns the cursor at which a standby starts; `None` in other roles.
fn start_of(node: &Node) -> Option<Cursor> {
    let region = node
        .region
        .state()
        .filter(|it| matches!(it.role, Role::Standby | Role::Promoting))?;
    let cursor = |bytes: &[u8]| postcard::from_bytes::<Cursor>(bytes).ok();
    let start = match &region.rewind {
        Some(rewind) => cursor(&rewind.fork.origin).map(Cursor::copying_named),
        None => region.start.as_deref().and_then(cursor),
    };
    Some(start.unwrap_or_else(|| Cursor::new(0, 0)))
}

/// Seals all partitions with a new token (S9), and returns their states once nothing else changes them.
pub(super) async fn claim(
    leaders: &Leaders,
    epoch: u64,
    claimant: Claimant,
) -> Result<(Token, Vec<View>), ApplyError> {
    let (start, is_forced) = (start_of(&leaders.node), claimant == Claimant::Role);
    let request = |id: PartitionId, claim: Option<u64>| {
        let start = start.as_ref().map(|it| (it.history(), position_in(it, id)));
        leaders.request(
            &Message::Claim {
                epoch,
                claim,
                start,
            },
            &[id],
        )
    };
    let mut views: Vec<View> = leaders
        .send(vec![request(FIRST, is_forced.then_some(ROLE_CLAIM))])
        .await?;
    let (token, staged) = (views[0].mark.token, std::mem::take(&mut views[0].staged));
    let others = Vec::from_iter(
        leaders
            .partitions()
            .skip(1)
            .map(|id| request(id, Some(token.claim))),
    );
    views.extend(leaders.send::<View>(others).await?);

    if !staged.is_empty() {
        let mut parts: Vec<Part<'_>> =
            postcard::from_bytes(&staged).map_err(|_| ApplyError::Malformed)?;
        // A partition that has been lost since counts its batches anew.
        parts.retain(|part| {
            views.get(part.partition.index()).is_some_and(|it| {
                it.mark.sequence == part.sequence && it.mark.access == Access::Sealed
            })
        });
        inject_bug!(ForgetsStaged, parts.clear());
        let round = Round {
            token,
            until_ms: 0,
            is_staged: true,
            is_forced,
        };
        leaders.apply(round, parts, false).await?;
        views = leaders.read().await?;
    }
    while views
        .iter()
        .any(|it| it.is_prepared && it.mark.token == token)
    {
        tokio::time::sleep(LOOK_EVERY).await;
        views = leaders.read().await?;
    }
    match views.iter().all(|it| it.mark.token == token) {
        true => Ok((token, views)),
        false => Err(ApplyError::Superseded),
    }
}

/// Ends the history of a primary: afterwards, its change feed has all writes that will ever commit.
pub async fn seal(node: &Arc<Node>, epoch: u64) -> Result<(), ApplyError> {
    seal_as(node, epoch, Claimant::Role).await
}

/// The same for any claimant. No link of the epoch can follow the claim of a role.
pub(crate) async fn seal_as(
    node: &Arc<Node>,
    epoch: u64,
    claimant: Claimant,
) -> Result<(), ApplyError> {
    let mut leaders = Leaders::new(node);
    if eventual(node).is_empty() {
        return claim(&leaders, epoch, claimant).await.map(drop);
    }
    // Each replica of an eventually consistent database accepts writes, and may have some that its leader lacks.
    leaders.origin.consistency.write = Some(Quorum::All);
    claim(&leaders, epoch, claimant).await?;
    let answers = GATHERING.ask_all(node, |_| Some(())).await;
    let gathered = BTreeSet::from_iter(answers.into_iter().flat_map(|it| it.1).flatten());
    match gathered.len() == leaders.keys.len() {
        true => Ok(()),
        false => Err(ApplyError::Failed(
            "eventually consistent databases need all their replicas online".into(),
        )),
    }
}

async fn gather(node: Arc<Node>) -> Vec<PartitionId> {
    let Some(replication) = node.replication() else {
        return Vec::new();
    };
    let all = Vec::from_iter(node.engine.store().ids());
    let mut vouched = replication.vouch(&all).await;
    vouched.sure.retain(|id| !vouched.unheard.contains(id));
    vouched.sure
}

/// Stops all links of a standby (S4). Returns its cursor in the primary's history, and that of the same data in its own.
pub async fn fence(node: &Arc<Node>, epoch: u64) -> Result<(Cursor, Cursor), ApplyError> {
    let (_, views) = claim(&Leaders::new(node), epoch, Claimant::Role).await?;
    let progress = Progress::of(&views);
    let applied = progress
        .cursor
        .filter(|_| progress.is_complete)
        .ok_or(ApplyError::Incomplete)?;
    let scope = Scope {
        is_replica: true,
        ..Scope::default()
    };
    let own = Subscription::open(node, scope, Start::Now, LOOK_EVERY).await?;
    Ok((applied, own.cursor().clone()))
}

/// Resolves the primary's transactions (S11), and admits writes. Only a later epoch can seal the partitions again.
pub async fn open(node: &Arc<Node>, epoch: u64) -> Result<(), ApplyError> {
    let leaders = Leaders::new(node);
    match claim(&leaders, epoch, Claimant::Role).await {
        Ok((_, views)) => drop(
            leaders
                .send::<()>(resolutions(&leaders, epoch, &views))
                .await?,
        ),
        // If a partition is open already, all transactions are resolved.
        Err(ApplyError::Superseded) if is_any_open(&leaders, epoch).await? => {}
        Err(error) => return Err(error),
    }
    leaders
        .send::<()>(leaders.to_all(&Message::Open { epoch }))
        .await
        .map(drop)
}

async fn is_any_open(leaders: &Leaders, epoch: u64) -> Result<bool, ApplyError> {
    Ok(leaders
        .read()
        .await?
        .iter()
        .any(|it| it.mark.token == Token::last(epoch)))
}

fn resolutions(leaders: &Leaders, epoch: u64, views: &[View]) -> Vec<OwnedRequest> {
    inject_bug!(AbortsDecided, return Vec::new());
    let intents = views.iter().flat_map(|it| &it.intents);
    let committed = Vec::from_iter(committed(intents.map(|(id, it)| (*id, it.evidence()))));
    let message = Message::Resolve { epoch, committed };
    let partitions = leaders
        .partitions()
        .filter(|id| !views[id.index()].intents.is_empty());
    partitions
        .map(|id| leaders.request(&message, &[id]))
        .collect()
}

/// Asks the leaders of a standby how far they have come.
pub(crate) async fn progress(node: &Arc<Node>) -> Result<Progress, ApplyError> {
    let (mut views, start) = (Leaders::new(node).read().await?, start_of(node));
    for (id, View { mark, .. }) in (0..).map(PartitionId).zip(&mut views) {
        // No link has claimed it since a switchover.
        if let (None, Some(start)) = (mark.history, &start) {
            (mark.history, mark.position) = (Some(start.history()), position_in(start, id));
        }
    }
    let mut progress = Progress::of(&views);
    // An idle link stores its time only now and then.
    progress.applied_until_ms = progress
        .applied_until_ms
        .max(node.region_link.status().applied_until_ms);
    Ok(progress)
}
