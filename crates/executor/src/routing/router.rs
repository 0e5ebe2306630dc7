//! Decides where a data command is executed in a cluster: on this node, on another replica, or in parts.

use std::sync::Arc;

use coterie_base::databases::Databases;
use coterie_cluster::topology::Policy;
use coterie_consensus::Term;
use coterie_engine::Transaction;
use coterie_protocol::{PartitionId, Request, Slot};
use coterie_replication::peers::OWN;
use coterie_replication::routes::{self, Route, Routes, WriteQuorums};
use coterie_replication::{Peer, Quorum, Replication};
use coterie_store::ConsistencyMode;

use super::distributed;
use super::follower::Freshness;
use crate::batch::Batch;
use crate::cluster::endpoints::Endpoints;
use crate::error::MOVING;
use crate::node::Node;
use crate::session::multi::Queue;
use crate::session::request_ids::allow_unrecorded;
use crate::session::{Origin, Session};
use crate::spec::routing_keys::{NO_KEY, is_about_keys, is_reading_script, uses_any_key};
use crate::spec::{CommandSpec, Flags, Handler, Parts};
use crate::{CommandError, CommandResult};

/// Refusal of a write before it is executed: `NOREPLICAS` guarantees that nothing was done (I3).
pub(crate) const NO_REPLICAS: CommandError =
    CommandError::line("NOREPLICAS Not enough good replicas to write.");
pub(crate) const NO_REPLICAS_TO_READ: CommandError =
    CommandError::line("NOREPLICAS Not enough good replicas to read.");
pub const CROSS_SLOT: CommandError =
    CommandError::line("CROSSSLOT Keys in request don't hash to the same slot");

/// Returns the refusal of a request whose partition this node does not lead, or not yet. A client waits here; another node tries
/// again, since others of its requests would have to wait behind this one.
pub(crate) fn not_led(origin: &Origin) -> CommandError {
    match origin.forwarded {
        true => MOVING,
        false => CommandError::NotLed,
    }
}

/// Quorums that a command executed on this node must reach.
#[derive(Clone, Default)]
pub struct Levels {
    /// Quorums that must have its writes. At a leader, an empty list means the majorities of the partition.
    pub write: WriteQuorums,
    /// Quorum that must agree with what it has read; `None` if this node alone suffices.
    pub read: Option<Quorum>,
    /// Term in which this node leads the partition; `None` at a follower, and in an eventually consistent database.
    pub term: Option<Term>,
    /// Its consistency, if this node answers it as a follower in a linearizable database.
    pub follower: Option<Freshness>,
}

/// The route of a request that this node executes in a cluster.
pub struct LocalRoute {
    pub partition: PartitionId,
    pub levels: Levels,
}

/// The route of a request that this node executes; `None` if it needs no other node.
pub(crate) type Here<'h> = Option<&'h LocalRoute>;

/// Returns whether a request may be executed in a transaction that has begun: the partition may have got another leader since
/// the request was routed, or the database another consistency mode. Only the leader of a term adds changes to it (R1).
#[inline(always)]
pub(crate) fn may_execute(transaction: &Transaction<'_>, here: Here<'_>, writes: bool) -> bool {
    let is_eventual = match here.map(|it| &it.levels) {
        None => false,
        // A later group may not have committed its start yet, and can still fall apart.
        Some(levels) if levels.term.is_some() && transaction.has_sections() => {
            return transaction.group() == levels.term;
        }
        Some(levels) if levels.term.is_some() => false,
        Some(levels) if levels.read.is_some() || !levels.write.is_empty() => true,
        // It has no keys, or whatever this node has is good enough.
        Some(_) => return true,
    };
    (!writes && here.is_none())
        || transaction.is_eventually_consistent() == is_eventual
            && (transaction.is_led() || is_eventual && !writes)
}

/// Returns whether a request that is executed here may lock any partition: on a single node, or at the leader of a group.
pub fn may_lock_any(batch: &Batch, here: Here<'_>) -> bool {
    let is_led = here.is_some_and(|it| it.levels.term.is_some_and(Term::is_grouped));
    (batch.routes.as_ref()).is_none_or(|(routes, _)| is_led && routes.wants_group())
}

