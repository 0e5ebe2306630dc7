//! Keeps a node's secondary indexes up to date with its store, and takes their queries through the cluster.
//!
//! It must not know of other commands, or of the protocol or port by which a request has come.
//!
//! `coterie_search` parses, indexes and matches. `crates/search/README.md` describes both crates, and has the rules Q1 to Q10,
//! which the code cites.
//!
//! This crate is internal, and may change in any version.

// These comments are read in the source, where private items are at hand.
#![allow(rustdoc::private_intra_doc_links)]

mod access;
mod agenda;
mod checkpoint;
pub mod cluster;
mod contents;
pub mod cursors;
mod defragment;
mod document;
mod drain;
mod expiries;
mod indexer;
pub mod info;
mod items;
pub mod labels;
pub mod legacy;
pub mod lexicon;
mod live;
mod load;
mod local;
pub mod manage;
mod pace;
mod pages;
mod predecessor;
pub mod profile;
pub mod query;
mod question;
mod scan;
pub mod settings;
mod skipped;
mod snapshot;
mod stream;
pub mod temporary;
mod usage;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use arc_swap::ArcSwap;
use coterie_base::lock::{Mutex, place};
use coterie_base::working_memory::{Consumer, MemoryPool, Reservation};
use coterie_executor::CommandError;
use coterie_executor::clients::reply_memory::ReplyMemory;
use coterie_executor::metadata::indexes::{Catalog, IndexName, Indexer, Lexicon, StoredIndex};
use coterie_executor::node::Node;
use coterie_executor::reply::limit;
use coterie_protocol::{DatabaseId, ReplyWriter, RespVersion};
use coterie_search::{Definition, Index, Synonyms};
use hashbrown::HashSet;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use agenda::Agenda;
use live::{LiveIndex, SizeRequest};
use pace::{Interrupt, Pace};

pub use checkpoint::keep_saving;
pub use defragment::to_defragment;
pub use indexer::keep_indexing;

/// Number of queries that run on threads of their own at a time.
const THREADS_MAX: usize = 8;

/// The indexes of a node.
struct Search {
    /// In the order of the catalog.
    indexes: ArcSwap<Vec<Arc<LiveIndex>>>,
    /// By the names of their indexes, which they keep through `FT.ALTER`.
    synonyms: ArcSwap<BTreeMap<IndexName, Arc<Synonyms>>>,
    /// The indexes of labels, for the databases that have been queried. They are neither in the catalog nor saved.
    labels: Mutex<BTreeMap<DatabaseId, Arc<LiveIndex>>>,
    agenda: Arc<Agenda>,
    /// Is held while an index is saved.
    saving: Mutex<(), { place::TURN }>,
    saving_due: Notify,
    threads: Arc<Semaphore>,
    /// How often a query has moved to one of them.
    offloads: AtomicU64,
    /// Number of keys that builds have looked at.
    scanned_keys: AtomicU64,
    /// The part of the working memory that the cursors of all indexes may hold.
    cursor_quota: Arc<MemoryPool>,
}

/// Gives a node its indexer, which must precede the loading of its catalog.
pub fn attach(node: &Node) {
    Search::of(node);
}

impl Default for Search {
    fn default() -> Self {
        Search {
            indexes: ArcSwap::default(),
            synonyms: ArcSwap::default(),
            labels: Mutex::default(),
            agenda: Arc::default(),
            saving: Mutex::default(),
            saving_due: Notify::new(),
            threads: Arc::new(Semaphore::new(THREADS_MAX)),
            offloads: AtomicU64::new(0),
            scanned_keys: AtomicU64::new(0),
            cursor_quota: MemoryPool::unlimited(),
        }
    }
}

impl Search {
    fn of(node: &Node) -> &Search {
        let search: &Arc<Search> = node.extensions.get();
        node.indexes.indexer.get_or_init(|| search.clone());
        search
    }

    /// Waits for the right to use some of the threads.
    async fn threads(
        &self,
        count: usize,
        deadline: Option<Instant>,
    ) -> Result<OwnedSemaphorePermit, Interrupt> {
        let left = cluster::time_left(deadline);
        let permit =
            tokio::time::timeout(left, self.threads.clone().acquire_many_owned(count as u32)).await;
        permit.ok().and_then(Result::ok).ok_or(Interrupt::Timeout)
    }

    fn all(&self) -> Vec<Arc<LiveIndex>> {
        self.indexes
            .load()
            .iter()
            .chain(self.labels.lock().values())
            .cloned()
            .collect()
    }

    fn by_id(&self, id: u64) -> Option<Arc<LiveIndex>> {
        self.indexes.load().iter().find(|it| it.id == id).cloned()
    }

