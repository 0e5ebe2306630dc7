//! The commands of a source's time series that need more than being executed.

use coterie_executor::reply::{Reply, error_line};
use coterie_protocol::{OwnedRequest, Request, frame};

/// Returns whether a command may take its timestamp from the clock, since Redis passes it on without one.
pub fn is_increment(request: Request<'_>) -> bool {
    [b"ts.incrby", b"ts.decrby"]
        .iter()
        .any(|it| request.name().eq_ignore_ascii_case(*it))
}

/// Returns whether a command is an increment that has taken its timestamp from the source's clock.
pub(super) fn lacks_timestamp(request: Request<'_>) -> bool {
    let options = request.iter().skip(3);
    let mut timestamp = options.skip_while(|it| !it.eq_ignore_ascii_case(b"TIMESTAMP"));
    request.len() >= 3 && is_increment(request) && timestamp.nth(1).is_none_or(|it| it == b"*")
}

/// Gives such an increment the earliest time that it can have. Only the first `TIMESTAMP` counts.
pub(super) fn not_before(request: Request<'_>, time_ms: u64) -> OwnedRequest {
    let (words, time) = (Vec::from_iter(request.iter()), format!(">={time_ms}"));
    OwnedRequest::new(&[&words[..3], &[b"TIMESTAMP", time.as_bytes()], &words[3..]].concat())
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
