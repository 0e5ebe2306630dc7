//! Reads the documents that a query has found, one partition lock at a time (Q4, Q10).

use std::collections::HashMap;
use std::sync::Arc;

use coterie_base::test_hooks::inject_bug;
use coterie_base::working_memory::{Consumer, Reservation};
use coterie_executor::node::Node;
use coterie_protocol::PartitionId;
use coterie_search::{Content, Hit, Matches, Partial, Query, Rows, Scope, Source};
use coterie_store::partition::pinned::PinnedQueue;
use coterie_store::value::module::Value;
use coterie_store::{Entry, Partition, Store};

use crate::contents::{Contents, Seen, logged};
use crate::document::{Key, has_type, live_field, unreadable, with_content};
use crate::items;
use crate::live::LiveIndex;
use crate::local::{Data, Task};
use crate::pace::{Interrupt, Pace};

/// Number of cold values that are read together.
const COLD_KEYS: usize = 64;
/// Size of a document that takes about a millisecond to copy.
const BRIEF_BYTES: usize = 256 << 10;

/// The outcome of matching, with the snapshot that it comes from.
pub struct Matched {
    pub matches: Matches,
    pub state: State,
}

/// The point at which a snapshot was taken.
#[derive(Clone)]
pub struct State {
    /// The number of its last batch.
    batch: u64,
    pub now_ms: u64,
    pub seen: Seen,
}

impl State {
    pub fn of(contents: &Contents, now_ms: u64) -> State {
        State {
            batch: contents.applied,
            now_ms,
            seen: contents.seen.clone(),
        }
    }
}

pub struct Loader<'a> {
    pub store: &'a Store,
    pub index: &'a LiveIndex,
    pub query: &'a Query,
    pub state: &'a State,
    pub pace: &'a Pace,
    /// Whether a document that no longer matches is left out. Otherwise the query has to run again.
    pub omits: bool,
    /// The changes that the rows may be based on.
    pub seen: Seen,
}

/// The state of a hit under its partition's lock.
enum Step {
    Done,
    /// Its value is on the disk, and has been pinned.
    Cold {
        is_same: bool,
    },
    /// The cold values before it have to be read first.
    Later,
    Stale,
}

/// The value of an item, if it is live, and whether that is known to be the indexed one.
type ReadItem = (Option<Vec<u8>>, bool);

impl<'a> Loader<'a> {
    pub fn new(
        node: &'a Node,
        task: &'a Task,
        state: &'a State,
        pace: &'a Pace,
        omits: bool,
    ) -> Self {
        Loader {
            store: node.engine.store(),
            index: &task.index,
            query: task.question.query().expect("only a query has matches"),
            state,
            pace,
            omits,
            seen: state.seen.clone(),
        }
    }

    /// Returns `None` if the query has to run again.
    pub fn load(
        &mut self,
        matches: &Matches,
        data: &mut Data<'_, '_>,
        scope: &Scope<'_>,
    ) -> Result<Option<Partial>, Interrupt> {
        let mut rows = self.query.rows(scope).brief(self.pace.is_brief());
        let is_done = match self.index.definition.source() {
            Source::Item => self.load_items(&matches.hits, data, &mut rows, scope)?,
            _ => self.load_keys(&matches.hits, data, &mut rows)?,
        };
        let finish = || self.explain(rows.finish(matches));
        is_done.then(finish).transpose()
    }

    /// Adds the rows of some hits. Returns `false` if the query has to run again.
    pub(crate) fn load_keys(
        &mut self,
        hits: &[Hit],
        data: &mut Data<'_, '_>,
        rows: &mut Rows<'_>,
    ) -> Result<bool, Interrupt> {
        let (mut cold, mut cold_hits) = (PinnedQueue::default(), Vec::new());
        let mut next = 0;
        while let Some(hit) = hits.get(next) {
            self.pace.check()?;
            self.explain(rows.flush())?;
            let step = self.visit(hit, data, rows, &mut cold)?;
            match step {
                Step::Stale => return Ok(false),
                Step::Later => {}
                Step::Done => next += 1,
                Step::Cold { is_same } => {
                    cold_hits.push((hit, is_same));
                    next += 1;
                }
            }
            if matches!(step, Step::Later) || cold_hits.len() == COLD_KEYS || next == hits.len() {
                for (hit, is_same) in cold_hits.drain(..) {
                    let entry = self.read_cold(&mut cold, &hit.key)?;
                    if !self.add_entry(rows, hit, entry.as_ref(), is_same)? {
                        return Ok(false);
                    }
                }
            }
        }
        Ok(true)
    }

