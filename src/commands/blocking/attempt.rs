//! Executes the request of a blocking command once, on the ordinary path. Attempts are not counted as commands: the
//! command that waits is counted itself.

use std::sync::Arc;
use std::time::Duration;

use coterie_protocol::{Epoch, Request};

use super::Patience;
use crate::cluster::replication::Peer;
use crate::commands::acl;
use crate::commands::admission::check_resources;
use crate::commands::aside::needs;
use crate::commands::beside::Held;
use crate::commands::delay::Delay;
use crate::commands::dispatch::{Routed, route, subject_of};
use crate::commands::error::CommandError;
use crate::commands::execute::{Batch, REFUSALS_MAX, note_outstanding, write_error};
use crate::commands::following;
use crate::commands::routing::Way;
use crate::commands::run::{Data, Ran, run_data};
use crate::commands::session::Session;
use crate::commands::spec::{Flags, Handler};
use crate::commands::table;
use crate::node::Node;
use crate::node::blocked::Waiting;
use crate::wal::NoRoom;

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
}

/// Executes a request of a blocking command, appending the reply, if there is one, to `out`.
pub fn attempt(
    node: &Arc<Node>,
    session: &mut Session,
    request: Request<'_>,
    patience: Patience<'_>,
    out: &mut Vec<u8>,
    batch: &mut Batch,
) -> Result<Attempt, Delay> {
    let start = out.len();
    let tried = try_once(node, session, request, patience, out, batch);
    tried.unwrap_or_else(|error| {
        out.truncate(start);
        if let CommandError::NoRoom(NoRoom::Preparing, bytes) = error {
            return Err(Delay::Room(bytes));
        }
        if let CommandError::NotLed = error
            && session.request.refusals < REFUSALS_MAX
        {
            session.request.refusals += 1;
            return Err(Delay::Leader);
        }
        write_error(node, session.origin.resp, &error, out);
        Ok(Attempt::Done)
    })
}

fn try_once(
    node: &Arc<Node>,
    session: &mut Session,
    request: Request<'_>,
    patience: Patience<'_>,
    out: &mut Vec<u8>,
    batch: &mut Batch,
) -> Result<Result<Attempt, Delay>, CommandError> {
    let start = out.len();
    let command = table::find(request)?;
    let spec = command.spec;
    if let Patience::Used(..) = patience {
        // Its user may have lost permissions during the wait.
        acl::admit(node, session, command, request)?;
    }
    let Handler::Data(handler) = spec.handler else {
        debug_assert!(false, "only data is waited for");
        return Err(CommandError::Arity(spec.name.into()));
    };
    if let Some(line) = following::refusal(node, &session.origin, spec.flags) {
        return Err(CommandError::line(line));
    }
    let may_write = spec.flags.intersects(Flags::WRITE | Flags::MAY_REPLICATE);
    if let Some(until_ms) = node.pause.holds(may_write, batch.moment.now_ms) {
        return Ok(Err(Delay::Pause(until_ms)));
    }
    check_resources(node, session, spec, request, batch)?;
    // Routing has waited for a leader already, as long as that makes sense.
    let routed = route(node, session, spec, request, batch)
        .inspect_err(|_| session.request.refusals = REFUSALS_MAX)?;
    if !matches!(routed, Routed::Later(_)) {
        session.request.routed();
    }
    let here = match routed {
        Routed::Here(here) => here,
        Routed::Elsewhere(Way::Forward(_, peer)) => {
            session.outstanding.release();
            return Ok(Ok(Attempt::Elsewhere(peer, batch.epoch())));
        }
        Routed::Elsewhere(_) => {
            debug_assert!(false, "what waits is about one partition");
            return Err(CommandError::Syntax);
        }
        Routed::Later(delay) => return Ok(Err(delay)),
    };
    let data = Data {
        spec,
        request,
        handler,
        here: here.as_ref(),
        patience,
    };
    if node.long_commands.is_any() {
        batch.held = Held::of(node, &needs(node, session, spec, request)).map(Box::new);
    }
    let ran = run_data(node, session, &data, out, batch);
    batch.held = None;
    match ran? {
        Ran::Replied => {}
        Ran::Nothing => {
            out.truncate(start);
            session.outstanding.release();
            return Ok(Ok(Attempt::Nothing));
        }
        Ran::Parked(waiting, timeout) => {
            out.truncate(start);
            session.outstanding.release();
            return Ok(Ok(Attempt::Parked(waiting, timeout)));
        }
    }
    if let Some((partition, _)) = here {
        let subject = subject_of(spec, request, partition);
        note_outstanding(session, batch, subject, request, start..out.len());
    }
    Ok(Ok(Attempt::Done))
}
