//! Routes a command to the leader of its partition, and finds the quorum that must acknowledge it.

use coterie_cluster::topology;
use coterie_consensus::NodeSet;
use coterie_protocol::{OwnedRequest, PartitionId, Request};
use coterie_replication::Replication;
use coterie_replication::linearizable::Leader;
use coterie_replication::routes::{self, Route, WriteQuorums};

use super::follower::{Freshness, accepts_stale, is_plain_read};
use super::router::{Levels, NO_REPLICAS, NO_REPLICAS_TO_READ, Router, Way};
use crate::node::Node;
use crate::session::Origin;
use crate::spec::routing_keys::{NO_KEY, uses_any_key};
use crate::{CommandError, CommandSpec, table};

impl Router<'_> {
    /// Routes a read of a client that accepts stale data to this replica. A leader answers it like any other, since it may
    /// have changes that are not committed, and a replica shows only committed ones (F2).
    pub(super) fn route_stale(&self, spec: &CommandSpec, partition: PartitionId) -> Option<Way> {
        let (replication, routes) = (self.replication, self.routes);
        let policy = routes.policy(self.session.origin.database);
        if !accepts_stale(routes, self.session)
            || !routes.route(partition).is_local(&policy)
            || replication.linearizable.leaders.is_ready(partition)
        {
            return None;
        }
        replication.review_group();
        let levels = Levels {
            follower: Some(Freshness::Committed),
            ..Levels::default()
        };
        // A plain read is checked under its locks, and routed again if that fails.
        let replica = || replication.engine.replica_of(partition);
        (is_plain_read(spec) || replication.is_known_committed(partition, &replica()))
            .then_some(Way::Here(partition, levels))
    }

    /// Routes a command in a linearizable database to its partition's leader.
    ///
    /// # Errors
    /// The partition has no leader at the moment. Nothing was done.
    pub(crate) fn route_led(
        &self,
        partition: PartitionId,
        reads: bool,
    ) -> Result<Way, CommandError> {
        let route = self.routes.route(partition);
        let policy = self.routes.policy(self.session.origin.database);
        let consistency = &self.session.origin.consistency;
        let sees_all = consistency.read.unwrap_or(policy.read_quorum) == topology::Quorum::All;
        if reads && sees_all && !self.are_connected(route.sets().all()) {
            return Err(NO_REPLICAS_TO_READ);
        }
        match self.replication.leader(partition) {
            Leader::Own(term) => {
                let level = consistency.write.unwrap_or(policy.write_quorum);
                let write = deciding(route, (!reads).then_some(level));
                if !reads && !are_available(&write, self.replication) {
                    let has_majority = are_available(&deciding(route, None), self.replication);
                    return Err(if has_majority {
                        NO_REPLICAS
                    } else {
                        CommandError::NotLed
                    });
                }
                Ok(Way::Here(
                    partition,
                    Levels {
                        write,
                        term: Some(term),
                        ..Levels::default()
                    },
                ))
            }
            Leader::Peer(peer) => Ok(Way::Forward(partition, peer)),
            Leader::Nobody => Err(CommandError::NotLed),
        }
    }

    fn are_connected(&self, nodes: NodeSet) -> bool {
        self.replication.peers.connected(nodes) == nodes
    }
}

/// Returns who has to have a change before it is answered: majorities, and as many as its level asks for.
fn deciding(route: &Route, level: Option<topology::Quorum>) -> WriteQuorums {
    let mut quorums = WriteQuorums::from(route.majorities());
    if let Some(level) = level.filter(|level| *level != topology::Quorum::Majority) {
        for quorum in &mut quorums {
            quorum.need = quorum
                .need
                .max(level.of(quorum.members.count_ones() as usize) as u8);
        }
    }
    quorums
}

fn are_available(quorums: &WriteQuorums, replication: &Replication) -> bool {
    let is_there = |quorum| routes::is_available(quorum, &replication.peers);
    quorums.iter().all(is_there)
}

/// Returns whether this node reaches enough replicas for a request. If its leader does not, there is another one soon.
pub(crate) fn may_succeed(node: &Node, origin: &Origin, request: &OwnedRequest) -> bool {
    let place = node.replication().zip(partition_of(node, request));
    place.is_some_and(|(replication, partition)| {
        let routes = replication.routes();
        let policy = routes.policy(origin.database);
        let level = origin.consistency.write.unwrap_or(policy.write_quorum);
        let (route, in_reach) = (
            routes.route(partition),
            replication.peers.in_reach(NodeSet::MAX),
        );
        route.sets().have_majority(in_reach)
            && are_available(&deciding(route, Some(level)), replication)
    })
}

/// Returns whether this node reaches a majority of the replicas of each key of a request, so that leaders can be expected.
pub(crate) fn reaches_majorities(node: &Node, request: Request<'_>) -> bool {
    table::find(request).is_ok_and(|command| {
        let keys = command.spec.keys.of(request);
        have_majorities(node, keys.map(|key| node.engine.store().partition_of(key)))
    })
}

/// The same for some partitions.
pub(crate) fn have_majorities(
    node: &Node,
    mut partitions: impl Iterator<Item = PartitionId>,
) -> bool {
    let Some(replication) = node.replication() else {
        return false;
    };
    let (routes, in_reach) = (
        replication.routes(),
        replication.peers.in_reach(NodeSet::MAX),
    );
    !node.is_removed() && partitions.all(|it| routes.route(it).sets().have_majority(in_reach))
}

/// Returns the partition of the first key of a request.
pub(crate) fn partition_of(node: &Node, request: &OwnedRequest) -> Option<PartitionId> {
    let spec = table::find(request.request()).ok()?.spec;
    let key = spec.keys.of(request.request()).next();
    let key = key.or(uses_any_key(spec).then_some(NO_KEY))?;
    Some(node.engine.store().partition_of(key))
}
