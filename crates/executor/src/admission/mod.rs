//! Checks that every command must pass before it is executed.

pub mod access;
pub mod denial;
mod metadata;
pub mod permissions;
pub mod region;
mod replica;
pub mod resources;
pub mod restore;
pub(crate) mod seal;
mod state;

use std::sync::atomic::Ordering::Relaxed;

use coterie_config::acl::Denied;
use coterie_disk::wal::NoRoom;
use coterie_lua::functions::FunctionFlags;
use coterie_protocol::internal::transaction::TransactionRequest;
use coterie_protocol::{OwnedRequest, Request};

use crate::CommandError;
use crate::batch::Batch;
use crate::context::{Context, Found};
use crate::delay::Delay;
use crate::metadata::lease::MetadataState;
use crate::node::Node;
use crate::session::{Session, multi};
use crate::spec::{CommandSpec, Flags};
use crate::table::{self, Command};
use permissions::refuse;
use resources::{check_resources, is_log_full, surely_fits};

/// How a command comes to be executed.
#[derive(Clone, Copy)]
pub enum Source {
    /// A client or another node has just sent it.
    Request,
    /// The same, right behind a request with this command, so the state of the connection is known to allow it.
    Repeated,
    /// It was blocked, and there may be data for it now.
    Unblocked,
    /// `EXEC` executes it, and was admitted with the flags of all queued commands.
    Queued,
    /// A script calls it.
    Script,
}

impl Source {
    #[inline(always)]
    fn is_new(self) -> bool {
        matches!(self, Source::Request | Source::Repeated)
    }
}

/// The reason why a command is not executed now.
enum Verdict {
    Delayed(Delay),
    /// Its user lacks a permission, which belongs in `ACL LOG`.
    Denied(Denied),
    Refused(CommandError),
}

impl From<CommandError> for Verdict {
    fn from(error: CommandError) -> Self {
        Verdict::Refused(error)
    }
}

/// Checks a command, logs a denial, and evicts keys if necessary. Returns what the command must wait for, which is never
/// anything within a transaction or script.
///
/// # Errors
/// The command is refused, and has had no effect.
#[inline(always)]
pub fn admit(
    node: &Node,
    session: &Session,
    (command, request): (&Command, Request<'_>),
    batch: &Batch,
    source: Source,
) -> Result<Option<Delay>, CommandError> {
    match check(node, session, (command, request), batch, source) {
        Ok(()) if matches!(source, Source::Queued | Source::Script) => Ok(None),
        Ok(()) => match check_resources(node, session, command.spec, request, batch) {
            Ok(()) => Ok(None),
            Err(CommandError::NoRoom(NoRoom::Preparing, bytes)) => Ok(Some(Delay::Room(bytes))),
            Err(error) => Err(error),
        },
        Err(Verdict::Delayed(delay)) => Ok(Some(delay)),
        Err(Verdict::Refused(error)) => Err(error),
        Err(Verdict::Denied(why)) => Err(refuse(node, session, (command, request), why, source)),
    }
}

/// Returns whether a request may join a write group whose record has this many bytes. The partition is locked, so nothing is
/// logged or evicted. If it repeats the command of the previous request, only its arguments need a check.
#[inline(always)]
pub(crate) fn admits_to_write_group(
    cx: &Context<'_>,
    call @ (command, request): Found<'_>,
    repeats: bool,
    bytes: usize,
) -> bool {
    let passes = if repeats && !cx.node.indexes.is_any_lagging() {
        permissions::check_from(cx.node, cx.session, call, Source::Request).is_ok()
    } else {
        check(cx.node, cx.session, call, cx.batch, Source::Request).is_ok()
            && !(cx.session.origin.forwarded && is_log_full(cx.node))
    };
    passes && (!command.spec.flags.may_write() || surely_fits(cx.node, request, bytes))
}

/// Makes the checks that have no effect, and lock no partition.
#[inline(always)]
fn check(
    node: &Node,
    session: &Session,
    (command, request): (&Command, Request<'_>),
    batch: &Batch,
    source: Source,
) -> Result<(), Verdict> {
    let spec = command.spec;
    if batch.metadata != MetadataState::Current
        && !matches!(source, Source::Queued | Source::Script)
        && let Some(delay) = metadata::check(node, session, spec, batch, source)?
    {
        return Err(Verdict::Delayed(delay));
    }
    if let Source::Request = source {
        state::check_client(node, session, spec)?;
    }
    permissions::check_from(node, session, (command, request), source).map_err(Verdict::Denied)?;
    match source {
        Source::Request => state::check_role(node, session, spec)?,
        Source::Queued => return Ok(()),
        Source::Repeated | Source::Unblocked | Source::Script => {}
    }
    let flags = multi::flags(session, spec);
    replica::check(node, &session.origin, flags, source)?;
    if node.is_restoring.load(Relaxed) {
        let is_nested = multi::is_queued(session, spec) || matches!(source, Source::Script);
        restore::check(spec, request, is_nested)?;
    }
    if flags.contains(Flags::WRITE) && node.region.refuses_writes(batch.moment.now_ms) {
        region::check_write(node, &session.origin, flags, source).map_err(seal::stopping)?;
    }
    if let Source::Script = source {
        return Ok(());
    }
    // Waiting with key locks would hold up reads, so participants check for a pause of writes themselves.
    let writes = || {
        flags.may_write() && !flags.contains(Flags::TWO_PHASE) && !only_reads(node, spec, request)
    };
    // As in Redis, a pause does not hold up the acknowledgements of replicas: a stop waits for them.
    if node.pause.holds(true, batch.moment.now_ms).is_some()
        && let Some(until_ms) = node.pause.holds(writes(), batch.moment.now_ms)
        && (flags.may_write() || !session.handshake.as_ref().is_some_and(|it| it.is_replica()))
        // A transaction that this node has admitted holds locks on others.
        && (session.origin.forwarded || !flags.contains(Flags::TWO_PHASE))
    {
        return Err(Verdict::Delayed(Delay::Pause(until_ms)));
    }
    if node.engine.store().may_have_stubs()
        && let Some(delay) = resources::delay_for_tier(node, session, spec, flags)
    {
        return Err(Verdict::Delayed(delay));
    }
    if node.indexes.is_any_lagging()
        && source.is_new()
        && resources::outruns_indexer(node, session, spec, request)
    {
        return Err(Verdict::Delayed(Delay::Append));
    }
    Ok(())
}

/// Returns whether a script has declared that it only reads, or a transaction consists of reads. Their flags say that they may write.
#[cold]
fn only_reads(node: &Node, spec: &CommandSpec, request: Request<'_>) -> bool {
    if let Some(declares) = spec.declares {
        return declares(node, request.arg(1))
            .is_some_and(|it| it.contains(FunctionFlags::NO_WRITES));
    }
    let is_read = |words: &Vec<&[u8]>| {
        let request = OwnedRequest::new(words);
        let (request, spec) = (
            request.request(),
            table::find(request.request()).map(|it| it.spec),
        );
        request.name() == multi::WATCHED || spec.is_ok_and(|it| !it.flags.may_write())
    };
    multi::is_transaction(spec)
        && TransactionRequest::decode(request.arg(1))
            .is_ok_and(|it| it.requests.iter().all(is_read))
}
