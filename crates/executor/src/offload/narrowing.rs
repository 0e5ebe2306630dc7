//! Executes requests beside a long command: in its partitions, on other keys than its own.

use coterie_engine::transaction::long_commands::Needs;
use coterie_engine::{Moment, Scope, Transaction};

use crate::CommandError;
use crate::batch::Batch;
use crate::batch::held::Named;
use crate::call::offload_policy::OffloadPolicy;
use crate::node::Node;

/// Returns whether a request neither meets a long command nor is one.
#[inline]
pub(crate) fn is_usual(batch: &Batch, offload_policy: &OffloadPolicy) -> bool {
    batch.held.is_none() && !matches!(offload_policy, OffloadPolicy::Offloaded(_))
}

/// Begins a request's transaction: beside the long commands that it meets, or with a lock that is narrowed if it is one itself.
/// `named` is asked only then.
///
/// # Errors
/// `TakesLong` if a client's request has to wait.
#[inline(never)]
pub fn begin<'n, 'k>(
    node: &'n Node,
    (batch, offload_policy): (&mut Batch, &OffloadPolicy),
    (scope, named): (Scope<'_, '_>, impl FnOnce() -> Named<'k>),
    moment: Moment,
    payload: &'n mut Vec<u8>,
) -> Result<Transaction<'n>, CommandError> {
    if is_usual(batch, offload_policy) {
        return Ok(node.engine.begin(scope, moment, payload));
    }
    let named = named();
    let beside = batch
        .held
        .as_mut()
        .map(|held| held.lock(node, offload_policy, &named));
    let beside = beside.transpose()?.flatten();
    let mut transaction = node.engine.begin_beside(scope, beside, moment, payload);
    if let OffloadPolicy::Offloaded(_) = offload_policy {
        if let Some(keys) = named.keys.filter(|_| named.narrows) {
            transaction.narrow(&keys, named.writes);
            if named.writes {
                transaction.begin_long_write(named.lets_others_write);
            }
        }
        if !node.long_commands.locked() && named.narrows {
            // It is here only for its place at the lock, but may be long, too.
            let held = transaction.partitions().map(|partition| partition.id());
            batch.running = Some(node.long_commands.begin_locked(Needs::Some(held.collect())));
        }
        node.long_commands.pass_breakpoint();
    }
    Ok(transaction)
}
