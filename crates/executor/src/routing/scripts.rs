//! Keeps a pipeline behind a forwarded script that may use undeclared keys of other partitions.
//!
//! Its leader rolls such a script back, and it runs again as a distributed transaction once that reply is here. A write of a time
//! series counts as a script, since its rules may name such keys. A read of one holds up only the writes behind it.

use coterie_protocol::{PartitionId, Request};
use xxhash_rust::xxh3::xxh3_64;

use crate::clients::outstanding::Outstanding;
use crate::spec::{Categories, CommandSpec, Flags, Handler};

fn identity(spec: &CommandSpec, request: Request<'_>) -> Option<u64> {
    match spec.handler {
        Handler::Script(_) => Some(xxh3_64(request.arg(1))),
        _ => (may_come_back(spec) && spec.flags.is_write()).then(|| xxh3_64(spec.name.as_bytes())),
    }
}

pub(super) fn may_come_back(spec: &CommandSpec) -> bool {
    matches!(spec.handler, Handler::Script(_)) || spec.categories.contains(Categories::TIMESERIES)
}

/// Notes a script that is about to be forwarded.
pub(super) fn note(
    outstanding: &mut Outstanding,
    (spec, request): (&CommandSpec, Request<'_>),
    partition: PartitionId,
) {
    let Some(script) = identity(spec, request) else {
        outstanding.has_linked_read = true;
        return;
    };
    let is_only = outstanding
        .script
        .is_none_or(|(_, earlier)| earlier == Some(partition));
    outstanding.script = Some((script, is_only.then_some(partition)));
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
    let follows_read = outstanding.has_linked_read && !spec.flags.contains(Flags::READONLY);
    let follows_script =
        outstanding
            .script
            .is_some_and(|(script, only)| match identity(spec, request) {
                Some(next) => next != script,
                None => only != Some(partition),
            });
    (follows_read || follows_script) && outstanding.orders_commands()
}
