//! Checks commands against the permissions of their user, and logs refusals.

use std::sync::Arc;

use coterie_config::acl::log::{Context, LogEntry, Reason};
use coterie_config::acl::{Account, Denied, Dialect, User};
use coterie_protocol::{DatabaseId, Request};

use super::Source;
use super::access::Checked;
use super::denial::{Denial, dialect};
use crate::node::Node;
use crate::session::Session;
use crate::session::client_info::describe;
use crate::session::multi::is_exec;
use crate::table::{self, Command};
use crate::{CommandError, CommandResult, Control, Handler};

/// Error for a script that calls an unknown command.
pub const UNKNOWN_IN_SCRIPT: &str = "ERR Unknown Redis command called from script";

const WRONG_PASSWORD: CommandError =
    CommandError::line("WRONGPASS invalid username-password pair or user is disabled.");

/// Returns whether a request is allowed. Does not log a refusal.
pub fn is_allowed(node: &Node, session: &Session, command: &Command, request: Request<'_>) -> bool {
    let checked = || Checked::new(node, session.origin.database, (command, request));
    restricted(session).is_none_or(|it| it.check(&checked()).is_ok())
}

/// Returns the user, if that has restrictions. This costs a single load.
#[inline(always)]
fn restricted(session: &Session) -> Option<&Account> {
    (session.origin.user.as_deref()).filter(|it| !it.is_unrestricted())
}

