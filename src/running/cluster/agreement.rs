//! A member's part in the agreement on users, libraries and settings: it begins, amends and follows it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coterie_base::offload::offload;
use coterie_cluster::topology::{Amendment, Change, Common, Entries, ProposeError, Refusal};
use coterie_cluster::transport::endpoint::{Endpoint, Endpoints, released};
use coterie_commands::agreement;
use coterie_executor::cluster::ProposalError;
use coterie_executor::metadata::lease::LEASE_NS;
use coterie_executor::node::Node;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::ClusterNode;
use super::metadata_lease::Remaining;
use super::upkeep::Upkeep;

/// Waits until a node has a revision in force.
const REVISION: Endpoint<u64, Remaining> = Endpoint {
    encode_request: |revision| revision.to_le_bytes().to_vec(),
    decode_request: |bytes| bytes.try_into().ok().map(u64::from_le_bytes),
    ..Endpoint::at(released::REVISION)
};

/// Longest time that a node is given to put an agreed revision in force.
const IN_FORCE_WITHIN: Duration = Duration::from_secs(10);
/// Pause between attempts to share what was changed on this node alone.
const PAUSE: Duration = Duration::from_millis(100);

/// Puts a revision in force, on a thread that may block.
pub(super) async fn put_in_force(node: &Arc<Node>, common: Arc<Common>) {
    if common.revision > node.agreed.in_force().revision {
        let node = node.clone();
        offload(move || agreement::put_in_force(&node, common)).await;
    }
}

/// Puts each new revision in force. This is a task of its own, so that no work on partitions delays a lost right.
pub(super) async fn follow(upkeep: Upkeep) {
    let (cluster, leases) = (&upkeep.cluster, &upkeep.cluster.metadata_leases);
    let (mut logged, mut fetched) = (upkeep.topology.watch(), leases.fetched.subscribe());
    loop {
        put_in_force(&cluster.node(), cluster.latest_common()).await;
        leases.changed.notify_one();
        // Policies change without a new revision.
        cluster.node().note_metadata();
        let changed = tokio::select! {
            changed = logged.changed() => changed,
            changed = fetched.changed() => changed,
        };
        if changed.is_err() {
            return;
        }
    }
}

/// Begins the agreement, and adds what commands had changed on this node alone.
pub(super) async fn begin(upkeep: Upkeep) {
    let cluster = upkeep.cluster;
    if !cluster.is_cluster_of_one() {
        upkeep.replication.joined().await;
    }
    loop {
        sleep(PAUSE).await;
        let was_begun = cluster.node().agreed.is_begun();
        if cluster.share().await && was_begun {
            return;
        }
    }
}

pub(super) fn register(endpoints: &Endpoints, cluster: &Arc<ClusterNode>) {
    endpoints.serve(&REVISION, cluster, |cluster, _, revision| async move {
        // The caller gives up after the same time.
        let _late = timeout(IN_FORCE_WITHIN, cluster.node().agreed.reached(revision)).await;
        Some(cluster.granted_leases())
    });
}

impl ClusterNode {
    /// Returns whether this node was told to be a cluster by itself, and so stores its users and settings like any member.
    pub(super) fn is_cluster_of_one(&self) -> bool {
        self.node().config.load().cluster_size == 1
    }

    /// Proposes what commands have changed on this node alone. The first amendment is made even if it is empty, since it
    /// ends such changes. Returns whether nothing is left to propose.
    pub(super) async fn share(&self) -> bool {
        let common = self.node().agreed.in_force();
        if !common.is_begun() && self.catch_up().await.is_err() {
            return false;
        }
        let node = self.node();
        // The first amendment overrides the node's files, so they must not change once it is drafted.
        let _turn = match common.is_begun() {
            true => None,
            false => Some(node.agreed.turn.acquire().await),
        };
        node.agreed.end_lone_changes().await;
        let unshared = agreement::unshared(&node, &common);
        let (amendment, is_all) = as_many_as_fit(&common, unshared);
        if common.is_begun() && amendment.entries.is_empty() {
            if !is_all {
                let limit = Refusal::TooLarge;
                tracing::warn!(
                    "some of this node's users, libraries or settings could not be shared with the cluster: {limit}"
                );
            }
            return true;
        }
        let is_current = !common.is_begun() || self.catch_up().await.is_ok();
        is_current && self.amend(amendment).await == Ok(true) && is_all
    }

