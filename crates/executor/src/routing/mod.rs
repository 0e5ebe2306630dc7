//! Decides how a request is executed in a cluster: on this node, on others, or after a delay.
//!
//! [`route`] first tries two fast paths: this node leads the key, or it may read the key as a [`follower`]. Otherwise the
//! [`router`] finds the node, and [`route_in_cluster`] delays the request if it could overtake an earlier one of its connection.
//! Routing only decides. The pipeline then executes or forwards the request.

pub(crate) mod batching;
pub mod distributed;
pub mod follower;
pub(crate) mod leader;
mod messages;
pub mod router;
mod scripts;
pub mod whole_replica;

use std::sync::Arc;
use std::time::Duration;

use coterie_cluster::topology;
use coterie_consensus::Term;
use coterie_protocol::{PartitionId, Request};
use coterie_replication::peers::OWN;
use coterie_replication::{EpochGuard, Peer, Replication, Routes};
use xxhash_rust::xxh3::xxh3_64;

use crate::CommandError;
use crate::batch::Batch;
use crate::clients::outstanding::{Order, Step, Subject};
use crate::context::{Context, Found};
use crate::delay::{Delay, LEADER_WAITS_MAX};
use crate::node::Node;
use crate::reply::{self, Status};
use crate::session::follower_reads::FollowerReads;
use crate::session::{Session, multi};
use crate::spec::{Categories, CommandSpec, Flags, Handler};
use follower::Freshness;
use router::{Levels, LocalRoute, Router, Way, not_led};

/// Maximum number of times that a request waits for the replica that its partition moves to.
const WAITS_MAX: u8 = 100;
/// Number of times that a publisher gives way to the other traffic of a link.
const PUBLISHER_WAITS: u8 = 20;
/// How long requests wait for a leader while too few replicas can be reached to have one.
const HOPELESS_AFTER: Duration = Duration::from_millis(50);
/// Time after its start in which a node expects its links to come up, in milliseconds.
const CONNECTED_WITHIN_MS: u64 = 5000;

/// How a request is executed.
pub(crate) enum Routed {
    /// On this node. In a cluster, with its partition and the quorums that it must reach.
    Here(Option<LocalRoute>),
    /// On another node, or in parts. With the order that it keeps among the connection's requests.
    Elsewhere(Way, Order),
    /// Not yet: it has to be routed again after this delay.
    Later(Delay),
}

/// Routes a request of a connection. It may have to wait for earlier requests of the connection that are outstanding.
///
/// # Errors
/// The request can't be executed at the moment. Nothing was done.
#[inline(always)]
pub(crate) fn route(
    node: &Node,
    session: &mut Session,
    spec: &CommandSpec,
    request: Request<'_>,
    batch: &mut Batch,
) -> Result<Routed, CommandError> {
    let (Some((routes, guard)), Some(replication)) = (&batch.routes, node.replication()) else {
        session.request.routed();
        return Ok(Routed::Here(None));
    };
    if let Some((partition, term)) = as_leader(
        replication,
        routes,
        session,
        spec,
        (request, batch.partition),
    ) {
        session.outstanding.hold(guard);
        session.request.routed();
        let levels = Levels {
            term: Some(term),
            ..Levels::default()
        };
        return Ok(Routed::Here(Some(LocalRoute { partition, levels })));
    }
    if let Some(routed) = follower::route((node, replication), session, (spec, request), batch) {
        return Ok(routed);
    }
    let (routes, guard) = batch
        .routes
        .as_ref()
        .expect("a batch in a cluster has routes");
    let routed = route_in_cluster(node, session, spec, request, (replication, routes, guard));
    // Commands without keys and reads on this node take effect nowhere else.
    let stays = matches!(spec.handler, Handler::Control(_))
        || follower::is_plain_read(spec) && matches!(routed, Ok(Routed::Here(_)));
    if spec.is_query() && spec.locks.is_all() {
        session.follower_reads.note_query();
    } else if !stays {
        session.follower_reads.interrupt();
    }
    if !matches!(routed, Ok(Routed::Later(_))) {
        session.request.routed();
    }
    routed
}

/// The part of [`Levels`] in which a request can differ from the previous one.
#[derive(Clone, Copy)]
pub(crate) struct Rerouted {
    pub term: Option<Term>,
}

