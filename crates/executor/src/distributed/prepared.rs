//! Lets a reader of whole partitions wait for their prepared transactions, whose clients may have been answered already (X13).

use std::time::Duration;

use coterie_protocol::{DatabaseId, PartitionId};
use coterie_store::linearizable::intents::Intent;

use super::recovery::may_have_intents;
use crate::node::Node;

/// Interval at which a reader looks whether they have ended.
const LOOK_EVERY: Duration = Duration::from_millis(1);

/// Returns whether a partition that this node leads may have something to wait for.
pub fn may_have_prepared(node: &Node, id: PartitionId) -> bool {
    let partition = || node.engine.store().lock_briefly(id);
    may_have_intents(node, id) && partition().is_none_or(|it| it.has_key_locks())
}

/// Waits for the transactions that are prepared now, and change a key that `is_read`.
///
/// # Errors
/// `check` has ended the wait.
pub async fn await_prepared<E>(
    node: &Node,
    partitions: impl Iterator<Item = PartitionId>,
    is_read: impl Fn(DatabaseId, &[u8]) -> bool,
    check: impl Fn() -> Result<(), E>,
) -> Result<(), E> {
    coterie_base::test_hooks::inject_bug!(ScansPastIntents, return Ok(()));
    let matters = |intent: &Intent| {
        (intent.changes.iter()).any(|(key, all)| all.keys().any(|id| is_read(*id, key)))
    };
    let prepared_in = |id: PartitionId| {
        let mut partition = node.engine.store().lock_briefly(id)?;
        let logged = partition
            .intents_mut()
            .into_iter()
            .flat_map(|it| it.logged());
        let prepared = logged.filter(|intent| matters(intent));
        Some(Vec::from_iter(prepared.map(|intent| intent.owner.id)))
    };
    // With the transactions of each, once its lock was free.
    let suspects = partitions.filter(|id| may_have_intents(node, *id));
    let mut left = Vec::from_iter(suspects.map(|id| (id, None::<Vec<u64>>)));
    loop {
        // Each lock that is not free blocks this thread for a moment, and a long script may hold them all.
        let mut has_waited = false;
        left.retain_mut(|(id, awaited)| {
            let present = if has_waited { None } else { prepared_in(*id) };
            has_waited = present.is_none();
            present.is_none_or(|present| {
                let awaited = awaited.get_or_insert_with(|| present.clone());
                awaited.iter().any(|it| present.contains(it))
            })
        });
        if left.is_empty() {
            return Ok(());
        }
        check()?;
        tokio::time::sleep(LOOK_EVERY).await;
    }
}
