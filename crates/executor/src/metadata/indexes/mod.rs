//! The state of a node's secondary indexes that all layers share. Their contents belong to the commands.

mod catalog;
mod lexicon;

use std::any::Any;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;
use coterie_protocol::DatabaseId;
use coterie_store::keyspace::marks::Subscription;

use crate::node::Node;
pub use catalog::{Catalog, IndexName, StoredIndex};
pub use lexicon::{Groups, Lexicon, SearchMetadata, Words};

/// Keeps the indexes that a catalog defines. A build without search has none, and only stores the catalog.
pub trait Indexer: Any + Send + Sync {
    /// Creates and drops indexes until they are those of the catalog. Calls never overlap, and may block.
    fn adopt(&self, node: &Node, catalog: &Catalog);

    /// Expands queries by the synonyms of a lexicon from now on. The same holds as for [`Indexer::adopt`].
    fn adopt_synonyms(&self, _lexicon: &Lexicon) {}

    /// Saves the indexes that have changed, as part of a checkpoint. Blocks, and logs its own errors.
    fn save(&self, node: &Node);

    /// Asks for a new [`Indexes::live_bytes`], after the indexes have applied changes that are made by now.
    fn request_sizes(&self);

    /// Returns whether the last request for sizes has been served.
    fn has_sizes(&self) -> bool;

    /// Returns the number of indexes that are being built, and have the memory for it.
    fn building(&self, _node: &Node) -> usize {
        0
    }
}

#[derive(Default)]
pub struct Indexes {
    metadata: ArcSwap<SearchMetadata>,
    pub indexer: OnceLock<Arc<dyn Indexer>>,
    /// The indexes whose writers have to wait for the indexer.
    lagging: ArcSwap<Vec<(DatabaseId, Arc<Subscription>)>>,
    is_any_lagging: AtomicBool,
    /// Whether all have been complete at some time since the node last caught up.
    are_rebuilt: AtomicBool,
    /// Their memory without what compaction will free, in bytes.
    pub live_bytes: AtomicUsize,
}

impl Indexes {
    /// Notes that the node is being resynchronized, and may have to rebuild its indexes.
    pub fn expect_rebuild(&self) {
        self.are_rebuilt.store(false, Relaxed);
    }

    pub fn are_rebuilt(&self) -> bool {
        self.are_rebuilt.load(Relaxed)
    }

    /// Returns the number of indexes that a node which has caught up has yet to rebuild. Once that was zero, further builds
    /// don't count: a new index is built on all nodes at once.
    pub(crate) fn check_rebuild(&self, node: &Node) -> usize {
        let indexer = self.indexer.get().filter(|_| !self.are_rebuilt());
        let count = indexer.map_or(0, |it| it.building(node));
        self.are_rebuilt.fetch_or(count == 0, Relaxed);
        count
    }

    /// Returns the catalog in force.
    pub fn catalog(&self) -> Arc<Catalog> {
        self.metadata.load().catalog.clone()
    }

    /// Returns it with the lexicon in force.
    pub fn metadata(&self) -> SearchMetadata {
        SearchMetadata::clone(&self.metadata.load())
    }

    /// Sets the indexes whose writers have to wait.
    pub fn set_lagging(&self, lagging: Vec<(DatabaseId, Arc<Subscription>)>) {
        if self.is_any_lagging.swap(!lagging.is_empty(), Relaxed) || !lagging.is_empty() {
            self.lagging.store(Arc::new(lagging));
        }
    }

    #[inline(always)]
    pub(crate) fn is_any_lagging(&self) -> bool {
        self.is_any_lagging.load(Relaxed)
    }

    /// Returns whether the writers of a key have to wait.
    pub(crate) fn lags_on(&self, database: DatabaseId, key: &[u8]) -> bool {
        let lagging = self.lagging.load();
        (lagging.iter()).any(|it| it.0 == database && it.1.covers(key))
    }
}

impl Node {
    /// Puts a catalog and a lexicon in force. This may block.
    pub fn put_search_metadata(&self, metadata: SearchMetadata) {
        if let Some(indexer) = self.indexes.indexer.get() {
            if metadata.lexicon.synonyms != self.indexes.metadata().lexicon.synonyms {
                indexer.adopt_synonyms(&metadata.lexicon);
            }
            indexer.adopt(self, &metadata.catalog);
        }
        self.indexes.metadata.store(Arc::new(metadata));
        self.note_metadata();
    }
}
