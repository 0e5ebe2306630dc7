//! Bringing replicas to the same state: anti-entropy, copying a partition that moves, and the GC watermark.
//!
//! Two replicas compare a partition top down: its root, its 256 buckets, the digests of the keys in buckets that
//! differ. Then they exchange the states of keys that differ, and both merge. What is equal costs eight bytes.

mod compare;
mod gc_watermark;
mod message;
mod rounds;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coterie_cluster::transport::endpoint::encode;
use coterie_cluster::transport::{CallError, Inbound, Service};
use coterie_protocol::{NodeId, PartitionId, Version};

use crate::Replication;
use crate::peers::{OWN, Peer};
use crate::wire::compression::{compress, expand};
use message::Omitted;
pub use message::{Answer, Request};

pub use rounds::run;

/// How long a replica may take to answer one request.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// Why replicas were not brought to the same state. It is tried again.
#[derive(Debug, thiserror::Error)]
pub enum SyncError {
    /// The peer is not there.
    #[error("node {0} can't be reached")]
    Unreachable(NodeId),
    /// It did not answer in time.
    #[error("no answer: {0}")]
    Call(#[from] CallError),
    /// It took too long.
    #[error("no answer in time")]
    TimedOut,
    /// Its answer can't be read.
    #[error("an answer can't be read")]
    Malformed,
    /// A partition has left and come again on one side.
    #[error("the partition has migrated in the meantime")]
    Moved,
    /// It can't do what it was asked for yet.
    #[error("node {0} is not ready")]
    NotReady(NodeId),
    /// All keys are equal now, except for those.
    #[error("a value on disk can't be read")]
    Unreadable,
}

impl<P, F> From<postcard::DeserializerError<P, F>> for SyncError {
    fn from(_: postcard::DeserializerError<P, F>) -> Self {
        SyncError::Malformed
    }
}

/// What a comparison did.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Summary {
    /// Keys that differed.
    pub keys: u64,
    /// Those of them that both sides knew nothing new of since the version asked about: true differences, rather
    /// than writes under way.
    pub settled: u64,
    /// Bytes of states sent and received.
    pub bytes: u64,
}

impl Summary {
    fn add(&mut self, other: Summary) {
        self.keys += other.keys;
        self.settled += other.settled;
        self.bytes += other.bytes;
    }
}

impl Replication {
    async fn ask_sync(&self, peer: &Peer, request: &Request<'_>) -> Result<Answer, SyncError> {
        Ok(self.ask_for_part(peer, request).await?.0)
    }

    async fn ask_for_part(
        &self,
        peer: &Peer,
        request: &Request<'_>,
    ) -> Result<(Answer, Omitted), SyncError> {
        let link = peer.link().ok_or(SyncError::Unreachable(peer.id))?;
        let body = encode(request);
        let body = compress(&body).await.unwrap_or(body);
        let answer = tokio::time::timeout(ANSWER_TIMEOUT, link.call(Service::Sync, &body));
        let answer = answer.await.map_err(|_| SyncError::TimedOut)??;
        let answer = expand(&answer).await.map_err(|_| SyncError::Malformed)?;
        let (answer, rest) = postcard::take_from_bytes(&answer)?;
        Ok((answer, postcard::from_bytes(rest).unwrap_or_default()))
    }

    /// Brings a partition that moves to this node to the state of the replicas it comes from.
    ///
    /// First each source says that no request that does not know of this node is under way, and that this node has
    /// all that it coordinated until then: from there on every write reaches this node by the log streams. Then one
    /// comparison with each brings what was there before.
    ///
    /// # Errors
    /// Fewer than a majority of the sources could be compared with. What was copied stays, and merges.
    pub async fn synchronize(
        &self,
        partition: PartitionId,
        from: &[NodeId],
    ) -> Result<Summary, SyncError> {
        let routes = self.routes();
        let mark = self.behind_since(partition);
        let mut done = 0;
        let mut summary = Summary::default();
        let mut failure = SyncError::TimedOut;
        for id in from {
            if *id == self.peers.own().id {
                done += 1;
                continue;
            }
            let Some(peer) = self.peers.find(*id) else {
                continue;
            };
            let fence = Request::Fence {
                partition,
                epoch: routes.epoch,
                version: Version::ZERO,
                everyone: false,
            };
            let copied = async {
                let Answer::Fence(true) = self.ask_sync(&peer, &fence).await? else {
                    return Err(SyncError::NotReady(peer.id));
                };
                self.compare(&peer, partition, Version::MAX).await
            };
            match copied.await {
                Ok(part) => {
                    summary.add(part);
                    done += 1;
                }
                Err(error) => failure = error,
            }
        }
        if done <= from.len() / 2 {
            return Err(failure);
        }
        if let Some(mark) = mark {
            self.caught_up(partition, mark);
        }
        Ok(summary)
    }

    /// Answers another node's request.
    pub(super) async fn answer_sync(
        self: &Arc<Self>,
        from: &Arc<Inbound>,
        body: &Bytes,
    ) -> Result<Vec<u8>, SyncError> {
        let body = expand(body).await.map_err(|_| SyncError::Malformed)?;
        let request: Request<'_> = postcard::from_bytes(&body)?;
        let count = self.engine.store().layout().count();
        if request
            .partition()
            .is_some_and(|partition| partition.0 >= count)
        {
            return Err(SyncError::Malformed);
        }
        // A partition that has moved away must not receive data again.
        if request
            .partition()
            .is_some_and(|partition| !self.is_held(partition))
        {
            return Ok(encode(&Answer::NotHere));
        }
        let mut trailer = None;
        let answer = match request {
            Request::Roots { roots } => Answer::Roots(self.differing_roots(&roots)),
            Request::Leaves { partition } => Answer::Leaves(self.leaves_of(partition)),
            Request::Keys { partition, buckets } => self
                .keys_of(partition, &buckets)
                .map_or(Answer::NotHere, |(joined, keys)| Answer::Keys(joined, keys)),
            Request::Exchange {
                partition,
                states,
                wanted,
            } => {
                self.merge(partition, states).await;
                match self.states_of(partition, &wanted).await {
                    Some((joined, states, omitted)) => {
                        trailer = Some(omitted);
                        Answer::States(joined, states)
                    }
                    None => Answer::NotHere,
                }
            }
            Request::Fence {
                partition,
                epoch,
                version,
                everyone,
            } => {
                let whom = if everyone { None } else { Some(from.node()) };
                Answer::Fence(self.fence(partition, epoch, version, whom).await)
            }
            Request::Abandon { .. } => Answer::Abandoned(false),
            Request::GcWatermark {
                partition,
                version,
                epoch,
            } => {
                self.set_watermark(partition, version, |joined| joined <= epoch);
                Answer::Done
            }
        };
        let answer = match trailer {
            Some(omitted) => encode(&(answer, omitted)),
            None => encode(&answer),
        };
        Ok(compress(&answer).await.unwrap_or(answer))
    }

    /// Whether this node has, or will have, a partition.
    fn is_held(&self, partition: PartitionId) -> bool {
        self.routes().route(partition).all_holders() & OWN != 0
    }

    /// Peers that hold a partition.
    fn holders(&self, partition: PartitionId) -> Vec<Arc<Peer>> {
        let set = self.routes().route(partition).all_holders();
        let peers = self.peers.all();
        peers
            .iter()
            .filter(|peer| peer.bit() & set & !OWN != 0)
            .cloned()
            .collect()
    }
}
