//! Interface between a running script and the server: commands are executed in the script's transaction.

use std::borrow::Cow;
use std::cell::Cell;
use std::sync::atomic::Ordering::Relaxed;

use coterie_disk::wal::NoRoom;
use coterie_executor::CommandError;
use coterie_executor::admission::{Source, permissions};
use coterie_executor::local::transaction::ClientTransaction;
use coterie_executor::spec::{Flags, Handler};
use coterie_executor::table::{self, Command};
use coterie_lua::functions::FunctionFlags;
use coterie_lua::{Host, LogLevel, MayGoOn};
use coterie_protocol::{ReplyWriter, Request, RespVersion};

use super::declaration::Declared;

pub(super) const RESTARTED: &str = "ERR the script is being restarted";

thread_local! {
    /// Whether this thread's script is to begin again on another one. It is stopped then, since it may catch errors for ever.
    pub(super) static IS_MOVING: Cell<bool> = const { Cell::new(false) };
}

/// Executes the commands that a running script calls.
pub struct TransactionHost<'a, 'u> {
    transaction: &'a mut ClientTransaction<'u>,
    is_read_only: bool,
    /// Whether commands that take memory are refused.
    is_out_of_memory: bool,
    /// Whether the script has called a command that writes.
    has_written: bool,
    may_go_on: MayGoOn,
    /// Whether the script's reply is an error, or an array that contains one.
    pub has_failed: bool,
    /// Set when the transaction must be restarted, so that the rest of this run does not count.
    pub given_up: Option<CommandError>,
}

impl<'a, 'u> TransactionHost<'a, 'u> {
    /// Prepares for a script with this declaration.
    pub fn new(
        transaction: &'a mut ClientTransaction<'u>,
        declared: Declared,
        is_read_only: bool,
        is_out_of_memory: bool,
        may_go_on: MayGoOn,
    ) -> Self {
        let flags = declared.unwrap_or_default();
        TransactionHost {
            transaction,
            is_read_only: is_read_only || flags.contains(FunctionFlags::NO_WRITES),
            is_out_of_memory: is_out_of_memory && !flags.contains(FunctionFlags::ALLOW_OOM),
            has_written: false,
            may_go_on,
            has_failed: false,
            given_up: None,
        }
    }

    /// Returns the command of a request if the script may call it, or else the error.
    fn admit(&mut self, request: Request<'_>) -> Result<&'static Command, Cow<'static, str>> {
        let Ok(command) = table::lookup(request) else {
            return Err(permissions::UNKNOWN_IN_SCRIPT.into());
        };
        let spec = command.spec;
        if !spec.accepts(request.len()) {
            return Err("ERR Wrong number of args calling Redis command from script".into());
        }
        if let Some(text) = self.refusal(spec.flags) {
            return Err(text.into());
        }
        let admitted = self.transaction.admit(command, request, Source::Script);
        if let Err(CommandError::Stopped(line)) = &admitted {
            IS_MOVING.set(true);
            self.given_up = Some(CommandError::Stopped(line.clone()));
        }
        admitted.map_err(|error| error.to_string())?;
        // The script waits for deferred replies in place, so they must not depend on any other event.
        let is_late = matches!(spec.handler, Handler::Deferred(_))
            && !spec.locks.is_all()
            && !spec
                .flags
                .intersects(Flags::READONLY | Flags::ENDS_BY_ITSELF);
        if is_late || matches!(spec.handler, Handler::Transaction(_) | Handler::Script(_)) {
            return Err("ERR This Redis command is not allowed from script".into());
        }
        Ok(command)
    }

    /// Counts a refused command and its error, because the script may not report them.
    fn count_refused(&self, request: Request<'_>, text: &str) {
        let statistics = &self.transaction.node().statistics;
        statistics.count_error(text);
        if let Ok(command) = table::lookup(request) {
            let counters = statistics.command(command.index);
            counters.rejected.fetch_add(1, Relaxed);
        }
    }

