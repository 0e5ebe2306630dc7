//! Asks a cluster to admit this node, until it agrees, refuses or the time is up.

use std::time::Duration;

use coterie_base::cluster_version::ClusterVersion;
use coterie_cluster::topology::{self, JOIN_VERSION, JoinError, JoinRequest, Joined};
use coterie_cluster::transport::{CallError, Service};
use coterie_protocol::NodeId;
use coterie_protocol::internal::Reason;
use tokio::time::Instant;

use super::{Begin, ClusterError};
use crate::running::cluster::seed::Seed;

/// How long a node tries to join before it gives up.
const JOIN_WITHIN: Duration = Duration::from_secs(30);
/// Timeout of one attempt. A member without a quorum says so after 10 seconds.
const JOIN_ATTEMPT: Duration = Duration::from_secs(12);
/// Pause between attempts.
const JOIN_PAUSE: Duration = Duration::from_millis(200);

impl Begin {
    /// Asks the nodes in `join`, one after the other, to admit this node.
    pub(super) async fn join(&self) -> Result<Joined, ClusterError> {
        let give_up = Instant::now() + JOIN_WITHIN;
        let mut all_told = vec![String::new(); self.config.join.len()];
        loop {
            for (name, told) in self.config.join.iter().zip(&mut all_told) {
                let error = match self.join_through(name).await {
                    Ok(joined) => return Ok(joined),
                    Err(error) if error.is_final() || Instant::now() >= give_up => {
                        return Err(error);
                    }
                    Err(error) => error.to_string(),
                };
                self.report_wait(&error);
                // Logged once, not for each attempt.
                if *told != error {
                    tracing::warn!("not joined yet: {error}");
                    *told = error;
                }
            }
            tokio::time::sleep(JOIN_PAUSE).await;
        }
    }

    /// Tells health checks why no cluster has admitted this node yet.
    pub(super) fn report_wait(&self, reason: &str) {
        let sentence = format!("The node is waiting for the cluster: {reason}.");
        self.report.send_replace(sentence);
    }

    /// Makes one attempt at each address of a name, other than this node's own.
    async fn join_through(&self, name: &str) -> Result<Joined, ClusterError> {
        let mut failure = ClusterError::Itself(name.to_owned());
        let seeds = Seed::find(name, &self.dispatch.node).await?;
        let is_own = |it: &&Seed| it.internal == self.description.internal;
        for seed in seeds.iter().filter(|it| !is_own(it)) {
            match self.ask_to_join(seed).await {
                Err(ClusterError::Unreachable {
                    error: CallError::Refused(refusal),
                    ..
                }) if refusal.reason == Reason::Duplicate => {}
                Err(error) if !error.is_final() => failure = error,
                ended => return ended,
            }
        }
        Err(failure)
    }

    /// Makes one attempt to join through one node.
    pub(super) async fn ask_to_join(&self, seed: &Seed) -> Result<Joined, ClusterError> {
        let node = &self.dispatch.node;
        let request = JoinRequest {
            version: JOIN_VERSION,
            node: self.own,
            description: self.description.clone(),
            partitions: node.engine.store().layout().count(),
        };
        let body = request.encode();
        let deadline = std::time::Instant::now() + JOIN_ATTEMPT;
        let transport = &self.transport;
        let called = transport.call_address(seed.internal, Service::Join, &body, deadline);
        let address = seed.to_string();
        match called.await {
            Ok(answer) => {
                let joined = topology::decode_answer(&answer)?;
                if joined.topology.version().is_none() {
                    return Err(unfinalized(self.own).into());
                }
                tracing::info!(cluster = %joined.topology.cluster, seed = address, "joined the cluster");
                Ok(joined)
            }
            Err(error) if !seed.answers || matches!(error, CallError::Refused(_)) => {
                Err(ClusterError::Unreachable { address, error })
            }
            Err(error) => Err(match seed.stranger(node).await {
                Some(server) => ClusterError::Stranger { address, server },
                None => ClusterError::Silent {
                    address,
                    internal: seed.internal,
                    error,
                },
            }),
        }
    }
}

/// Returns the refusal to join a cluster that still writes older formats than this build can. Only its admission shows that.
fn unfinalized(own: NodeId) -> JoinError {
    let last = ClusterVersion::OLDEST_WRITTEN;
    JoinError::Refused(format!(
        "it has not finalized its upgrade to {last}. It now lists node {own}: start that with {last} or remove it, and run \
         'coterie-ctl upgrade finalize' first"
    ))
}

impl ClusterError {
    /// Returns whether another attempt to join would fail the same way.
    pub(super) fn is_final(&self) -> bool {
        match self {
            ClusterError::Unreachable { error, .. } => matches!(error, CallError::Refused(_)),
            ClusterError::Join(JoinError::Unavailable(_) | JoinError::Unreadable)
            | ClusterError::Silent { .. } => false,
            // Containers have a name only while they run.
            ClusterError::Address(_) | ClusterError::Itself(_) => false,
            _ => true,
        }
    }
}
