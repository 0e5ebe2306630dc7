//! Executes a *series*: consecutive requests of a pipeline, each on one key, that nothing refuses or delays.
//!
//! Neighbours in one partition share its lock and one log record, such as many pushes to a queue. A series ends before the
//! first request that needs anything else, and leaves that one to [`attempt`](crate::executor::attempt).
//!
//! A single node, a leader and a follower run the same loop. They differ in their [`Role`].

mod role;

use std::sync::Arc;

use coterie_protocol::{PartitionId, Request};

use super::handler::call_data;
use super::{Data, moment_of};
use crate::engine::{Scope, Transaction};
use crate::executor::admission::{Source, admit};
use crate::executor::batch::Batch;
use crate::executor::blocking::{self, Patience};
use crate::executor::offload::Haste;
use crate::executor::prefetch::Prepared;
use crate::executor::reply::write_failure;
use crate::executor::session::{ReplyMode, Session};
use crate::executor::spec::{Categories, Flags, Handler, Locks};
use crate::executor::statistics::finish;
use crate::executor::table::Command;
use crate::executor::{Call, CommandResult};
use crate::node::Node;
use role::{Follower, Leader, Role, Standalone};

/// Size of the longest request in a series. It is far from that of a long command.
const REQUEST_BYTES_MAX: usize = 16 * 1024;
/// Size from which a record takes no further request.
const SHARED_BYTES_MAX: usize = 4096;

/// A data command on one key that never blocks.
#[derive(Clone, Copy)]
struct Keyed<'r> {
    request: Request<'r>,
    command: &'static Command,
    handler: fn(&mut Call<'_, '_>) -> CommandResult,
    partition: PartitionId,
}

impl<'r> Keyed<'r> {
    #[inline(always)]
    fn of((request, prepared): (Request<'r>, Prepared)) -> Option<Self> {
        let (command, partition) = (prepared.command?, prepared.partition?);
        let (Handler::Data(handler), Locks::Keys) = (command.spec.handler, command.spec.locks)
        else {
            return None;
        };
        let is_special =
            (command.spec.flags).intersects(Flags::BLOCKING | Flags::ADMIN | Flags::TWO_PHASE);
        (!is_special && request.bytes_max() <= REQUEST_BYTES_MAX).then_some(Keyed {
            request,
            command,
            handler,
            partition,
        })
    }

    /// Returns whether it adds little to the time for which a lock is held. Redis lists additions to sketches and time series
    /// as slow, but they announce their work, and end the series if that is long.
    #[inline(always)]
    fn is_brief(&self) -> bool {
        let spec = self.command.spec;
        let filters = Categories::BLOOM | Categories::CUCKOO;
        let sketches = filters | Categories::CMS | Categories::TOPK | Categories::TDIGEST;
        spec.flags.contains(Flags::FAST)
            || spec.flags.contains(Flags::DENYOOM)
                && (spec.categories).intersects(sketches | Categories::TIMESERIES)
    }
}

/// Returns whether a series can begin with a request.
#[inline]
pub fn may_begin_series(session: &Session, batch: &Batch, first: Prepared) -> bool {
    (batch.routes.is_none() || !session.outstanding.orders_commands())
        && (first.command).is_some_and(|it| matches!(it.spec.handler, Handler::Data(_)))
        && session.queue.is_none()
        && session.tracking.is_none()
        && session.reply_mode == ReplyMode::On
        // A refusal by its rules would be logged twice.
        && (session.origin.user.as_ref()).is_none_or(|user| user.is_unrestricted())
}

/// Executes requests after [`may_begin_series`], until `out` is longer than `out_bytes_max` or the client has a message to
/// take. Returns their number, which may be 0.
#[inline]
pub fn execute_series<'r>(
    node: &Arc<Node>,
    session: &mut Session,
    requests: impl Iterator<Item = (Request<'r>, Prepared)>,
    out: (&mut Vec<u8>, usize),
    batch: &mut Batch,
) -> usize {
    let (Some(_), Some(replication)) = (&batch.routes, node.replication()) else {
        return execute_as(Standalone, node, session, requests, out, batch);
    };
    // Only other nodes and native clients send request ids.
    debug_assert!(session.request.operation.is_none());
    let mut requests = requests.peekable();
    let first = requests.peek().and_then(|(_, it)| it.partition);
    if first.is_some_and(|it| !replication.ordered.leaders.is_ready(it)) {
        let role = Follower::new(node, replication, session, batch);
        return role.map_or(0, |it| execute_as(it, node, session, requests, out, batch));
    }
    let executed = execute_as(
        Leader::new(replication),
        node,
        session,
        requests,
        out,
        batch,
    );
    if let (1.., Some((_, epoch))) = (executed, &batch.routes) {
        session.outstanding.hold(epoch);
        session.request.routed();
        // Keeps the leases renewed.
        replication.transport.activity().note_work();
    }
    executed
}

#[inline(never)]
fn execute_as<'r>(
    role: impl Role,
    node: &Arc<Node>,
    session: &mut Session,
    requests: impl Iterator<Item = (Request<'r>, Prepared)>,
    (out, out_bytes_max): (&mut Vec<u8>, usize),
    batch: &mut Batch,
) -> usize {
    debug_assert!(matches!(session.haste, Haste::Shared) && !session.origin.forwarded);
    let mut payload = std::mem::take(&mut session.payload);
    let mut series = Series {
        role,
        node,
        session,
        batch,
        out,
        out_bytes_max,
        executed: 0,
    };
    let mut requests = requests.map_while(Keyed::of);
    let mut next = requests.next();
    while let Some(first) = next
        && series
            .role
            .route(node, series.session, series.batch, &first)
        && series.may_lock()
        && series.admits(&first, 0)
    {
        next = series.execute_neighbours(first, &mut requests, &mut payload);
        if node.engine.waited_keys().has_work() {
            blocking::serve_after(node, series.session, series.batch);
        }
        series.role.await_woken(node, series.session);
    }
    let executed = series.executed;
    session.payload = payload;
    if executed > 0 {
        session.end_command();
    }
    executed
}

struct Series<'s, R> {
    role: R,
    node: &'s Node,
    session: &'s mut Session,
    batch: &'s mut Batch,
    out: &'s mut Vec<u8>,
    out_bytes_max: usize,
    executed: usize,
}