/// Reuses the route of the request that this node has just executed for the next one, which has one key. It takes no lock.
/// `None` if the request needs [`route`].
#[inline(always)]
pub(crate) fn reroute(
    cx: &mut Context<'_>,
    (command, request): Found<'_>,
    partition: PartitionId,
    previous: &Levels,
) -> Option<Rerouted> {
    let (spec, session, request) = (command.spec, &mut *cx.session, (request, Some(partition)));
    if previous.term.is_some() && previous.write.is_empty() {
        let ((routes, _), replication) = (cx.batch.routes.as_ref()?, cx.node.replication()?);
        let (_, term) = as_leader(replication, routes, session, spec, request)?;
        return Some(Rerouted { term: Some(term) });
    }
    let has_index = |ticket| follower::has_index(cx.batch, ticket, partition);
    let follows = previous.follower == Some(Freshness::Linearizable)
        && follower::is_plain_read(spec)
        && matches!(session.follower_reads, FollowerReads::Asked(ticket) if has_index(ticket));
    follows.then_some(Rerouted { term: None })
}

/// The general case of [`route`]: finds the node, and keeps the order of the connection's requests.
#[inline(never)]
fn route_in_cluster(
    node: &Node,
    session: &mut Session,
    spec: &CommandSpec,
    request: Request<'_>,
    (replication, routes, guard): (&Replication, &Routes, &Arc<EpochGuard>),
) -> Result<Routed, CommandError> {
    if messages::follows_writes(node, routes, session, spec, request) {
        return Ok(Routed::Later(Delay::EarlierReplies));
    }
    if !is_routed_by_keys(spec, request) {
        return Ok(delay_of_local_command(node, session, spec, request)
            .map_or(Routed::Here(None), Routed::Later));
    }
    if session.outstanding.woken.is_some() {
        return Ok(Routed::Later(Delay::EarlierReplies));
    }
    if is_read_alone(routes, session, spec) {
        return Ok(Routed::Here(None));
    }
    let router = Router {
        node,
        replication,
        routes,
        session,
    };
    match router.route(spec, request) {
        Ok(way) => Ok(keep_order(
            node,
            session,
            spec,
            request,
            (replication, routes, guard),
            way,
        )),
        Err(error) => wait_or_refuse(node, session, spec, request, (replication, routes), error)
            .map(Routed::Later),
    }
}

/// Returns whether the partitions of a command decide where it is executed. All others stay on this node.
#[inline(always)]
fn is_routed_by_keys(spec: &CommandSpec, request: Request<'_>) -> bool {
    match spec.handler {
        Handler::Data(_) | Handler::Script(_) => true,
        // A deferred write changes keys only by commands of its own, which are routed.
        Handler::Deferred(_) => {
            !spec.flags.contains(Flags::WRITE) && spec.keys.of(request).len() > 0
        }
        // Transaction commands route the commands of the transaction themselves.
        Handler::Transaction(_) => !spec.categories.contains(Categories::TRANSACTION),
        _ => false,
    }
}

/// Returns what a command that stays on this node must wait for, so that it disturbs no outstanding request.
#[inline(always)]
fn delay_of_local_command(
    node: &Node,
    session: &mut Session,
    spec: &CommandSpec,
    request: Request<'_>,
) -> Option<Delay> {
    let is_deferred = matches!(spec.handler, Handler::Deferred(_));
    if is_deferred && spec.flags.contains(Flags::WRITE) {
        return None;
    }
    if session.outstanding.orders_commands() && may_affect_requests(spec) {
        return Some(Delay::EarlierReplies);
    }
    // A write whose changes are discarded is executed again: with the same settings, and before a `WAIT` asks for it.
    if !session.outstanding.led.is_empty()
        && (is_deferred || multi::flags(session, spec).contains(Flags::ABOUT_CONNECTION))
    {
        return Some(Delay::EarlierReplies);
    }
    // A publisher that outran a link would lose messages, and starve the replication that shares the link.
    if is_congested(node, spec, request, session.request.waits < PUBLISHER_WAITS) {
        session.request.waits = PUBLISHER_WAITS.min(session.request.waits + 1);
        return Some(Delay::Leader);
    }
    None
}

/// Fast path for caches: returns whether this node answers a read alone, whatever its keys.
#[inline(always)]
fn is_read_alone(routes: &Routes, session: &Session, spec: &CommandSpec) -> bool {
    let origin = &session.origin;
    let level = || {
        origin.consistency.read.or(origin
            .consistency
            .local_reads
            .then_some(topology::Quorum::Count(1)))
    };
    spec.flags.contains(Flags::READONLY)
        && !spec.flags.contains(Flags::BEFORE_WRITE)
        && !matches!(spec.handler, Handler::Script(_))
        && !session.outstanding.orders_commands()
        && routes.answers_all_reads(origin.database, level())
}

