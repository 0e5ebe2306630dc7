//! Asks a cluster to admit this node, until it agrees, refuses or the time is up.

use std::time::Duration;

use tokio::time::Instant;

use super::{Begin, ClusterError};
use crate::running::cluster::seed::Seed;
use crate::topology::{self, JOIN_VERSION, JoinError, JoinRequest, Joined};
use crate::transport::{CallError, Service};

/// How long a node tries to join before it gives up.
const JOIN_WITHIN: Duration = Duration::from_secs(30);
/// Timeout of one attempt.
const JOIN_ATTEMPT: Duration = Duration::from_secs(10);
/// Pause between attempts.
const JOIN_PAUSE: Duration = Duration::from_millis(200);

impl Begin {
    /// Asks the nodes in `join`, one after the other, to admit this node.
    pub(super) async fn join(&self) -> Result<Joined, ClusterError> {
        let request = JoinRequest {
            version: JOIN_VERSION,
            node: self.own,
            description: self.description.clone(),
            partitions: self.dispatch.node.engine.store().layout().count(),
        };
        let body = request.encode();
        let give_up = Instant::now() + JOIN_WITHIN;
        let mut all_told = vec![String::new(); self.config.join.len()];
        loop {
            for (name, told) in self.config.join.iter().zip(&mut all_told) {
                let error = match self.ask_to_join(name, &body).await {
                    Ok(joined) => {
                        tracing::info!(cluster = %joined.topology.cluster, seed = name, "joined the cluster");
                        return Ok(joined);
                    }
                    // Containers have a name only while they run.
                    Err(error @ ClusterError::Address(_))
                        if self.config.join.len() > 1 && Instant::now() < give_up =>
                    {
                        error.to_string()
                    }
                    Err(error) if error.is_final() || Instant::now() >= give_up => {
                        return Err(error);
                    }
                    Err(error) => error.to_string(),
                };
                // Logged once, not for each attempt.
                if *told != error {
                    tracing::warn!("not joined yet: {error}");
                    *told = error;
                }
            }
            tokio::time::sleep(JOIN_PAUSE).await;
        }
    }

    /// Makes one attempt to join through one node.
    async fn ask_to_join(&self, name: &str, body: &[u8]) -> Result<Joined, ClusterError> {
        let node = &self.dispatch.node;
        let seed = Seed::find(name, node).await?;
        let deadline = std::time::Instant::now() + JOIN_ATTEMPT;
        let transport = &self.transport;
        let called = transport.call_address(seed.internal, Service::Join, body, deadline);
        let address = name.to_owned();
        match called.await {
            Ok(answer) => Ok(topology::decode_answer(&answer)?),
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

impl ClusterError {
    /// Returns whether another attempt to join would fail the same way.
    fn is_final(&self) -> bool {
        match self {
            ClusterError::Unreachable { error, .. } => matches!(error, CallError::Refused(_)),
            ClusterError::Join(JoinError::Unavailable(_) | JoinError::Unreadable)
            | ClusterError::Silent { .. } => false,
            _ => true,
        }
    }
}
