//! Executes the request of a blocking command once, on the ordinary path. Attempts are not counted as commands: the
//! command that waits is counted itself.

use std::sync::Arc;
use std::time::Duration;

use coterie_protocol::{Epoch, Request};
use coterie_replication::Peer;

use crate::admission::{Source, admit};
use crate::batch::Batch;
use crate::batch::held::Held;
use crate::call::wait::Patience;
use crate::clients::blocked::Waiting;
use crate::cold::delay::check_failure;
use crate::conditions::hold_reply;
use crate::context::Context;
use crate::delay::Delay;
use crate::error::MOVING;
use crate::local::{Data, Ran, run_data};
use crate::node::Node;
use crate::offload::needs;
use crate::reply::write_error;
use crate::retry::{Retry, Thread, delay_after, retry};
use crate::routing::router::Way;
use crate::routing::{Routed, route};
use crate::session::Session;
use crate::spec::Handler;
use crate::{CommandError, table};

/// Result of an attempt.
pub enum Attempt {
    /// The reply is written. It may be an error.
    Done,
    /// There is still no data. The client continues to wait.
    Nothing,
    /// There is no data. The client waits now, at most for this long.
    Parked(Waiting, Option<Duration>),
    /// Another node executes the request, according to the routes of this epoch.
    Elsewhere(Arc<Peer>, Epoch),
    /// Its keys have several leaders by now.
    Distributed,
}

/// The request of a blocking command, with the buffer for its reply.
pub struct Resumed<'r> {
    pub session: &'r mut Session,
    pub request: Request<'r>,
    pub patience: Patience<'r>,
    pub out: &'r mut Vec<u8>,
}

impl Retry for Resumed<'_> {
    type Done = Attempt;

    async fn attempt(&mut self, node: &Arc<Node>, _: &Thread) -> Result<Attempt, Delay> {
        self.attempt_now(node)
    }
}

impl Resumed<'_> {
    /// Executes the request once nothing delays it.
    pub async fn execute(mut self, node: &Arc<Node>) -> Attempt {
        retry(node, &mut self, Thread::Current).await
    }

    /// Makes one attempt. It is never offloaded, so that no other request comes in between.
    pub(crate) fn attempt_now(&mut self, node: &Arc<Node>) -> Result<Attempt, Delay> {
        let start = self.out.len();
        match Batch::with(node, |batch| self.run(node, batch)) {
            Ok(Ok(Attempt::Done)) => Ok(Attempt::Done),
            Ok(unanswered) => {
                self.out.truncate(start);
                self.session.outstanding.release();
                unanswered
            }
            Err(error) => {
                self.out.truncate(start);
                write_error(node, self.session.origin.resp, &error, self.out);
                Ok(Attempt::Done)
            }
        }
    }

    fn run(
        &mut self,
        node: &Arc<Node>,
        batch: &mut Batch,
    ) -> Result<Result<Attempt, Delay>, CommandError> {
        let (session, request, start) = (&mut *self.session, self.request, self.out.len());
        let command = table::find(request)?;
        let spec = command.spec;
        let Handler::Data(handler) = spec.handler else {
            debug_assert!(false, "only data is waited for");
            return Err(CommandError::Arity(spec.name.into()));
        };
        if let Some(delay) = admit(node, session, (command, request), batch, Source::Unblocked)? {
            return Ok(Err(delay));
        }
        let here = match route(node, session, spec, request, batch)? {
            Routed::Here(here) => here,
            Routed::Elsewhere(Way::Forward(_, peer), _) => {
                return Ok(Ok(Attempt::Elsewhere(peer, batch.epoch())));
            }
            Routed::Elsewhere(..) => return Ok(Ok(Attempt::Distributed)),
            Routed::Later(delay) => return Ok(Err(delay)),
        };
        let data = Data {
            spec,
            request,
            handler,
            here: here.as_ref(),
            patience: self.patience,
        };
        if node.long_commands.is_any() {
            batch.held = Held::of(node, &needs(node, session, spec, request)).map(Box::new);
        }
        let context = Context::new(node, session, self.out, batch);
        Ok(match run_data(context, data) {
            Ok(Ran::Replied) => {
                let reply = start..self.out.len();
                hold_reply(session, batch, here.as_ref(), (spec, request), reply);
                Ok(Attempt::Done)
            }
            Ok(Ran::Nothing) => Ok(Attempt::Nothing),
            Ok(Ran::Parked(waiting, timeout)) => Ok(Attempt::Parked(waiting, timeout)),
            // Unless it is late, it holds up the messages that release the lock.
            Err(CommandError::Blocked(wait))
                if wait.lock.is_some()
                    && session.origin.forwarded
                    && !session.request.has_given_way =>
            {
                return Err(MOVING);
            }
            Err(error) => {
                check_failure(node, session, (spec, request), &error)?;
                Err(delay_after(&error, node, session, (spec, request)).ok_or(error)?)
            }
        })
    }
}
