//! Checks that every command must pass before it is executed.

pub mod access;
pub mod denial;
mod metadata;
pub mod permissions;
pub mod region;
mod replica;
pub mod resources;
pub(crate) mod seal;
mod state;

use coterie_protocol::internal::unit::Unit;
use coterie_protocol::{OwnedRequest, Request};

use super::CommandError;
use super::batch::Batch;
use super::delay::Delay;
use super::session::{Session, multi};
use super::spec::{CommandSpec, Flags};
use super::table::{self, Command};
use crate::lua::functions::FunctionFlags;
use crate::node::Node;
use crate::node::metadata_lease::MetadataState;
use crate::wal::NoRoom;
use resources::{check_resources, surely_fits};

/// How a command comes to be executed.
#[derive(Clone, Copy)]
pub enum Source {
    /// A client or another node has just sent it.
    Request,
    /// The same, but it joins a log record of this many bytes. Its partition may be locked, so nothing can be evicted.
    Pipelined(usize),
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
        matches!(self, Source::Request | Source::Pipelined(_))
    }
}

/// Checks a command. Returns what it must wait for, which is never anything within a transaction or script.
///
/// # Errors
/// The command is refused.
#[inline(always)]
pub fn admit(
    node: &Node,
    session: &Session,
    (command, request): (&Command, Request<'_>),
    batch: &Batch,
    source: Source,
) -> Result<Option<Delay>, CommandError> {
    let spec = command.spec;
    if batch.metadata != MetadataState::Current
        && !matches!(source, Source::Queued | Source::Script)
        && let delay @ Some(_) = metadata::check(node, session, spec, batch)?
    {
        return Ok(delay);
    }
    match source {
        Source::Request | Source::Pipelined(_) => {
            state::check_client(node, session, spec)?;
            permissions::admit(node, session, command, request)?;
            state::check_role(node, session, spec)?;
        }
        Source::Unblocked => permissions::admit_unblocked(node, session, request)?,
        Source::Script => permissions::admit_in_script(node, session, command, request)?,
        Source::Queued => {
            return permissions::admit_queued(node, session, command, request).map(|()| None);
        }
    }
    let flags = multi::flags(session, spec);
    replica::check(node, &session.origin, flags, source)?;
    if flags.contains(Flags::WRITE) && node.region.refuses_writes(batch.moment.now_ms) {
        region::check_write(node, &session.origin, flags, source).map_err(seal::stopping)?;
    }
    if let Source::Script = source {
        return Ok(None);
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
        return Ok(Some(Delay::Pause(until_ms)));
    }
    if node.engine.store().may_have_stubs()
        && let delay @ Some(_) = resources::delay_for_tier(node, session, spec, flags)
    {
        return Ok(delay);
    }
    if node.indexes.is_any_lagging()
        && source.is_new()
        && resources::outruns_indexer(node, session, spec, request)
    {
        return Ok(Some(Delay::Append));
    }
    if let Source::Pipelined(bytes) = source {
        return Ok((!surely_fits(node, request, bytes)).then(|| Delay::Room(bytes)));
    }
    match check_resources(node, session, spec, request, batch) {
        Err(CommandError::NoRoom(NoRoom::Preparing, bytes)) => Ok(Some(Delay::Room(bytes))),
        checked => checked.map(|()| None),
    }
}

/// Returns whether a script has declared that it only reads, or a unit consists of reads. Their flags say that they may write.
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
    multi::is_unit(spec)
        && Unit::decode(request.arg(1)).is_ok_and(|it| it.requests.iter().all(is_read))
}
