//! The terms of an index with their postings, their stems, and the compaction of their lists.

use std::collections::VecDeque;
use std::hash::BuildHasher;

use coterie_base::allocator::defragment::{Defragment, Defragmenter, Progress};
use coterie_types::{CowMap, PagedVec};
use coterie_vector::prefetch;
use hashbrown::DefaultHashBuilder;
use smallvec::SmallVec;

use super::CowTable;
use super::key::Key;
use super::memory::PATH_BYTES;
use super::postings::{Doc, LengthClass, Occurrence, Postings, Usage};
use crate::phonetic;
use crate::text::Language;

/// Shorter words are not stemmed, as in Redis.
const STEMMED_BYTES_MIN: usize = 4;
/// The average bytes for the places of a term, and of a stem, in tables that are partly empty.
const TERM_OVERHEAD: usize = 64;
const STEM_OVERHEAD: usize = 88;
/// More than these would push each other out of the nearest cache.
const PREFETCHED_TERMS: usize = 64;

/// The member of a set of *listings* that puts a word under its phonetic code. Each other bit puts it under its stem in a
/// [language](Language::bit).
pub(super) const BY_SOUND: u32 = 1 << 31;

/// The kind of a term, which the first two bytes of its key tell.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Space {
    /// The words of all text fields.
    Words,
    /// The tags of a field, or the empty value of a text field.
    Tags(usize),
    /// The empty term, for the documents that lack a field.
    Missing(usize),
    /// The empty term, for all documents.
    Everything,
}

impl Space {
    pub fn prefix(self) -> [u8; 2] {
        let code = match self {
            Space::Tags(field) => field as u16,
            Space::Missing(field) => 0x8000 | field as u16,
            Space::Everything => 0xfffe,
            Space::Words => 0xffff,
        };
        code.to_be_bytes()
    }

    fn key(self, text: &[u8]) -> SmallVec<u8, 64> {
        let mut key = SmallVec::from(&self.prefix());
        key.extend_from_slice_copy(text);
        key
    }
}

#[derive(Clone)]
pub(crate) struct Term {
    key: Key,
    pub postings: Postings,
    /// The count is exact, so scores don't depend on compaction.
    pub live: u32,
    dead: u32,
    /// See [`BY_SOUND`].
    listings: u32,
    /// The next block to sweep, while the term is queued for compaction.
    sweeping: Option<u32>,
}

impl Term {
    pub fn text(&self) -> &[u8] {
        &self.key[2..]
    }

    /// Returns the arguments for [`Dictionary::intern`].
    pub fn identity(&self) -> (&[u8], u32) {
        (&self.key, self.listings)
    }

    pub(crate) fn has_dead_entries(&self) -> bool {
        self.dead > 0
    }

    /// Returns the stems and the phonetic code under which it is listed.
    fn stems(&self) -> impl Iterator<Item = Key> {
        stems_of(&self.key, self.listings)
    }

    /// Returns whether dead entries are over a third of the list. A sweep then costs at most three steps for each.
    fn is_sparse(&self) -> bool {
        self.dead > self.live / 2
    }
}

/// A stem or a phonetic code, with the terms that have it and differ from it.
type Inflections = (Key, SmallVec<u32, 4>);

#[derive(Clone, Default)]
pub(crate) struct Dictionary {
    terms: PagedVec<Option<Term>>,
    free: Vec<u32>,
    hasher: DefaultHashBuilder,
    by_hash: CowTable<u32>,
    by_order: CowMap<Key, u32>,
    by_stem: CowTable<Inflections>,
    /// The terms to compact. A term stays in the dictionary while it is queued, even without documents.
    queue: VecDeque<u32>,
    /// The bytes of keys and stems.
    memory: usize,
    postings: Usage,
    words: usize,
    live_entries: usize,
    dead_entries: usize,
}

fn term(terms: &PagedVec<Option<Term>>, id: u32) -> &Term {
    terms[id as usize]
        .as_ref()
        .expect("an identifier in use has a term")
}

fn term_mut(terms: &mut PagedVec<Option<Term>>, id: u32) -> &mut Term {
    terms[id as usize]
        .as_mut()
        .expect("an identifier in use has a term")
}

impl Dictionary {
    pub fn len(&self) -> usize {
        self.by_hash.len()
    }

    pub fn words(&self) -> usize {
        self.words
    }

    pub fn entries(&self) -> usize {
        self.live_entries
    }

    pub fn memory(&self) -> usize {
        self.memory + self.postings.all + self.terms.len() * size_of::<Option<Term>>()
    }

    /// Estimates the part of its memory that a later version does not share.
    pub fn unshared_memory(&self, later: &Dictionary) -> usize {
        let added = later.terms.len().saturating_sub(self.terms.len());
        let Usage {
            sealed, unsealed, ..
        } = self.postings;
        self.terms
            .unshared_part(&later.terms, self.memory() - sealed)
            + (later.postings.unsealed - unsealed).min(sealed as u64) as usize
            + (self.len() * TERM_OVERHEAD).min(added * PATH_BYTES)
    }