    fn visit(
        &mut self,
        hit: &Hit,
        data: &mut Data<'_, '_>,
        rows: &mut Rows<'_>,
        cold: &mut PinnedQueue,
    ) -> Result<Step, Interrupt> {
        let (id, database) = (PartitionId(hit.partition), self.index.database);
        let mut shared = None;
        let step = data.with((id, Some(&hit.key)), database, self.pace, |partition| {
            let (entry, is_same) = self.look_up(partition, &hit.key);
            let is_brief = |it: &Entry| !it.is_cold() && it.allocated_bytes() <= BRIEF_BYTES;
            self.pace.allow(entry.is_none_or(is_brief))?;
            Ok::<_, Interrupt>(match entry {
                Some(entry) if entry.is_cold() => {
                    cold.push(partition.pin(database, entry));
                    Step::Cold { is_same }
                }
                _ if !cold.is_empty() => Step::Later,
                // Paths can take long, so they wait until the lock is free. The copy shares the document's memory.
                Some(entry) if entry.module_tag().is_some() && !self.pace.is_brief() => {
                    shared = Some((entry.duplicate(), is_same));
                    Step::Done
                }
                _ if self.add_entry(rows, hit, entry, is_same)? => Step::Done,
                _ => Step::Stale,
            })
        })??;
        match shared {
            Some((entry, is_same)) if !self.add_entry(rows, hit, Some(&entry), is_same)? => {
                Ok(Step::Stale)
            }
            _ => Ok(step),
        }
    }

