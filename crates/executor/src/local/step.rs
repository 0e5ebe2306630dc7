//! The work of a data command under its locks, whether it runs alone or in a write group.

use std::hint::cold_path;

use coterie_disk::wal::LogOffset;
use coterie_engine::{Moment, Transaction};

use super::handler::call_data;
use super::idempotency::Once;
use super::{Data, digests, moment_of};
use crate::conditions::{Basis, await_record, seen_by};
use crate::context::Context;
use crate::local::key_locks;
use crate::routing::follower;
use crate::routing::router::{LocalRoute, may_execute, not_led};
use crate::spec::routing_keys::NO_KEY;
use crate::{CommandError, CommandResult, Flags, reply};

/// A data command in a transaction. Its caller locks, calls `check_leader`, `run` and `commit`, unlocks, and calls `await_record`.
pub(crate) struct Step<'s> {
    pub cx: Context<'s>,
    pub data: Data<'s>,
    /// Whether its reply waits for a sync of the log.
    pub synced: bool,
}

impl Step<'_> {
    /// Returns the moment at which its transaction begins.
    #[inline(always)]
    pub fn moment(&self) -> Moment {
        let mut moment = moment_of(self.cx.session, self.cx.batch);
        if let Some(freshness) = self.data.here.and_then(|it| it.levels.follower) {
            moment.now_ms = follower::time_of(freshness, self.cx.batch);
        }
        moment
    }

    /// Checks under the locks that its route still holds, since only a partition's leader may change it (R1).
    #[inline(always)]
    pub(crate) fn check_leader(&self, transaction: &mut Transaction<'_>) -> CommandResult {
        let (flags, here) = (self.data.spec.flags, self.data.here);
        if may_execute(transaction, here, !flags.contains(Flags::READONLY)) {
            return Ok(());
        }
        cold_path();
        // A command that always goes to the leader uses the linearizable subpartition, even if its database is eventually
        // consistent.
        if flags.is_for_leader() {
            transaction.show_linearizable();
            if may_execute(transaction, here, true) {
                return Ok(());
            }
        }
        Err(not_led(&self.cx.session.origin))
    }

    /// Calls `prepare` and the handler, unless the request was executed before or its keys may not be used now.
    #[inline(always)]
    pub fn run(
        &mut self,
        transaction: &mut Transaction<'_>,
        prepare: impl FnOnce(&mut Context<'_>, &mut Transaction<'_>),
    ) -> CommandResult {
        let (Data { spec, request, .. }, mut once) = (self.data, None);
        let identity;
        if let Some(LocalRoute { levels, .. }) = self.data.here {
            if let Some(freshness) = levels.follower
                && let Some(replication) = self.cx.node.replication()
            {
                let read = (freshness, self.cx.batch.read_index.as_ref());
                if !follower::may_read(replication, read, transaction, spec.keys.of(request)) {
                    return Err(CommandError::NotLed);
                }
                self.cx.batch.tally.follower_reads += 1;
            }
            // A write's record has its request id and reply, so a retry gets that reply and is not executed again (R10).
            if self.cx.session.request.operation.is_some() {
                let keys = spec.keys.of(request).chain([NO_KEY]);
                identity = Once::of(self.cx.session, levels, keys);
                once = identity.as_ref();
            }
            if let Some(once) = once
                && let Some(reply) = once.reply(transaction)?
            {
                cold_path();
                self.cx.out.extend_from_slice(&reply);
                self.await_record(Some(self.cx.node.engine.log().appended()));
                return Ok(());
            }
            if levels.term.is_some() && transaction.has_key_locks() {
                key_locks::check_locks(transaction, spec, request)?;
            }
        }
        prepare(&mut self.cx, transaction);
        self.call(transaction, once)
    }

    /// Calls the handler, notes what it has read, and records the request's id. A failure with an id is committed at once.
    #[inline(always)]
    fn call(&mut self, transaction: &mut Transaction<'_>, once: Option<&Once>) -> CommandResult {
        let (cx, changed_before) = (&mut self.cx, transaction.changed_bytes());
        let (origin, start) = (&cx.session.origin, cx.out.len());
        let (caller, database) = ((origin, &cx.session.offload_policy), origin.database);
        let (output, tally) = ((&mut *cx.out, cx.batch.reply_limit), &mut cx.batch.tally);
        if let Some(once) = once {
            once.prepare(transaction, database, (self.data.spec, self.data.request));
        }
        let (data, memory) = (&self.data, &mut cx.session.outstanding.memory);
        memory.may_overdraw = !data.spec.flags.contains(Flags::READONLY);
        let failure = match call_data(cx.node, caller, data, transaction, output, memory, tally) {
            Ok(written) => {
                written.enforce(cx.node, origin);
                self.note_read(transaction);
                if let Some(once) = once {
                    self.record_reply(transaction, once, start)?;
                }
                let has_changed = transaction.changed_bytes() > changed_before;
                self.cx.batch.tally.changes += u64::from(has_changed);
                return Ok(());
            }
            Err(failure) if is_reply(&failure) => failure,
            Err(again) => return Err(again),
        };
        cold_path();
        self.note_read(transaction);
        if let Some(once) = once
            // It is executed again soon.
            && !matches!(failure, CommandError::NoRoom(..))
            // The next attempt of its transaction may have the same id.
            && !self.data.spec.flags.contains(Flags::TWO_PHASE)
            // Its changes are rolled back, which a note can't be.
            && !(transaction.is_of_several() && transaction.has_changes())
        {
            let reply = reply::error(self.cx.session.origin.resp, &failure.to_line());
            once.note(transaction, database, &reply);
            let end = self.commit(transaction);
            self.await_record(end);
        }
        Err(failure)
    }

    /// Records the reply that begins at `start`. If the log has no room for it, the request is undone where that is possible.
    #[inline]
    fn record_reply(
        &self,
        transaction: &mut Transaction<'_>,
        once: &Once,
        start: usize,
    ) -> CommandResult {
        let mut reply = &self.cx.out[start..];
        if let Err(no_room) = once.reserve(self.cx.node, transaction, reply) {
            let is_undone = transaction.is_of_several() || !transaction.has_changes();
            if is_undone && !self.data.spec.flags.contains(Flags::TWO_PHASE) {
                return Err(no_room);
            }
            // Its handler has found room before the change, and others have taken that since.
            reply = &[];
        }
        once.note(transaction, self.cx.session.origin.database, reply);
        Ok(())
    }

    /// Notes the conditions of a reply that depends on what was read: a quorum's agreement, or the commit of others' writes.
    #[inline(always)]
    fn note_read(&mut self, transaction: &mut Transaction<'_>) {
        let (Data { spec, request, .. }, cx, here) = (self.data, &mut self.cx, self.data.here);
        if let Some((partition, quorum)) = here.and_then(|it| Some((it.partition, it.levels.read?)))
        {
            let place = (partition, cx.session.origin.database);
            cx.batch.seen = digests(transaction, (spec, request), place, quorum);
        }
        // A record comes after everything that its transaction has read.
        if !transaction.has_changes() {
            let seen = match here.and_then(|it| it.levels.term) {
                Some(_) => seen_by(cx.node, transaction, spec, request),
                None => None,
            };
            let (outstanding, basis) = (&mut cx.session.outstanding, Basis::read(seen));
            await_record(cx.node, outstanding, here, self.synced, basis, cx.batch);
        }
    }

    /// Appends the transaction's record to the WAL, if it has one, and returns its end. Replicas may not have it yet.
    #[inline(always)]
    pub fn commit(&mut self, transaction: &mut Transaction<'_>) -> Option<LogOffset> {
        let (node, session) = (self.cx.node, &mut *self.cx.session);
        if self.data.here.is_some() {
            session.outstanding.record_bytes += transaction.changed_bytes();
            (session.outstanding.messages).note(node, &session.origin, transaction);
        }
        session.last_write = Some(transaction.commit_in_place()?);
        session.last_write
    }

    /// Notes that the replies so far must wait for a record: a write is acknowledged only once its quorum has logged it (I1).
    /// This neither waits nor needs a lock.
    #[inline(always)]
    pub(crate) fn await_record(&mut self, end: Option<LogOffset>) {
        let (cx, here, synced) = (&mut self.cx, self.data.here, self.synced);
        if let Some(end) = end {
            let outstanding = &mut cx.session.outstanding;
            await_record(
                cx.node,
                outstanding,
                here,
                synced,
                Basis::written(end),
                cx.batch,
            );
        }
    }
}

/// Returns whether a handler's error can be its reply, rather than the reason for a wait or another attempt.
pub(super) fn is_reply(error: &CommandError) -> bool {
    !matches!(
        error,
        CommandError::TakesLong | CommandError::NotLocked | CommandError::Blocked(_)
    )
}
