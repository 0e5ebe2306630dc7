//! Connects the consensus library with other nodes: sends its calls, and answers theirs.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use coterie_protocol::NodeId;
use openraft::error::{
    Fatal, NetworkError, PayloadTooLarge, RPCError, RaftError, ReplicationClosed, StreamingError,
    Unreachable,
};
use openraft::network::{Backoff, RPCOption, RaftNetwork, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft::{EmptyNode, OptionalSend};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::task::JoinHandle;

use super::types::{
    Channel, LogId, Raft, RaftRequest, RaftTransport, Snapshot, TransportError, TypeConfig, Vote,
};
use crate::transport::endpoint::encode;

/// Pause before a node that was not reached is called again.
const PAUSE: Duration = Duration::from_millis(200);

/// Size above which entries are sent in several calls, since the library gives each only the time of a heartbeat.
const BATCH_BYTES: usize = 128 << 10;

type CallError = RPCError<NodeId, EmptyNode, RaftError<NodeId>>;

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
            large: None,
        }
    }
}

/// Sends the calls of the consensus library to one other node.
pub(super) struct RaftPeer {
    target: NodeId,
    transport: Arc<dyn RaftTransport>,
    large: Option<LargeCall>,
}

/// The call with an entry that is larger than a batch, until its answer is taken.
struct LargeCall {
    /// The vote and the entry that were sent.
    sent: (Vote, LogId),
    answer: JoinHandle<Result<Vec<u8>, TransportError>>,
}

/// Error that the other node returned.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Failed(String);

impl RaftPeer {
    async fn call<T: DeserializeOwned>(
        &self,
        request: &RaftRequest,
        time: Duration,
    ) -> Result<T, RPCError<NodeId, EmptyNode, RaftError<NodeId>>> {
        let call = self
            .transport
            .call(self.target, Channel::Raft, encode(request));
        let answer = match tokio::time::timeout(time, call).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(error)) => return Err(Unreachable::new(&error).into()),
            Err(_) => {
                let error = TransportError {
                    to: self.target,
                    reason: "no answer in time".to_owned(),
                };
                return Err(Unreachable::new(&error).into());
            }
        };
        decode(&answer)
    }

    /// Sends one large entry. The call outlives the library's timeout, and the next attempt waits for the same call:
    /// one that began anew each time would never end on a slow link.
    async fn append_large(
        &mut self,
        sent: (Vote, LogId),
        rpc: AppendEntriesRequest<TypeConfig>,
    ) -> Result<AppendEntriesResponse<NodeId>, CallError> {
        self.large.take_if(|call| call.sent != sent);
        let call = self.large.get_or_insert_with(|| {
            let (transport, to) = (Arc::clone(&self.transport), self.target);
            let body = encode(&RaftRequest::Append(rpc));
            let answer = tokio::spawn(async move { transport.call(to, Channel::Raft, body).await });
            LargeCall { sent, answer }
        });
        let answer = (&mut call.answer).await;
        self.large = None;
        match answer {
            Ok(Ok(answer)) => decode(&answer),
            Ok(Err(error)) => Err(Unreachable::new(&error).into()),
            Err(error) => Err(Unreachable::new(&error).into()),
        }
    }
}

#[expect(clippy::result_large_err, reason = "the library defines the error")]
fn decode<T: DeserializeOwned>(answer: &[u8]) -> Result<T, CallError> {
    match postcard::from_bytes::<Result<T, String>>(answer) {
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(reason)) => Err(Unreachable::new(&Failed(reason)).into()),
        Err(error) => Err(NetworkError::new(&error).into()),
    }
}