/// Where a command is executed.
pub enum Way {
    /// On this node.
    Here(PartitionId, Levels),
    /// On another node.
    Forward(PartitionId, Arc<Peer>),
    /// Partition by partition, as a distributed transaction where that is possible.
    Parts,
}

/// Context for routing a command.
pub struct Router<'a> {
    /// The node.
    pub node: &'a Node,
    /// Replication of the node.
    pub replication: &'a Replication,
    /// Routes that the command's batch began with.
    pub routes: &'a Routes,
    /// The connection's state.
    pub session: &'a Session,
}

impl Router<'_> {
    /// Routes a data command.
    ///
    /// # Errors
    /// The command can't be executed at the moment. Nothing was done.
    pub fn route(&self, spec: &CommandSpec, request: Request<'_>) -> Result<Way, CommandError> {
        if spec.locks.is_all() && !self.is_for_group(spec) {
            return match spec.parts {
                Parts::Cleared { .. } => Ok(Way::Parts),
                _ => Err(CommandError::line(
                    "ERR This command is not allowed in a cluster of several nodes",
                )),
            };
        }
        let store = self.node.engine.store();
        let mut keys = spec.keys.of(request);
        let is_implied =
            || uses_any_key(spec) && (store.layout().count() == 1 || self.is_for_group(spec));
        let Some(first) = keys.next().or_else(|| is_implied().then_some(NO_KEY)) else {
            return Ok(Way::Here(PartitionId(0), Levels::default()));
        };
        let partition = store.partition_of(first);
        let is_spread = spec.locks.is_all() || keys.any(|key| store.partition_of(key) != partition);
        if is_spread && !self.is_for_group(spec) {
            return self.route_across(spec, partition);
        }
        let reads = !spec.flags.is_write()
            && !matches!(spec.handler, Handler::Script(_) | Handler::Transaction(_))
            && !spec.flags.contains(Flags::BEFORE_WRITE);
        let way = if self.mode(partition) == ConsistencyMode::Linearizable
            || spec.flags.is_for_leader()
        {
            let stale = reads.then(|| self.route_stale(spec, partition)).flatten();
            stale.map_or_else(|| self.route_led(partition, reads), Ok)
        } else if is_spread {
            // The database is about to become linearizable.
            Err(CommandError::NotLed)
        } else if let Err(refusal) = allow_unrecorded(self.session) {
            Err(refusal)
        } else if self.is_meant_for_leader() {
            Err(MOVING)
        } else if reads || is_reading_script(spec, request) {
            self.route_read(partition)
        } else {
            self.route_write(partition, spec.is_plain(request))
        }?;
        match way {
            Way::Forward(partition, _)
                if self.session.origin.forwarded && !self.session.request.is_relayed =>
            {
                // The node that forwarded the request uses other routes, and will soon have the current ones.
                tracing::debug!(%partition, "forwarded request for a partition that is not here");
                Err(MOVING)
            }
            Way::Forward(partition, peer)
                if !self.session.origin.proxied
                    && !self.session.origin.forwarded
                    && spec.keys.of(request).len() > 0
                    && self.node.config.load().redirects() =>
            {
                let master = self
                    .replication
                    .master(partition, self.session.origin.database);
                match master.as_ref().unwrap_or(&peer) {
                    master if master.index == 0 => Ok(Way::Forward(partition, peer)),
                    master => Err(self.moved(Slot::of(first), master)),
                }
            }
            way => Ok(way),
        }
    }

    /// Routes a command whose keys are in several partitions.
    fn route_across(&self, spec: &CommandSpec, first: PartitionId) -> Result<Way, CommandError> {
        let origin = &self.session.origin;
        match (distributed::takes(self.node, origin, spec), spec.handler) {
            (false, _) if spec.parts == Parts::Refused => Err(CROSS_SLOT),
            // The client's node coordinates, once it knows that the partitions have no common leader.
            (true, _) if origin.forwarded => Err(MOVING),
            // It reads its keys by a transaction of its own.
            (true, Handler::Deferred(_)) => Ok(Way::Here(first, Levels::default())),
            _ => Ok(Way::Parts),
        }
    }

    /// Returns whether the leader of the group executes a command as a whole, whatever its keys.
    fn is_for_group(&self, spec: &CommandSpec) -> bool {
        let is_one = |database| self.routes.is_one_keyspace(database);
        let are_all_one = || {
            Databases::first(self.node.engine.store().databases())
                .iter()
                .all(is_one)
        };
        let term = self.replication.linearizable.leaders.term(PartitionId(0));
        is_one(self.session.origin.database)
            // Leaders may take long to gather, and serve as in the sharded layout until then.
            && (term.is_grouped() || term == Term::ZERO)
            // Otherwise another node has split it already.
            && self.session.request.partitions.is_none()
            && (spec.parts != Parts::Cleared { everything: true } || are_all_one())
    }

    /// Checks that a client may use these shard channels on this node. Every node serves them all, unless clients are
    /// redirected (`MOVED`).
    ///
    /// # Errors
    /// The channels belong to another node, or to different slots.
    pub fn check_channels<'c>(
        &self,
        mut channels: impl Iterator<Item = &'c [u8]>,
    ) -> CommandResult {
        let is_anywhere = self.session.origin.proxied || self.session.origin.forwarded;
        if is_anywhere || !self.node.config.load().redirects() {
            return Ok(());
        }
        let Some(slot) = channels.next().map(Slot::of) else {
            return Ok(());
        };
        if channels.any(|channel| Slot::of(channel) != slot) {
            return Err(CROSS_SLOT);
        }
        let partition = self.node.engine.store().layout().partition_of(slot);
        let (route, policy) = (self.routes.route(partition), self.policy());
        if route.is_local(&policy) {
            return Ok(());
        }
        match route.first_live(&policy) {
            Some(peer) => Err(self.moved(slot, peer)),
            None => Err(NO_REPLICAS_TO_READ),
        }
    }

    /// Returns whether another node sent the request before the database became eventually consistent. That node may have given
    /// it up, and replicas can't tell in this mode, since they record no request ids.
    fn is_meant_for_leader(&self) -> bool {
        self.session.origin.forwarded
            && self.session.request.operation.is_some()
            && self.policy().merges()
    }

    /// Returns the consistency mode of the session's database in a partition.
    fn mode(&self, partition: PartitionId) -> ConsistencyMode {
        let is_held = self.routes.route(partition).all_holders() & OWN != 0;
        if is_held && !self.node.engine.store().has_eventual_databases() {
            return ConsistencyMode::Linearizable;
        }
        self.replication
            .mode_of(partition, self.session.origin.database)
    }

    fn policy(&self) -> Policy {
        let mut policy = self.routes.policy(self.session.origin.database);
        // The server's own durability, if the policy sets none.
        policy.durability = Some(self.replication.durability_of(&policy));
        policy
    }

    /// Returns the replica that takes the requests of an eventually consistent database which this node can't or shouldn't.
    fn coordinator<'r>(&self, route: &'r Route, policy: &Policy) -> Option<&'r Arc<Peer>> {
        let has_affinity = self.node.config.load().zone_affinity;
        let near = has_affinity.then(|| route.in_own_zone(policy).next());
        near.flatten().or_else(|| route.coordinator(policy))
    }

    fn route_read(&self, partition: PartitionId) -> Result<Way, CommandError> {
        let (route, policy) = (self.routes.route(partition), self.policy());
        let consistency = &self.session.origin.consistency;
        let is_local = route.is_local(&policy);
        if is_local && consistency.local_reads && consistency.read.is_none() {
            return Ok(Way::Here(partition, Levels::default()));
        }
        if !is_local {
            let live = self.coordinator(route, &policy).cloned();
            return live
                .map(|peer| Way::Forward(partition, peer))
                .ok_or(NO_REPLICAS_TO_READ);
        }
        let quorum = route.read_quorum(&policy, consistency.read);
        if quorum.need <= 1 {
            return Ok(Way::Here(partition, Levels::default()));
        }
        if !routes::is_available(&quorum, &self.replication.peers) {
            return Err(NO_REPLICAS_TO_READ);
        }
        let levels = Levels {
            read: Some(quorum),
            ..Levels::default()
        };
        Ok(Way::Here(partition, levels))
    }

    /// Routes a write. Unless it is a plain one, the first live replica executes it, so that few of them happen on two
    /// replicas at once. With `zone-affinity`, each zone has its own.
    fn route_write(&self, partition: PartitionId, plain: bool) -> Result<Way, CommandError> {
        let (route, policy) = (self.routes.route(partition), self.policy());
        if !route.is_local(&policy) {
            let live = self.coordinator(route, &policy).cloned();
            return live
                .map(|peer| Way::Forward(partition, peer))
                .ok_or(NO_REPLICAS);
        }
        if !plain
            && !self.session.origin.forwarded
            && let Some(first) = self.coordinator(route, &policy)
            && first.index != 0
        {
            return Ok(Way::Forward(partition, first.clone()));
        }
        let write = route.write_quorums(&policy, self.session.origin.consistency.write);
        let peers = &self.replication.peers;
        if !write
            .iter()
            .all(|quorum| routes::is_available(quorum, peers))
        {
            return Err(NO_REPLICAS);
        }
        let levels = Levels {
            write,
            ..Levels::default()
        };
        Ok(Way::Here(partition, levels))
    }

    /// Returns the quorums of a write to a whole partition, which this node coordinates.
    ///
    /// # Errors
    /// Too few replicas are live, or another node must coordinate the write.
    pub(crate) fn partition_write(&self, partition: PartitionId) -> Result<Levels, CommandError> {
        let way = match self.mode(partition) {
            ConsistencyMode::Linearizable => self.route_led(partition, false),
            ConsistencyMode::Eventual => self.route_write(partition, true),
        };
        match way? {
            Way::Here(_, levels) => Ok(levels),
            _ => Err(MOVING),
        }
    }

    fn moved(&self, slot: Slot, peer: &Peer) -> CommandError {
        let member = self.routes.topology.members.get(&peer.id);
        match member {
            Some(member) => {
                let endpoints = Endpoints::of(self.node, &self.session.origin.client);
                let target = endpoints.redirection(peer.id, member);
                CommandError::Bytes(format!("MOVED {slot} {target}").into_bytes())
            }
            None => MOVING,
        }
    }
}

