//! Moves commands that take long to other threads, so that the clients of a worker don't wait for them.
//!
//! A handler tells how much work it has found before it does any. If that is too much for a worker, the request is
//! executed afresh *aside*. Meanwhile, requests that need what it has locked wait without blocking their threads.

pub mod narrowing;

use std::sync::Arc;

use bytes::Bytes;
use coterie_base::offload::try_aside;
use coterie_base::test_hooks::has_threads;
use coterie_base::working_memory::Overdraft;
use coterie_protocol::{OwnedRequest, Request};
use coterie_store::Weighed;
use tokio::runtime::Handle;
use tokio::task::JoinError;

use crate::attempt::{Outcome, attempt};
use crate::batch::Batch;
use crate::delay::Delay;
use crate::forward::time_limit::request_bytes;
use crate::node::Node;
use crate::node::long_commands::{Needs, Running};
use crate::routing::follower::accepts_stale;
use crate::routing::router::routing_keys;
use crate::session::{Session, multi};
use crate::spec::{CommandSpec, Flags, Handler};
use crate::{CommandError, CommandResult};
use narrowing::Held;

/// A worker goes through this many elements, or bytes, in about a millisecond.
const ELEMENTS_MAX: usize = 16 * 1024;
const BYTES_MAX: usize = 1 << 20;

/// Bytes that a short string takes in a reply, besides its own.
pub const BULK_BYTES: usize = 8;

/// Whether a request may take its time on the thread where it is.
#[derive(Default)]
pub enum Haste {
    /// It may: its caller can't move it.
    #[default]
    None,
    /// Other clients share the thread.
    Shared,
    /// It has a thread of its own. Its arguments may lie in these bytes, which a value can keep.
    Aside(Bytes),
}

impl Haste {
    /// Returns [`Haste::Shared`] if there are threads to move to: not in a simulation, nor outside a tokio runtime.
    pub fn offloading() -> Haste {
        match has_threads() && Handle::try_current().is_ok() {
            true => Haste::Shared,
            false => Haste::None,
        }
    }

    /// Asks to go through this many elements, before anything is changed.
    #[inline]
    pub fn allow_elements(&self, count: usize) -> CommandResult {
        self.allow(count <= ELEMENTS_MAX)
    }

    /// Asks to go through this many bytes, before anything is changed.
    #[inline]
    pub fn allow_bytes(&self, count: usize) -> CommandResult {
        self.allow(count <= BYTES_MAX)
    }

    /// Asks to copy this many elements of a collection, before anything is changed.
    #[inline]
    pub fn allow_part(&self, of: impl Weighed, count: usize) -> CommandResult {
        self.allow_elements(count)?;
        self.allow_bytes(count.saturating_mul(of.element_bytes()))
    }

    /// Runs a search through `count` elements. Most end near their start, so a long one is offloaded only after trying a part.
    /// `search` gets the number of elements to try, and returns whether it has found enough.
    pub fn search(
        &self,
        count: usize,
        element_bytes: usize,
        search: impl FnOnce(usize) -> Result<bool, CommandError>,
    ) -> CommandResult {
        let mut tried = count;
        while self.allow_elements(tried).is_err()
            || self
                .allow_bytes(tried.saturating_mul(element_bytes))
                .is_err()
        {
            tried /= 8;
        }
        self.allow(search(tried)? || tried == count)
    }

    /// Asks to read files, before anything is changed.
    pub fn allow_files(&self) -> CommandResult {
        self.allow(false)
    }

    #[inline]
    fn allow(&self, is_short: bool) -> CommandResult {
        match self {
            Haste::Shared if !is_short => Err(CommandError::TakesLong),
            _ => Ok(()),
        }
    }

    /// Returns an argument without copying it, if it is long and nearly all of its request.
    #[inline]
    pub fn shared(&self, argument: &[u8]) -> Option<Bytes> {
        let Haste::Aside(request) = self else {
            return None;
        };
        let is_most = argument.len() > BYTES_MAX.max(request.len() - request.len() / 64);
        (is_most && request.as_ptr_range().contains(&argument.as_ptr()))
            .then(|| request.slice_ref(argument))
    }
}

/// Returns the partitions that a request is going to lock, as far as it says so.
pub fn needs(node: &Node, session: &Session, spec: &CommandSpec, request: Request<'_>) -> Needs {
    let is_exec = multi::is_exec(spec);
    let queued = (session.queue.iter().filter(|_| is_exec)).flat_map(|queue| &queue.commands);
    let watched = session.watched.iter().filter(|_| is_exec);
    let mut partitions =
        Vec::from_iter(watched.map(|it| node.engine.store().partition_of(&it.key)));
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
    if !(is_large || node.long_commands.is_any()) || !matches!(session.haste, Haste::Shared) {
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
        return Some(Delay::Aside(Some(needs)));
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
        Handler::Script(_) | Handler::Unit(_) => batch.routes.is_none(),
        _ => false,
    };
    if !names_its_keys || matches!(needs, Needs::All) {
        return Some(met.wait(session));
    }
    batch.held = Some(Box::new(met));
    None
}

/// Lends a session and its replies to another thread. `request` is for [`Haste::Aside`].
///
/// # Errors
/// `work` has panicked. Session and replies are gone then, as they are if this future is dropped.
pub async fn run_aside<R: Send + 'static>(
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
    let done = try_aside(move || {
        running.iter().for_each(Running::enter);
        let _held = (running, thread);
        if gives_way {
            coterie_disk::wal::priority::give_way();
        }
        let haste = std::mem::replace(&mut lent.0.haste, Haste::Aside(request));
        let result = work(&node, &mut lent.0, &mut lent.1);
        lent.0.haste = haste;
        (lent, result)
    });
    let (lent, result) = done.await?;
    (*session, *out) = *lent;
    Ok(result)
}

/// Makes an attempt on another thread, with a reply of at most `reply_limit` bytes.
///
/// # Errors
/// As for [`run_aside`]. The request is gone then, too.
pub async fn attempt_offloaded(
    node: &Arc<Node>,
    lent: (&mut Session, &mut Vec<u8>),
    (request, reply_limit): (&mut OwnedRequest, usize),
    needs: Option<Needs>,
) -> Result<Outcome, JoinError> {
    let owned = std::mem::take(request);
    let work = move |node: &Arc<Node>, session: &mut Session, out: &mut Vec<u8>| {
        let _overdraft = session.origin.is_link.then(Overdraft::allow);
        let outcome = Batch::with(node, |batch| {
            batch.reply_limit = match session.origin.is_link {
                true => crate::reply_limit::OF_REPLAYS,
                false => batch.reply_limit.min(reply_limit),
            };
            attempt(node, session, owned.request(), out, batch)
        });
        (outcome, owned)
    };
    let (outcome, owned) = run_aside(node, lent, (needs, Bytes::new()), work).await?;
    *request = owned;
    Ok(outcome)
}
