//! Decides how a request gets the values that it has missed: by reading them without locks, or as a long command.

use coterie_disk::tier::ReadError;
use coterie_engine::Transaction;
use coterie_engine::transaction::loads::Missing;
use coterie_engine::transaction::long_commands::End;
use coterie_protocol::Request;
use coterie_store::value::cold::ColdError;

use super::{miss, unreadable};
use crate::delay::Delay;
use crate::node::Node;
use crate::offload::needs;
use crate::session::Session;
use crate::{CommandError, CommandResult, CommandSpec, OffloadPolicy};

/// Number of loads after which a request reads under its locks. It may follow a chain of keys, or race with writers.
const LOADS_MAX: u8 = 3;
/// The same for a request that can't be offloaded, and would block its thread.
const LOADS_IN_PLACE_MAX: u8 = 32;
/// Size of one load. Only a few long commands run at a time, which bounds the memory of larger ones.
pub(crate) const LOAD_BYTES_MAX: usize = 1 << 20;

/// Returns what the next attempt waits for.
pub(crate) fn after_miss(
    node: &Node,
    session: &mut Session,
    (spec, request): (&CommandSpec, Request<'_>),
    missing: &Missing,
) -> Delay {
    let loads = &mut session.outstanding.loads;
    let is_short = match session.offload_policy {
        OffloadPolicy::Never => loads.request.misses < LOADS_IN_PLACE_MAX,
        _ => loads.request.misses < LOADS_MAX && missing.bytes <= LOAD_BYTES_MAX,
    };
    // A failed read is repeated under the locks, where its error becomes the reply of the right command.
    loads.request.reads_under_locks |=
        !is_short || missing.addresses.is_empty() || loads.failure(missing).is_some();
    loads.request.misses = loads.request.misses.saturating_add(1);
    if !loads.request.reads_under_locks {
        let tier = node.engine.tiering().tier().clone();
        return Delay::Behind(End::of_load(loads.begin(tier, missing.clone())));
    }
    match session.offload_policy {
        OffloadPolicy::Never => Delay::EarlierReplies,
        _ => Delay::Offload(Some(needs(node, session, spec, request))),
    }
}

/// Turns the miss of a single command into its reply if the read has failed. Repeating that would block this thread.
pub(crate) fn check_failure(
    node: &Node,
    session: &Session,
    (spec, request): (&CommandSpec, Request<'_>),
    error: &CommandError,
) -> CommandResult {
    let (loads, store) = (&session.outstanding.loads, node.engine.store());
    let missing = match error {
        CommandError::Blocked(wait) if loads.request.misses > 0 => wait.missing.as_ref(),
        _ => None,
    };
    let Some((address, failure)) = missing.and_then(|it| loads.failure(it)) else {
        return Ok(());
    };
    // A key whose partition is busy is the next best guess.
    let rank = |key: &&[u8]| match store.lock_briefly(store.partition_of(key)) {
        Some(partition) if partition.refers_to(key, address) => 0,
        None => 1,
        Some(_) => 2,
    };
    let key = spec.keys.of(request).min_by_key(rank).unwrap_or_default();
    if let ReadError::Damaged(_) = failure {
        node.engine.tiering().report_damage(key, address);
        return Err(unreadable(key, ColdError::Damaged));
    }
    Err(unreadable(key, ColdError::Unavailable(failure.to_string())))
}

impl Session {
    /// Returns whether the current attempt may wait for the disk.
    #[inline(always)]
    pub fn reads_under_locks(&self) -> bool {
        self.outstanding.loads.request.reads_under_locks
            && !matches!(self.offload_policy, OffloadPolicy::Shared)
    }
}

/// Makes sure, before anything is changed, that no cold value will restart a request.
pub fn forbid_misses(transaction: &Transaction<'_>) -> CommandResult {
    match transaction.reads_under_locks() {
        true => Ok(()),
        false => Err(miss(Missing::default())),
    }
}
