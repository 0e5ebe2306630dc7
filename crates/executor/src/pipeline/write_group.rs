//! Executes a *write group*: consecutive short requests, each on one key of the same partition, under one lock and with one WAL
//! record. Reads can join it too, and a lone `SET` is a group of one.

use std::hint::cold_path;
use std::ops::ControlFlow::{self, Break, Continue};

use coterie_engine::{Scope, Transaction};
use coterie_protocol::{PartitionId, Request};

use super::{FrontEnd, Next, Run};
use crate::admission::admits_to_write_group;
use crate::context::Found;
use crate::local::Data;
use crate::local::step::Step;
use crate::node::Node;
use crate::pipeline::attempt::Outcome;
use crate::pipeline::prefetch::Prepared;
use crate::routing::reroute;
use crate::routing::router::{Here, LocalRoute, may_execute};
use crate::session::{ReplyMode, Session};
use crate::table::Command;
use crate::{Call, Categories, CommandResult, Flags, Handler, Locks, OffloadPolicy, Patience};

/// Maximum size of a request in a write group, with a byte for each argument. It is far below that of a long command.
const REQUEST_BYTES_MAX: usize = 16 * 1024;
/// Size from which a record takes no further request.
const SHARED_BYTES_MAX: usize = 4096;

/// Returns whether a session's requests need nothing between them but their statistics.
#[inline]
pub(super) fn may_share(session: &Session) -> bool {
    session.queue.is_none()
        && session.tracking.is_none()
        && session.reply_mode == ReplyMode::On
        && !matches!(session.offload_policy, OffloadPolicy::Offloaded(_))
        && !session.reads_under_locks()
}

/// A short data command on one key that never blocks.
#[derive(Clone, Copy)]
pub(super) struct Keyed<'r> {
    request: &'r Request<'r>,
    command: &'static Command,
    pub partition: PartitionId,
    handler: fn(&mut Call<'_, '_>) -> CommandResult,
}

impl<'r> Keyed<'r> {
    #[inline(always)]
    pub fn of((request, prepared): &'r (Request<'r>, Prepared)) -> Option<Self> {
        let (command, partition) = (prepared.command?, prepared.partition?);
        let (Handler::Data(handler), Locks::Keys) = (command.spec.handler, command.spec.locks)
        else {
            return None;
        };
        let special = Flags::BLOCKING | Flags::ADMIN | Flags::TWO_PHASE | Flags::INTERNAL;
        let is_short = request.bytes_max() + request.len() <= REQUEST_BYTES_MAX;
        (is_short && !command.spec.flags.intersects(special)).then_some(Keyed {
            request,
            command,
            partition,
            handler,
        })
    }

    #[inline(always)]
    fn call(self) -> Found<'r> {
        (self.command, *self.request)
    }
}

impl<'a, F: FrontEnd + ?Sized, const CLUSTERED: bool> Run<'a, F, CLUSTERED> {
    /// Executes a request that is admitted and routed, and those behind it that can share its transaction. It locks the
    /// partition, runs the handlers, appends one record, unlocks, and notes that the replies must wait for that record.
    #[inline(always)]
    pub(super) fn execute_write_group(
        &mut self,
        mut current: Keyed<'a>,
        here: Here<'_>,
        payload: &mut Vec<u8>,
    ) -> ControlFlow<Outcome> {
        let node = self.cx.node;
        let synced = node.is_synced(&self.cx.batch.config, self.cx.session.origin.database);
        let last_turn = here.map(|_| node.blocked.turns.last());
        // The start of the current reply, unless the front end has taken it.
        let mut open = Some(self.cx.out.len());
        let mut failure;
        let record = {
            let first = self.step(current, here, synced);
            let scope = Scope::Partition(current.partition);
            let transaction = &mut node.engine.begin_inline(scope, first.moment(), payload);
            failure = first.check_leader(transaction).err();
            while let (Some(start), None) = (open, &failure) {
                let earlier_bytes = transaction.changed_bytes();
                if let Err(error) = self.step(current, here, synced).run(transaction, |_, _| ()) {
                    cold_path();
                    self.cx.out.truncate(start);
                    match earlier_bytes > 0 && transaction.changed_bytes() == earlier_bytes {
                        // Commit the earlier requests and retry this one alone, so that it isn't credited with their record.
                        true => open = None,
                        false => failure = Some(error),
                    }
                    break;
                }
                let Some(next) = self.next_in_write_group(current, here, transaction) else {
                    break;
                };
                self.finish(current, here, start, transaction.has_changes());
                open = self.join([current, next], here, transaction);
                current = next;
            }
            debug_assert!(transaction.changes_only(self.cx.session.origin.database));
            match failure.is_none() || transaction.has_changes() {
                true => self.step(current, here, synced).commit(transaction),
                false => None,
            }
        };
        self.step(current, here, synced).await_record(record);
        if let Some(error) = failure {
            let mut cx = self.cx.reborrow();
            return Break(cx.execute_here(current.call(), here, Some(error)));
        }
        // The time of the last one includes the append.
        if let Some(start) = open {
            self.finish(current, here, start, false);
        }
        self.cx.serve_blocked(record.and(last_turn));
        Continue(())
    }

