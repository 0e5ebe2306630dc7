//! Decides how a request gets the values that it has missed: by reading them without locks, or as a long command.

use coterie_protocol::Request;

use super::miss;
use crate::engine::Transaction;
use crate::engine::loads::Missing;
use crate::executor::delay::Delay;
use crate::executor::offload::needs;
use crate::executor::session::Session;
use crate::executor::{CommandResult, CommandSpec, Haste};
use crate::node::Node;
use crate::node::long_commands::End;

/// Number of loads after which a request reads under its locks. It may follow a chain of keys, or race with writers.
const LOADS_MAX: u8 = 3;
/// The same for a request that can't be offloaded, and would block its thread.
const LOADS_IN_PLACE_MAX: u8 = 32;
/// Size of one load. Only a few long commands run at a time, which bounds the memory of larger ones.
pub(super) const LOAD_BYTES_MAX: usize = 1 << 20;

/// Returns what the next attempt waits for.
pub(crate) fn after_miss(
    node: &Node,
    session: &mut Session,
    (spec, request): (&CommandSpec, Request<'_>),
    missing: &Missing,
) -> Delay {
    let loads = &mut session.outstanding.loads;
    let is_short = match session.haste {
        Haste::None => loads.request.misses < LOADS_IN_PLACE_MAX,
        _ => loads.request.misses < LOADS_MAX && missing.bytes <= LOAD_BYTES_MAX,
    };
    // A failed read is repeated under the locks, where its error becomes the reply of the right command.
    loads.request.reads_under_locks |=
        !is_short || missing.addresses.is_empty() || loads.has_failed(missing);
    loads.request.misses = loads.request.misses.saturating_add(1);
    if !loads.request.reads_under_locks {
        let tier = node.engine.tiering().tier().clone();
        return Delay::Behind(End::of_load(loads.begin(tier, missing.clone())));
    }
    match session.haste {
        Haste::None => Delay::EarlierReplies,
        _ => Delay::Aside(Some(needs(node, session, spec, request))),
    }
}

impl Session {
    /// Returns whether the current attempt may wait for the disk.
    #[inline(always)]
    pub(crate) fn reads_under_locks(&self) -> bool {
        self.outstanding.loads.request.reads_under_locks && !matches!(self.haste, Haste::Shared)
    }
}

/// Makes sure, before anything is changed, that no cold value will restart a request.
pub(crate) fn forbid_misses(transaction: &Transaction<'_>) -> CommandResult {
    match transaction.reads_under_locks() {
        true => Ok(()),
        false => Err(miss(Missing::default())),
    }
}
