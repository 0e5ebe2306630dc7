//! The steps of a series in which a leader and a follower differ from a single node: routing, and the conditions of the replies.

use std::ops::Range;

use coterie_protocol::PartitionId;

use super::Keyed;
use crate::engine::Transaction;
use crate::executor::batch::Batch;
use crate::executor::blocking;
use crate::executor::commit::conditions::{await_commit, await_own_log, await_record, seen_by};
use crate::executor::routing::as_leader;
use crate::executor::routing::follower::{self, FollowerReads, Freshness};
use crate::executor::routing::router::{Levels, may_execute};
use crate::executor::session::Session;
use crate::node::Node;
use crate::node::outstanding::Subject;
use crate::order::Term;
use crate::replication::ordered::Ticket;
use crate::replication::{Replication, Routes};
use crate::wal::LogOffset;

/// The end of a transaction's record and its size in bytes, if it has one.
type Record = Option<(LogOffset, usize)>;

/// The steps around each transaction, in their order. It is a trait so that a single node pays nothing for a leader's.
pub(super) trait Role {
    /// Whether a request that fails is left to the leader.
    const IS_FOLLOWER: bool = false;

    /// Routes the first request of a transaction. Returns whether the series executes it.
    #[inline(always)]
    fn route(&mut self, _: &Node, _: &Session, _: &Batch, _: &Keyed<'_>) -> bool {
        true
    }

    /// Returns the time that the transaction sees, in Unix milliseconds.
    #[inline(always)]
    fn time(&self, batch: &Batch) -> u64 {
        batch.moment.now_ms
    }

    /// Returns whether it may still be executed under the partition's lock.
    fn may_execute(&self, transaction: &Transaction<'_>, batch: &Batch, first: &Keyed<'_>) -> bool;

    /// Holds back the reply that was just written, if it depends on other nodes.
    #[inline(always)]
    fn hold_reply(
        &self,
        _: &Node,
        _: &mut Session,
        _: &Batch,
        (_, _synced): (&Transaction<'_>, bool),
        (_, _reply): (&Keyed<'_>, Range<usize>),
    ) {
    }

    /// Returns whether another request of the partition is routed like the first.
    #[inline(always)]
    fn shares_route(&self, _: &Session, _: &Batch, _: &Keyed<'_>) -> bool {
        true
    }

    /// Makes the replies wait for the record (I1).
    fn await_record(
        &mut self,
        node: &Node,
        session: &mut Session,
        batch: &mut Batch,
        record: Record,
        synced: bool,
    );

    /// Keeps the next request behind the blocked clients of other nodes that the record has woken.
    #[inline(always)]
    fn await_woken(&mut self, _: &Node, _: &mut Session) {}
}

/// A node without a cluster.
pub(super) struct Standalone;

impl Role for Standalone {
    #[inline(always)]
    fn may_execute(&self, transaction: &Transaction<'_>, _: &Batch, _: &Keyed<'_>) -> bool {
        // The node may have joined a cluster since the batch began.
        may_execute(transaction, None, true)
    }

    #[inline(always)]
    fn await_record(
        &mut self,
        node: &Node,
        session: &mut Session,
        batch: &mut Batch,
        record: Record,
        synced: bool,
    ) {
        let end = record.map(|(end, _)| end);
        await_record(
            node,
            &mut session.outstanding,
            None,
            synced,
            (end, None),
            batch,
        );
    }
}

/// A node of a cluster, for requests at the default level in partitions that it leads with a lease.
pub(super) struct Leader<'a> {
    replication: &'a Replication,
    /// The partition and term of the current transaction.
    here: (PartitionId, Levels),
    /// The last turn of a blocked client before it.
    last_turn: u64,
    has_written: bool,
}

fn routes_of(batch: &Batch) -> &Routes {
    &batch.routes.as_ref().expect("a leader is in a cluster").0
}

impl<'a> Leader<'a> {
    pub fn new(replication: &'a Replication) -> Self {
        Leader {
            replication,
            here: (PartitionId(0), Levels::default()),
            last_turn: 0,
            has_written: false,
        }
    }

    #[inline(always)]
    fn term_for(&self, session: &Session, batch: &Batch, keyed: &Keyed<'_>) -> Option<Term> {
        let (spec, request) = (keyed.command.spec, (keyed.request, Some(keyed.partition)));
        as_leader(self.replication, routes_of(batch), session, spec, request).map(|(_, term)| term)
    }

    fn await_commit(
        &self,
        session: &mut Session,
        batch: &Batch,
        synced: bool,
        ends: (Option<LogOffset>, Option<LogOffset>),
    ) {
        let (cluster, here) = (
            (self.replication, routes_of(batch)),
            (self.here.0, &self.here.1),
        );
        await_commit(cluster, &mut session.outstanding, here, synced, ends);
    }
}

impl Role for Leader<'_> {
    #[inline(always)]
    fn route(&mut self, node: &Node, session: &Session, batch: &Batch, first: &Keyed<'_>) -> bool {
        self.here.0 = first.partition;
        self.here.1.term = self.term_for(session, batch, first);
        self.last_turn = node.blocked.turns.last();
        self.here.1.term.is_some()
    }