impl RaftNetwork<TypeConfig> for RaftPeer {
    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<NodeId>, CallError> {
        let sizes = rpc.entries.iter().scan(0, |sum, entry| {
            *sum += encode(entry).len();
            Some(*sum)
        });
        let fitting = sizes.take_while(|sum| *sum <= BATCH_BYTES).count();
        match &rpc.entries[..] {
            all if all.len() == fitting => {
                (self.call(&RaftRequest::Append(rpc), option.hard_ttl())).await
            }
            [large] => self.append_large((rpc.vote, large.log_id), rpc).await,
            _ => Err(PayloadTooLarge::new_entries_hint(fitting.max(1) as u64).into()),
        }
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<NodeId>,
        option: RPCOption,
    ) -> Result<VoteResponse<NodeId>, CallError> {
        self.call(&RaftRequest::Vote(rpc), option.hard_ttl()).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<NodeId>, StreamingError<TypeConfig, Fatal<NodeId>>> {
        let request = RaftRequest::Snapshot {
            vote,
            meta: snapshot.meta,
            topology: *snapshot.snapshot,
        };
        tokio::select! {
            answer = self.call(&request, option.hard_ttl()) => answer.map_err(|error| match error {
                RPCError::Network(error) => StreamingError::Network(error),
                error => StreamingError::Unreachable(Unreachable::new(&error)),
            }),
            closed = cancel => Err(closed.into()),
        }
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(std::iter::repeat(PAUSE))
    }
}

/// Answers a call of another node's [`RaftPeer`].
pub(super) async fn answer(raft: &Raft, request: &[u8]) -> Vec<u8> {
    match postcard::from_bytes(request) {
        Ok(RaftRequest::Append(request)) => reply(raft.append_entries(request).await),
        Ok(RaftRequest::Vote(request)) => reply(raft.vote(request).await),
        Ok(RaftRequest::Snapshot {
            vote,
            meta,
            topology,
        }) => {
            let snapshot = Snapshot {
                meta,
                snapshot: Box::new(topology),
            };
            reply(raft.install_full_snapshot(vote, snapshot).await)
        }
        Err(error) => reply::<(), _>(Err(error)),
    }
}

pub(super) fn reply<T: Serialize, E: ToString>(result: Result<T, E>) -> Vec<u8> {
    encode(&result.map_err(|error| error.to_string()))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    use openraft::{CommittedLeaderId, EntryPayload};
    use tokio::sync::Notify;

    use super::super::types::RaftEntry;
    use super::*;
    use crate::topology::{Amendment, BoxFuture, Change, Entries, Topic};

    /// Answers only when it is told to.
    #[derive(Default)]
    struct Slow {
        calls: AtomicUsize,
        arrived: Notify,
    }

    impl RaftTransport for Slow {
        fn call(
            &self,
            _: NodeId,
            _: Channel,
            _: Vec<u8>,
        ) -> BoxFuture<'_, Result<Vec<u8>, TransportError>> {
            self.calls.fetch_add(1, Relaxed);
            Box::pin(async {
                self.arrived.notified().await;
                Ok(reply::<_, String>(Ok(
                    AppendEntriesResponse::<NodeId>::Success,
                )))
            })
        }
    }

    fn large_entries(count: u64) -> AppendEntriesRequest<TypeConfig> {
        let entries = Entries::from([((Topic::Library, Vec::new()), vec![0; BATCH_BYTES])]);
        let (id, base) = (1, 0);
        let change = Change::Amend(Amendment { id, base, entries });
        let entry = |index| RaftEntry {
            log_id: LogId::new(CommittedLeaderId::new(1, NodeId::default()), index),
            payload: EntryPayload::Normal(change.clone()),
        };
        AppendEntriesRequest {
            vote: Vote::new_committed(1, NodeId::default()),
            prev_log_id: None,
            entries: (0..count).map(entry).collect(),
            leader_commit: None,
        }
    }

    #[tokio::test]
    async fn a_large_entry_is_sent_alone_and_once_however_long_it_takes() {
        let slow = Arc::new(Slow::default());
        let transport = slow.clone();
        let mut peer = Network { transport }
            .new_client(NodeId::default(), &EmptyNode {})
            .await;
        let time = Duration::from_millis(1);
        let both = peer
            .append_entries(large_entries(2), RPCOption::new(time))
            .await;
        assert!(matches!(both, Err(RPCError::PayloadTooLarge(_))));
        for _ in 0..3 {
            let attempt = peer.append_entries(large_entries(1), RPCOption::new(time));
            assert!(tokio::time::timeout(time, attempt).await.is_err());
        }
        slow.arrived.notify_one();
        let last = peer
            .append_entries(large_entries(1), RPCOption::new(time))
            .await;
        assert!(last.unwrap().is_success());
        assert_eq!(slow.calls.load(Relaxed), 1);
    }
}
