//! Calls the handler of a command on this node, and parks its client if it blocks.

use std::hint::cold_path;

use coterie_protocol::Request;

use crate::call::wait::Patience;
use crate::context::Context;
use crate::local::transaction::Opening;
use crate::local::{Data, Ran, run_data, run_other, run_with_links};
use crate::spec::{CommandSpec, Handler};
use crate::{CommandError, Deferred, blocking};

/// Executes a command with its handler. Returns its reply if that is deferred.
#[inline(always)]
pub fn run(
    opening: Opening<'_>,
    spec: &'static CommandSpec,
    request: Request<'_>,
    out: &mut Vec<u8>,
) -> Result<Option<Deferred>, CommandError> {
    let Handler::Data(handler) = spec.handler else {
        return run_other(opening, spec, request, out);
    };
    let data = Data {
        spec,
        request,
        handler,
        here: opening.here,
        patience: Patience::Allowed,
    };
    let (node, start) = (opening.node, out.len());
    let context = Context::new(node, opening.session, out, opening.batch);
    match run_data(context, data) {
        Ok(Ran::Parked(waiting, timeout)) => {
            cold_path();
            Ok(Some(blocking::park_here(node.clone(), waiting, timeout)))
        }
        Ok(Ran::Replied | Ran::Nothing) => Ok(None),
        Err(CommandError::NotLocked) => {
            out.truncate(start);
            run_with_links(opening, spec, request, out)
        }
        Err(error) => Err(error),
    }
}