/// Checks a command by the present rules of its user. Does not log a refusal.
#[inline(always)]
pub(super) fn check_from(
    node: &Node,
    session: &Session,
    (command, request): (&Command, Request<'_>),
    source: Source,
) -> Result<(), Denied> {
    let Some(account) = restricted(session) else {
        return Ok(());
    };
    match source {
        // Other nodes have checked their clients' requests.
        _ if session.origin.internal && !matches!(source, Source::Script) => Ok(()),
        // A request with an id may have been executed by a lost node, and a refusal would say that it was not.
        Source::Unblocked if session.request.operation.is_some() => Ok(()),
        Source::Unblocked if dialect(node) == Dialect::Redis7 => Ok(()),
        _ => {
            // The conditions of an `EXEC` are checked before any queued `SELECT`.
            let database = match is_exec(command.spec) {
                true => session.origin.database,
                false => database_of(session, source),
            };
            account.check(&Checked::new(node, database, (command, request)))
        }
    }
}

/// Returns the database that a command will run in. For one that is being queued, an earlier `SELECT` in the queue decides.
pub(super) fn database_of(session: &Session, source: Source) -> DatabaseId {
    let queue = session.queue.as_ref().filter(|_| source.is_new());
    (queue.and_then(|it| it.selected)).unwrap_or(session.origin.database)
}

/// Returns whether a command is disabled (`rename-command`). Clients must not be able to tell it from an unknown
/// command.
fn is_withheld(session: &Session, command: &Command) -> bool {
    let account = session.origin.user.as_ref();
    account.is_some_and(|account| account.withholds(command.index))
}

/// Returns the error for an invalid request: for a disabled command, the same as for an unknown one.
pub fn wrong(session: &Session, request: Request<'_>, error: CommandError) -> CommandError {
    match table::by_name(request.name()) {
        Some(command) if is_withheld(session, command) => table::unknown(request),
        _ => error,
    }
}

/// Admits a client's request, or returns why it is refused.
pub fn admit(
    node: &Node,
    session: &Session,
    command: &Command,
    request: Request<'_>,
) -> CommandResult {
    let (call, source) = ((command, request), Source::Request);
    check_from(node, session, call, source).map_err(|it| refuse(node, session, call, it, source))
}

/// Admits a blocked request when it is executed again.
pub(crate) fn admit_unblocked(
    node: &Node,
    session: &Session,
    request: Request<'_>,
) -> CommandResult {
    let (call, source) = ((table::find(request)?, request), Source::Unblocked);
    check_from(node, session, call, source).map_err(|it| refuse(node, session, call, it, source))
}

/// Logs a denial, and returns its error.
#[cold]
pub(super) fn refuse(
    node: &Node,
    session: &Session,
    (command, request): (&Command, Request<'_>),
    denied: Denied,
    source: Source,
) -> CommandError {
    let denial = Denial::new(node, user_name(session), command, denied);
    let (context, error) = match (source, is_withheld(session, command)) {
        (Source::Queued, _) => (Context::Multi, denial.in_exec()),
        (Source::Script, true) => return CommandError::line(UNKNOWN_IN_SCRIPT),
        (Source::Script, false) => (Context::Lua, CommandError::Line(denial.in_script().into())),
        (_, true) => return table::unknown(request),
        _ if !(command.spec.logs_denials)(&node.config.load()) => return denial.error(),
        _ => (context(session), denial.error()),
    };
    if !session.request.is_admitted_again {
        note(node, session, command, request, denied, context);
    }
    error
}

fn user_name(session: &Session) -> &[u8] {
    session.origin.user.as_deref().map_or(&[], Account::name)
}

/// Admits a request that has waited, by the present rules of its user. A deleted user has no permissions.
pub fn admit_again(
    node: &Node,
    account: &Account,
    database: DatabaseId,
    request: Request<'_>,
) -> CommandResult {
    let command = table::find(request)?;
    let checked = account.check(&Checked::new(node, database, (command, request)));
    checked.map_err(|denied| Denial::new(node, account.name(), command, denied).error())
}

/// Returns the permissions that another node must apply to commands of scripts. Empty unless the user is restricted,
/// and the request is a script or a transaction that may contain one. All other commands are checked on this node
/// alone.
pub(crate) fn rights_of_script(session: &Session, request: Request<'_>) -> Vec<u8> {
    let is_script = |command: &Command| {
        matches!(
            command.spec.handler,
            Handler::Script(_) | Handler::Transaction(_)
        )
    };
    match &session.origin.user {
        Some(account)
            if !account.is_unrestricted() && table::lookup(request).is_ok_and(is_script) =>
        {
            // The name is for error messages. It has the form of a password, which every version accepts and none uses.
            [b">", account.name(), b" ", &account.permissions().rules()].concat()
        }
        _ => Vec::new(),
    }
}

/// Returns an account for a user of another node, with the permissions that the node has sent.
///
/// # Errors
/// The permissions can't be parsed.
pub fn account_of_rights(node: &Node, rights: &[u8]) -> Result<Arc<Account>, CommandError> {
    let unreadable = "NOPERM the permissions of the script's user are malformed";
    let user = User::of_rules(node.acl.known(), rights).ok_or(CommandError::line(unreadable))?;
    let first = rights.split(|&byte| byte == b' ').next();
    let name = first.and_then(|word| word.strip_prefix(b">"));
    let name = name.unwrap_or(b"(of another node)");
    Ok(Arc::new(node.acl.account(name, user)))
}

/// Logs a client in.
///
/// # Errors
/// The name or the password is wrong, or the user is disabled.
pub fn authenticate(call: &mut Control<'_, '_>, name: &[u8], password: &[u8]) -> CommandResult {
    log_in(call.node, call.session, call.request, name, password)
}

/// Logs a session in. `request` is what `ACL LOG` names if that fails.
///
/// # Errors
/// The name or the password is wrong, or the user is disabled.
pub fn log_in(
    node: &Node,
    session: &mut Session,
    request: Request<'_>,
    name: &[u8],
    password: &[u8],
) -> CommandResult {
    let account = node.region.authenticate(&node.acl, name, password);
    if let Some(account) = account.or_else(|| node.acl.authenticate(name, password)) {
        session.log_in(&account);
        return Ok(());
    }
    let entry = LogEntry {
        reason: Reason::Authentication,
        object: request.name().to_vec(),
        username: name.to_vec(),
        ..entry(node, session, request, context(session))
    };
    keep(node, entry);
    crate::statistics::audit::failed_login(node, session, name);
    Err(WRONG_PASSWORD)
}

/// Returns the context of a client's request, for the log.
fn context(session: &Session) -> Context {
    if session.queue.is_some() {
        Context::Multi
    } else {
        Context::TopLevel
    }
}

#[cold]
pub fn note(
    node: &Node,
    session: &Session,
    command: &Command,
    request: Request<'_>,
    denied: Denied,
    context: Context,
) {
    let (reason, object) = match denied {
        // As in Valkey, the command stands for a database that no argument names.
        Denied::Database(0) => (Reason::Database, command.spec.name.as_bytes()),
        Denied::Database(place) => (Reason::Database, request.arg(place)),
        Denied::Command => (Reason::Command, command.spec.name.as_bytes()),
        Denied::Key(place) => (Reason::Key, request.arg(place)),
        Denied::Channel(place) => (Reason::Channel, request.arg(place)),
    };
    let entry = LogEntry {
        reason,
        object: object.to_vec(),
        ..entry(node, session, request, context)
    };
    keep(node, entry);
}

fn entry(node: &Node, session: &Session, request: Request<'_>, context: Context) -> LogEntry {
    let now_ms = node.now_ms();
    let mut client = describe(session, request, now_ms);
    client.truncate(client.trim_end().len());
    LogEntry {
        count: 1,
        reason: Reason::Command,
        context,
        object: Vec::new(),
        username: user_name(session).to_vec(),
        time_ms: now_ms,
        client,
    }
}

fn keep(node: &Node, entry: LogEntry) {
    let denied = &node.statistics.denied[entry.reason as usize];
    let max = node.config.load().acllog_max_len;
    let max = usize::try_from(max).unwrap_or(usize::MAX);
    denied.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
    node.acl.log.lock().add(entry, max);
}