impl<R: Role> Series<'_, R> {
    /// Returns whether there is nothing to wait for, to evict or to send before the next transaction.
    #[inline(always)]
    fn may_lock(&self) -> bool {
        let (node, batch, client) = (self.node, &self.batch, &self.session.origin.client);
        !(client.is_killed()
            || client.outbox.is_busy()
            || node.long_commands.is_any()
            || batch.config.maxmemory > 0 && self.must_evict())
    }

    fn must_evict(&self) -> bool {
        let bytes = self.node.engine.store().allocated_bytes() as u64;
        let settings = self.node.eviction(&self.batch.config);
        settings.is_some_and(|it| bytes > self.node.eviction_limit(&it))
    }

    /// Returns whether a request may be executed, and may add to a record of `changed_bytes`.
    #[inline(always)]
    fn admits(&self, next: &Keyed<'_>, changed_bytes: usize) -> bool {
        let (call, source) = (
            (next.command, next.request),
            Source::Pipelined(changed_bytes),
        );
        self.out.len() <= self.out_bytes_max
            && matches!(
                admit(self.node, self.session, call, self.batch, source),
                Ok(None)
            )
    }

    /// Executes a request, and those behind it that can share its transaction. Returns the next one, unless the series ends.
    #[inline(always)]
    fn execute_neighbours<'r>(
        &mut self,
        mut current: Keyed<'r>,
        rest: &mut impl Iterator<Item = Keyed<'r>>,
        payload: &mut Vec<u8>,
    ) -> Option<Keyed<'r>> {
        let (node, partition) = (self.node, current.partition);
        let (scope, mut moment) = (
            Scope::Partition(partition),
            moment_of(self.session, self.batch),
        );
        moment.now_ms = self.role.time(self.batch);
        let synced = node.is_synced(&self.batch.config, moment.database);
        let (last, record) = {
            let mut transaction = node.engine.begin_inline(scope, moment, payload);
            if !self.role.may_execute(&transaction, self.batch, &current) {
                return None;
            }
            let last = loop {
                let Some(reply_bytes) = self.execute(&current, &mut transaction) else {
                    break None;
                };
                let reply = (&current, self.out.len() - reply_bytes..self.out.len());
                self.role.hold_reply(
                    node,
                    self.session,
                    self.batch,
                    (&transaction, synced),
                    reply,
                );
                match rest.next() {
                    Some(next) if self.shares([&current, &next], &transaction) => {
                        self.finish(&current, reply_bytes);
                        transaction.begin_neighbour();
                        current = next;
                    }
                    next => break Some((reply_bytes, next)),
                }
            };
            debug_assert!(transaction.changes_only(moment.database));
            let bytes = transaction.changed_bytes();
            (last, transaction.commit_in_place().map(|end| (end, bytes)))
        };
        self.session.last_write = record.map(|(end, _)| end).or(self.session.last_write);
        self.role
            .await_record(node, self.session, self.batch, record, synced);
        // The time of the last one includes the append.
        let (reply_bytes, next) = last?;
        self.finish(&current, reply_bytes);
        next
    }

    /// Returns whether the next request can go on in the transaction of one that was just executed.
    #[inline(always)]
    fn shares(&self, [done, next]: [&Keyed<'_>; 2], transaction: &Transaction<'_>) -> bool {
        next.partition == done.partition
            && next.is_brief()
            && transaction.changed_bytes() < SHARED_BYTES_MAX
            // Memory is counted at the unlock, which is early enough for spilling.
            && (self.batch.config.maxmemory == 0 || self.node.engine.tiering().keeps_limit())
            && transaction.is_unobserved()
            && (self.node.engine.waited_keys().is_empty() || !transaction.has_changes() || !self.is_waited_for(*done))
            && self.role.shares_route(self.session, self.batch, next)
            && self.admits(next, transaction.changed_bytes())
    }

    /// Returns whether a blocked client may have to be served after a request. None begins to wait while its key is locked.
    #[inline(never)]
    fn is_waited_for(&self, done: Keyed<'_>) -> bool {
        let mut keys = done.command.spec.keys.of(done.request);
        keys.any(|key| self.node.engine.waited_keys().is_waited_for(key))
    }

    /// Executes a request. Returns the size of its reply; `None` if it has done nothing, and has to be executed afresh.
    #[inline(always)]
    fn execute(&mut self, keyed: &Keyed<'_>, transaction: &mut Transaction<'_>) -> Option<usize> {
        let (node, command, request) = (self.node, keyed.command, keyed.request);
        let (start, changed_before) = (self.out.len(), transaction.changed_bytes());
        self.session.last_command = command.spec.name;
        let data = Data {
            spec: command.spec,
            request,
            handler: keyed.handler,
            here: None,
            patience: Patience::Allowed,
        };
        let (origin, output) = (
            &self.session.origin,
            (&mut *self.out, self.batch.reply_limit),
        );
        let (caller, tally) = ((origin, &self.session.haste), &mut self.batch.tally);
        match call_data(node, caller, &data, transaction, output, tally) {
            Ok(written) => written.enforce(node, origin),
            Err(error) => {
                self.out.truncate(start);
                if error.restarts()
                    || matches!(error, crate::executor::CommandError::NotLocked)
                    || R::IS_FOLLOWER
                {
                    debug_assert_eq!(transaction.changed_bytes(), changed_before);
                    return None;
                }
                write_failure(node, command, origin.resp, &error, self.out);
            }
        }
        self.batch.tally.follower_reads += u64::from(R::IS_FOLLOWER);
        self.batch.tally.changes += u64::from(transaction.changed_bytes() > changed_before);
        Some(self.out.len() - start)
    }

    #[inline(always)]
    fn finish(&mut self, done: &Keyed<'_>, reply_bytes: usize) {
        let (node, batch) = (self.node, &mut *self.batch);
        finish(
            node,
            self.session,
            done.command,
            done.request,
            batch,
            reply_bytes,
        );
        self.executed += 1;
    }
}
