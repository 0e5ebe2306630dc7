//! The retry loop: repeats an attempt after each delay, on another thread if the request takes long.

use std::ops::ControlFlow;
use std::sync::Arc;

use coterie_disk::wal::NoRoom;
use coterie_engine::transaction::long_commands::Needs;
use coterie_protocol::Request;

use crate::cold::delay::after_miss;
use crate::delay::Delay;
use crate::node::Node;
use crate::offload::needs;
use crate::session::{Session, multi};
use crate::spec::CommandSpec;
use crate::{CommandError, working_memory};

/// Maximum number of times that a request is routed again because this node no longer leads.
const REFUSALS_MAX: u16 = 400;

/// Where an attempt is made.
pub enum Thread {
    /// On the thread of the caller.
    Current,
    /// On one for long commands; with the request's partitions if it holds them for long.
    Offloaded(Option<Needs>),
}

/// A request, as its front end holds it.
#[expect(
    async_fn_in_trait,
    reason = "each use names the type, whose futures are then known to be Send"
)]
pub trait Retry {
    /// The result of the last attempt.
    type Done;

    /// Makes an attempt.
    ///
    /// # Errors
    /// Nothing was done, and the next attempt must wait for this.
    async fn attempt(&mut self, node: &Arc<Node>, thread: &Thread) -> Result<Self::Done, Delay>;

    /// Waits between two attempts, or gives up.
    async fn wait(&mut self, node: &Arc<Node>, delay: Delay) -> ControlFlow<Self::Done> {
        delay.over(node).await;
        ControlFlow::Continue(())
    }
}

/// Makes attempts until the request is executed or refused.
pub async fn retry<R: Retry>(node: &Arc<Node>, request: &mut R, mut thread: Thread) -> R::Done {
    loop {
        let delay = match request.attempt(node, &thread).await {
            Ok(done) => return done,
            Err(delay) => delay,
        };
        if let Delay::Offload(needs) = &delay {
            thread = Thread::Offloaded(needs.clone());
        }
        if let ControlFlow::Break(done) = request.wait(node, delay).await {
            return done;
        }
    }
}

/// Returns what the next attempt waits for after a command has failed on this node; `None` if the error is its reply.
#[cold]
pub(crate) fn delay_after(
    error: &CommandError,
    node: &Node,
    session: &mut Session,
    (spec, request): (&CommandSpec, Request<'_>),
) -> Option<Delay> {
    match *error {
        CommandError::NoRoom(NoRoom::Preparing, bytes) => Some(Delay::Room(bytes)),
        CommandError::TakesLong => Some(Delay::Offload(Some(needs(node, session, spec, request)))),
        _ if error.lacks_memory() => {
            let delay = working_memory::delay(node, session, request);
            if delay.is_none() && multi::is_exec(spec) {
                // It has kept its queue for another attempt.
                session.end_transaction();
            }
            delay
        }
        CommandError::Blocked(ref wait) => match &wait.missing {
            Some(missing) => Some(after_miss(node, session, (spec, request), missing)),
            None => wait.lock.clone().map(Delay::Behind),
        },
        CommandError::NotLed if session.request.refusals < REFUSALS_MAX => {
            session.request.refusals += 1;
            Some(Delay::Leader)
        }
        _ => None,
    }
}
