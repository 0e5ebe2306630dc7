//! Calls the handler of a command, within the limit of its reply.

use coterie_engine::Transaction;
use coterie_protocol::{DatabaseId, ReplyWriter, Request};

use super::Data;
use super::transaction::Opening;
use crate::admission::seal;
use crate::call::offload_policy::OffloadPolicy;
use crate::call::size::record_bytes;
use crate::clients::reply_memory::ReplyMemory;
use crate::node::Node;
use crate::reply::limit;
use crate::session::Origin;
use crate::spec::{Categories, CommandSpec, Flags, Handler};
use crate::telemetry::statistics::Tally;
use crate::{Call, CommandError, Control, Deferred, cold};

/// Size of a reply that is allowed for each argument of its request, whatever the limit.
const ARGUMENT_REPLY_BYTES: usize = 64;

/// The buffer for a reply, and the most bytes that the reply may have.
pub(super) type Output<'o> = (&'o mut Vec<u8>, usize);

/// What has become of a handler's reply.
#[derive(PartialEq, Eq)]
pub(super) enum Written {
    Whole,
    /// An error has replaced it.
    TooLarge,
}

impl Written {
    /// Applies `client-output-buffer-limit`. A transaction does that once, at its end.
    #[inline(always)]
    pub fn enforce(self, node: &Node, origin: &Origin) {
        if self == Written::TooLarge {
            limit::enforce(node, &origin.client);
        }
    }
}

/// Calls the handler of a data command, unless the values that it goes through are too large for this thread.
#[inline(always)]
pub(super) fn call_data(
    node: &Node,
    (origin, offload_policy): (&Origin, &OffloadPolicy),
    data: &Data<'_>,
    transaction: &mut Transaction<'_>,
    (out, limit): Output<'_>,
    memory: &mut ReplyMemory,
    tally: &mut Tally,
) -> Result<Written, CommandError> {
    let (spec, database, start) = (data.spec, origin.database, out.len());
    prepare_data(
        node,
        transaction,
        offload_policy,
        database,
        (spec, data.request),
    )?;
    let changed_bytes = transaction.changed_bytes();
    // A write such as `BITFIELD` replies for each argument, and does so after its change.
    let limit = limit.max(data.request.len() * ARGUMENT_REPLY_BYTES);
    let mut call = Call {
        request: data.request,
        transaction,
        reply: &mut ReplyWriter::with_limit(out, origin.resp, limit).within(memory),
        database,
        patience: data.patience,
        offload_policy,
        node,
    };
    let handled = (data.handler)(&mut call);
    if call.reply.has_overflowed() && handled.as_ref().err().is_none_or(limit::is_stop) {
        let has_changed = transaction.changed_bytes() > changed_bytes;
        return overflow(
            (node, origin),
            (transaction, has_changed),
            spec,
            memory,
            (out, start),
        );
    }
    handled?;
    count_lookups(transaction, tally);
    Ok(Written::Whole)
}

