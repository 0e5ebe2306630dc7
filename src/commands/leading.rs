//! Commands on ordered partitions: they are executed by the partition's leader, and answered when what they did or saw is
//! committed.

use std::sync::Arc;
use std::time::Duration;

use coterie_protocol::{OwnedRequest, PartitionId};
use tokio::time::Instant;

use super::conclude::{READ_FAILED, WRITE_UNKNOWN, error};
use super::delay::Delay;
use super::error::CommandError;
use super::perform::perform;
use super::routing::{Levels, NO_REPLICAS, NO_REPLICAS_TO_READ, Router, Way};
use super::session::{Origin, Session};
use super::spec::Flags;
use super::table;
use super::time_limit::{is_overdue, tolerance};
use crate::cluster::replication::Routes;
use crate::cluster::replication::ordered::Leader;
use crate::cluster::replication::routes::{self, Route, WriteQuorums};
use crate::cluster::replication::{Operation, Replication};
use crate::cluster::topology;
use crate::node::Node;
use crate::node::outstanding::{Forward, Led, Outstanding, Read};
use crate::order::NodeSet;
use crate::store::Half;
use crate::wal::LogOffset;

/// Prefixes of replies after which nothing was done, nor will be: too few replicas can be reached.
const REFUSED: [&[u8]; 2] = [b"-CLUSTERDOWN", b"-NOREPLICAS"];
/// Prefix of a reply after which a write may have been executed.
pub(super) const UNKNOWN: &[u8] = b"-NOQUORUM";
/// Prefixes of replies after which another node, or the same one later, has to execute a request.
const TRIED_IN_VAIN: [&[u8]; 4] = [b"-TRYAGAIN", REFUSED[0], REFUSED[1], UNKNOWN];
/// Prefixes of refusals that come before it is looked whether a request was executed already.
const NOT_ADMITTED: [&[u8]; 3] = [b"-OOM", b"-MISCONF", b"-BUSY "];
/// Additional time for a request whose leader was lost: another one has to be found first. With the default time limit, its
/// client has an answer within a second.
const REPLACED_WITHIN: Duration = Duration::from_millis(500);
/// Interval at which a forwarded request checks whether its leader is still there.
const LOOK_EVERY: Duration = Duration::from_millis(10);

impl Router<'_> {
    /// Routes a command on an ordered partition.
    ///
    /// # Errors
    /// The partition has no leader at the moment. Nothing was done.
    pub(super) fn route_led(
        &self,
        partition: PartitionId,
        reads: bool,
    ) -> Result<Way, CommandError> {
        let route = self.routes.route(partition);
        let policy = self.routes.policy(self.session.origin.database);
        let consistency = &self.session.origin.consistency;
        let one = Some(topology::Quorum::Count(1));
        let takes_any = consistency.read == one
            || consistency.read.is_none()
                && (consistency.local_reads || policy.read_quorum == topology::Quorum::Count(1));
        if reads && takes_any && route.is_local(&policy) {
            return Ok(Way::Here(partition, Levels::default()));
        }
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
}

