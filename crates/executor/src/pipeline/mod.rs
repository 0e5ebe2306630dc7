//! The loop that executes the requests of all front ends, in their order, until one has to wait.
//!
//! Start at [`Run::attempt`]. It admits a request, and has [`Context::dispatch`] route it, and forward it if necessary. If it
//! stays here, a short command on one key, such as `SET`, runs in a [`write_group`], and any other in [`Context::execute_here`].
//! The replies in the output are provisional until the caller has awaited their [commit](crate::commit).

pub mod attempt;
pub mod entry;
pub(crate) mod flush;
pub mod handlers;
pub(crate) mod multi;
pub mod prefetch;
pub mod read_ahead;
mod write_group;

use std::ops::ControlFlow::{self, Break};

use coterie_protocol::Request;
use coterie_store::{PREFETCH_KEYS, Prefetch};
use smallvec::SmallVec;

use crate::admission::Source;
use crate::context::Context;
use crate::forward::batching;
use crate::routing::reroute;
use crate::routing::router::LocalRoute;
use crate::session::Session;
use crate::table::Command;
use attempt::Outcome;
use prefetch::{Prepared, locate, prepare};
use write_group::{Keyed, may_share};

/// Requests whose data was prefetched together.
pub type Requests<'r> = SmallVec<(Request<'r>, Prepared), PREFETCH_KEYS>;

/// A front end's decision about its next request.
pub enum Next {
    Execute,
    /// The front end has dealt with it.
    Skip,
    /// The loop ends before it.
    Stop,
}

/// The hooks by which a front end takes part in the loop.
pub trait FrontEnd {
    /// Prepares the session for a request, again if that turns out to need a transaction of its own. If the previous
    /// request has the same partition, that may still be locked.
    fn begin(&mut self, _: Context<'_>, _: Request<'_>, _: Prepared) -> Next {
        Next::Execute
    }

    /// Takes the reply at the end of the output. If the request has failed, only its own record has changed `last_write`.
    fn end(&mut self, _: &mut Session, _out: &mut Vec<u8>) {}

    /// Returns whether the loop may go on after a request that may have changed the session or the settings.
    fn goes_on(&self, _: Context<'_>) -> bool {
        true
    }
}

impl Context<'_> {
    /// Executes requests, and appends their replies. Returns how many are answered or skipped. Unless the outcome is
    /// [`Outcome::Replied`], it is that of the next one.
    #[inline]
    pub fn run<F: FrontEnd + ?Sized>(
        self,
        requests: &[(Request<'_>, Prepared)],
        front_end: &mut F,
    ) -> (usize, Outcome) {
        (self.session.outstanding.memory).attach(self.node.engine.working_memory());
        // The loop is compiled twice, so that a single node pays nothing for routes and quorums.
        match self.batch.routes {
            Some(_) => Run::<F, true>::all(self, requests, front_end),
            None => Run::<F, false>::all(self, requests, front_end),
        }
    }

    /// The same for requests that have yet to be looked up.
    pub fn prefetch_and_run(
        mut self,
        requests: &mut dyn ExactSizeIterator<Item = Request<'_>>,
        front_end: &mut dyn FrontEnd,
    ) -> Outcome {
        let store = self.node.engine.store();
        loop {
            let (next, mut window) = ((&mut *requests).take(PREFETCH_KEYS), Requests::new());
            if next.len() == 1 || batching::forwards_all(self.node, self.session, self.batch) {
                next.for_each(|it| window.push((it, locate(store, it))));
            } else {
                let (mut keys, database) = (Prefetch::new(store), self.session.origin.database);
                next.for_each(|it| window.push((it, prepare(&mut keys, database, it))));
                keys.finish();
            }
            let (done, outcome) = self.reborrow().run(&window, front_end);
            if done < window.len() || requests.len() == 0 {
                return outcome;
            }
        }
    }
}

/// The state of the loop.
struct Run<'a, F: ?Sized, const CLUSTERED: bool> {
    cx: Context<'a>,
    front_end: &'a mut F,
    /// The current request and those behind it.
    rest: &'a [(Request<'a>, Prepared)],
    /// The number of requests at the start.
    count: usize,
    /// Whether the session's requests may form write groups.
    may_share: bool,
    /// The command that was admitted last, unless the session may have changed since.
    admitted: Option<&'static Command>,
}