/// Returns what a request without a route waits for: an election, or the new replica of a partition that moves.
///
/// # Errors
/// It can't wait, or has waited long enough. Nothing was done (I3).
#[cold]
fn wait_or_refuse(
    node: &Node,
    session: &mut Session,
    spec: &CommandSpec,
    request: Request<'_>,
    (replication, routes): (&Replication, &Routes),
    error: CommandError,
) -> Result<Delay, CommandError> {
    if !session.origin.client.is_patient() {
        return Err(refuse(session, error));
    }
    let router = Router {
        node,
        replication,
        routes,
        session,
    };
    if matches!(error, CommandError::NotLed)
        && may_wait(replication, routes, session, spec, request)
        || is_connecting(&router, &error, spec, request)
    {
        if session.origin.forwarded {
            return Err(not_led(&session.origin));
        }
        session.request.waits += 1;
        let key = spec.keys.of(request).next().unwrap_or_default();
        return Ok(Delay::Election(node.engine.store().partition_of(key)));
    }
    if session.request.waits >= WAITS_MAX {
        return Err(refuse(session, error));
    }
    if !is_moving(node, routes, spec, request) {
        return Err(error);
    }
    session.request.waits += 1;
    Ok(Delay::Moving)
}

/// Sends a request on its way, unless it could overtake an outstanding one of its connection.
#[inline(always)]
fn keep_order(
    node: &Node,
    session: &mut Session,
    spec: &CommandSpec,
    request: Request<'_>,
    (replication, routes, guard): (&Replication, &Routes, &Arc<EpochGuard>),
    way: Way,
) -> Routed {
    // `executor` is the index of the node that executes the request, and 0 for this one.
    let (partition, writes, executor) = match &way {
        Way::Here(partition, levels) => (*partition, !levels.write.is_empty(), 0),
        Way::Forward(partition, peer) => (*partition, spec.flags.is_write(), peer.index),
        Way::Parts => return Routed::Elsewhere(way, Order::default()),
    };
    if writes && executor != 0 && messages::follows_messages(node, routes, session, spec) {
        return Routed::Later(Delay::EarlierReplies);
    }
    let step = Step {
        writes,
        node: executor,
    };
    let may_conflict = executor != 0 || session.outstanding.orders_commands();
    let order = Order {
        is_batched: matches!(&way, Way::Forward(_, peer)
            if batching::takes(replication, session, (spec, request), (partition, peer))),
        is_sequential: may_conflict && batching::is_sequential(routes, session.origin.database),
    };
    if may_conflict
        && (session.outstanding).must_wait(&subject_of(spec, request, partition), step, order)
    {
        return Routed::Later(Delay::EarlierReplies);
    }
    if scripts::must_wait(&session.outstanding, (spec, request), partition) {
        return Routed::Later(Delay::EarlierReplies);
    }
    if scripts::may_come_back(spec)
        && executor != 0
        && !order.is_sequential
        && distributed::takes_over(node, &session.origin, request)
    {
        scripts::note(&mut session.outstanding, (spec, request), partition);
    }
    session.outstanding.hold(guard);
    match way {
        Way::Here(partition, levels) => Routed::Here(Some(LocalRoute { partition, levels })),
        way => Routed::Elsewhere(way, order),
    }
}

/// Returns the error of a request that waits no longer. If it lacks replicas, the client's next ones don't wait either.
#[cold]
fn refuse(session: &Session, error: CommandError) -> CommandError {
    let origin = &session.origin;
    // All requests of another node have the same client here.
    if !origin.forwarded && Status::of(&reply::error(origin.resp, &error.to_line())).lacks_quorum()
    {
        origin.client.lose_patience();
    }
    error
}

/// Returns whether a command without keys may change what outstanding requests depend on, such as the selected database or
/// the scripts. They may not have been sent yet, and may be retried.
fn may_affect_requests(spec: &CommandSpec) -> bool {
    spec.flags.contains(Flags::ABOUT_CONNECTION) || !spec.flags.contains(Flags::FAST)
}

