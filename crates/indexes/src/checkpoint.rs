//! Saves indexes to files, and loads them at the next start.
//!
//! A file is only a cache. The scan that follows its loading compares every document with its key, so the file need not fit
//! any point of the write-ahead log, and its loss costs only time.

use std::error::Error;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use coterie_base::offload::offload;
use coterie_base::test_hooks::batch_limit;
use coterie_disk::wal::LogOffset;
use coterie_disk::wal::checkpoint::{Checkpoint, CheckpointWriter};
use coterie_executor::node::{Node, Phase};
use coterie_protocol::{PartitionId, Version};
use coterie_search::{Definition, Index, Loader, Saved, Saver};

use crate::Search;
use crate::drain::has_memory_for;
use crate::live::LiveIndex;

/// It has a directory for each index, named by its id.
const DIRECTORY: &str = "index-checkpoints";
/// A file has all blocks under one partition.
const ONLY: PartitionId = PartitionId(0);
/// Size of the blocks, each of which is copied under the index's read lock.
const BLOCK_BYTES: usize = 64 << 10;
/// Number of segments for which the write-ahead log must have room beside the files.
const SEGMENTS_AHEAD: u64 = 4;

type Failure = Box<dyn Error>;

fn directory(node: &Node, id: u64) -> PathBuf {
    node.config
        .load()
        .dir
        .join(format!("{DIRECTORY}/{id:016x}"))
}

/// Returns the saved contents of an index, if there are any that it can use. Blocks.
pub fn load(node: &Node, id: u64, definition: &Arc<Definition>) -> Option<Index> {
    let (directory, index) = (directory(node, id), definition.name().escape_ascii());
    let read = || -> Result<Option<Index>, Failure> {
        let Some(file) = Checkpoint::open_latest(&directory)? else {
            return Ok(None);
        };
        if !has_memory_for(node, file.size()) {
            return Err("it does not fit in 'maxmemory'".into());
        }
        tracing::info!(%index, bytes = file.size(), "loading a saved index");
        let mut loader = Loader::new(definition.clone());
        file.visit(ONLY, |block| loader.add(block).map_err(Failure::from))?;
        let index = loader.finish()?;
        // The next index may be loaded before the indexer has published any size.
        node.indexes.live_bytes.fetch_add(index.memory(), Relaxed);
        Ok(Some(index))
    };
    directory.exists().then(read)?.unwrap_or_else(|error| {
        tracing::warn!(%index, %error, "a saved index can't be used, and is built again from its documents");
        None
    })
}

/// Saves the indexes that have changed, and removes the files of those that were dropped. Blocks.
pub fn save_all(node: &Node) {
    let search = Search::of(node);
    let _turn = search.saving.lock();
    let indexes = search.indexes.load_full();
    let wanted = Vec::from_iter(indexes.iter().map(|it| directory(node, it.id)));
    let present = fs::read_dir(node.config.load().dir.join(DIRECTORY));
    for path in present.into_iter().flatten().flatten().map(|it| it.path()) {
        if !wanted.contains(&path)
            && let Err(error) = fs::remove_dir_all(&path)
        {
            tracing::warn!(%error, ?path, "can't remove the file of a dropped index");
        }
    }
    for index in indexes.iter() {
        if index.unsaved.lock().has_changes || !has_space_for(node, 0) {
            save(node, index, &|| false);
        }
    }
}

/// Saves an index between checkpoints once it would take long to redo its changes, as after linking many vectors.
pub async fn keep_saving(node: Arc<Node>) {
    loop {
        Search::of(&node).saving_due.notified().await;
        let node = node.clone();
        offload(move || {
            let (search, phase) = (Search::of(&node), node.phase());
            let _turn = search.saving.lock();
            for index in search.indexes.load_full().iter() {
                if index.unsaved.lock().is_due() {
                    save(&node, index, &|| *phase.borrow() != Phase::Running);
                }
            }
        })
        .await;
    }
}

fn save(node: &Node, index: &LiveIndex, stop: &dyn Fn() -> bool) {
    let (began, name) = (Instant::now(), index.definition.name().escape_ascii());
    index.unsaved.lock().begin();
    let written = make_space(node, index).and_then(|()| write(node, index, stop));
    let elapsed = began.elapsed();
    index
        .unsaved
        .lock()
        .end(elapsed, matches!(written, Ok(Some(_))));
    index.work.notify_one();
    match written {
        Ok(Some(bytes)) => tracing::debug!(index = %name, bytes, ?elapsed, "index saved"),
        Ok(None) => {}
        Err(error) => {
            tracing::warn!(index = %name, %error, "can't save an index, so the next start will take longer")
        }
    }
}

fn has_space_for(node: &Node, bytes: u64) -> bool {
    let log = node.engine.log();
    let ahead = SEGMENTS_AHEAD * u64::from(log.segment_bytes());
    log.headroom().is_ok_and(|free| free >= bytes + ahead)
}

/// The data goes first on a disk that is filling up, so this may remove the last file without room for the next.
fn make_space(node: &Node, index: &LiveIndex) -> Result<(), Failure> {
    let fits = || has_space_for(node, index.sizes.bytes.load(Relaxed) as u64);
    let directory = directory(node, index.id);
    if !fits() && directory.exists() {
        fs::remove_dir_all(directory)?;
    }
    fits().then_some(()).ok_or("the disk is too full".into())
}

/// Returns the size of the file; `None` if it is no longer wanted.
fn write(node: &Node, index: &LiveIndex, stop: &dyn Fn() -> bool) -> Result<Option<u64>, Failure> {
    let mut file =
        CheckpointWriter::create(&directory(node, index.id), index.id, LogOffset::ZERO, &[])?;
    file.begin_partition(ONLY, Version::ZERO)?;
    let (mut saver, mut block, mut saved) = (Saver::default(), Vec::new(), Saved::More);
    while saved == Saved::More {
        let contents = index.contents();
        if contents.is_broken || index.subscription.is_cancelled() || stop() {
            return Ok(None);
        }
        saved = saver.next(&contents.index, batch_limit(BLOCK_BYTES), &mut block);
        drop(contents);
        if saved == Saved::Obsolete {
            return Ok(None);
        }
        file.block(&block)?;
    }
    file.end_partition()?;
    Ok(Some(file.finish()?.1))
}
