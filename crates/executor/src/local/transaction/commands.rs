//! Executes the commands of an `EXEC` or a script, one after the other.

use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Instant;

use coterie_disk::wal::NoRoom;
use coterie_protocol::{ReplyWriter, Request};
use coterie_store::effect::Effect;

use super::{CHANGED_BYTES_MAX, ClientTransaction, OTHER_DATABASE, Opening};
use crate::batch::Batch;
use crate::call::offload_policy::OffloadPolicy;
use crate::call::size::{UNCHECKED_BYTES, check_growth};
use crate::call::wait::Patience;
use crate::error::MOVING;
use crate::local::handler::{call_control, call_data, count_lookups};
use crate::local::{Data, key_locks};
use crate::messaging::tracking::Writer;
use crate::node::Node;
use crate::reply::{limit, write_failure};
use crate::routing::distributed;
use crate::routing::router::may_lock_any;
use crate::session::{Session, track_read};
use crate::spec::{CommandSpec, Flags, Handler, ScriptHandler};
use crate::statistics::{Pending, finish_in_script, finish_in_transaction, show_script};
use crate::table::{self, Command};
use crate::telemetry::statistics::Tally;
use crate::{CommandError, CommandResult, Deferred};

/// Number of arguments up to which a write may build its effects before they are reserved.
const UNRESERVED_ARGUMENTS: usize = 1024;
/// Limits of the commands without keys in a transaction that runs in place, where it holds up other requests.
const REPEATABLE_BYTES_MAX: usize = 4096;
const REPEATABLE_COMMANDS_MAX: u32 = 1024;
/// Number of commands after which a transaction that runs in place looks at the clock.
const CLOCK_EVERY: u32 = 8;

const LINK_OUT_OF_REACH: &str = "ERR With 'redirect moved', a script can't reach the other key of this compaction rule. Give \
     both keys the same hash tag, or use MULTI instead of the script. Nothing was done.";

