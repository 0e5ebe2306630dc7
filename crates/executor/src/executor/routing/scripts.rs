//! Keeps a pipeline behind a forwarded script that may use undeclared keys of other partitions.
//!
//! Its leader rolls such a script back, and it runs again as a distributed transaction once that reply is here. A write of a time
//! series counts as a script, since its rules may name such keys.

use coterie_protocol::{PartitionId, Request};
use xxhash_rust::xxh3::xxh3_64;

use crate::executor::spec::{Categories, CommandSpec, Handler};
use crate::node::outstanding::Outstanding;

fn identity(spec: &CommandSpec, request: Request<'_>) -> Option<u64> {
    let name = || match spec.handler {
        Handler::Script(_) => request.arg(1),
        _ => spec.name.as_bytes(),
    };
    may_come_back(spec).then(|| xxh3_64(name()))
}

pub(super) fn may_come_back(spec: &CommandSpec) -> bool {
    matches!(spec.handler, Handler::Script(_))
        || spec.categories.contains(Categories::TIMESERIES) && spec.flags.is_write()
}

/// Notes a script that is about to be forwarded.
pub(super) fn note(
    outstanding: &mut Outstanding,
    (spec, request): (&CommandSpec, Request<'_>),
    partition: PartitionId,
) {
    let is_only = outstanding
        .script
        .is_none_or(|(_, earlier)| earlier == Some(partition));
    outstanding.script = identity(spec, request).map(|it| (it, is_only.then_some(partition)));
}

/// Returns whether a request must wait for the replies to such scripts.
///
/// Commands in their own partition keep their order anyway (R16). Further calls of the same script don't wait, or a
/// pipeline of them would take a round trip for each.
pub(super) fn must_wait(
    outstanding: &Outstanding,
    (spec, request): (&CommandSpec, Request<'_>),
    partition: PartitionId,
) -> bool {
    outstanding
        .script
        .is_some_and(|(script, only)| match identity(spec, request) {
            Some(next) => next != script,
            None => only != Some(partition),
        })
        && outstanding.orders_commands()
}