/// Returns who has to have a change before it is answered: majorities, and as many as its level asks for.
fn deciding(route: &Route, level: Option<topology::Quorum>) -> WriteQuorums {
    let mut quorums = WriteQuorums::from_slice(route.majorities());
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
fn may_succeed(node: &Node, origin: &Origin, request: &OwnedRequest) -> bool {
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

impl Router<'_> {
    fn are_connected(&self, nodes: NodeSet) -> bool {
        self.replication.peers.connected(nodes) == nodes
    }
}

/// Makes a reply wait until what its transaction has changed is committed, or else what it has seen of the partition.
pub(super) fn await_commit(
    (replication, routes): (&Replication, &Routes),
    outstanding: &mut Outstanding,
    (partition, levels): (PartitionId, &Levels),
    synced: bool,
    (record, seen): (Option<LogOffset>, Option<LogOffset>),
) {
    let (Some(term), Some(end)) = (levels.term, record.or(seen)) else {
        return;
    };
    let quorums = match levels.write.is_empty() {
        true => routes.route(partition).majorities(),
        false => &levels.write,
    };
    let quorums = quorums.iter().map(|quorum| quorum.synced(synced));
    let leaders = &replication.ordered.leaders;
    // A replica that follows another leader acknowledges without taking in, but ends this term first.
    if record.is_none()
        && quorums
            .clone()
            .all(|quorum| replication.is_committed(quorum, end, partition))
        && leaders.is_settled(partition, term, end)
    {
        return leaders.committed(partition, end);
    }
    quorums.for_each(|quorum| outstanding.barrier.add_ordered(quorum, end, partition));
    outstanding.led.push(Led {
        partition,
        term,
        end,
    });
}

/// Returns whether nothing stands against sending replies that wait only for commits.
pub(super) fn is_committed(replication: &Replication, outstanding: &Outstanding) -> bool {
    let is_settled = |led: &Led| {
        replication
            .ordered
            .leaders
            .is_settled(led.partition, led.term, led.end)
    };
    let mut conditions = outstanding.barrier.conditions().iter();
    conditions.all(|condition| replication.waiters.is_met(condition))
        && outstanding.led.iter().all(is_settled)
}

/// Returns whether this node led long enough that acknowledgements of its changes count.
pub(super) async fn are_settled(replication: &Replication, all: &[Led], deadline: Instant) -> bool {
    for led in all {
        let change = (led.partition, led.term, led.end);
        let is_known = replication
            .ordered
            .leaders
            .is_settled(led.partition, led.term, led.end);
        if !is_known && !replication.is_settled(change, deadline).await {
            return false;
        }
    }
    true
}

/// Makes sure that this node led when it read. Reads for which it did not are executed again.
pub(super) async fn confirm_reads(
    node: &Arc<Node>,
    replication: &Arc<Replication>,
    origin: &Origin,
    reads: Vec<Read>,
    deadline: Instant,
) -> Vec<(std::ops::Range<usize>, Vec<u8>)> {
    // Replicas give no leases while a large value keeps them silent.
    let deadline = deadline + replication.peers.own().overtime();
    let mut edits = Vec::new();
    for read in reads {
        let partition = read.subject.partition;
        let is_sure = match read.term {
            Some(term) => replication.confirm_lease(partition, term, deadline).await,
            None => false,
        };
        if !is_sure {
            let request = (&read.request, read.operation);
            let reply = Box::pin(execute_again(node, origin, request, deadline)).await;
            edits.push((read.reply, reply));
        }
    }
    edits
}

/// Waits for the reply to a request that the leader executes. If that one is lost, or leads no more, has another execute it:
/// exactly once, since the record of a write notes by which request it was made. If that succeeds, the `deadline`
/// moves, for the later requests of the pipeline.
pub(super) async fn complete(
    node: &Arc<Node>,
    origin: &Origin,
    forward: &mut Forward,
    deadline: &mut Instant,
) -> Vec<u8> {
    let partition = forward.subject.partition;
    let term = || {
        node.replication()
            .map(|it| it.ordered.leaders.term(partition))
    };
    // Requests of one pipeline that were sent together are all late at the same time.
    let mut next_look = forward.sent_at + LOOK_EVERY;
    let answer = loop {
        tokio::select! {
            biased;
            answer = &mut forward.answer => break answer.ok(),
            () = tokio::time::sleep_until(next_look) => {
                next_look = Instant::now() + LOOK_EVERY;
                let is_late = is_overdue(&forward.peer, deadline);
                // A node that is silent for a moment answers as soon as it can. Asked again, it might have lost a large reply.
                if is_late || forward.peer.is_out_of_reach() || term() != forward.sent_in {
                    break None;
                }
            }
        }
    };
    // A node that passed it on may have given up on the leader.
    let is_over = answer
        .as_ref()
        .is_some_and(|reply| !reply.starts_with(UNKNOWN));
    if let Some(operation) = forward.operation.as_ref().filter(|_| !is_over) {
        operation.give_up();
    }
    let reply = match answer {
        Some(reply) => reply.to_vec(),
        None if forward.writes => error(origin.resp, WRITE_UNKNOWN),
        None => error(origin.resp, READ_FAILED),
    };
    // `execute_again` decides what comes next.
    if !is_in_vain(&reply) || origin.tries > 0 {
        return reply;
    }

    let request = (&forward.request, forward.operation.clone());
    let last = Box::pin(execute_again(
        node,
        origin,
        request,
        *deadline + REPLACED_WITHIN,
    ))
    .await;
    if !is_in_vain(&last) {
        *deadline = (*deadline).max(Instant::now() + tolerance(node));
    } else if forward.writes && reply.starts_with(UNKNOWN) {
        return error(origin.resp, WRITE_UNKNOWN);
    }
    last
}

/// Gives a request an identity if it may change something.
pub(super) fn new_operation(
    node: &Node,
    origin: &Origin,
    request: &OwnedRequest,
) -> Option<Operation> {
    let spec = table::find(request.request()).ok()?.spec;
    if spec.flags.contains(Flags::READONLY) {
        return None;
    }
    let partition = partition_of(node, request)?;
    node.replication()?
        .begin_operation(partition, origin.database)
}

/// Returns the partition of the first key of a request.
pub(super) fn partition_of(node: &Node, request: &OwnedRequest) -> Option<PartitionId> {
    let spec = table::find(request.request()).ok()?.spec;
    let key = spec.keys.of(request.request()).next()?;
    Some(node.engine.store().partition_of(key))
}

/// Returns whether replicas merge by now what a request changes. They don't know it by its identity.
fn is_merged(node: &Node, origin: &Origin, request: &OwnedRequest) -> bool {
    let place = node.replication().zip(partition_of(node, request));
    place.is_some_and(|(it, partition)| it.half_of(partition, origin.database) == Half::Merging)
}

/// Returns the reply to a write that was tried several times. If one try had no answer, the write may have been executed, whatever
/// the last one says.
pub(super) fn told_last(origin: &Origin, operation: Option<&Operation>, reply: Vec<u8>) -> Vec<u8> {
    let is_refusal = is_in_vain(&reply) || NOT_ADMITTED.iter().any(|code| reply.starts_with(code));
    match is_refusal && operation.is_some_and(Operation::is_given_up) {
        true => error(origin.resp, WRITE_UNKNOWN),
        false => reply,
    }
}

fn is_in_vain(reply: &[u8]) -> bool {
    TRIED_IN_VAIN.iter().any(|error| reply.starts_with(error))
}

/// Executes a request until it succeeds, or can't. The last reply is that of a write which may have been executed if any was.
async fn execute_again(
    node: &Arc<Node>,
    origin: &Origin,
    (request, operation): (&OwnedRequest, Option<Operation>),
    deadline: Instant,
) -> Vec<u8> {
    // Each attempt must be known as the same one.
    let mut operation = operation;
    let mut unknown = None;
    loop {
        if !is_merged(node, origin, request) {
            operation = operation.or_else(|| new_operation(node, origin, request));
        } else if operation.take().is_some_and(|it| {
            it.is_given_up() || it.is_of_client() || unknown.is_some() || origin.forwarded
        }) {
            // It may have been executed, and would be once more.
            return error(origin.resp, WRITE_UNKNOWN);
        }
        if Instant::now() >= deadline {
            return unknown.unwrap_or_else(|| error(origin.resp, READ_FAILED));
        }
        let mut session = Session::of(origin.clone());
        session.origin.deadline = Some(deadline);
        session.origin.proxied = true;
        session.origin.tries = 1;
        session.request.operation.clone_from(&operation);
        let reply = Box::pin(perform(node, &mut session, request)).await;
        if !is_in_vain(&reply) {
            return told_last(origin, operation.as_ref(), reply);
        }
        if reply.starts_with(UNKNOWN) {
            operation.iter().for_each(Operation::give_up);
            unknown.get_or_insert_with(|| reply.clone());
        }

        let is_refused = REFUSED.iter().any(|code| reply.starts_with(code))
            && !may_succeed(node, origin, request);
        if is_refused || origin.forwarded {
            return unknown.unwrap_or(reply);
        }
        partition_of(node, request)
            .map_or(Delay::Leader, Delay::Election)
            .over(node)
            .await;
    }
}