    #[inline(always)]
    fn step<'s>(&'s mut self, keyed: Keyed<'s>, here: Here<'s>, synced: bool) -> Step<'s> {
        let data = Data {
            spec: keyed.command.spec,
            request: *keyed.request,
            handler: keyed.handler,
            here,
            patience: Patience::Allowed,
        };
        let cx = self.cx.reborrow();
        Step { cx, data, synced }
    }

    /// Returns the request behind one that was just executed, if its transaction could take that too.
    #[inline(always)]
    fn next_in_write_group(
        &mut self,
        done: Keyed<'_>,
        here: Here<'_>,
        transaction: &Transaction<'_>,
    ) -> Option<Keyed<'a>> {
        let next = (self.rest.get(1)).filter(|(_, it)| it.partition == Some(done.partition))?;
        next.1.command.filter(|it| is_brief(it))?;
        let (next, node, cx) = (Keyed::of(next)?, self.cx.node, &mut self.cx);
        let shares = transaction.changed_bytes() < SHARED_BYTES_MAX
            // Memory is counted at the unlock, which is early enough for spilling.
            && (!node.has_memory_limit(&cx.batch.config) || node.engine.tiering().keeps_limit())
            && transaction.is_unobserved()
            && (node.engine.waited_keys().is_empty() || !transaction.has_changes() || !is_waited_for(node, done.call()));
        let (true, Some(LocalRoute { levels, .. })) = (shares, here) else {
            return shares.then_some(next);
        };
        let rerouted = reroute(cx, next.call(), next.partition, levels)?;
        // A read without a lease may be executed again, so later writes have to wait for it.
        (rerouted.term == levels.term && cx.batch.unsure.is_none()).then_some(next)
    }

    /// Begins the next request in the transaction, and returns where its reply starts. `None` leaves it to the loop.
    #[inline(always)]
    fn join(
        &mut self,
        [done, next]: [Keyed<'_>; 2],
        here: Here<'_>,
        transaction: &mut Transaction<'_>,
    ) -> Option<usize> {
        let repeats = std::ptr::eq(done.command, next.command);
        let joins = matches!(self.begin(), Next::Execute)
            && (repeats || may_execute(transaction, here, true))
            && admits_to_write_group(&self.cx, next.call(), repeats, transaction.changed_bytes());
        joins.then(|| {
            self.cx.session.last_command = next.command.spec.name;
            transaction.begin_in_write_group();
            self.cx.out.len()
        })
    }

    #[inline(always)]
    fn finish(&mut self, done: Keyed<'_>, here: Here<'_>, start: usize, is_unlogged: bool) {
        self.cx.finish(done.call(), here, start, is_unlogged);
        // Only the first request can have left the state of earlier attempts.
        if self.rest.len() == self.count {
            self.cx.session.end_command();
        }
        self.end();
    }
}

/// Returns whether a blocked client may have to be served after a request. None begins to wait while its key is locked.
#[inline(never)]
fn is_waited_for(node: &Node, (command, request): Found<'_>) -> bool {
    let mut keys = command.spec.keys.of(request);
    keys.any(|key| node.engine.waited_keys().is_waited_for(key))
}

/// Returns whether a command adds little to the time for which a lock is held. Redis lists additions to sketches and time series
/// as slow, but they announce their work, and are offloaded if that is long.
#[inline(always)]
fn is_brief(command: &Command) -> bool {
    let spec = command.spec;
    let filters = Categories::BLOOM | Categories::CUCKOO;
    let sketches = filters | Categories::CMS | Categories::TOPK | Categories::TDIGEST;
    spec.flags.contains(Flags::FAST)
        || spec.flags.contains(Flags::DENYOOM)
            && (spec.categories).intersects(sketches | Categories::TIMESERIES)
}
