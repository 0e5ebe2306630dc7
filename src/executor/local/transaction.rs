//! A unit: several commands that are executed as one transaction, with one log record (`MULTI`, scripts).

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use coterie_protocol::{DatabaseId, PartitionId, ReplyWriter, Request};

use super::Data;
use super::handler::{call_control, call_data, count_lookups};
use super::idempotency::Once;
use crate::config::Config;
use crate::engine::{Scope, Transaction};
use crate::executor::admission::resources::record_bytes;
use crate::executor::admission::{Source, admit};
use crate::executor::batch::Batch;
use crate::executor::blocking::Patience;
use crate::executor::cold::ahead::pin_commands;
use crate::executor::cold::load_values;
use crate::executor::commit::conditions::await_record;
use crate::executor::distributed::{self, Remote};
use crate::executor::offload::Haste;
use crate::executor::offload::narrowing::{self, Named};
use crate::executor::reply::write_failure;
use crate::executor::reply_limit::{self, Budget};
use crate::executor::routing::router::{Levels, MOVING, may_execute, may_lock_any, not_led};
use crate::executor::session::{Session, track_read};
use crate::executor::spec::{CommandSpec, Flags, Handler, ScriptHandler};
use crate::executor::statistics::{Pending, finish, finish_in_script, show_script};
use crate::executor::table::Command;
use crate::executor::{CommandError, CommandResult, Deferred};
use crate::node::Node;
use crate::node::statistics::Tally;
use crate::wal::{MAX_PAYLOAD, NoRoom};

/// Size of a unit's changes in bytes beyond which further writes are refused. A log record can't be larger, and one
/// more command may add the largest possible value.
pub(crate) const CHANGED_BYTES_MAX: usize = 1 << 30;

/// Refusal of a command on a database that is kept in another way than the one the unit began with.
pub(crate) const OTHER_DATABASE: CommandError = CommandError::line(
    "ERR A script can't use both an eventually consistent database and a linearizable one (see COTERIE.POLICY)",
);

/// Context of a command that opens a unit.
pub struct Opening<'c> {
    /// The server.
    pub node: &'c Arc<Node>,
    /// The connection's state.
    pub session: &'c mut Session,
    /// State shared with the commands before and after it.
    pub batch: &'c mut Batch,
    /// In a cluster, its partition and the quorums that it must reach.
    pub here: Option<&'c (PartitionId, Levels)>,
    /// Size of the replies to earlier commands that are not sent yet, in bytes.
    pub unsent_bytes: usize,
}

impl Opening<'_> {
    /// Borrows the context for a shorter time.
    pub fn reborrow(&mut self) -> Opening<'_> {
        Opening {
            node: self.node,
            session: self.session,
            batch: self.batch,
            here: self.here,
            unsent_bytes: self.unsent_bytes,
        }
    }
}

/// Locks and log room that a unit needs, gathered from its commands.
#[derive(Default)]
pub struct Reach<'k> {
    /// Keys whose partitions must be locked.
    pub keys: Vec<&'k [u8]>,
    /// Whether all partitions must be locked.
    pub everything: bool,
    /// Whether other keys of their partitions may be used, too.
    pub is_open: bool,
    /// Upper bound of what its changes add to the log in bytes, as far as the arguments tell.
    pub bytes: usize,
}

impl<'k> Reach<'k> {
    /// Adds what a command needs. `is_clustered` means that this node does not hold all data.
    pub fn add(&mut self, spec: &CommandSpec, request: Request<'k>, is_clustered: bool) {
        // A script may access more than its declared keys, which is only known when it runs. In a cluster, it may
        // access other keys of their partition only.
        let is_open =
            matches!(spec.handler, Handler::Script(_)) || spec.locks.covers_everything(request);
        self.everything |= spec.locks.is_all() || is_open && !is_clustered;
        self.is_open |= is_open;
        self.keys.extend(spec.keys.of(request));
        self.bytes += later_bytes(spec, request);
    }
}

/// Returns an upper bound of what a command adds to the log in bytes, as far as its arguments tell.
pub fn later_bytes(spec: &CommandSpec, request: Request<'_>) -> usize {
    if spec.flags.contains(Flags::WRITE) {
        record_bytes(request)
    } else {
        0
    }
}

