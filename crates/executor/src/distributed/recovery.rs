//! Resolves the intents whose coordinator is gone, in the partitions that this node leads (X5, X6).
//!
//! Taking a live coordinator for gone costs its transaction another attempt, and nothing else.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Release};
use std::time::Duration;

use coterie_cluster::transport::endpoint::encode;
use coterie_consensus::Term;
use coterie_protocol::{DatabaseId, OwnedRequest, PartitionId, Quorum};
use coterie_replication::Replication;
use coterie_store::linearizable::intents::phase::{Evidence, Phase};
use coterie_store::linearizable::intents::{Intents, Owner};
use tokio_util::task::AbortOnDropHandle;

use super::courier::Courier;
use super::message::{Message, STAGE};
use crate::cluster::time_limit::time_limit;
use crate::delay::Delay;
use crate::forward;
use crate::node::Node;
use crate::reply::decode;
use crate::session::{Origin, Session};

/// Interval of the search.
const INTERVAL: Duration = Duration::from_millis(100);
/// Number of searches that must have found an intent before it is examined. One without locks waits for its cleanup.
const SEARCHES: u32 = 2;
const SEARCHES_WITHOUT_LOCKS: u32 = 5;

/// An intent without its changes.
struct Suspect {
    partition: PartitionId,
    owner: Owner,
    database: DatabaseId,
    anchor: Vec<u8>,
    phase: Phase,
}

/// Resolves abandoned intents for as long as the node runs.
pub async fn resolve_abandoned(node: Arc<Node>, replication: Arc<Replication>) {
    let mut tasks = BTreeMap::<_, AbortOnDropHandle<()>>::new();
    let mut seen = BTreeMap::new();
    let mut ticks = replication.transport.activity().ticks(INTERVAL);
    loop {
        ticks.tick_fast_if(!seen.is_empty()).await;
        tasks.retain(|_, task| !task.is_finished());
        node.distributed
            .queues
            .lock()
            .retain(|_, queue| queue.strong_count() > 0);
        let earlier = std::mem::take(&mut seen);
        for suspect in search(&node) {
            let name = (suspect.partition, suspect.owner.id);
            let searches = earlier
                .get(&name)
                .map_or(1, |it: &u32| it.saturating_add(1));
            seen.insert(name, searches);
            let needed = match suspect.phase.evidence() {
                Evidence::Commit => SEARCHES_WITHOUT_LOCKS,
                _ => SEARCHES,
            };
            if searches >= needed {
                tasks.entry(name).or_insert_with(|| {
                    AbortOnDropHandle::new(tokio::spawn(resolve(node.clone(), suspect)))
                });
            }
        }
    }
}

/// Returns whether this node may have intents as the leader of a partition: it has had some, or has not searched in this term.
pub(super) fn may_have_intents(node: &Node, partition: PartitionId) -> bool {
    let ((term, leads), index) = (node.engine.store().voted_term(partition), partition.index());
    leads && term.to_bits() != node.distributed.searched_terms[index].load(Acquire)
        || node.distributed.has_intents.contains(index)
}

/// Returns the intents of this leader.
fn search(node: &Node) -> Vec<Suspect> {
    let (store, shared, mut found) = (node.engine.store(), &node.distributed, Vec::new());
    for partition in store.ids().filter(|id| may_have_intents(node, *id)) {
        let (term, leads) = store.voted_term(partition);
        let Some(mut guard) = store.try_lock(partition) else {
            continue;
        };
        let is_any = guard.is_led() && guard.has_intents();
        shared.has_intents.set(partition.index(), is_any);
        let searched = if leads { term } else { Term::ZERO };
        shared.searched_terms[partition.index()].store(searched.to_bits(), Release);
        if let Some(table) = guard.intents_mut().filter(|_| is_any) {
            found.extend(table.all.values().map(|it| Suspect {
                partition,
                owner: it.owner,
                database: it.database,
                anchor: it.anchor.clone(),
                phase: it.phase.clone(),
            }));
        }
    }
    found
}

async fn resolve(node: Arc<Node>, suspect: Suspect) {
    let mut courier = Courier::new(
        &node,
        &Origin {
            database: suspect.database,
            ..Origin::of_caller(&node, "recovery")
        },
    );
    courier.origin.consistency.write = Some(Quorum::Majority);
    if is_running(&courier, suspect.owner).await == Some(true) || has_ended(&node, &suspect) {
        return;
    }
    let (id, own) = (suspect.owner.id, [suspect.anchor]);
    let is_finished = match suspect.phase {
        Phase::Active { .. } => {
            return change(&node, suspect.partition, |it| it.abort_if_active(id)).await;
        }
        Phase::Prepared { home } | Phase::Applied { home } => {
            finish(&courier, id, &home, &own).await.is_some()
        }
        // Even a decision in this node's memory may not be committed yet.
        Phase::HomePrepared { participants }
        | Phase::HomeApplied { participants }
        | Phase::Decided { participants } => {
            match finish(&courier, id, &own[0], &participants).await {
                Some(commits) => !commits || courier.finish(id, true, &own).await,
                None => false,
            }
        }
    };
    if !is_finished {
        change(&node, suspect.partition, |intents| {
            intents.all.entry(id).and_modify(|it| it.is_in_doubt = true);
            intents.waiters.remove(&id);
        })
        .await;
    }
}

/// Gets the outcome from the home, and ends the intents of some participants. Returns it if they have all finished.
async fn finish(courier: &Courier, id: u64, home: &[u8], participants: &[Vec<u8>]) -> Option<bool> {
    let commits = courier.resolve(id, home).await?;
    (courier.finish(id, commits, participants).await).then_some(commits)
}

/// Returns whether an intent has ended since the search. Resolving it would have its home sync a record in vain.
fn has_ended(node: &Node, suspect: &Suspect) -> bool {
    (node.engine.store().try_lock(suspect.partition)).is_some_and(|mut guard| {
        (guard.intents_mut()).is_some_and(|it| !it.all.contains_key(&suspect.owner.id))
    })
}

/// Changes what is not logged of a partition's intents. That needs no quorum.
async fn change(node: &Node, partition: PartitionId, change: impl Fn(&mut Intents)) {
    let store = node.engine.store();
    while store
        .try_lock(partition)
        .map(|mut it| it.intents_mut().map(&change))
        .is_none()
    {
        Delay::Leader.over(node).await;
    }
}

/// Asks the coordinator of an attempt whether it still works on it; `None` without an answer.
async fn is_running(courier: &Courier, owner: Owner) -> Option<bool> {
    let (node, replication) = (&courier.node, courier.node.replication()?);
    if replication.incarnation() == Some(owner.coordinator) {
        return Some(node.distributed.is_running(owner.id));
    }
    let peer = replication.peer_of(owner.coordinator)?;
    let session = Session::of(courier.origin.clone());
    let request = OwnedRequest::new(&[STAGE.as_bytes(), &encode(&Message::IsRunning(owner.id))]);
    let answer = forward::ask(node, &peer, session, request.request());
    let reply = tokio::time::timeout(time_limit(node, 0), answer).await;
    decode(&reply.ok()??)
}