    /// Returns why a command can't be called; `None` if it can.
    fn refusal(&self, flags: Flags) -> Option<&'static str> {
        if flags.intersects(Flags::NOSCRIPT | Flags::INTERNAL) {
            return Some("ERR This Redis command is not allowed from script");
        }
        if self.is_read_only && flags.may_write() {
            return Some("ERR Write commands are not allowed from read-only scripts.");
        }
        // A script that has begun to write may finish.
        if self.is_out_of_memory && flags.contains(Flags::DENYOOM) && !self.has_written {
            return Some("OOM command not allowed when used memory > 'maxmemory'.");
        }
        None
    }
}

impl Host for TransactionHost<'_, '_> {
    fn call(&mut self, request: Request<'_>, resp: RespVersion, out: &mut Vec<u8>) {
        let mut refuse = |text: &str| ReplyWriter::new(out, resp).error(text);
        if self.given_up.is_some() {
            return refuse(RESTARTED);
        }
        let command = match self.admit(request) {
            Ok(command) => command,
            Err(text) => {
                self.count_refused(request, &text);
                return refuse(&text);
            }
        };
        let spec = command.spec;
        if !self.transaction.extend(spec, request) {
            self.given_up = Some(CommandError::NotLocked);
            return refuse("ERR Script attempted to access a non local key in a cluster node");
        }
        self.has_written |= spec.flags.contains(Flags::WRITE);
        match self.transaction.reserve(spec, request) {
            Ok(()) => {}
            Err(CommandError::NoRoom(NoRoom::Preparing, bytes)) => {
                self.given_up = Some(CommandError::NoRoom(NoRoom::Preparing, bytes));
                return refuse("ERR the write-ahead log has no space yet");
            }
            Err(error) => return ReplyWriter::new(out, resp).error(error.to_line()),
        }
        let before = std::mem::replace(&mut self.transaction.session().origin.resp, resp);
        let may_go_on = || (self.may_go_on)().is_ok();
        let start = out.len();
        self.transaction.session().request.is_in_script = true;
        let ran = self
            .transaction
            .run_to_end(command, request, &may_go_on, out);
        let session = self.transaction.session();
        (session.origin.resp, session.request.is_in_script) = (before, false);
        if let Err(error) = ran {
            IS_MOVING.set(!matches!(error, CommandError::NoRoom(..)));
            self.given_up = Some(error);
            out.truncate(start);
            ReplyWriter::new(out, resp).error(RESTARTED);
        }
    }

    fn may_call(&mut self, request: Request<'_>) -> Option<bool> {
        let command = table::lookup(request).ok()?;
        Some(permissions::is_allowed(
            self.transaction.node(),
            self.transaction.session(),
            command,
            request,
        ))
    }

    fn refuses_arity(&self, request: Request<'_>) -> bool {
        table::lookup(request).is_ok_and(|command| !command.spec.accepts(request.len()))
            && !self.transaction.node().acts_as_redis_7_0()
    }

    fn failed(&mut self, line: &[u8], is_new: bool) {
        if self.given_up.is_some() || IS_MOVING.get() {
            return;
        }
        self.has_failed = true;
        if is_new {
            let statistics = &self.transaction.node().statistics;
            statistics.count_error_bytes(line);
        }
    }

    fn log(&mut self, level: LogLevel, text: &[u8]) {
        log(level, text);
    }
}

/// `redis.log`: writes to the server's log.
pub fn log(level: LogLevel, text: &[u8]) {
    let text = String::from_utf8_lossy(text);
    match level {
        LogLevel::Debug => tracing::trace!("script: {text}"),
        LogLevel::Verbose => tracing::debug!("script: {text}"),
        LogLevel::Notice => tracing::info!("script: {text}"),
        LogLevel::Warning => tracing::warn!("script: {text}"),
    }
}