    /// Returns a live entry of the indexed type, and whether it is known to be as in the snapshot. Its version can't tell
    /// that, since a merge or the expiry of a field leaves it alone.
    fn look_up<'p>(&mut self, partition: &'p Partition, key: &[u8]) -> (Option<&'p Entry>, bool) {
        // Samples leave no marks.
        let is_same = self.index.definition.source() != Source::Labels
            && self.index.is_unchanged_since(self.state.batch, partition);
        if !is_same && let Some(logged) = logged(partition) {
            Arc::make_mut(&mut self.seen).insert(partition.id(), logged);
        }
        let (source, now_ms) = (self.index.definition.source(), self.state.now_ms);
        let entry = partition.entry(self.index.database, key);
        (
            entry.filter(|it| has_type(it, source) && !it.is_expired(now_ms)),
            is_same,
        )
    }

    /// Returns the live value of a key, which shares its memory.
    pub(crate) fn module_value(
        &mut self,
        data: &mut Data<'_, '_>,
        key: &[u8],
    ) -> Result<Option<Arc<dyn Value>>, Interrupt> {
        let (id, database, mut pinned) = (
            self.store.partition_of(key),
            self.index.database,
            PinnedQueue::default(),
        );
        let resident = data.with((id, Some(key)), database, self.pace, |partition| {
            let mut entry = self.look_up(partition, key).0;
            if let Some(entry) = entry.take_if(|it| it.is_cold()) {
                pinned.push(partition.pin(database, entry));
            }
            entry?.module().cloned()
        })?;
        self.pace.allow(pinned.is_empty())?;
        Ok(resident.or(self
            .read_cold(&mut pinned, key)?
            .and_then(|it| it.module().cloned())))
    }

    fn read_cold(&self, cold: &mut PinnedQueue, key: &[u8]) -> Result<Option<Entry>, Interrupt> {
        let read = cold.read(self.store);
        Ok(read
            .map_err(|error| unreadable(key, &error))?
            .map(|it| it.1))
    }

    fn load_items(
        &mut self,
        hits: &[Hit],
        data: &mut Data<'_, '_>,
        rows: &mut Rows<'_>,
        scope: &Scope<'_>,
    ) -> Result<bool, Interrupt> {
        let mut cold = ColdItems {
            places: None,
            read: HashMap::new(),
            memory: scope.pool.reservation(Consumer::Query),
        };
        for (place, hit) in hits.iter().enumerate() {
            self.pace.check()?;
            let (value, is_same) = self.read_item((hits, place), data, &mut cold)?;
            self.pace
                .allow(value.as_ref().is_none_or(|it| it.len() <= BRIEF_BYTES / 4))?;
            let document = value.and_then(|it| coterie_json::Document::parse(&it).ok());
            if !self.add(rows, hit, document.as_ref().map(Content::Json), is_same)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn read_item(
        &mut self,
        (hits, place): (&[Hit], usize),
        data: &mut Data<'_, '_>,
        cold: &mut ColdItems,
    ) -> Result<ReadItem, Interrupt> {
        let hit = &hits[place];
        let ([key, field], now_ms) = (items::split(&hit.key), self.state.now_ms);
        let value_in = |entry: &Entry| live_field(entry, &field, now_ms);
        if let Some(item) = cold.read.remove(&place) {
            cold.memory
                .resize(cold.memory.bytes() - item.0.as_ref().map_or(0, Vec::len));
            return Ok(item);
        }
        let (id, database) = (PartitionId(hit.partition), self.index.database);
        let mut pinned = PinnedQueue::default();
        let (mut value, is_same) =
            data.with((id, Some(&key)), database, self.pace, |partition| {
                let (mut entry, is_same) = self.look_up(partition, &key);
                if let Some(entry) = entry.take_if(|it| it.is_cold()) {
                    pinned.push(partition.pin(database, entry));
                }
                (entry.and_then(value_in), is_same)
            })?;
        self.pace.allow(pinned.is_empty())?;
        if let Some(entry) = self.read_cold(&mut pinned, &key)? {
            value = value_in(&entry);
            cold.keep((hits, place), &entry, is_same, now_ms)?;
        }
        Ok((value, is_same))
    }

    fn add_entry(
        &self,
        rows: &mut Rows<'_>,
        hit: &Hit,
        entry: Option<&Entry>,
        is_same: bool,
    ) -> Result<bool, Interrupt> {
        let (source, now_ms) = (self.index.definition.source(), self.state.now_ms);
        let added = entry.and_then(|entry| {
            with_content(entry, source, now_ms, |it| {
                self.add(rows, hit, Some(it), is_same)
            })
        });
        added.unwrap_or_else(|| self.add(rows, hit, None, is_same))
    }

    /// Adds or omits a hit. Returns `false` if the query has to run again.
    fn add(
        &self,
        rows: &mut Rows<'_>,
        hit: &Hit,
        content: Option<Content<'_>>,
        is_same: bool,
    ) -> Result<bool, Interrupt> {
        self.pace
            .allow(is_same || self.index.definition.extracts_directly())?;
        let matches = |content: &Content<'_>| {
            inject_bug!(ReturnsChangedDocument, return true);
            is_same || self.query.still_matches(hit, *content)
        };
        match content.filter(matches) {
            None => {
                rows.omit();
                Ok(self.omits)
            }
            content => self.explain(rows.add(hit, content)).map(|()| true),
        }
    }

    fn explain<T>(&self, result: Result<T, coterie_search::Error>) -> Result<T, Interrupt> {
        result.map_err(|error| self.pace.explain(error))
    }
}

/// Lets a query read each hash from the disk once, for all of its items among the hits.
struct ColdItems {
    /// The places of the hits in each key, from the first cold hash on.
    places: Option<HashMap<Key, Vec<usize>>>,
    read: HashMap<usize, ReadItem>,
    memory: Reservation,
}

impl ColdItems {
    /// Keeps the items of the hits after a place.
    fn keep(
        &mut self,
        (hits, place): (&[Hit], usize),
        entry: &Entry,
        is_same: bool,
        now_ms: u64,
    ) -> Result<(), Interrupt> {
        if self.places.is_none() {
            self.memory
                .try_grow(hits.len() * size_of::<(usize, usize, ReadItem)>())?;
        }
        let places = self.places.get_or_insert_with(|| {
            let mut places = HashMap::<Key, Vec<_>>::new();
            for (place, hit) in hits.iter().enumerate() {
                let [key, _] = items::split(&hit.key);
                places.entry(key.into()).or_default().push(place);
            }
            places
        });
        let own = places.remove(entry.key()).into_iter().flatten();
        for later in own.filter(|it| *it > place) {
            let [_, field] = items::split(&hits[later].key);
            let value = live_field(entry, &field, now_ms);
            self.memory.try_grow(value.as_ref().map_or(0, Vec::len))?;
            self.read.insert(later, (value, is_same));
        }
        Ok(())
    }
}
