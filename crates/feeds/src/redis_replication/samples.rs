//! The commands of a source's time series that need more than being executed.

use coterie_protocol::{Request, frame};

use crate::executor::reply::{Reply, error_line};

/// Returns whether a command may take its timestamp from the clock, since Redis passes it on without one.
pub fn is_increment(request: Request<'_>) -> bool {
    [b"ts.incrby", b"ts.decrby"]
        .iter()
        .any(|it| request.name().eq_ignore_ascii_case(*it))
}

/// Returns the first error within the reply to a `TS.MADD`, or else the reply. Redis passes on only the samples that it has added.
pub fn outcome<'r>(request: Request<'_>, reply: Reply<&'r [u8]>) -> Reply<&'r [u8]> {
    let samples = request
        .name()
        .eq_ignore_ascii_case(b"ts.madd")
        .then(|| frame::elements(reply.bytes));
    let refused = samples
        .flatten()
        .into_iter()
        .flatten()
        .find(|it| error_line(it).is_some());
    refused.map_or(reply, Reply::new)
}
