//! Answers reads at a follower. `crates/replication/docs/follower-reads.md` has the rules F1 to F7.

use std::sync::Arc;

use coterie_base::events::EventClasses;
use coterie_cluster::topology::Quorum;
use coterie_config::Config;
use coterie_consensus::Term;
use coterie_engine::Transaction;
use coterie_protocol::{PartitionId, Request};
use coterie_replication::commit::waiters::Ticket;
use coterie_replication::linearizable::{Asked, Leader, ReadIndex};
use coterie_replication::{Replication, Routes};
use coterie_store::{ConsistencyMode, Partition};

use super::Routed;
use super::router::{Levels, LocalRoute};
use crate::batch::Batch;
use crate::delay::Delay;
use crate::node::Node;
use crate::session::Session;
use crate::session::follower_reads::FollowerReads;
use crate::spec::{CommandSpec, Flags, Handler, KeyFlags, KeySpec, Locks};

/// Number of arguments from which a read would hold up the leader's changes at a follower.
const ARGUMENTS_MAX: usize = 4096;

/// The consistency of a read at a follower.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Freshness {
    /// Any state that is committed, as after `READONLY`.
    Committed,
    /// Every write that was acknowledged before. The batch has the read index.
    Linearizable,
}

/// Returns whether a client accepts reads that lack recent writes.
pub(crate) fn accepts_stale(routes: &Routes, session: &Session) -> bool {
    level(routes, session) == Quorum::Count(1) && !session.request.needs_latest
}

fn level(routes: &Routes, session: &Session) -> Quorum {
    let consistency = &session.origin.consistency;
    let chosen = (consistency.read).or(consistency.local_reads.then_some(Quorum::Count(1)));
    chosen.unwrap_or_else(|| routes.policy(session.origin.database).read_quorum)
}

/// Returns whether a command only reads the keys that it names, and gives the same reply on each replica.
#[inline]
pub(crate) fn is_plain_read(spec: &CommandSpec) -> bool {
    let others = Flags::WRITE
        | Flags::MAY_REPLICATE
        | Flags::BLOCKING
        | Flags::BEFORE_WRITE
        | Flags::INTERNAL
        | Flags::TWO_PHASE
        | Flags::ADMIN;
    spec.flags & (others | Flags::READONLY) == Flags::READONLY
        && matches!((spec.handler, spec.locks), (Handler::Data(_), Locks::Keys))
        && !inspects_entry(spec)
}

/// Returns whether a command shows how the leader stores a key, or how it was used, as `OBJECT` and `MEMORY USAGE` do. Others
/// that return nothing of a value, such as `EXISTS` and `LLEN`, are fast.
#[inline]
fn inspects_entry(spec: &CommandSpec) -> bool {
    let hides_value = |it: &KeySpec| it.flags & (KeyFlags::RO | KeyFlags::ACCESS) == KeyFlags::RO;
    !spec.flags.contains(Flags::FAST) && matches!(spec.key_specs, [only] if hides_value(only))
}

/// Returns whether nothing about a client or this node needs its linearizable reads to be executed by the leader.
#[inline]
pub(crate) fn suits(node: &Node, routes: &Routes, session: &Session, config: &Config) -> bool {
    let origin = &session.origin;
    let needs_leader = origin.forwarded
        || origin.internal
        || origin.is_link
        // Only the leader tells when a key expires, sends `keymiss` events, and reports a slot's statistics.
        || session.tracking.is_some()
        || config.notify_keyspace_events.contains(EventClasses::MISS)
        || config.cluster_slot_stats_enabled
        || session.request.operation.is_some()
        || follows_open_request(session)
        || level(routes, session) == Quorum::All
        // A cluster client asks a replica only after `READONLY`.
        || config.redirects() && !session.request.needs_latest
        || node.long_commands.is_any();
    !needs_leader
}

/// Returns whether an earlier request of a client may not have taken effect yet (F5).
#[inline]
fn follows_open_request(session: &Session) -> bool {
    coterie_base::test_hooks::inject_bug!(OvertakesOwnWrite, return false);
    session.outstanding.orders_commands() || !session.outstanding.changed.is_empty()
}