    pub fn garbage(&self) -> usize {
        self.dead_entries * Postings::ENTRY_BYTES + self.free.len() * size_of::<Option<Term>>()
    }

    pub(crate) fn needs_compaction(&self) -> bool {
        !self.queue.is_empty()
    }

    pub fn get(&self, space: Space, text: &[u8]) -> Option<&Term> {
        let key = space.key(text);
        self.find(self.hasher.hash_one(&key[..]), &key)
            .map(|id| term(&self.terms, id))
    }

    /// Returns the terms with a prefix, in ascending order.
    pub fn scan(
        &self,
        space: Space,
        prefix: &[u8],
    ) -> impl Iterator<Item = (&[u8], &Term)> + use<'_> {
        let start = space.key(prefix);
        let first = self.by_order.partition_point(|key| **key < *start);
        (self.by_order.between(first..usize::MAX))
            .take_while(move |(key, _)| key.starts_with(&start))
            .map(|(key, id)| (&key[2..], term(&self.terms, *id)))
    }

    /// Returns the words that have this stem or phonetic code, and differ from it.
    pub(crate) fn inflections(&self, stem: &[u8]) -> impl Iterator<Item = &Term> + Clone + use<'_> {
        let hash = self.hasher.hash_one(stem);
        (self.by_stem.find(hash, |it| *it.0 == *stem).into_iter())
            .flat_map(|it| &it.1)
            .map(|&id| term(&self.terms, id))
    }

    fn find(&self, hash: u64, key: &[u8]) -> Option<u32> {
        self.by_hash
            .find(hash, |&id| *term(&self.terms, id).key == *key)
            .copied()
    }

    /// Begins to load what [`Dictionary::add`] needs for some keys. Each has three cache misses in a row, which overlap here.
    pub fn prefetch<'k>(&self, keys: impl Iterator<Item = &'k [u8]>) {
        let hashes = keys
            .take(PREFETCHED_TERMS)
            .map(|it| self.hasher.hash_one(it));
        let hashes: SmallVec<u64, PREFETCHED_TERMS> = hashes.collect();
        let ids = hashes
            .iter()
            .filter_map(|it| self.by_hash.find(*it, |_| true));
        let terms: SmallVec<_, PREFETCHED_TERMS> =
            ids.map(|id| &self.terms[*id as usize]).collect();
        for term in &terms {
            prefetch(std::slice::from_ref(*term), 2);
        }
        for term in terms.iter().copied().flatten() {
            term.postings.prefetch_end();
        }
    }

    /// Adds an occurrence in the newest document. Returns the term's identifier, and how often it occurs there.
    pub fn add(
        &mut self,
        key: &[u8],
        doc: (Doc, LengthClass),
        occurrence: Occurrence,
        listings: u32,
    ) -> (u32, u32) {
        let id = self.intern(key, listings);
        (id, self.push(id, doc, occurrence))
    }

    /// Returns the identifier of a term, to which it adds some [listings](BY_SOUND). A new one must get a posting.
    pub fn intern(&mut self, key: &[u8], listings: u32) -> u32 {
        let hash = self.hasher.hash_one(key);
        let id = self
            .find(hash, key)
            .unwrap_or_else(|| self.insert(hash, key));
        let new = listings & !term(&self.terms, id).listings;
        if new != 0 {
            term_mut(&mut self.terms, id).listings |= new;
            stems_of(key, new).for_each(|stem| self.list_under_stem(id, stem));
        }
        id
    }

    /// Adds an occurrence at the end of a term's list, and returns how often the term occurs in that document.
    pub fn push(&mut self, id: u32, doc: (Doc, LengthClass), occurrence: Occurrence) -> u32 {
        let term = term_mut(&mut self.terms, id);
        let count = term.postings.push(doc, occurrence, &mut self.postings);
        if count == 1 {
            term.live += 1;
            self.live_entries += 1;
        }
        count
    }

    pub fn last_number(&self, id: u32) -> u64 {
        term(&self.terms, id).postings.last_number()
    }

    /// Returns the terms from an identifier on. A term keeps its identifier while it has documents.
    pub(crate) fn starting_at(&self, first: u32) -> impl Iterator<Item = (u32, &Term)> {
        let ids = first..self.terms.len() as u32;
        ids.filter_map(|id| Some((id, self.terms[id as usize].as_ref()?)))
    }

    fn insert(&mut self, hash: u64, key: &[u8]) -> u32 {
        let id = self.free.pop().unwrap_or_else(|| {
            self.terms.push(None);
            self.terms.len() as u32 - 1
        });
        let key = Key::new(key);
        self.memory += TERM_OVERHEAD + key.heap_bytes();
        self.words += usize::from(key.starts_with(&Space::Words.prefix()));
        self.by_order.insert(key.clone(), id);
        let postings = Postings::default();
        self.terms[id as usize] = Some(Term {
            key,
            postings,
            live: 0,
            dead: 0,
            listings: 0,
            sweeping: None,
        });
        self.by_hash.insert_unique(hash, id);
        id
    }

    fn list_under_stem(&mut self, id: u32, stem: Key) {
        let hash = self.hasher.hash_one(&*stem);
        match self.by_stem.find_mut(hash, |it| it.0 == stem) {
            Some((_, listed)) if listed.contains(&id) => {}
            Some((_, listed)) => listed.push(id),
            None => {
                self.memory += STEM_OVERHEAD + stem.heap_bytes();
                self.by_stem
                    .insert_unique(hash, (stem, SmallVec::inline([id])));
            }
        }
    }

    /// Notes that a document with this term is gone.
    pub fn release(&mut self, id: u32) {
        let term = term_mut(&mut self.terms, id);
        term.live -= 1;
        term.dead += 1;
        self.live_entries -= 1;
        self.dead_entries += 1;
        self.review(id);
    }

    /// Drops a term without documents, or queues one that needs compaction.
    fn review(&mut self, id: u32) {
        let term = term_mut(&mut self.terms, id);
        if term.sweeping.is_some() {
            return;
        }
        if term.live == 0 {
            self.drop_term(id);
        } else if term.is_sparse() {
            term.sweeping = Some(0);
            self.queue.push_back(id);
        }
    }

    fn drop_term(&mut self, id: u32) {
        let term = self.terms[id as usize]
            .take()
            .expect("an identifier in use has a term");
        self.free.push(id);
        self.memory -= TERM_OVERHEAD + term.key.heap_bytes();
        term.postings.free(&mut self.postings);
        self.dead_entries -= term.dead as usize;
        self.words -= usize::from(term.key.starts_with(&Space::Words.prefix()));
        self.by_order.remove(&term.key);
        let hash = self.hasher.hash_one(&*term.key);
        self.by_hash.remove(hash, |&other| other == id);
        for stem in term.stems() {
            let hash = self.hasher.hash_one(&*stem);
            let Some((_, listed)) = self.by_stem.find_mut(hash, |it| it.0 == stem) else {
                continue;
            };
            listed.retain(|other| *other != id);
            if listed.is_empty() {
                self.by_stem.remove(hash, |it| it.0 == stem);
                self.memory -= STEM_OVERHEAD + stem.heap_bytes();
            }
        }
    }

    /// Sweeps blocks until it has visited `budget` entries, or none is left to sweep.
    pub fn compact(&mut self, mut budget: usize, is_live: impl Fn(Doc) -> bool) {
        while let Some(&id) = self.queue.front().filter(|_| budget > 0) {
            let term = term_mut(&mut self.terms, id);
            let at = term.sweeping.expect("a queued term is being swept") as usize;
            let Some(block) = term.postings.block(at) else {
                term.sweeping = None;
                self.queue.pop_front();
                self.review(id);
                continue;
            };
            budget = budget.saturating_sub(block.len());
            let (dropped, next) = term.postings.sweep(at, &is_live, &mut self.postings);
            term.dead -= dropped as u32;
            self.dead_entries -= dropped;
            term.sweeping = Some(next as u32);
        }
    }

    fn move_terms(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        defragmenter.each(0..self.terms.len(), |id, it| {
            let Some(term) = &mut self.terms[id] else {
                return Ok(());
            };
            if term.key.should_move(it) {
                term.key = Key::new(&term.key);
                self.by_order.insert(term.key.clone(), id as u32);
                // Stems are allocated with their terms, and so are as scattered.
                for stem in term.stems() {
                    let hash = self.hasher.hash_one(&*stem);
                    if let Some(listed) = self.by_stem.find_mut(hash, |it| it.0 == stem) {
                        listed.0 = stem;
                    }
                }
            }
            term.postings.defragment(it)
        })
    }

    fn move_pages(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        self.terms.move_pages(defragmenter)
    }

    fn move_order(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        self.by_order.defragment(defragmenter)
    }
}

impl Defragment for Dictionary {
    fn defragment(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        let parts = [Self::move_pages, Self::move_terms, Self::move_order];
        defragmenter.each(parts, |part, it| part(self, it))
    }
}

fn stems_of(key: &[u8], listings: u32) -> impl Iterator<Item = Key> {
    let word = key.strip_prefix(&Space::Words.prefix()).unwrap_or_default();
    let languages = Language::all().filter(move |it| listings & it.bit() != 0);
    let stems = languages.filter_map(move |language| {
        let stem = (word.len() >= STEMMED_BYTES_MIN).then(|| language.stem(word));
        stem.filter(|it| **it != *word).map(|it| Key::new(&it))
    });
    let code = (listings & BY_SOUND != 0).then(|| phonetic::code_of(word));
    stems.chain(code.flatten().map(|it| Key::new(&it)))
}
