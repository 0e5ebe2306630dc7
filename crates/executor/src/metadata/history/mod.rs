//! Records when users, libraries, indexes, policies and cluster-wide settings change, for restores to a point in time.
//!
//! They are not in the WAL. While a next backup is expected, each change queues a snapshot, and a task adds the queue to the
//! [`History`] and its file. Whatever is not recorded leaves a gap between two periods, which a restore reports.

mod snapshot;
mod timeline;

use std::fs;
use std::sync::Arc;

use coterie_base::lock::{Mutex, place};
use coterie_base::offload::offload;
use coterie_cluster::transport::endpoint::encode;
use coterie_disk::wal::durable::{self, Readers};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::agreed_value::{append_checksum, verified};
use super::last_backup;
use crate::node::Node;
use snapshot::Snapshot;
pub use snapshot::changed_settings;
pub use timeline::{History, Item, Period};

/// Name of the file, which has the history in postcard and a checksum.
const FILE: &str = "metadata-history";
/// Largest size of the recorded changes.
const BYTES_MAX: usize = 4 << 20;
/// Largest number of queued snapshots.
const QUEUED_MAX: usize = 256;
/// The task rests this many times as long as it has worked, so that constant changes don't keep the disk busy.
const REST: u32 = 4;

#[derive(Default)]
struct Recorder {
    history: Mutex<History, { place::TURN }>,
    queue: Mutex<Queue, { place::TABLE }>,
    queued: Notify,
}

#[derive(Default)]
struct Queue {
    /// Whether the node has loaded all its metadata.
    is_open: bool,
    /// Each with the time until which the state before it has lasted.
    snapshots: Vec<(u64, Snapshot)>,
    /// Time of the first change since the last snapshot, if none was taken for it.
    missed_ms: Option<u64>,
}

fn recorder(node: &Node) -> &Recorder {
    node.extensions.get()
}

impl Node {
    /// Must follow each change of metadata.
    pub fn note_metadata(&self) {
        let mut queue = recorder(self).queue.lock();
        if !queue.is_open {
            return;
        }
        if !last_backup::is_next_expected(self) {
            queue.missed_ms.get_or_insert(self.now_ms());
            return;
        }
        if queue.snapshots.len() == QUEUED_MAX {
            queue.missed_ms = queue.snapshots.pop().map(|(lasted_ms, _)| lasted_ms);
        }
        let snapshot = Snapshot::of(self);
        let lasted_ms = queue.missed_ms.take().unwrap_or(snapshot.time_ms);
        queue.snapshots.push((lasted_ms, snapshot));
        recorder(self).queued.notify_one();
    }
}

/// Goes on with the history in the file, once the node has its metadata. A damaged file only leaves a gap. Blocks.
pub fn open(node: &Node) {
    let (path, recorder) = (node.config.load().dir.join(FILE), recorder(node));
    let bytes = fs::read(&path).unwrap_or_default();
    match verified(&bytes).and_then(|body| postcard::from_bytes::<History>(body).ok()) {
        Some(history) if last_backup::is_next_expected(node) => {
            // A crash may have come between a change and its record.
            if !history.changes_to(Snapshot::of(node).items()).is_empty() {
                recorder.queue.lock().missed_ms = history.periods.back().map(|it| it.until_ms);
            }
            *recorder.history.lock() = history;
        }
        // Mostly there is none.
        _ => _ = fs::remove_file(path),
    }
    recorder.queue.lock().is_open = true;
    node.note_metadata();
}

/// Records queued snapshots for as long as the node runs.
pub async fn keep_recording(node: Arc<Node>) {
    loop {
        recorder(&node).queued.notified().await;
        let (node, began) = (node.clone(), Instant::now());
        offload(move || {
            let mut history = recorder(&node).history.lock();
            if add_queued(&node, &mut history) {
                save(&node, &history);
            }
        })
        .await;
        tokio::time::sleep(began.elapsed() * REST).await;
    }
}

/// Brings the history and its file up to the present, and returns it. Blocks.
pub fn flush(node: &Node) -> History {
    node.note_metadata();
    let mut history = recorder(node).history.lock();
    add_queued(node, &mut history);
    if !history.periods.is_empty() {
        save(node, &history);
    }
    history.clone()
}

/// Returns whether there are new periods.
fn add_queued(node: &Node, history: &mut History) -> bool {
    let snapshots = std::mem::take(&mut recorder(node).queue.lock().snapshots);
    let mut has_grown = false;
    for (lasted_ms, snapshot) in snapshots {
        let topology = &snapshot.topology;
        // The versions of another cluster can't be compared.
        if std::mem::replace(&mut history.cluster, topology.cluster) != topology.cluster {
            history.periods.clear();
        }
        history.extend_to(lasted_ms);
        has_grown |= history.push(Period {
            from_ms: snapshot.time_ms,
            until_ms: snapshot.time_ms,
            version: (topology.common.revision, topology.epoch.0),
            members: topology.members.len(),
            changes: history.changes_to(snapshot.items()),
        });
    }
    history.trim(
        node.now_ms().saturating_sub(last_backup::NEXT_WITHIN_MS),
        BYTES_MAX,
    );
    has_grown
}

fn save(node: &Node, history: &History) {
    let (path, mut bytes) = (node.config.load().dir.join(FILE), encode(history));
    append_checksum(&mut bytes);
    // It has the hashes of passwords.
    if let Err(error) = durable::replace(&path, &bytes, Readers::Owner) {
        tracing::warn!(%error, "can't write the file '{FILE}'; back up before this node restarts");
        // The next start would take the old file for complete.
        let _ = fs::remove_file(path);
    }
}
