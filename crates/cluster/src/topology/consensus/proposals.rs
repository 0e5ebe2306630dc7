//! State shared by all parts of the consensus, and proposals of changes to the leader.

use std::sync::Arc;
use std::time::Duration;

use coterie_base::lock::{Mutex, place};
use coterie_protocol::{Epoch, NodeId};
use futures_util::{Stream, stream};
use openraft::async_runtime::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use openraft::{Instant as _, ServerState};
use tokio::sync::{Notify, mpsc};

use super::handle::Liveness;
use super::machine::{Published, Raft};
use super::patience::Patience;
use super::types::{
    Channel, Fetch, RaftTransport, Report, TopologyAnswer, TopologyRequest, TypeConfig,
};
use crate::topology::moves::mover::Mover;
use crate::topology::moves::participant::Reporter;
use crate::topology::plane::BoxFuture;
use crate::topology::{Change, Refusal};
use crate::transport::endpoint::encode;

/// Time limit for one attempt to have a change agreed.
pub(super) const ATTEMPT: Duration = Duration::from_secs(3);
/// The pause between attempts.
pub(super) const PAUSE: Duration = Duration::from_millis(30);

/// Reason why a change was not made.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ProposeError {
    /// The change is not allowed, and nothing has changed.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// There was no agreement in time. The change may still take effect.
    #[error("timed out waiting for consensus: {0}")]
    Unavailable(String),
}

/// Status of the consensus.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Status {
    /// The leader, as far as this node knows.
    pub leader: Option<NodeId>,
    /// Raft term: number of the latest election that this node knows of.
    pub term: u64,
    /// Nodes that vote.
    pub voters: Vec<NodeId>,
    /// Whether the set of voters is being changed. Then a majority of both the old and the new set is needed.
    pub changing: bool,
    /// Nodes that receive the log without voting.
    pub learners: Vec<NodeId>,
    /// Index of the last entry in this node's log.
    pub last_index: u64,
    /// Index of the last entry that was applied to this node's topology.
    pub applied_index: u64,
    /// Whether changes can be agreed, as far as this node knows.
    pub has_quorum: bool,
}

/// State shared by all parts of the consensus.
pub(super) struct Core {
    pub(super) node: NodeId,
    pub(super) raft: Raft,
    pub(super) published: Arc<Published>,
    pub(super) transport: Arc<dyn RaftTransport>,
    pub(super) live: Liveness,
    pub(super) mover: Mutex<Mover, { place::TURN }>,
    /// Wakes the steward.
    pub(super) wake: Notify,
    /// Passes orders of the leader to this node's participant in moves.
    pub(super) orders: mpsc::Sender<Vec<Fetch>>,
    pub(super) patience: Arc<Patience>,
    pub(super) propose_within: Duration,
    pub(super) election_max: Duration,
}

impl Core {
    pub(super) fn is_leader(&self) -> bool {
        self.raft.server_metrics().borrow_watched().state == ServerState::Leader
    }

    pub(super) fn leader(&self) -> Option<NodeId> {
        self.raft.server_metrics().borrow_watched().current_leader
    }

    /// Yields whenever the leader or its term changes. The library's metrics change with each heartbeat.
    pub(super) fn leader_changes(&self) -> impl Stream<Item = ()> + use<> {
        let leadership = |it: &RaftServerMetrics<TypeConfig>| (it.vote, it.current_leader);
        let metrics = self.raft.server_metrics();
        let known = leadership(&metrics.borrow_watched());
        stream::unfold((metrics, known), move |(mut metrics, known)| async move {
            loop {
                let latest = leadership(&metrics.borrow_and_update());
                if latest != known {
                    return Some(((), (metrics, latest)));
                }
                metrics.changed().await.ok()?;
            }
        })
    }

    pub(super) fn status(&self) -> Status {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let membership = metrics.membership_config.membership();
        let voters: Vec<NodeId> = membership.voter_ids().collect();
        let has_quorum = match metrics.current_leader {
            // A node that can't write to its disk can't agree to changes.
            _ if self.patience.is_stuck() || metrics.running_state.is_err() => false,
            Some(leader) if leader == self.node => {
                let heard = metrics.last_quorum_acked;
                voters == [self.node] || heard.is_some_and(|at| at.elapsed() < self.election_max)
            }
            Some(leader) => (self.live)(leader),
            None => false,
        };
        Status {
            leader: metrics.current_leader,
            term: metrics.current_term,
            voters,
            changing: membership.get_joint_config().len() > 1,
            learners: membership.non_write_voter_ids().collect(),
            last_index: metrics.last_log_index.unwrap_or(0),
            applied_index: metrics.last_applied.map_or(0, |id| id.index),
            has_quorum,
        }
    }