    fn by_name(&self, (database, name): &IndexName) -> Option<Arc<LiveIndex>> {
        let indexes = self.indexes.load();
        let place = indexes.binary_search_by_key(&(*database, &name[..]), |it| {
            (it.database, it.definition.name())
        });
        place.ok().map(|it| indexes[it].clone())
    }

    fn synonyms_of(&self, index: &LiveIndex) -> Option<Arc<Synonyms>> {
        let all = Some(self.synonyms.load()).filter(|it| !it.is_empty())?;
        all.get(&index.name()).cloned()
    }

    fn create(
        &self,
        node: &Node,
        database: DatabaseId,
        stored: &StoredIndex,
    ) -> Option<Arc<LiveIndex>> {
        let definition = parse_stored(stored).inspect_err(|error| {
            tracing::error!(%error, "this version can't read the definition of an index");
        });
        let (id, definition) = (stored.id, Arc::new(definition.ok()?));
        let contents =
            checkpoint::load(node, id, &definition).unwrap_or_else(|| Index::new(definition));
        let index = LiveIndex::new(node, id, database, contents, &self.agenda);
        // Documents that are written from now on keep their order. If a partition is busy, the indexer subscribes later.
        let _busy = index.drain(node, &Pace::brief());
        Some(index)
    }
}

impl Indexer for Search {
    fn adopt(&self, node: &Node, catalog: &Catalog) {
        let mut kept = HashSet::<u64>::from_iter(catalog.indexes.values().map(|it| it.id));
        let indexes = catalog.indexes.iter().filter_map(|(name, stored)| {
            let known = self.by_name(name);
            if known.as_ref().is_some_and(|it| it.id == stored.id) {
                return known;
            }
            let index = self.create(node, name.0, stored)?;
            kept.extend(known.filter(|it| index.succeed(node, it)).map(|it| it.id));
            Some(index)
        });
        let before = self.indexes.swap(Arc::new(indexes.collect()));
        for old in before.iter().filter(|it| !kept.contains(&it.id)) {
            old.end();
        }
    }

    fn adopt_synonyms(&self, lexicon: &Lexicon) {
        let all = lexicon.synonyms.iter();
        let all = all.map(|(name, groups)| (name.clone(), Synonyms::new(groups.values()).into()));
        self.synonyms.store(Arc::new(all.collect()));
    }

    fn save(&self, node: &Node) {
        checkpoint::save_all(node);
    }

    fn request_sizes(&self) {
        for index in self.indexes.load().iter() {
            *index.sizes.request.lock() = SizeRequest::Open;
            index.work.notify_one();
        }
    }

    fn building(&self, node: &Node) -> usize {
        let is_building =
            |it: &&Arc<LiveIndex>| it.unscanned() > 0 && it.check_memory(node).is_ok();
        self.indexes.load().iter().filter(is_building).count()
    }

    fn has_sizes(&self) -> bool {
        (self.indexes.load().iter()).all(|it| *it.sizes.request.lock() == SizeRequest::Served)
    }
}

/// Returns the index with a name or an alias, as far as this node knows.
fn find(node: &Node, database: DatabaseId, name: &[u8]) -> Result<Arc<LiveIndex>, CommandError> {
    let (catalog, search) = (node.indexes.catalog(), Search::of(node));
    // The indexes are replaced just before the catalog, so its id may be out of date.
    let found = (catalog.find(database, name)).and_then(|(own, _)| search.by_name(own));
    found
        .inspect(|it| it.usage.count_lookup())
        .ok_or_else(|| no_such_index(name))
}

/// Some libraries look for the words before the name, and others for those after it.
fn no_such_index(name: &[u8]) -> CommandError {
    CommandError::quoting("ERR Index not found: ", name, ": no such index")
}

fn parse_stored(stored: &StoredIndex) -> Result<Definition, CommandError> {
    let arguments = Vec::from_iter(stored.arguments.iter().map(Vec::as_slice));
    Definition::parse(&arguments).map_err(refusal)
}

fn refusal(error: impl Into<coterie_search::Error>) -> CommandError {
    CommandError::Line(error.into().to_string().into())
}

fn reservation(node: &Node) -> Reservation {
    node.engine.working_memory().reservation(Consumer::Query)
}

/// Returns the reply that `write` makes, or an error if that exceeds the limit or the working memory.
fn build_reply(
    node: &Node,
    (resp, limit): (RespVersion, usize),
    write: impl FnOnce(&mut ReplyWriter<'_>),
) -> Vec<u8> {
    let (mut out, mut memory) = (Vec::new(), ReplyMemory::new(node.engine.working_memory()));
    let mut reply = ReplyWriter::with_limit(&mut out, resp, limit).within(&mut memory);
    write(&mut reply);
    match reply.has_overflowed() {
        true => limit::overflow_error(resp, &mut memory),
        false => out,
    }
}
