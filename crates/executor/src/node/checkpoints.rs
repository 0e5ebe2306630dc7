//! Checkpoints of a node, one at a time, each on a thread of its own.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use coterie_disk::wal::priority;
use coterie_engine::CheckpointError;
use tokio::sync::oneshot;

use super::Node;

/// Makes a checkpoint on a thread of its own and waits for it.
pub async fn make_checkpoint(node: &Arc<Node>) -> Result<(), CheckpointError> {
    let result = start_checkpoint(node)?;
    result
        .await
        .unwrap_or_else(|_| Err(CheckpointError::Failed("its thread died".into())))
}

/// Makes a checkpoint, after the running one if there is one. One that is held follows later; the log has all data meanwhile.
pub async fn make_checkpoint_in_turn(node: &Arc<Node>) -> Result<(), CheckpointError> {
    loop {
        let mut finished = node.engine.checkpoints().finished();
        match make_checkpoint(node).await {
            Err(CheckpointError::UnderWay) => {
                // Can't fail: the node keeps the sender.
                let _ = finished.changed().await;
            }
            Err(CheckpointError::Held) => return Ok(()),
            result => return result,
        }
    }
}

/// Returns the number of changes since the start, both of this node's commands and from leaders.
pub fn changes(node: &Node) -> u64 {
    let followed =
        (node.replication()).map_or(0, |it| it.linearizable.followed_changes.load(Relaxed));
    node.statistics.changes.load(Relaxed) + followed
}

/// Starts a checkpoint on a thread of its own. It continues if the receiver of its result is dropped.
pub fn start_checkpoint(
    node: &Arc<Node>,
) -> Result<oneshot::Receiver<Result<(), CheckpointError>>, CheckpointError> {
    let claim = node.engine.checkpoints().claim()?;
    node.checkpoint_scheduled.store(false, Relaxed);
    crate::metadata::last_backup::retain_log(node);
    let (done, result) = oneshot::channel();
    let for_thread = node.clone();
    std::thread::Builder::new()
        .name("checkpoint".into())
        .spawn(move || {
            priority::give_way();
            let outcome = for_thread.engine.checkpoint(claim);
            if matches!(outcome, Err(CheckpointError::Held)) {
                for_thread.checkpoint_scheduled.store(true, Relaxed);
            }
            if let Some(indexer) = for_thread.indexes.indexer.get() {
                indexer.save(&for_thread);
            }
            // The receiver may have been dropped.
            let _ = done.send(outcome);
        })
        .map_err(|error| CheckpointError::Failed(error.to_string().into()))?;
    Ok(result)
}

/// Returns whether a checkpoint should begin now.
pub fn is_checkpoint_due(node: &Node) -> bool {
    let config = node.config.load();
    let status = node.engine.checkpoints().status();
    let grown = node.engine.log_growth();
    let by_size = is_too_long(grown, config.checkpoint_log_size, status.last_bytes);
    let scheduled = node.checkpoint_scheduled.load(Relaxed);
    let age_ms = node.now_ms().saturating_sub(status.last_ms);
    let by_age = config.checkpoint_interval > 0
        && grown > 0
        && age_ms >= u64::from(config.checkpoint_interval) * 1000;
    let by_tier = node.engine.tiering().wants_checkpoint();
    // Checked last, because it asks the file system.
    let by_space = || config.checkpoint_log_size > 0 && node.engine.is_short_of_space();
    !status.running
        && !node.engine.holds_checkpoints()
        && (by_size || by_age || by_tier || scheduled || by_space())
}

/// Returns whether the log has grown enough for a checkpoint. From the default limit on, it must also be as large as the last
/// checkpoint: otherwise the cost of each write would grow with the size of all data.
fn is_too_long(grown: u64, limit: u64, last_checkpoint: Option<u64>) -> bool {
    const DEFAULT_LIMIT: u64 = 256 << 20;
    let least = last_checkpoint.filter(|_| limit >= DEFAULT_LIMIT);
    limit > 0 && grown >= limit.max(least.unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use coterie_config::Config;

    use super::*;

    #[test]
    fn large_data_is_not_written_again_after_little_log() {
        let (limit, large) = (Config::default().checkpoint_log_size, Some(10 << 30));
        assert!(is_too_long(limit, limit, None) && is_too_long(limit, limit, Some(1000)));
        assert!(!is_too_long(limit - 1, limit, Some(1000)));
        assert!(!is_too_long(9 << 30, limit, large) && is_too_long(10 << 30, limit, large));
        assert!(is_too_long(1 << 20, 1 << 20, large), "a low limit holds");
        assert!(!is_too_long(u64::MAX, 0, large));
    }
}