    pub(super) async fn propose(&self, change: Change) -> Result<Epoch, ProposeError> {
        let deadline = tokio::time::Instant::now() + self.propose_within;
        let mut uncertain = false;
        let mut reason = "no leader with a quorum is known".to_owned();
        let mut hint = None;
        let mut turn = 0;
        loop {
            let attempt = ATTEMPT.min(deadline - tokio::time::Instant::now());
            let leader = hint.take().or_else(|| self.whom_to_ask(turn));
            turn += 1;
            let answer = match leader {
                Some(leader) if leader == self.node => self.propose_here(&change, attempt).await,
                Some(leader) => self.propose_to(leader, &change, attempt).await,
                None => TopologyAnswer::NotLeader(None),
            };
            match answer {
                TopologyAnswer::Proposed(response) => {
                    let epoch = self.settled(&change, response.0, uncertain)?;
                    self.wait_for(epoch, deadline).await;
                    return Ok(epoch);
                }
                TopologyAnswer::NotLeader(other) => {
                    // A hint is followed once; afterwards other nodes are asked too.
                    hint = other.filter(|other| Some(*other) != leader);
                }
                TopologyAnswer::Unavailable(what) => {
                    uncertain = true;
                    reason = what;
                }
                TopologyAnswer::Reported(_) | TopologyAnswer::Accepted => {
                    reason = "an unexpected answer".to_owned();
                }
            }
            if tokio::time::Instant::now() + PAUSE >= deadline {
                return Err(ProposeError::Unavailable(reason));
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Returns the node to ask: this node if it leads; otherwise the known leader in every other turn, if it is alive,
    /// and else one live voter after the other.
    pub(super) fn whom_to_ask(&self, turn: usize) -> Option<NodeId> {
        let metrics = self.raft.server_metrics().borrow_watched().clone();
        let known = metrics.current_leader;
        if known == Some(self.node)
            || turn.is_multiple_of(2) && known.is_some_and(|node| (self.live)(node))
        {
            return known;
        }
        let membership = metrics.membership_config.membership();
        let mut others: Vec<NodeId> = membership
            .voter_ids()
            .filter(|&id| id != self.node)
            .collect();
        if others.is_empty() {
            // A node that has just joined knows the members, but not the voters.
            let topology = self.published.current();
            others = topology
                .members
                .keys()
                .copied()
                .filter(|&id| id != self.node)
                .collect();
        }
        others.retain(|&node| (self.live)(node));
        (!others.is_empty()).then(|| others[turn / 2 % others.len()])
    }

    /// Interprets the result of a change when an earlier attempt may have succeeded (`uncertain`): removing an unknown
    /// member is then a success.
    fn settled(
        &self,
        change: &Change,
        result: Result<Epoch, Refusal>,
        uncertain: bool,
    ) -> Result<Epoch, ProposeError> {
        match (change, result) {
            (Change::RemoveMember { .. }, Err(Refusal::UnknownMember(_))) if uncertain => {
                Ok(self.published.current().epoch)
            }
            (_, result) => Ok(result?),
        }
    }

    /// Waits until this node knows of an epoch, or until the deadline.
    pub(super) async fn wait_for(&self, epoch: Epoch, deadline: tokio::time::Instant) {
        let mut watch = self.published.watch();
        let known = watch.wait_for(|topology| topology.epoch >= epoch);
        // The change is agreed in any case; this node will learn of it soon.
        let _late = tokio::time::timeout_at(deadline, known).await;
    }

    /// Proposes a change on this node, which only succeeds on the leader.
    pub(super) async fn propose_here(&self, change: &Change, within: Duration) -> TopologyAnswer {
        use openraft::errors::{ClientWriteError, RaftError};
        let write = self.raft.client_write(change.clone());
        match tokio::time::timeout(within, write).await {
            Ok(Ok(written)) => TopologyAnswer::Proposed(written.data),
            Ok(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to)))) => {
                TopologyAnswer::NotLeader(to.leader_id)
            }
            Ok(Err(error)) => TopologyAnswer::Unavailable(error.to_string()),
            Err(_) => TopologyAnswer::Unavailable("the leader can't reach a quorum".to_owned()),
        }
    }

    async fn propose_to(&self, to: NodeId, change: &Change, within: Duration) -> TopologyAnswer {
        let request = TopologyRequest::Propose(change.clone());
        self.ask(to, &request, within).await
    }

    /// Calls another node and returns its answer.
    pub(super) async fn ask(
        &self,
        to: NodeId,
        request: &TopologyRequest,
        within: Duration,
    ) -> TopologyAnswer {
        let call = self.transport.call(to, Channel::Topology, encode(request));
        match tokio::time::timeout(within, call).await {
            Ok(Ok(answer)) => postcard::from_bytes(&answer).unwrap_or_else(|_| {
                TopologyAnswer::Unavailable(format!("the answer of node {to} is malformed"))
            }),
            Ok(Err(error)) => TopologyAnswer::Unavailable(error.to_string()),
            Err(_) => TopologyAnswer::Unavailable(format!("node {to} does not answer")),
        }
    }
}

/// Sends a node's reports to the leader.
pub(super) struct ToLeader(pub(super) Arc<Core>);

impl Reporter for ToLeader {
    fn report(&self, report: Report) -> BoxFuture<'static, Option<Epoch>> {
        let core = Arc::clone(&self.0);
        Box::pin(async move {
            let leader = core.leader()?;
            if leader == core.node {
                return core.take_report(core.node, report);
            }
            match core
                .ask(leader, &TopologyRequest::Report(report), ATTEMPT)
                .await
            {
                TopologyAnswer::Reported(epoch) => Some(epoch),
                _ => None,
            }
        })
    }
}