/// Ends a command whose reply, from `start` on, exceeds its limit or was refused by the pool. It is undone if it has made
/// changes (I3).
#[cold]
fn overflow(
    (node, origin): (&Node, &Origin),
    (transaction, has_changed): (&Transaction<'_>, bool),
    spec: &CommandSpec,
    memory: &mut ReplyMemory,
    (out, start): (&mut Vec<u8>, usize),
) -> Result<Written, CommandError> {
    let (refusal, is_phase) = (memory.take_refusal(), spec.flags.contains(Flags::TWO_PHASE));
    if has_changed && (is_phase || !transaction.is_of_several()) {
        out.truncate(start);
        out.extend_from_slice(limit::DROPPED);
        return Ok(Written::TooLarge);
    }
    match refusal {
        Some(refusal) if !is_phase => Err(refusal.into()),
        _ if has_changed => {
            limit::enforce(node, &origin.client);
            Err(limit::stop())
        }
        _ => Ok(bound(true, out, start)),
    }
}

/// Does what the flags of a data command ask for before its handler.
#[inline(always)]
pub(crate) fn prepare_data(
    node: &Node,
    transaction: &mut Transaction<'_>,
    offload_policy: &OffloadPolicy,
    database: DatabaseId,
    (spec, request): (&CommandSpec, Request<'_>),
) -> Result<(), CommandError> {
    if transaction.is_sealed() {
        seal::check(transaction, spec.flags)?;
    }
    if transaction.may_have_stubs() {
        cold::load_declared(node, transaction, offload_policy, database, (spec, request))?;
    }
    if spec.flags.contains(Flags::READONLY) {
        transaction.count_lookups();
    } else if transaction.keeps_siblings(database) && spec.flags.contains(Flags::WRITE) {
        reserve_for_siblings(transaction, database, (spec, request))?;
    }
    if spec.flags.contains(Flags::WHOLE_VALUES) {
        offload_policy.allow_bytes(visited_bytes(transaction, database, (spec, request)))?;
    }
    Ok(())
}

/// Returns how much of its values a command goes through. An intersection or a difference goes through one source, and
/// looks its members up in the others.
fn visited_bytes(
    transaction: &Transaction<'_>,
    database: DatabaseId,
    (spec, request): (&CommandSpec, Request<'_>),
) -> usize {
    let size = |key| {
        transaction
            .find(database, key)
            .map_or(0, |it| it.allocated_bytes())
    };
    let sizes = || spec.keys.of(request).map(size);
    let destinations = usize::from(spec.flags.contains(Flags::WRITE));
    let mut sources = sizes().skip(destinations);
    let driver = if spec.flags.contains(Flags::INTERSECTION) {
        sources.min()
    } else if spec.flags.contains(Flags::DIFFERENCE) {
        sources.next()
    } else {
        return sizes().sum();
    };
    let visited = sizes()
        .skip(destinations)
        .map(|it| it.min(driver.unwrap_or(0)));
    sizes().take(destinations).chain(visited).sum()
}

/// Reserves room in the log for a write that also deletes the siblings of its keys one by one.
#[cold]
fn reserve_for_siblings(
    transaction: &mut Transaction<'_>,
    database: DatabaseId,
    (spec, request): (&CommandSpec, Request<'_>),
) -> Result<(), CommandError> {
    let mut bytes = record_bytes(request);
    for key in spec.keys.of(request) {
        bytes += transaction.overwriting_bytes(database, key);
    }
    let reserved = transaction.reserve(bytes);
    reserved.map_err(|error| CommandError::NoRoom(error, bytes))
}

/// Counts the hits and misses of the command that a transaction has just executed.
#[inline(always)]
pub(super) fn count_lookups(transaction: &Transaction<'_>, tally: &mut Tally) {
    if transaction.counts_lookups() {
        tally.looked_up(transaction.lookups());
    }
}

/// Calls the handler of a command that takes no locks of its own. Returns its reply if that is deferred.
#[inline]
pub(super) fn call_control(
    opening: Opening<'_>,
    (spec, request): (&'static CommandSpec, Request<'_>),
    transaction: Option<&mut Transaction<'_>>,
    (out, limit): Output<'_>,
) -> Result<(Option<Deferred>, Written), CommandError> {
    let (node, batch, start) = (opening.node, opening.batch, out.len());
    if !matches!(spec.handler, Handler::Control(_)) || !spec.flags.contains(Flags::FAST) {
        // Statistics that the command reports or resets must include the commands before it.
        batch.tally.flush(&node.statistics);
    }
    let (resp, session) = (opening.session.origin.resp, opening.session);
    // The handler borrows the whole session.
    let mut memory = std::mem::take(&mut session.outstanding.memory);
    // A reply is refused only if its command can run again, which the read of a search cursor can't. Operators need theirs
    // during a shortage.
    let is_final = (spec.flags).intersects(Flags::ADMIN | Flags::PUBSUB | Flags::INTERNAL)
        || spec.flags.contains(Flags::ABOUT_CONNECTION)
        || spec.categories.contains(Categories::SEARCH);
    let may_overdraw = std::mem::replace(&mut memory.may_overdraw, is_final);
    let mut control = Control {
        request,
        reply: &mut ReplyWriter::with_limit(out, resp, limit).within(&mut memory),
        session: &mut *session,
        node,
        transaction,
        unsent_bytes: opening.unsent_bytes,
        now_ms: batch.moment.now_ms,
    };
    let deferred = control.check_place(spec).and_then(|()| match spec.handler {
        Handler::Control(handler) => handler(&mut control).map(|()| None),
        Handler::Deferred(handler) => handler(&mut control).map(Some),
        Handler::Agreed(handler) => handler(&mut control),
        Handler::Data(_) | Handler::Transaction(_) | Handler::Script(_) | Handler::Container => {
            Err(CommandError::Arity(spec.name.into()))
        }
    });
    let (has_overflowed, refusal) = (control.reply.has_overflowed(), memory.take_refusal());
    memory.may_overdraw = may_overdraw;
    session.outstanding.memory = memory;
    match refusal {
        Some(refusal) if has_overflowed && !is_final => Err(refusal.into()),
        _ => Ok((deferred?, bound(has_overflowed, out, start))),
    }
}

#[inline(always)]
fn bound(has_overflowed: bool, out: &mut Vec<u8>, start: usize) -> Written {
    if !has_overflowed {
        return Written::Whole;
    }
    limit::replace(out, start);
    Written::TooLarge
}