    #[inline(always)]
    fn may_execute(&self, transaction: &Transaction<'_>, batch: &Batch, _: &Keyed<'_>) -> bool {
        let leaders = &self.replication.ordered.leaders;
        // Writes need the lease too, since they may change nothing (R8). So no reply of a series has to be confirmed.
        let is_leased = |term| leaders.has_lease(self.here.0, term, batch.began_ns);
        may_execute(transaction, Some(&self.here), true)
            && self.here.1.term.is_some_and(is_leased)
            && !transaction.has_key_locks()
    }

    #[inline(always)]
    fn hold_reply(
        &self,
        node: &Node,
        session: &mut Session,
        batch: &Batch,
        (transaction, synced): (&Transaction<'_>, bool),
        (keyed, reply): (&Keyed<'_>, Range<usize>),
    ) {
        let (leaders, partition) = (&self.replication.ordered.leaders, self.here.0);
        session.writes_elsewhere |= keyed.command.spec.flags.may_write();
        if !transaction.has_changes()
            && let Some(seen) = seen_by(node, transaction, keyed.command.spec, keyed.request)
            && (synced || !leaders.was_committed(partition, seen))
        {
            self.await_commit(session, batch, synced, (None, Some(seen)));
        }
        let outstanding = &mut session.outstanding;
        outstanding
            .messages
            .note(node, &session.origin, transaction);
        if transaction.has_changes() || !outstanding.barrier.conditions().is_empty() {
            outstanding.writes.push(reply);
            // The key would only matter once the partition has another leader, and is not worth its hash.
            outstanding.changed.push(Subject {
                partition,
                key: None,
            });
        }
    }

    #[inline(always)]
    fn shares_route(&self, session: &Session, batch: &Batch, next: &Keyed<'_>) -> bool {
        self.term_for(session, batch, next) == self.here.1.term
    }

    #[inline(always)]
    fn await_record(
        &mut self,
        _: &Node,
        session: &mut Session,
        batch: &mut Batch,
        record: Record,
        synced: bool,
    ) {
        if let Some((end, bytes)) = record {
            self.has_written = true;
            session.outstanding.record_bytes += bytes;
            self.await_commit(session, batch, synced, (Some(end), None));
        }
    }

    #[inline(always)]
    fn await_woken(&mut self, node: &Node, session: &mut Session) {
        if std::mem::take(&mut self.has_written) {
            blocking::await_woken(node, session, self.last_turn);
        }
    }
}

/// A node of a cluster, for linearizable reads whose read index the batch has.
pub(super) struct Follower<'a> {
    replication: &'a Replication,
    ticket: Ticket,
}

impl<'a> Follower<'a> {
    /// Returns `None` unless a read of the session was answered in this way before.
    pub fn new(
        node: &Node,
        replication: &'a Replication,
        session: &Session,
        batch: &Batch,
    ) -> Option<Self> {
        let FollowerReads::Asked(ticket) = session.follower_reads else {
            return None;
        };
        let routes = routes_of(batch);
        let suits = follower::suits(node, routes, session, &batch.config)
            && !follower::accepts_stale(routes, session);
        suits.then_some(Follower {
            replication,
            ticket,
        })
    }
}

impl Role for Follower<'_> {
    const IS_FOLLOWER: bool = true;

    #[inline(always)]
    fn route(&mut self, _: &Node, _: &Session, batch: &Batch, first: &Keyed<'_>) -> bool {
        follower::is_plain_read(first.command.spec)
            && follower::has_index(batch, self.ticket, first.partition)
    }

    #[inline(always)]
    fn time(&self, batch: &Batch) -> u64 {
        follower::time_of(Freshness::Linearizable, batch)
    }

    #[inline(always)]
    fn may_execute(&self, transaction: &Transaction<'_>, batch: &Batch, first: &Keyed<'_>) -> bool {
        let read = (Freshness::Linearizable, batch.read_index.as_ref());
        let keys = first.command.spec.keys.of(first.request);
        follower::may_read(self.replication, read, transaction, keys)
    }

    /// Each key is checked for its expiry.
    #[inline(always)]
    fn shares_route(&self, _: &Session, _: &Batch, _: &Keyed<'_>) -> bool {
        false
    }

    #[inline(always)]
    fn await_record(
        &mut self,
        node: &Node,
        session: &mut Session,
        _: &mut Batch,
        _: Record,
        synced: bool,
    ) {
        await_own_log(node, &mut session.outstanding, synced);
    }
}
