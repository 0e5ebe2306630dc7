//! The keys by which a request is routed and locked.

use coterie_protocol::{PartitionId, Request};
use coterie_store::Store;

use super::{CommandSpec, Flags, Handler};

/// Stands in for the keys of a request that names none. Its partition routes the request, and records its id.
pub const NO_KEY: &[u8] = b"";

/// Returns whether a script only reads, and names keys that replicas can compare.
pub(crate) fn is_reading_script(spec: &CommandSpec, request: Request<'_>) -> bool {
    matches!(spec.handler, Handler::Script(_))
        && spec.flags.contains(Flags::READONLY)
        && is_about_keys(spec, request)
}

/// Returns whether a command may use keys without naming any.
pub(crate) fn uses_any_key(spec: &CommandSpec) -> bool {
    match spec.handler {
        Handler::Script(_) => true,
        Handler::Data(_) => spec.locks.is_all(),
        _ => false,
    }
}

/// Returns the keys by which a replica locks a request. Where one node leads all data, that may be [`NO_KEY`].
pub fn routing_keys<'r>(
    store: &Store,
    spec: &CommandSpec,
    request: Request<'r>,
) -> impl Iterator<Item = &'r [u8]> + use<'r> {
    let keys = spec.keys.of(request);
    let is_implied = keys.len() == 0
        && uses_any_key(spec)
        && (store.layout().count() == 1 || store.voted_term(PartitionId(0)).0.is_grouped());
    keys.chain(is_implied.then_some(NO_KEY))
}

/// Returns whether a command is executed where its keys are. A script without keys can be executed anywhere.
pub fn is_about_keys(spec: &CommandSpec, request: Request<'_>) -> bool {
    match spec.handler {
        Handler::Data(_) => true,
        Handler::Script(_) => spec.keys.of(request).len() > 0,
        _ => false,
    }
}