    pub(super) async fn catch_up(&self) -> Result<(), ProposalError> {
        let nothing_done = |why| ProposalError::Unavailable(format!("{why}. Nothing was done."));
        let latest = self.topology.latest().await;
        let latest =
            latest.ok_or_else(|| nothing_done("No majority of the voting nodes can be reached"))?;
        let node = self.node();
        let reached = node.agreed.reached(latest.common.revision);
        let reached = timeout(IN_FORCE_WITHIN, reached).await;
        reached.map_err(|_| nothing_done("This node is behind the others"))
    }

    pub(super) async fn amend(&self, amendment: Amendment) -> Result<bool, ProposalError> {
        let common = self.topology.current().common.clone();
        if common.revision != amendment.base {
            return Ok(false);
        }
        let refused = |refusal: Refusal| ProposalError::Refused(refusal.to_string());
        common.check_room(&amendment).map_err(refused)?;
        let mut revision = amendment.base;
        if !amendment.entries.is_empty() || !common.is_begun() {
            revision += 1;
            match self.topology.propose(Change::Amend(amendment)).await {
                Ok(_) => {}
                Err(ProposeError::Refused(Refusal::Outdated)) => return Ok(false),
                Err(ProposeError::Refused(refusal)) => return Err(refused(refusal)),
                Err(ProposeError::Unavailable(reason)) => {
                    let text = format!("{reason}. The change may still take effect.");
                    return Err(ProposalError::Unknown(text));
                }
            }
        }
        // The change is agreed, so a node that is late gets it all the same. Its lease has run out by then.
        let _late = timeout(IN_FORCE_WITHIN, self.reached_everywhere(revision)).await;
        Ok(true)
    }

    /// Waits until each member has a revision in force, or has lost its lease on the earlier ones.
    async fn reached_everywhere(&self, revision: u64) {
        let mut calls = JoinSet::new();
        for link in self.transport.links() {
            // The call fails at once without a connection, and when that to a silent node is given up.
            calls.spawn(async move {
                let granted = REVISION.call(&link, &revision).await.ok()?;
                Some((link.peer(), (Instant::now(), granted)))
            });
        }
        self.node().agreed.reached(revision).await;
        let granted = self.granted_leases();
        let mut reached = BTreeMap::from([(self.own, (Instant::now(), granted))]);
        while let Some(answer) = calls.join_next().await {
            reached.extend(answer.ok().flatten());
        }
        // Only a majority is sure to include a grantor of every lease.
        if !self.of_majority(|id| reached.contains_key(&id)) {
            return sleep(Duration::from_nanos(LEASE_NS)).await;
        }
        for (reported, granted) in reached.values() {
            for (id, left) in granted {
                if !reached.contains_key(id) {
                    sleep_until(*reported + *left).await;
                }
            }
        }
    }
}

/// Returns an amendment with those of the entries that the limits allow, and whether these are all.
fn as_many_as_fit(common: &Common, entries: Entries) -> (Amendment, bool) {
    let mut amendment = Amendment {
        id: rand::random(),
        base: common.revision,
        entries,
    };
    let mut is_all = true;
    while common.check_room(&amendment).is_err() {
        let largest = amendment
            .entries
            .iter()
            .max_by_key(|(_, value)| value.len());
        let Some(key) = largest.map(|(key, _)| key.clone()) else {
            break;
        };
        amendment.entries.remove(&key);
        is_all = false;
    }
    (amendment, is_all)
}
