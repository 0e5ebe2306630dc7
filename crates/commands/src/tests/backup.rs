//! A backup that a connection reads.

use coterie_executor::session::backup::{PIECE_BYTES, Reading, STALLED_AFTER};
use coterie_protocol::PartitionId;
use tokio::sync::mpsc;

use super::durable_node;

#[tokio::test(start_paused = true)]
async fn a_base_is_given_up_only_when_nothing_is_fetched() {
    let directory = tempfile::tempdir().unwrap();
    let node = durable_node(directory.path());
    let (reading, (walk, parts)) = (Reading::begin(&node), mpsc::channel(1));
    reading.keep_base(PartitionId(0), parts);
    reading.offer(vec![0; 4 * PIECE_BYTES]);
    while !reading.next_piece().is_empty() {
        tokio::time::sleep(STALLED_AFTER / 2).await;
    }
    assert!(!walk.is_closed());
    tokio::time::sleep(STALLED_AFTER * 2).await;
    assert!(walk.is_closed());
}