/// Routes a linearizable read to this node, or has it wait for a read index. `None` if the leader has to execute it.
pub(super) fn route(
    (node, replication): (&Node, &Replication),
    session: &mut Session,
    (spec, request): (&CommandSpec, Request<'_>),
    batch: &mut Batch,
) -> Option<Routed> {
    let (store, routes) = (node.engine.store(), &batch.routes.as_ref()?.0);
    if !is_plain_read(spec) {
        if inspects_entry(spec) {
            let partitions = spec.keys.of(request).map(|key| store.partition_of(key));
            drop(replication.report_uses(partitions));
        }
        return None;
    }
    let mut partitions = spec.keys.of(request).map(|key| store.partition_of(key));
    let (partition, database) = (partitions.next()?, session.origin.database);
    let term = replication.linearizable.leaders.term(partition);
    let is_one_key = has_no_more_keys(partitions);
    let is_wanted = term != Term::ZERO
        && Some(term.leader()) != replication.incarnation()
        && request.len() <= ARGUMENTS_MAX
        && suits(node, routes, session, &batch.config)
        && !accepts_stale(routes, session)
        && routes.route(partition).is_local(&routes.policy(database))
        && (!store.has_eventual_databases()
            || replication.mode_of(partition, database) == ConsistencyMode::Linearizable)
        && (is_one_key || term.is_grouped() && routes.is_one_keyspace(database));
    if !is_wanted {
        return None;
    }
    let ticket = match session.follower_reads {
        FollowerReads::Unasked | FollowerReads::Queried(_) => replication.read_ticket(),
        FollowerReads::Asked(ticket) => ticket,
        FollowerReads::Forwarded => return None,
    };
    session.follower_reads = FollowerReads::Asked(ticket);
    if !has_index(batch, ticket, partition) {
        let Leader::Peer(leader) = replication.leader(partition) else {
            return None;
        };
        match (leader.incarnation() == term.leader())
            .then(|| replication.read_index(&leader, ticket))?
        {
            Asked::Answered(index) => batch.read_index = Some(index),
            Asked::Pending => return Some(Routed::Later(Delay::ReadIndex(leader, ticket))),
            Asked::Unavailable => return None,
        }
    }
    replication.review_group();
    let levels = Levels {
        follower: Some(Freshness::Linearizable),
        ..Levels::default()
    };
    // The index may be of a later term than `term`, in which the group has ended (F7).
    let permit = || batch.read_index.as_ref()?.permit(partition);
    let is_permitted =
        has_index(batch, ticket, partition) && (is_one_key || permit()?.term == term);
    is_permitted.then_some(Routed::Here(Some(LocalRoute { partition, levels })))
}

/// Returns whether a read has no key after its first. Outside a group, only the leader reads several together (F7).
#[inline]
fn has_no_more_keys(mut others: impl Iterator<Item = PartitionId>) -> bool {
    coterie_base::test_hooks::inject_bug!(ReadsPastLaterIntents, return true);
    others.next().is_none()
}

/// Returns whether a batch has the read index for a partition.
#[inline]
pub(crate) fn has_index(batch: &Batch, ticket: Ticket, partition: PartitionId) -> bool {
    let index = batch.read_index.as_ref();
    index.is_some_and(|it| it.serves(ticket) && it.permit(partition).is_some())
}

/// Returns the time at which a read sees its keys, in Unix milliseconds (F3).
#[inline]
pub(crate) fn time_of(freshness: Freshness, batch: &Batch) -> u64 {
    coterie_base::test_hooks::inject_bug!(ReadsByOwnClock, return batch.moment.now_ms);
    match (freshness, &batch.read_index) {
        (Freshness::Linearizable, Some(index)) => index.time_ms,
        _ => batch.moment.now_ms,
    }
}

/// Returns whether a read may be answered from the partitions that it has locked.
#[inline]
pub(crate) fn may_read<'k>(
    replication: &Replication,
    (freshness, index): (Freshness, Option<&Arc<ReadIndex>>),
    transaction: &Transaction<'_>,
    keys: impl Iterator<Item = &'k [u8]>,
) -> bool {
    replication.note_follower_read();
    match freshness {
        Freshness::Committed => transaction.partitions().all(|it| {
            (it.replica()).is_none_or(|replica| replication.is_known_committed(it.id(), replica))
        }),
        Freshness::Linearizable => index.is_some_and(|index| {
            is_current(replication, index, transaction) && !any_is_due(index, transaction, keys)
        }),
    }
}

/// Returns whether the locked partitions have all committed changes, and no others (F2, F4).
#[inline]
fn is_current(replication: &Replication, index: &ReadIndex, transaction: &Transaction<'_>) -> bool {
    coterie_base::test_hooks::inject_bug!(ReadsPastIntents, return true);
    let is_complete = replication.is_group_complete();
    !transaction.is_eventually_consistent()
        && (transaction.partitions())
            .all(|it| is_permitted(index, it, is_complete) && it.has_room_for_uses())
}

/// The same for one partition, given whether this node's replica of the group is complete.
#[inline]
pub(super) fn is_permitted(index: &ReadIndex, partition: &Partition, is_complete: bool) -> bool {
    let both = index.permit(partition.id()).zip(partition.replica());
    both.is_some_and(|(it, replica)| {
        it.is_current(replica) && it.is_committed(replica, is_complete)
    }) && !partition.has_key_locks()
}

/// Returns whether the leader has to decide if a key has expired, and remember that (F3).
#[inline]
fn any_is_due<'k>(
    index: &ReadIndex,
    transaction: &Transaction<'_>,
    mut keys: impl Iterator<Item = &'k [u8]>,
) -> bool {
    coterie_base::test_hooks::inject_bug!(ReadsByOwnClock, return false);
    let moment = transaction.moment();
    let by_ms = index.expired_until_ms.max(moment.now_ms);
    keys.any(|key| transaction.is_due(moment.database, key, by_ms))
}

/// Has a read that this node could not answer routed in the next stricter way.
#[cold]
pub(crate) fn decline(session: &mut Session, freshness: Freshness) {
    match freshness {
        Freshness::Committed => session.request.needs_latest = true,
        Freshness::Linearizable => session.follower_reads = FollowerReads::Forwarded,
    }
}