impl ClientTransaction<'_> {
    /// Executes the next command, appending its reply or its error to `out`. The commands after it may add
    /// `later_bytes` to the log.
    ///
    /// # Errors
    /// The log has no room yet, or the command takes long: the transaction must be dropped and restarted. Or a script was
    /// stopped: all changes of the transaction must be undone.
    pub fn run(
        &mut self,
        command: &'static Command,
        request: Request<'_>,
        later_bytes: usize,
        out: &mut Vec<u8>,
    ) -> Result<(), CommandError> {
        let start = out.len();
        self.execute(command, request, later_bytes, None, out)?;
        self.replies.charge(out, start);
        Ok(())
    }

    /// Executes the next command to completion, for a script that needs the reply before it continues. Calls
    /// `may_go_on` now and then, and stops if it returns `false`.
    ///
    /// # Errors
    /// The log has no room yet.
    pub fn run_to_end(
        &mut self,
        command: &'static Command,
        request: Request<'_>,
        may_go_on: &dyn Fn() -> bool,
        out: &mut Vec<u8>,
    ) -> Result<(), CommandError> {
        // The time since the last command belongs to the script.
        self.batch.ticks = self.node.ticks.raw();
        self.execute(command, request, 0, Some(may_go_on), out)
    }

    fn execute(
        &mut self,
        command: &'static Command,
        request: Request<'_>,
        later_bytes: usize,
        to_end: Option<&dyn Fn() -> bool>,
        out: &mut Vec<u8>,
    ) -> Result<(), CommandError> {
        debug_assert!(self.covers(command.spec, request));
        if self.commands % CLOCK_EVERY == CLOCK_EVERY - 1
            && self.moves_at.is_some_and(|at| Instant::now() >= at)
        {
            return Err(self.restart_offloaded());
        }
        let start = out.len();
        if let Handler::Script(script) = command.spec.handler {
            return self.run_script(command, script, request, out);
        }
        if self.transaction.has_key_locks() {
            key_locks::check_locks(&mut self.transaction, command.spec, request)?;
        }
        self.transaction
            .begin_command(!self.session.origin.no_touch, later_bytes);
        self.is_wide |= self.session.origin.database != self.database;
        let limit = match to_end {
            // A script may read more than its client may be sent.
            Some(_) => limit::of_server(&self.batch.config),
            None => self.replies.room(),
        };
        self.commands = self.commands.saturating_add(1);
        self.track(command.spec, request, to_end.is_some());
        let (is_repeated, result) = (
            self.is_repeated(),
            self.handle(command.spec, request, limit, out),
        );
        let finish = |node: &Node, session: &Session, batch: &mut Batch, reply: &[u8]| match to_end
        {
            _ if is_repeated => {}
            Some(_) => finish_in_script(node, session, command, request, batch, reply),
            None => finish_in_transaction(node, session, command, request, batch, reply),
        };
        let ClientTransaction {
            node,
            session,
            batch,
            here,
            ..
        } = self;
        match result {
            Ok(None) => {}
            Ok(Some(mut reply)) => {
                out.truncate(start);
                // The command has read the data by now. What remains may wait, and does so without locks.
                let now = match to_end {
                    Some(may_go_on) => Some(complete(reply.as_mut(), session, may_go_on)),
                    None if command.spec.locks.is_all() => ready(reply.as_mut()),
                    None => None,
                };
                if let Some(reply) = now {
                    out.extend_from_slice(&reply);
                    finish(node, session, batch, &reply);
                    return Ok(());
                }
                let began = batch.ticks;
                batch.ticks = node.ticks.raw();
                let pending = Pending::new(node, reply, command, request, session, began, false);
                self.later.push((start, pending));
                return Ok(());
            }
            // A script's own keys are locked by now, so it lacks a linked one.
            Err(CommandError::NotLocked)
                if to_end.is_some() && batch.config.redirects() && !may_lock_any(batch, *here) =>
            {
                return Err(CommandError::Stopped(LINK_OUT_OF_REACH.into()));
            }
            Err(error) if error.lacks_memory() => {
                self.commands -= 1;
                return Err(self.abort_for_memory(error));
            }
            Err(error) if error.lacks_resources() || matches!(error, CommandError::NotLocked) => {
                let counted = &mut session.outstanding.loads.request.counted;
                *counted = (self.commands - 1).max(*counted);
                return Err(error);
            }
            Err(CommandError::TakesLong) => {
                self.commands -= 1;
                return Err(self.restart_offloaded());
            }
            Err(error @ CommandError::Stopped(_)) => return Err(error),
            Err(CommandError::NoRoom(NoRoom::Preparing, bytes)) => {
                let bytes = self.bytes_wanted(bytes + later_bytes);
                return Err(CommandError::NoRoom(NoRoom::Preparing, bytes));
            }
            Err(error) => {
                out.truncate(start);
                write_failure(node, command, session.origin.resp, &error, out);
            }
        }
        if command.spec.flags.contains(Flags::ADMIN) {
            batch.refresh_settings(node);
        }
        finish(node, session, batch, &out[start..]);
        Ok(())
    }

    /// Executes the data command for which the transaction was opened.
    pub(crate) fn run_alone(&mut self, request: Request<'_>, out: &mut Vec<u8>) -> CommandResult {
        self.commands += 1;
        self.transaction
            .begin_command(!self.session.origin.no_touch, 0);
        self.handle(
            table::find(request)?.spec,
            request,
            self.replies.room(),
            out,
        )
        .map(drop)
    }

    fn run_script(
        &mut self,
        command: &'static Command,
        script: ScriptHandler,
        request: Request<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), CommandError> {
        let (start, began) = (out.len(), self.batch.ticks);
        self.commands = self.commands.saturating_add(1);
        if !self.is_repeated() {
            show_script(self.node, self.session, command.spec, request);
        }
        match script(self, request, out) {
            Ok(()) => {}
            Err(
                error @ (CommandError::NoRoom(NoRoom::Preparing, _)
                | CommandError::TakesLong
                | CommandError::Blocked(_)
                | CommandError::Stopped(_)),
            ) => {
                return Err(error);
            }
            Err(CommandError::NotLocked)
                if distributed::is_available(self.node, &self.session.origin) =>
            {
                return Err(CommandError::NotLocked);
            }
            Err(error) => {
                out.truncate(start);
                write_failure(self.node, command, self.session.origin.resp, &error, out);
            }
        }
        // Its end has a number of its own, since an earlier attempt may have missed in the middle of it.
        self.commands = self.commands.saturating_add(1);
        if !self.is_repeated() {
            // As in Redis, a script's time includes that of its commands.
            self.batch.ticks = began;
            finish_in_transaction(
                self.node,
                self.session,
                command,
                request,
                self.batch,
                &out[start..],
            );
        }
        Ok(())
    }

    fn handle(
        &mut self,
        spec: &'static CommandSpec,
        request: Request<'_>,
        limit: usize,
        out: &mut Vec<u8>,
    ) -> Result<Option<Deferred>, CommandError> {
        if let Some(remote) = &mut self.remote
            && let Some(reply) = remote.call(&self.session.origin, spec, request)?
        {
            out.extend_from_slice(&reply);
            return Ok(None);
        }
        if let Handler::Data(handler) = spec.handler {
            let data = Data {
                spec,
                request,
                handler,
                here: self.here,
                patience: Patience::Allowed,
            };
            return self.handle_data(&data, limit, out).map(|()| None);
        }
        if self.transaction.has_messages() {
            // A script may publish without end.
            self.transaction
                .reserve_changes(0, || self.requested_bytes)?;
        }
        self.is_repeatable &= spec.may_be_repeated();
        if self.moves_at.is_none() {
            self.offload_policy = OffloadPolicy::Never;
        } else if !spec.flags.contains(Flags::FAST)
            || request.bytes_max() > REPEATABLE_BYTES_MAX
            || self.commands > REPEATABLE_COMMANDS_MAX
        {
            return Err(CommandError::TakesLong);
        }
        let opening = Opening {
            node: self.node,
            session: self.session,
            batch: self.batch,
            here: self.here,
            unsent_bytes: self.unsent_bytes,
        };
        let transaction = self.remote.is_none().then_some(&mut self.transaction);
        call_control(opening, (spec, request), transaction, (out, limit))
            .map(|(deferred, _)| deferred)
    }

    /// Registers the keys of a read for invalidation, if its client caches them. A cluster executes transactions outside the
    /// client's session, possibly on another node.
    #[inline]
    fn track(&mut self, spec: &CommandSpec, request: Request<'_>, is_in_script: bool) {
        let (client, keys) = (&self.session.origin.client, spec.keys.of(request));
        if self.session.tracking.is_some() {
            track_read(self.session.tracking.as_deref(), spec, request);
        } else if !is_in_script || !spec.flags.contains(Flags::READONLY) {
            // The session has registered the commands that it has queued.
        } else if Writer::from_id(client.id).node != 0 {
            keys.for_each(|key| self.transaction.note_read(key));
        } else if self.node.tracking.clients() > 0 {
            self.node.track_script_reads(client, keys);
        }
    }

    fn handle_data(&mut self, data: &Data<'_>, limit: usize, out: &mut Vec<u8>) -> CommandResult {
        let mut discarded = self.is_repeated().then(Box::<Tally>::default);
        let (origin, transaction) = (&self.session.origin, &mut self.transaction);
        let (before, unlogged) = (transaction.changed_bytes(), transaction.unlogged_bytes());
        if data.spec.flags.contains(Flags::WRITE) && before > CHANGED_BYTES_MAX {
            return Err(CommandError::NoRoom(NoRoom::TooLarge { bytes: before }, 0));
        }
        if !transaction.has_database(origin.database) {
            return Err(OTHER_DATABASE);
        }
        if !transaction.takes_writes(origin.database) {
            return Err(MOVING);
        }
        if let Some(once) = &self.once {
            once.prepare(transaction, origin.database, (data.spec, data.request));
        }
        let (caller, tally) = (
            (origin, &self.offload_policy),
            discarded.as_deref_mut().unwrap_or(&mut self.batch.tally),
        );
        if data.request.len() > UNRESERVED_ARGUMENTS && data.spec.flags.contains(Flags::DENYOOM) {
            let effects = data.request.len() * Effect::encoded_bytes_max(0, 0);
            transaction.reserve_changes(effects, || self.requested_bytes)?;
        }
        let (output, memory) = ((&mut *out, limit), &mut self.session.outstanding.memory);
        match call_data(self.node, caller, data, transaction, output, memory, tally) {
            Ok(_) => {}
            Err(CommandError::Blocked(wait)) if !wait.restarts() => {
                wait.deny(&mut ReplyWriter::new(out, origin.resp));
                count_lookups(transaction, tally);
            }
            Err(error) => return Err(error),
        }
        tally.changes += u64::from(transaction.changed_bytes() > before);
        if transaction.unlogged_bytes() / UNCHECKED_BYTES > unlogged / UNCHECKED_BYTES {
            check_growth(self.node, transaction, 0)?;
        }
        Ok(transaction.reserve_changes(0, || self.requested_bytes)?)
    }

    /// Returns whether the current command was counted by an attempt that a cold value has ended.
    fn is_repeated(&self) -> bool {
        self.commands <= self.session.outstanding.loads.request.counted
    }
}

/// Returns the reply if it is ready.
fn ready(reply: Pin<&mut (impl Future<Output = Vec<u8>> + ?Sized)>) -> Option<Vec<u8>> {
    match reply.poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(reply) => Some(reply),
        Poll::Pending => None,
    }
}

/// Polls in a loop until the reply is ready. If the future yielded to other tasks, it could not resume while this
/// thread holds the locks.
fn complete(
    mut reply: Pin<&mut (impl Future<Output = Vec<u8>> + ?Sized)>,
    session: &Session,
    may_go_on: &dyn Fn() -> bool,
) -> Vec<u8> {
    loop {
        if let Some(reply) = ready(reply.as_mut()) {
            return reply;
        }
        if !may_go_on() {
            let mut out = Vec::new();
            ReplyWriter::new(&mut out, session.origin.resp).error("ERR the script is stopped");
            return out;
        }
        std::thread::yield_now();
    }
}
