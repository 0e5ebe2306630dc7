//! Keeps a primary that has started from a copied or repaired directory from making its standby drop newer data (S13).

use std::path::{Path, PathBuf};
use std::{fs, io};

use coterie_disk::wal::durable::{self, Readers};

use super::wire::Hello;
use crate::aside::aside;
use crate::changes::{Batch, Item};
use crate::node::Node;

/// The file with the Unix time of the last such start, in milliseconds. Operators delete it to let the standby drop its data.
fn file(directory: &Path) -> PathBuf {
    directory.join("RESTORED")
}

/// Records that a node starts from a directory that may lack some of its earlier writes.
pub fn note_restored(directory: &Path, now_ms: u64) -> io::Result<()> {
    let text = format!("{now_ms}\n");
    durable::replace(&file(directory), text.as_bytes(), Readers::Usual).map(drop)
}

/// Returns whether a standby has a complete copy.
pub(super) fn is_complete(hello: &Hello) -> bool {
    let copied = hello.cursor.iter().filter(|(_, it)| it.snapshot.is_none());
    hello.rewind.is_none() && copied.count() >= usize::from(hello.cursor.partitions())
}

/// Returns whether a standby has a complete copy from before such a start of this node.
pub(super) async fn may_be_ahead(node: &Node, hello: &Hello) -> bool {
    if !is_complete(hello) {
        return false;
    }
    let path = file(&node.config.load().dir);
    let text = aside(move || fs::read_to_string(path)).await;
    let restored_ms = text.ok().and_then(|it| it.trim().parse::<u64>().ok());
    restored_ms.is_some_and(|it| node.region.contact().applied_until_ms < it)
}

/// Returns whether a batch has the standby drop the keys of a partition.
pub(super) fn drops_keys(batch: &Batch) -> bool {
    (batch.items()).any(|it| matches!(it, Ok(Item::Reset { keeps_keys, .. }) if !keeps_keys))
}
