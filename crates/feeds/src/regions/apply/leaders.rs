//! Sends messages to the leaders of partitions, and waits for their commits.

use std::sync::Arc;

use coterie_base::databases::Databases;
use coterie_cluster::transport::endpoint::encode;
use coterie_executor::node::Node;
use coterie_executor::reply::decode;
use coterie_executor::session::{Origin, Session};
use coterie_executor::{Pipeline, execute};
use coterie_protocol::quorum::Quorum;
use coterie_protocol::{DatabaseId, OwnedRequest, PartitionId, Partitions};
use serde::de::DeserializeOwned;

use super::ApplyError;
use super::message::{APPLY, MERGE, Message, Part, READ, Round, SUPERSEDED, View};

/// The partition that numbers the claims and stores staged batches.
pub(super) const FIRST: PartitionId = PartitionId(0);

/// Returns a session for the internal commands of a link.
pub fn session(node: &Node) -> Session {
    let mut origin = Origin::of_caller(node, "region").internal();
    origin.consistency.read = Some(Quorum::Majority);
    origin.consistency.write = Some(Quorum::Majority);
    Session::of(origin)
}

/// Returns a key of each partition. They only route messages, so clients may use them too.
fn routing_keys(layout: Partitions) -> Vec<Vec<u8>> {
    let mut keys = vec![Vec::new(); layout.count().into()];
    let (mut missing, mut number) = (keys.len(), 0_u32);
    while missing > 0 {
        let key = number.to_be_bytes();
        let place = &mut keys[layout.partition_of_key(&key).index()];
        if place.is_empty() {
            (*place, missing) = (key.to_vec(), missing - 1);
        }
        number += 1;
    }
    keys
}

/// Returns the databases that are eventually consistent here.
pub(super) fn eventual(node: &Node) -> Databases {
    let Some(cluster) = node.replication().filter(|it| it.is_clustered()) else {
        return Databases::default();
    };
    let (routes, all) = (
        cluster.routes(),
        Databases::first(node.engine.store().databases()),
    );
    all.iter()
        .filter(|id| routes.policy(*id).merges())
        .collect()
}

pub(super) struct Leaders {
    pub node: Arc<Node>,
    pub origin: Origin,
    /// By partition.
    pub keys: Vec<Vec<u8>>,
}

impl Leaders {
    pub fn new(node: &Arc<Node>) -> Self {
        Leaders {
            node: node.clone(),
            origin: session(node).origin.clone(),
            keys: routing_keys(node.engine.store().layout()),
        }
    }

    pub fn partitions(&self) -> impl Iterator<Item = PartitionId> + use<> {
        (0..self.keys.len() as u16).map(PartitionId)
    }

    /// Returns whether one record can change all partitions.
    pub fn is_one(&self) -> bool {
        let cluster = self.node.replication().filter(|it| it.is_clustered());
        cluster.is_none_or(|it| {
            it.routes().is_one_keyspace(DatabaseId::DEFAULT)
                && it.linearizable.leaders.term(FIRST).is_grouped()
        })
    }

    pub fn request(&self, message: &Message<'_>, partitions: &[PartitionId]) -> OwnedRequest {
        let command = match message {
            Message::Read => READ,
            Message::Merge(..) => MERGE,
            _ => APPLY,
        };
        let message = encode(message);
        let mut words = vec![command.as_bytes(), message.as_slice()];
        words.extend(partitions.iter().map(|id| self.keys[id.index()].as_slice()));
        OwnedRequest::new(&words)
    }

    /// Returns the same request for each partition.
    pub(crate) fn to_all(&self, message: &Message<'_>) -> Vec<OwnedRequest> {
        self.partitions()
            .map(|id| self.request(message, &[id]))
            .collect()
    }

    /// Executes requests for different partitions all at once.
    pub async fn send<T: DeserializeOwned>(
        &self,
        requests: Vec<OwnedRequest>,
    ) -> Result<Vec<T>, ApplyError> {
        let replies = self.send_in(DatabaseId::DEFAULT, requests).await?;
        replies
            .iter()
            .map(|reply| decode(reply).ok_or(ApplyError::Malformed))
            .collect()
    }

    pub(crate) async fn send_in(
        &self,
        database: DatabaseId,
        requests: Vec<OwnedRequest>,
    ) -> Result<Vec<Vec<u8>>, ApplyError> {
        let mut session = Session::of(Origin {
            database,
            ..self.origin.clone()
        });
        let replies = Box::pin(execute(&self.node, &mut session, Pipeline::new(requests))).await;
        let results = replies.iter().map(|reply| match reply.error() {
            None => Ok(reply.bytes.to_vec()),
            Some(line) if line == SUPERSEDED.as_bytes() => Err(ApplyError::Superseded),
            Some(line) => Err(ApplyError::Failed(
                String::from_utf8_lossy(line).into_owned(),
            )),
        });
        results.collect()
    }

    pub async fn read(&self) -> Result<Vec<View>, ApplyError> {
        self.send(self.to_all(&Message::Read)).await
    }

    /// Applies parts, either in one record or each in its own.
    pub async fn apply(
        &self,
        round: Round,
        parts: Vec<Part<'_>>,
        is_one: bool,
    ) -> Result<(), ApplyError> {
        let mut requests = Vec::new();
        if is_one {
            let partitions = Vec::from_iter(parts.iter().map(|it| it.partition));
            requests.push(self.request(&Message::Apply(round, parts), &partitions));
        } else {
            for part in parts {
                let partitions = [part.partition];
                requests.push(self.request(&Message::Apply(round, vec![part]), &partitions));
            }
        }
        match self.send::<bool>(requests).await?.contains(&false) {
            true => Err(ApplyError::Consistency),
            false => Ok(()),
        }
    }
}