/// Several commands that are executed as one transaction. Dropping it without [`Unit::commit`] undoes their changes.
pub struct Unit<'u> {
    node: &'u Arc<Node>,
    session: &'u mut Session,
    batch: &'u mut Batch,
    here: Option<&'u (PartitionId, Levels)>,
    transaction: Transaction<'u>,
    unsent_bytes: usize,
    /// Database of its first command. `is_wide` tells whether the unit concerns others, too.
    database: DatabaseId,
    is_wide: bool,
    began: u64,
    /// Number of commands that it has begun.
    commands: u32,
    later: Vec<(usize, Pending)>,
    /// What is left for the replies of its commands.
    replies: Budget,
    /// Identity of the request if it must be executed exactly once.
    once: Option<Once>,
    /// Lets a long command restart the unit on another thread, as long as all that it did can be undone.
    haste: Haste,
    /// The undeclared key that a script could not lock.
    pub(super) missed_key: Option<Vec<u8>>,
    /// Executes the data commands instead, if this is a script in a distributed transaction.
    pub(crate) remote: Option<Remote>,
}

impl<'u> Unit<'u> {
    /// Locks what the following commands need, once the log has room for their changes. `payload` is scratch space.
    ///
    /// # Errors
    /// The log has no room, or none yet.
    pub fn begin(
        opening: Opening<'u>,
        reach: &Reach<'_>,
        payload: &'u mut Vec<u8>,
    ) -> Result<Self, CommandError> {
        let Opening {
            node,
            session,
            batch,
            here,
            unsent_bytes,
        } = opening;
        let log = node.engine.log();
        log.room(reach.bytes)
            .map_err(|error| CommandError::NoRoom(error, reach.bytes))?;
        let mut keys = reach.keys.iter().copied();
        let scope = match reach.keys[..] {
            _ if reach.everything => Scope::All,
            [only] => Scope::Key(only),
            _ => Scope::Keys(&mut keys),
        };
        let mut moment = batch.moment;
        moment.client = session.origin.client.id;
        moment.database = session.origin.database;
        let named = || Named {
            keys: (!reach.everything).then(|| reach.keys.clone()),
            writes: true,
            // Forwarded units are aside however short they are.
            narrows: !reach.is_open && !session.origin.forwarded,
        };
        let way = (&mut *batch, &session.haste);
        let mut transaction = narrowing::begin(node, way, (scope, named), moment, payload)?;
        if !may_execute(&transaction, here, true) {
            return Err(not_led(&session.origin));
        }
        if transaction.has_intents() {
            transaction.check_keys(&mut reach.keys.iter().copied())?;
        }
        if session.reads_under_locks() {
            transaction.read_under_locks();
        }
        let keys = reach.keys.iter().copied();
        Ok(Unit {
            once: here.and_then(|(_, levels)| Once::of(session, levels, keys)),
            began: batch.ticks,
            commands: 0,
            replies: Budget::new(batch.reply_limit),
            haste: match session.haste {
                Haste::Shared if !session.origin.forwarded => Haste::Shared,
                _ => Haste::None,
            },
            database: session.origin.database,
            is_wide: reach.everything,
            node,
            session,
            batch,
            here,
            transaction: transaction.of_several(),
            unsent_bytes,
            later: Vec::new(),
            missed_key: None,
            remote: None,
        })
    }

    /// Returns whether the same request was executed before, for another node that has lost the reply. Writes that reply.
    ///
    /// # Errors
    /// The reply is not known any more.
    pub fn was_executed(&mut self, out: &mut Vec<u8>) -> Result<bool, CommandError> {
        let Some(once) = &self.once else {
            return Ok(false);
        };
        let reply = once.reply(&self.transaction)?;
        out.extend_from_slice(reply.as_deref().unwrap_or_default());
        if reply.is_some() {
            // The record has it, and must keep it.
            self.once = None;
        }
        Ok(reply.is_some())
    }

