//! Connects the consensus library with other nodes: sends its calls, and answers theirs.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use coterie_protocol::NodeId;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft::{EmptyNode, OptionalSend};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::machine::Raft;
use super::types::{AppendAnswer, Channel, RaftRequest, RaftTransport, Snapshot, TypeConfig, Vote};
use crate::topology::Topology;
use crate::transport::endpoint::encode;

/// Pause before a node that was not reached is called again.
const PAUSE: Duration = Duration::from_millis(200);

/// Size above which entries are sent in several calls, since each has only the time of a heartbeat.
pub(super) const BATCH_BYTES: usize = 128 << 10;

type CallError = RPCError<TypeConfig>;

/// Creates a [`RaftPeer`] for each node.
pub(super) struct Network {
    pub(super) transport: Arc<dyn RaftTransport>,
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = RaftPeer;

    async fn new_client(&mut self, target: NodeId, _: &EmptyNode) -> RaftPeer {
        RaftPeer {
            target,
            transport: Arc::clone(&self.transport),
        }
    }
}

/// Sends the calls of the consensus library to one other node.
pub(super) struct RaftPeer {
    target: NodeId,
    transport: Arc<dyn RaftTransport>,
}

impl RaftPeer {
    async fn call<T: DeserializeOwned>(
        &self,
        request: Vec<u8>,
        time: Duration,
    ) -> Result<T, CallError> {
        let call = self.transport.call(self.target, Channel::Raft, request);
        let answer = (tokio::time::timeout(time, call).await)
            .map_err(|_| Unreachable::from_string("no answer in time"))?
            .map_err(|error| Unreachable::new(&error))?;
        match postcard::from_bytes::<Result<T, String>>(&answer) {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(reason)) => Err(Unreachable::from_string(reason).into()),
            Err(error) => Err(NetworkError::new(&error).into()),
        }
    }
}

impl RaftNetworkV2<TypeConfig> for RaftPeer {
    type SnapshotData = Topology;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, CallError> {
        let previous = rpc.prev_log_id;
        let last = rpc.entries.last().map(|entry| entry.log_id).or(previous);
        let request = encode(&RaftRequest::Append(rpc));
        // A large entry takes as long as the link needs: attempts with a time limit would never end on a slow one.
        let time = match request.len() > BATCH_BYTES {
            true => Duration::MAX,
            false => option.hard_ttl(),
        };
        Ok(match self.call(request, time).await? {
            AppendAnswer::Success => Ok(last),
            AppendAnswer::PartialSuccess(accepted) => Ok(accepted.max(previous).min(last)),
            AppendAnswer::Conflict => {
                let log_id = previous.ok_or_else(|| {
                    NetworkError::from_string("a conflict before the first entry")
                })?;
                Err(AppendError::Conflict { log_id, hint: None })
            }
            AppendAnswer::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, CallError> {
        let request = RaftRequest::Vote {
            vote: rpc.vote,
            last_log_id: rpc.last_log_id,
        };
        self.call(encode(&request), option.hard_ttl()).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let request = RaftRequest::Snapshot {
            vote,
            meta: snapshot.meta,
            topology: snapshot.snapshot,
        };
        tokio::select! {
            answer = self.call(encode(&request), option.hard_ttl()) => Ok(answer?),
            closed = cancel => Err(closed.into()),
        }
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(PAUSE)))
    }
}

/// Answers a call of another node's [`RaftPeer`].
pub(super) async fn answer(raft: &Raft, request: &[u8]) -> Vec<u8> {
    match postcard::from_bytes(request) {
        Ok(RaftRequest::Append(request)) => {
            let appended = raft.append_entries(request).await;
            reply(appended.map(|appended| match appended {
                Ok(_) => AppendAnswer::Success,
                Err(AppendError::Conflict { .. }) => AppendAnswer::Conflict,
                Err(AppendError::HigherVote(vote)) => AppendAnswer::HigherVote(vote),
            }))
        }
        Ok(RaftRequest::Vote { vote, last_log_id }) => {
            reply(raft.vote(VoteRequest::new(vote, last_log_id)).await)
        }
        Ok(RaftRequest::Snapshot {
            vote,
            meta,
            topology,
        }) => {
            let snapshot = Snapshot {
                meta,
                snapshot: topology,
            };
            reply(raft.install_full_snapshot(vote, snapshot).await)
        }
        Err(_) => reply::<(), _>(Err("the request is malformed")),
    }
}

pub(super) fn reply<T: Serialize, E: ToString>(result: Result<T, E>) -> Vec<u8> {
    encode(&result.map_err(|error| error.to_string()))
}

#[cfg(test)]
mod tests {
    use openraft::EntryPayload;
    use openraft::vote::RaftLeaderId;

    use super::super::types::{LeaderId, LogId, RaftEntry, TransportError};
    use super::*;
    use crate::topology::{Amendment, BoxFuture, Change, Entries, Topic};

    /// Answers after an hour.
    struct Slow;

    impl RaftTransport for Slow {
        fn call(
            &self,
            _: NodeId,
            _: Channel,
            _: Vec<u8>,
        ) -> BoxFuture<'_, Result<Vec<u8>, TransportError>> {
            Box::pin(async {
                tokio::time::sleep(Duration::from_hours(1)).await;
                Ok(reply::<_, String>(Ok(AppendAnswer::Success)))
            })
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_large_entry_may_take_longer_than_a_heartbeat() {
        let node = NodeId::default();
        let log_id = LogId::new(LeaderId::new(1, node), 0);
        let transport = Arc::new(Slow);
        let mut peer = Network { transport }.new_client(node, &EmptyNode {}).await;
        for (bytes, expected) in [
            (BATCH_BYTES / 2, None),
            (BATCH_BYTES, Some(Ok(Some(log_id)))),
        ] {
            let entries = Entries::from([((Topic::Library, Vec::new()), vec![0; bytes])]);
            let payload = EntryPayload::Normal(Change::Amend(Amendment {
                id: 1,
                base: 0,
                entries,
            }));
            let request = AppendEntriesRequest {
                vote: Vote::new_committed(1, node),
                prev_log_id: None,
                entries: vec![RaftEntry { log_id, payload }],
                leader_commit: None,
            };
            let option = RPCOption::new(Duration::from_millis(250));
            assert_eq!(peer.append_entries(request, option).await.ok(), expected);
        }
    }
}
