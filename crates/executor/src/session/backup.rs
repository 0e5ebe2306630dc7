//! State of a connection that reads a backup: its hold on the log, and the bytes that it has yet to fetch.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use coterie_base::lock::Mutex;
use coterie_disk::wal::checkpoint::CheckpointError;
use coterie_disk::wal::{Hold, LogOffset};
use coterie_engine::backup::BasePart;
use coterie_protocol::PartitionId;
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::node::Node;

/// Size of the pieces in which bytes are fetched.
pub const PIECE_BYTES: usize = 1 << 20;
/// Interval at which the hold is moved to what the disk can afford.
const LIMIT_EVERY: Duration = Duration::from_millis(500);
/// Time after which a base that is not fetched is given up, since it holds up other backups.
pub const STALLED_AFTER: Duration = Duration::from_secs(20);

/// The parts of a base that are yet to come. Dropping them ends its walk.
pub type BaseParts = mpsc::Receiver<Result<BasePart, CheckpointError>>;

/// State of a backup. It ends with its connection.
pub struct Reading {
    hold: Hold,
    /// The offset from which the connection needs the log.
    needed: AtomicU64,
    unread: Mutex<Bytes>,
    /// The unfinished base, and when the connection last fetched some of it.
    base: Mutex<Option<(PartitionId, BaseParts, Instant)>>,
}

impl Reading {
    /// Begins to keep the log from its present end on.
    pub fn begin(node: &Arc<Node>) -> Arc<Reading> {
        let end = node.engine.log().appended();
        let reading = Arc::new(Reading {
            hold: node.engine.log().hold(end),
            needed: AtomicU64::new(end.to_u64()),
            unread: Mutex::new(Bytes::new()),
            base: Mutex::new(None),
        });
        tokio::spawn(limit(Arc::downgrade(node), Arc::downgrade(&reading)));
        reading
    }

    /// Keeps the log from this offset on instead.
    pub fn need(&self, node: &Node, from: LogOffset) {
        self.needed.store(from.to_u64(), Relaxed);
        self.move_hold(node);
    }

    /// A backup that stalls must not fill the disk, so it gets no more of the log than an absent replica.
    fn move_hold(&self, node: &Node) {
        let is_full = node.engine.log().status().room_failure.is_some();
        let bytes = if is_full {
            0
        } else {
            node.config.load().hint_log_size
        };
        let needed = LogOffset::from_u64(self.needed.load(Relaxed));
        self.hold.set(needed.max(node.engine.log_back(bytes)));
    }

    /// Keeps the rest of a base for the next request.
    pub fn keep_base(&self, id: PartitionId, parts: BaseParts) {
        *self.base.lock() = Some((id, parts, Instant::now()));
    }

    /// Takes the rest of a partition's base, and gives up that of any other.
    pub fn take_base(&self, id: PartitionId) -> Option<BaseParts> {
        let (own, parts, _) = self.base.lock().take()?;
        (own == id).then_some(parts)
    }

    /// Offers bytes in the place of earlier ones. Returns their number.
    pub fn offer(&self, bytes: Vec<u8>) -> u64 {
        let length = bytes.len() as u64;
        *self.unread.lock() = bytes.into();
        length
    }

    /// Takes the next piece of them; empty after the last one.
    pub fn next_piece(&self) -> Bytes {
        // A part with a large value may take any time over a slow link.
        if let Some((.., since)) = &mut *self.base.lock() {
            *since = Instant::now();
        }
        let mut unread = self.unread.lock();
        match unread.len() > PIECE_BYTES {
            true => unread.split_to(PIECE_BYTES),
            false => std::mem::take(&mut *unread),
        }
    }
}

async fn limit(node: Weak<Node>, reading: Weak<Reading>) {
    loop {
        tokio::time::sleep(LIMIT_EVERY).await;
        let (Some(node), Some(reading)) = (node.upgrade(), reading.upgrade()) else {
            return;
        };
        reading.move_hold(&node);
        reading
            .base
            .lock()
            .take_if(|(.., since)| since.elapsed() > STALLED_AFTER);
    }
}