/// Fast path for the most common requests: those on one key at the default level, in a partition that this node leads.
#[inline(always)]
fn as_leader(
    replication: &Replication,
    routes: &Routes,
    session: &Session,
    spec: &CommandSpec,
    (request, partition): (Request<'_>, Option<PartitionId>),
) -> Option<(PartitionId, Term)> {
    let (store, origin) = (replication.engine.store(), &session.origin);
    let (consistency, policy) = (&origin.consistency, || routes.policy(origin.database));
    let writes = spec.flags.contains(Flags::WRITE);
    let is_usual_level = if writes {
        consistency.write.unwrap_or_else(|| policy().write_quorum) == topology::Quorum::Majority
    } else if spec.flags.contains(Flags::READONLY) {
        consistency.read.unwrap_or_else(|| policy().read_quorum) != topology::Quorum::All
    } else {
        return None;
    };
    let is_usual = is_usual_level
        && !spec.flags.contains(Flags::BEFORE_WRITE)
        && matches!(spec.handler, Handler::Data(_))
        && !spec.locks.is_all()
        && !session.outstanding.orders_commands()
        && !store.has_eventual_databases();
    let index = spec.keys.single().filter(|_| is_usual)?;
    let partition = partition.or_else(|| Some(store.partition_of(request.get(index)?)))?;
    let term = replication.linearizable.leaders.term(partition);
    let leads = replication.linearizable.leaders.is_ready(partition)
        && Some(term.leader()) == replication.incarnation();
    // Otherwise the write may have to be refused.
    let has_replicas = || (replication.peers).were_live(routes.route(partition).all_holders());
    (leads && (!writes || has_replicas())).then_some((partition, term))
}

/// Returns whether a request can wait for a leader.
fn may_wait(
    replication: &Replication,
    routes: &Routes,
    session: &Session,
    spec: &CommandSpec,
    request: Request<'_>,
) -> bool {
    let is_over = |deadline| tokio::time::Instant::now() >= deadline;
    let key = spec.keys.of(request).next().unwrap_or_default();
    let partition = replication.engine.store().partition_of(key);
    let sets = routes.route(partition).sets();
    let has_majority = sets.have_majority(replication.peers.in_reach(sets.all()));
    let lacking_for = replication
        .linearizable
        .leaders
        .lacks_majority(partition, !has_majority);
    lacking_for < HOPELESS_AFTER + replication.transport.round_trips(4)
        && session.request.waits < LEADER_WAITS_MAX
        && !session.origin.deadline.is_some_and(is_over)
}

/// Returns whether a request was refused because this node has just started, and has yet to reach the partition's replicas.
fn is_connecting(
    router: &Router<'_>,
    error: &CommandError,
    spec: &CommandSpec,
    request: Request<'_>,
) -> bool {
    let Router {
        node,
        replication,
        routes,
        session,
    } = router;
    let key = spec.keys.of(request).next().unwrap_or_default();
    let partition = node.engine.store().partition_of(key);
    let holders = routes.route(partition).all_holders();
    let is_unreached = |peer: &Arc<Peer>| {
        peer.bit() & holders != 0 && peer.link().is_none_or(|it| it.connects() == 0)
    };
    node.now_ms().abs_diff(node.started_ms) < CONNECTED_WITHIN_MS
        && session.request.waits < LEADER_WAITS_MAX
        && holders & OWN == 0
        && Status::of(&reply::error(session.origin.resp, &error.to_line())).lacks_quorum()
        && (replication.linearizable.leaders.term(partition) == Term::ZERO
            || replication.peers.all().iter().any(is_unreached))
}

/// Returns whether the partition of a request's first key is moving to other replicas.
fn is_moving(node: &Node, routes: &Routes, spec: &CommandSpec, request: Request<'_>) -> bool {
    let key = spec.keys.of(request).next();
    key.is_some_and(|key| {
        let partition = node.engine.store().partition_of(key);
        !routes.route(partition).is_settled()
    })
}

/// Returns the subject of a command. Commands with the same subject keep their order.
pub(crate) fn subject_of(
    spec: &CommandSpec,
    request: Request<'_>,
    partition: PartitionId,
) -> Subject {
    let mut keys = spec.keys.of(request);
    // Scripts and `SORT … BY` may use keys that they don't name.
    let is_exact = keys.len() == 1
        && !matches!(spec.handler, Handler::Script(_))
        && !spec.locks.covers_everything(request);
    let key = keys.next().filter(|_| is_exact);
    Subject {
        partition,
        key: key.map(xxh3_64),
    }
}

/// Returns whether a request publishes a message for which the links to other nodes have too little room.
fn is_congested(node: &Node, spec: &CommandSpec, request: Request<'_>, gives_way: bool) -> bool {
    // A shard channel is routed like a key.
    let is_shard = !spec.key_specs.is_empty();
    spec.flags.contains(Flags::PUBSUB | Flags::MAY_REPLICATE)
        && node.is_congested(is_shard, request.arg(1), gives_way)
}