impl<'a, F: FrontEnd + ?Sized, const CLUSTERED: bool> Run<'a, F, CLUSTERED> {
    #[inline(never)]
    fn all(
        cx: Context<'a>,
        rest: &'a [(Request<'a>, Prepared)],
        front_end: &'a mut F,
    ) -> (usize, Outcome) {
        let mut run = Self {
            may_share: may_share(cx.session),
            cx,
            front_end,
            rest,
            count: rest.len(),
            admitted: None,
        };
        let (mut route, mut payload, mut last) = (None, None, Outcome::Replied);
        while !run.rest.is_empty() {
            match run.begin() {
                Next::Execute => {}
                Next::Skip => continue,
                Next::Stop => break,
            }
            let Break(outcome) = run.attempt(&mut route, &mut payload) else {
                continue;
            };
            if !matches!(outcome, Outcome::Replied) {
                last = outcome;
                break;
            }
            run.end();
            if !run.front_end.goes_on(run.cx.reborrow()) {
                break;
            }
            (route, run.admitted, run.may_share) = (None, None, may_share(run.cx.session));
        }
        if let Some(payload) = payload {
            run.cx.session.payload = payload;
        }
        (run.count - run.rest.len(), last)
    }

    /// Admits, routes and executes the next request. Continues if it ran in a write group, whose requests are all consumed.
    /// Otherwise it breaks with the outcome of the current request, which may have changed the session.
    ///
    /// `route` is that of the previous write group, and `payload` the buffer in which write groups build their records.
    #[inline(always)]
    fn attempt(
        &mut self,
        route: &mut Option<LocalRoute>,
        payload: &mut Option<Vec<u8>>,
    ) -> ControlFlow<Outcome> {
        let (cx, next @ (request, prepared)) = (&mut self.cx, &self.rest[0]);
        let command = match prepared.command {
            Some(command) => command,
            None => cx.reborrow().find(*request)?,
        };
        let source = match self.admitted.replace(command) {
            Some(last) if std::ptr::eq(last, command) => Source::Repeated,
            _ => Source::Request,
        };
        cx.admit((command, *request), source)?;
        let keyed = Keyed::of(next).filter(|_| self.may_share && !cx.node.long_commands.is_any());
        // A short command on one key skips `dispatch` on a single node, and in a cluster if the previous route fits it.
        let rerouted = match (keyed, route.as_mut()) {
            (Some(keyed), Some(LocalRoute { partition, levels })) if CLUSTERED => {
                let rerouted = reroute(cx, (command, *request), keyed.partition, levels);
                (*partition, levels.term) = (keyed.partition, rerouted.and_then(|it| it.term));
                rerouted.is_some()
            }
            _ => keyed.is_some() && !CLUSTERED,
        };
        if keyed.is_none()
            && let Some(payload) = payload.take()
        {
            cx.session.payload = payload;
        }
        if !rerouted {
            cx.batch.partition = prepared.partition;
            *route = cx.reborrow().dispatch((command, *request))?;
        }
        let here = route.as_ref().filter(|_| CLUSTERED);
        let Some(keyed) = keyed.filter(|_| here.is_some() == CLUSTERED) else {
            return Break(cx.reborrow().execute_here((command, *request), here, None));
        };
        // The transaction can't borrow from the session, which its requests use.
        let payload = payload.get_or_insert_with(|| std::mem::take(&mut cx.session.payload));
        self.execute_write_group(keyed, here, payload)
    }

    #[inline(always)]
    fn begin(&mut self) -> Next {
        let (request, prepared) = self.rest[0];
        let next = self.front_end.begin(self.cx.reborrow(), request, prepared);
        if let Next::Skip = next {
            self.rest = &self.rest[1..];
        }
        next
    }

    #[inline(always)]
    fn end(&mut self) {
        self.front_end.end(self.cx.session, self.cx.out);
        self.rest = &self.rest[1..];
    }
}
