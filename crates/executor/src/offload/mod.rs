//! Moves commands that take long to other threads, so that the clients of a worker don't wait for them.
//!
//! A handler tells how much work it has found before it does any. If that is too much for a worker, the request is
//! *offloaded*: executed afresh on another thread. Requests that need its locks then wait without blocking their threads.

pub mod narrowing;

use std::sync::Arc;

use bytes::Bytes;
use coterie_base::offload::try_offload;
use coterie_engine::transaction::long_commands::{Needs, Running};
use coterie_protocol::Request;
use tokio::task::JoinError;

use crate::batch::Batch;
use crate::batch::held::Held;
use crate::call::offload_policy::{BYTES_MAX, ELEMENTS_MAX, OffloadPolicy};
use crate::call::size::request_bytes;
use crate::delay::Delay;
use crate::node::Node;
use crate::routing::follower::accepts_stale;
use crate::session::{Session, multi};
use crate::spec::routing_keys::routing_keys;
use crate::spec::{CommandSpec, Flags, Handler};

/// Bytes that a short string takes in a reply, besides its own.
pub const BULK_BYTES: usize = 8;

/// Returns the partitions that a request is going to lock, as far as it says so.
pub fn needs(node: &Node, session: &Session, spec: &CommandSpec, request: Request<'_>) -> Needs {
    let is_exec = multi::is_exec(spec);
    let queued = (session.queue.iter().filter(|_| is_exec)).flat_map(|queue| &queue.commands);
    let watched = session.watched.iter().filter(|_| is_exec);
    let conditions = multi::conditions_of(spec, request);
    let checked = (watched.map(|it| &it.key[..])).chain(conditions.iter().map(|it| it.key));
    let mut partitions = Vec::from_iter(checked.map(|key| node.engine.store().partition_of(key)));
    for (spec, request) in queued
        .map(|it| (it.spec(), it.request()))
        .chain([(spec, request)])
    {
        if spec.locks.covers_everything(request) {
            return Needs::All;
        }
        partitions.extend(
            routing_keys(node.engine.store(), spec, request)
                .map(|key| node.engine.store().partition_of(key)),
        );
    }
    partitions.sort_unstable();
    partitions.dedup();
    Needs::Some(partitions)
}

/// Returns how a request keeps out of the way of long commands, or why it is one by its size alone. If it may get along
/// with those that it meets, notes them in the batch instead.
#[inline(always)]
pub(crate) fn delay(
    node: &Node,
    session: &mut Session,
    spec: &CommandSpec,
    request: Request<'_>,
    batch: &mut Batch,
) -> Option<Delay> {
    let is_large = request.len() > ELEMENTS_MAX
        || spec.flags.contains(Flags::WRITE)
            && request.bytes_max() > BYTES_MAX
            && request_bytes(request) > BYTES_MAX;
    let is_large = is_large && matches!(spec.handler, Handler::Data(_));
    if !(is_large || node.long_commands.is_any())
        || !matches!(session.offload_policy, OffloadPolicy::Shared)
    {
        return None;
    }
    keep_out_of_the_way(node, session, (spec, request), batch, is_large)
}

#[cold]
fn keep_out_of_the_way(
    node: &Node,
    session: &mut Session,
    (spec, request): (&CommandSpec, Request<'_>),
    batch: &mut Batch,
    is_large: bool,
) -> Option<Delay> {
    let needs = needs(node, session, spec, request);
    if is_large {
        node.announce(request_bytes(request));
        return Some(Delay::Offload(Some(needs)));
    }
    if multi::flags(session, spec).may_write()
        && node.engine.log().is_appending_large()
        && session.request.log_waits < u8::MAX
    {
        session.request.log_waits += 1;
        return Some(Delay::Append);
    }
    // A query takes its locks with time limits, and needs few keys. Routing one after `READONLY` locks every partition.
    if spec.is_query() && (batch.routes.as_ref()).is_none_or(|it| !accepts_stale(&it.0, session)) {
        return None;
    }
    let met = Held::of(node, &needs)?;
    let names_its_keys = match spec.handler {
        Handler::Data(_) => true,
        // In a cluster, a script may use all keys of its partition, and is never executed again for one.
        Handler::Script(_) | Handler::Transaction(_) => batch.routes.is_none(),
        _ => false,
    };
    if !names_its_keys || matches!(needs, Needs::All) {
        return Some(met.wait(session));
    }
    batch.held = Some(Box::new(met));
    None
}

/// Lends a session and its replies to another thread. `request` is for [`OffloadPolicy::Offloaded`].
///
/// # Errors
/// `work` has panicked. Session and replies are gone then, as they are if this future is dropped.
pub async fn run_offloaded<R: Send + 'static>(
    node: &Arc<Node>,
    (session, out): (&mut Session, &mut Vec<u8>),
    (needs, request): (Option<Needs>, Bytes),
    work: impl FnOnce(&Arc<Node>, &mut Session, &mut Vec<u8>) -> R + Send + 'static,
) -> Result<R, JoinError> {
    // The executor of forwarded requests sees to their number.
    let thread = match session.origin.forwarded {
        true => None,
        false => Some(node.long_commands.thread().await),
    };
    let (node, running) = (
        node.clone(),
        needs.map(|needs| node.long_commands.begin(needs)),
    );
    let mut lent = Box::new((
        std::mem::replace(session, Session::of(session.origin.clone())),
        std::mem::take(out),
    ));
    // Other runtimes use their pools of threads for more urgent work, too.
    let gives_way = coterie_base::wakeups::is_worker();
    let done = try_offload(move || {
        running.iter().for_each(Running::enter);
        let _held = (running, thread);
        if gives_way {
            coterie_disk::wal::priority::give_way();
        }
        let offload_policy = std::mem::replace(
            &mut lent.0.offload_policy,
            OffloadPolicy::Offloaded(request),
        );
        let result = work(&node, &mut lent.0, &mut lent.1);
        lent.0.offload_policy = offload_policy;
        (lent, result)
    });
    let (lent, result) = done.await?;
    (*session, *out) = *lent;
    Ok(result)
}
