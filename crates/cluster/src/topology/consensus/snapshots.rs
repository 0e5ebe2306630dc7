//! The topology's snapshot, in one file. There is one write at a time, and an older snapshot never replaces a newer
//! one.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use coterie_base::lock::{Mutex, place};
use coterie_base::offload::try_offload;
use serde::{Deserialize, Serialize};

use super::patience::Patience;
use super::types::{Snapshot, SnapshotMeta};
use super::{files, standing};
use crate::topology::Topology;
use crate::transport::endpoint::encode;

pub(super) const NAME: &str = "snapshot";
const HEAD: &[u8; 8] = b"COTTOPS\x02";

/// A snapshot: the topology, and the position in the log that it belongs to.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Image {
    pub(super) meta: SnapshotMeta,
    pub(super) topology: Topology,
}

impl From<&Image> for Snapshot {
    fn from(image: &Image) -> Snapshot {
        Snapshot {
            meta: image.meta.clone(),
            snapshot: image.topology.clone(),
        }
    }
}

pub(super) fn load(directory: &Path) -> io::Result<Option<Image>> {
    standing::load(&directory.join(NAME), HEAD)
}

pub(super) fn save(directory: &Path, image: &Image) -> io::Result<()> {
    files::save(&directory.join(NAME), HEAD, &encode(image))
}

/// Reads and writes the snapshot file.
pub(super) struct Snapshots {
    directory: PathBuf,
    /// Held while the file is written.
    writing: Mutex<(), { place::TURN }>,
    /// Snapshot that is in the file.
    latest: Mutex<Option<Arc<Image>>>,
    patience: Arc<Patience>,
}

impl Snapshots {
    /// Opens the snapshot in a directory, if there is one.
    pub(super) fn open(directory: &Path, patience: Arc<Patience>) -> io::Result<Snapshots> {
        let image = load(directory)?;
        Ok(Snapshots {
            directory: directory.to_owned(),
            writing: Mutex::new(()),
            latest: Mutex::new(image.map(Arc::new)),
            patience,
        })
    }

    /// Returns the snapshot that is on disk.
    pub(super) fn latest(&self) -> Option<Arc<Image>> {
        self.latest.lock().clone()
    }

    /// Writes a snapshot to disk, unless a newer one is there. Returns the one that is on disk afterwards.
    pub(super) async fn save(self: &Arc<Self>, image: Image) -> io::Result<Arc<Image>> {
        let this = Arc::clone(self);
        try_offload(move || this.write(image)).await?
    }

    fn write(&self, image: Image) -> io::Result<Arc<Image>> {
        let _writing = self.writing.lock();
        if let Some(latest) = self.latest()
            && latest.meta.last_log_id >= image.meta.last_log_id
        {
            return Ok(latest);
        }
        let save = || save(&self.directory, &image);
        self.patience.until_done("the topology's snapshot", save)?;
        let image = Arc::new(image);
        *self.latest.lock() = Some(Arc::clone(&image));
        Ok(image)
    }
}

#[cfg(test)]
mod tests {
    use coterie_protocol::NodeId;
    use openraft::vote::RaftLeaderId;

    use super::super::types::{LeaderId, LogId};
    use super::*;

    fn image(index: u64) -> Image {
        Image {
            meta: SnapshotMeta {
                last_log_id: Some(LogId::new(LeaderId::new(1, NodeId::default()), index)),
                ..SnapshotMeta::default()
            },
            topology: Topology::empty(),
        }
    }

    #[tokio::test]
    async fn the_newest_snapshot_stays_whoever_writes_last() {
        let directory = tempfile::tempdir().unwrap();
        let open = || Arc::new(Snapshots::open(directory.path(), Arc::default()).unwrap());
        let snapshots = open();
        assert!(snapshots.latest().is_none());
        let all = (1..=20).rev().map(|index| {
            let snapshots = snapshots.clone();
            tokio::spawn(async move { snapshots.save(image(index)).await.unwrap() })
        });
        for saved in all.collect::<Vec<_>>() {
            saved.await.unwrap();
        }
        let newest = image(20).meta;
        assert_eq!(snapshots.latest().unwrap().meta, newest);
        assert_eq!(snapshots.save(image(5)).await.unwrap().meta, newest);
        assert_eq!(open().latest().unwrap().meta, newest);
    }

    #[tokio::test]
    async fn a_snapshot_that_can_t_be_written_is_tried_again() {
        let directory = tempfile::tempdir().unwrap();
        let patience = Arc::new(Patience::default());
        let snapshots = Snapshots::open(directory.path(), patience.clone());
        let snapshots = Arc::new(snapshots.unwrap());
        // A directory at the path of the temporary file makes the write fail.
        let obstacle = directory.path().join("snapshot.new");
        std::fs::create_dir(&obstacle).unwrap();
        let saving = tokio::spawn({
            let snapshots = snapshots.clone();
            async move { snapshots.save(image(1)).await }
        });
        while !patience.is_stuck() {
            tokio::time::sleep(std::time::Duration::from_millis(1)).await;
        }
        assert!(snapshots.latest().is_none());
        std::fs::remove_dir(&obstacle).unwrap();
        assert!(saving.await.unwrap().is_ok());
        assert!(!patience.is_stuck());
    }
}