    /// Loads the cold values of the next commands together. Returns for how many commands that is done.
    pub(crate) fn preload<'r>(
        &mut self,
        commands: &mut dyn Iterator<Item = (&'r CommandSpec, Request<'r>)>,
    ) -> Result<usize, CommandError> {
        match self.transaction.may_have_stubs() {
            true => pin_commands(
                self.node,
                &mut self.transaction,
                self.session.origin.database,
                commands,
            ),
            false => Ok(usize::MAX),
        }
    }

    /// Loads the value of a key, for a look at it outside a command.
    pub(crate) fn load(&mut self, key: &[u8]) -> CommandResult {
        load_values(
            self.node,
            &mut self.transaction,
            &self.haste,
            self.session.origin.database,
            &[key],
        )
    }

    /// Returns whether the current command was counted by an attempt that a cold value has ended.
    fn is_repeated(&self) -> bool {
        self.commands <= self.session.outstanding.loads.request.counted
    }

    /// Returns the transaction, to inspect the data of the following commands.
    pub fn transaction(&mut self) -> &mut Transaction<'u> {
        &mut self.transaction
    }

    /// Returns the connection's state.
    pub fn session(&mut self) -> &mut Session {
        self.session
    }

    /// Checks that a command may be executed next.
    pub(crate) fn admit(
        &self,
        command: &Command,
        request: Request<'_>,
        source: Source,
    ) -> CommandResult {
        let delay = admit(
            self.node,
            self.session,
            (command, request),
            self.batch,
            source,
        )?;
        debug_assert!(delay.is_none());
        Ok(())
    }

    /// Returns whether all data that a command needs is locked.
    pub fn covers(&self, spec: &CommandSpec, request: Request<'_>) -> bool {
        // Without a group, keys whose names depend on data are in the partition of the others.
        let asks = may_lock_any(self.batch, self.here) && spec.locks.covers_everything(request);
        self.remote.is_some()
            || self.transaction.covers_everything()
            || !spec.locks.is_all()
                && !asks
                && spec
                    .keys
                    .of(request)
                    .all(|key| self.transaction.covers(key))
    }

    /// Tries to lock what a script's command needs beyond the declared keys. Returns whether all of it is locked now.
    pub(crate) fn extend(&mut self, spec: &CommandSpec, request: Request<'_>) -> bool {
        if self.covers(spec, request) {
            return true;
        }
        let term = self.here.and_then(|(_, levels)| levels.term);
        if spec.locks.covers_everything(request) || self.transaction.group() != term {
            return false;
        }
        let mut keys = spec.keys.of(request);
        self.missed_key = keys
            .find(|key| !self.transaction.try_extend(key))
            .map(Vec::from);
        self.missed_key.is_none()
    }

    /// Returns whether the unit must be restarted with everything locked, whatever command comes next.
    pub fn is_stuck(&self) -> bool {
        self.transaction.is_stuck()
    }

    /// Returns whether the unit may take its time on this thread.
    pub(crate) fn haste(&self) -> &Haste {
        &self.haste
    }

    /// Returns the server.
    pub fn node(&self) -> &'u Arc<Node> {
        self.node
    }

    /// Returns the settings, which are the same for the whole batch.
    pub fn config(&self) -> &Config {
        &self.batch.config
    }

    /// Returns what is left for the replies of its commands.
    pub(crate) fn replies(&mut self) -> &mut Budget {
        &mut self.replies
    }

    /// Makes sure that the log has room for what a command adds, as far as its arguments tell.
    ///
    /// # Errors
    /// The log has no room, or none yet.
    pub fn reserve(
        &mut self,
        spec: &CommandSpec,
        request: Request<'_>,
    ) -> Result<(), CommandError> {
        let bytes = later_bytes(spec, request);
        let reserved = self.transaction.reserve(bytes);
        reserved.map_err(|error| CommandError::NoRoom(error, self.bytes_wanted(bytes)))
    }

    /// Returns how much room to request from the log before the unit is restarted for a command that adds `bytes`. The
    /// amount is twice what the unit has changed, so that a large unit is restarted a few times, and not for each
    /// command.
    fn bytes_wanted(&self, bytes: usize) -> usize {
        let changed = self.transaction.changed_bytes();
        (2 * changed + bytes).min(MAX_PAYLOAD.max(changed + bytes))
    }

    /// Executes the next command, appending its reply or its error to `out`. The commands after it may add
    /// `later_bytes` to the log.
    ///
    /// # Errors
    /// The log has no room yet, or the command takes long: the unit must be dropped and restarted. Or a script was
    /// stopped: all changes of the unit must be undone.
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
        let start = out.len();
        if let Handler::Script(script) = command.spec.handler {
            return self.run_script(command, script, request, out);
        }
        if self.transaction.has_intents() {
            distributed::check_locks(&mut self.transaction, command.spec, request)?;
        }
        self.transaction
            .begin_command(!self.session.origin.no_touch, later_bytes);
        self.is_wide |= self.session.origin.database != self.database;
        let limit = match to_end {
            // A script may read more than its client may be sent.
            Some(_) => reply_limit::of_server(&self.batch.config),
            None => self.replies.room(),
        };
        self.commands = self.commands.saturating_add(1);
        let (is_repeated, result) = (
            self.is_repeated(),
            self.handle(command.spec, request, limit, out),
        );
        let finish = |node: &Node, session: &Session, batch: &mut Batch, bytes| match to_end {
            _ if is_repeated => {}
            Some(_) => finish_in_script(node, session, command, request, batch),
            None => finish(node, session, command, request, batch, bytes),
        };
        let Unit {
            node,
            session,
            batch,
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
                    finish(node, session, batch, reply.len());
                    return Ok(());
                }
                let began = batch.ticks;
                batch.ticks = node.ticks.raw();
                let pending = Pending::new(node, reply, command, request, session, began, false);
                self.later.push((start, pending));
                return Ok(());
            }
            Err(error) if error.is_miss() => {
                let counted = &mut session.outstanding.loads.request.counted;
                *counted = (self.commands - 1).max(*counted);
                return Err(error);
            }
            Err(error @ (CommandError::TakesLong | CommandError::Stopped(_))) => return Err(error),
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
        finish(node, session, batch, out.len() - start);
        Ok(())
    }

    fn run_script(
        &mut self,
        command: &'static Command,
        script: ScriptHandler,
        request: Request<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), CommandError> {
        let start = out.len();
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
        let bytes = out.len() - start;
        // Its end has a number of its own, since an earlier attempt may have missed in the middle of it.
        self.commands = self.commands.saturating_add(1);
        if !self.is_repeated() {
            finish(self.node, self.session, command, request, self.batch, bytes);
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
        track_read(self.session.tracking.as_deref(), spec, request);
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
        self.haste = Haste::None;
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

    fn handle_data(&mut self, data: &Data<'_>, limit: usize, out: &mut Vec<u8>) -> CommandResult {
        let mut discarded = self.is_repeated().then(Box::<Tally>::default);
        let (origin, transaction) = (&self.session.origin, &mut self.transaction);
        let before = transaction.changed_bytes();
        if data.spec.flags.contains(Flags::WRITE) && before > CHANGED_BYTES_MAX {
            return Err(CommandError::NoRoom(NoRoom::TooLarge { bytes: before }, 0));
        }
        if !transaction.has_database(origin.database) {
            return Err(OTHER_DATABASE);
        }
        if !transaction.takes_writes(origin.database) {
            return Err(MOVING);
        }
        let (caller, tally) = (
            (origin, &self.haste),
            discarded.as_deref_mut().unwrap_or(&mut self.batch.tally),
        );
        match call_data(self.node, caller, data, transaction, (out, limit), tally) {
            Ok(_) => {}
            Err(CommandError::Blocked(wait)) if wait.missing.is_none() => {
                wait.deny(&mut ReplyWriter::new(out, origin.resp));
                count_lookups(transaction, tally);
            }
            Err(error) => return Err(error),
        }
        tally.changes += u64::from(transaction.changed_bytes() > before);
        Ok(())
    }

    /// Commits the changes, and unlocks. `reply` is recorded with them if the request must be executed exactly once. Returns
    /// the deferred replies, and their positions in the output.
    pub fn commit(mut self, reply: &[u8]) -> Vec<(usize, Pending)> {
        if let Some(once) = &self.once {
            once.note(&mut self.transaction, self.database, reply);
        }
        let Unit {
            node,
            session,
            batch,
            here,
            transaction,
            ..
        } = self;
        let levels = here.map(|(_, levels)| levels);
        let synced = if self.is_wide || !transaction.changes_only(self.database) {
            node.has_synced(&batch.config)
        } else {
            node.is_synced(&batch.config, self.database)
        };
        let outstanding = &mut session.outstanding;
        if !transaction.has_changes() {
            let seen = transaction.last_change();
            await_record(node, outstanding, here, synced, (None, seen), batch);
        }
        if levels.is_some() {
            outstanding.record_bytes += transaction.changed_bytes();
            outstanding
                .messages
                .note(node, &session.origin, &transaction);
        }
        if let Some(offset) = transaction.commit() {
            session.last_write = Some(offset);
            await_record(node, outstanding, here, synced, (Some(offset), None), batch);
        }
        self.replies.enforce(node, &session.origin.client);
        // The time of the opening command includes that of all others.
        batch.ticks = self.began;
        self.later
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