pub const SPREAD: CommandError = CommandError::line(
    "ERR This command is not allowed in a transaction in a cluster of several nodes, unless that has 'layout single'",
);

/// Returns whether the leader of a group executes a command of a transaction.
pub fn is_about_data(spec: &CommandSpec) -> bool {
    match spec.handler {
        Handler::Data(_) | Handler::Script(_) => true,
        Handler::Deferred(_) => spec.flags.contains(Flags::READONLY),
        _ => false,
    }
}

/// Checks that a command can be queued. Returns the partition of the transaction's keys.
///
/// # Errors
/// The command concerns another partition than the commands before it, or all partitions.
pub(crate) fn check_queued(
    node: &Node,
    session: &Session,
    queue: &Queue,
    spec: &CommandSpec,
    request: Request<'_>,
) -> Result<Option<PartitionId>, CommandError> {
    let is_one_keyspace =
        |it: &Arc<Replication>| it.routes().is_one_keyspace(session.origin.database);
    if node.replication().is_some_and(is_one_keyspace)
        && (is_about_data(spec) || spec.keys.of(request).len() == 0)
    {
        return Ok(None);
    }
    let is_control = matches!(spec.handler, Handler::Control(_) | Handler::Agreed(_));
    if spec.locks.is_all() && !is_control {
        return Err(SPREAD);
    }
    let mut partition = queue.partition;
    for key in spec.keys.of(request) {
        let other = node.engine.store().partition_of(key);
        if *partition.get_or_insert(other) != other
            && !distributed::is_available(node, &session.origin)
        {
            return Err(CROSS_SLOT);
        }
    }
    if !is_about_keys(spec, request) {
        return if spec.keys.of(request).len() == 0
            || distributed::can_execute(spec) && distributed::is_available(node, &session.origin)
        {
            Ok(partition)
        } else {
            Err(SPREAD)
        };
    }
    if node.config.load().redirects()
        && let Some(replication) = node.replication()
    {
        let router = Router {
            node,
            replication,
            routes: &replication.routes(),
            session,
        };
        match router.route(spec, request) {
            // There will be a leader when the transaction is executed.
            Ok(_) | Err(CommandError::NotLed) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(partition)
}
