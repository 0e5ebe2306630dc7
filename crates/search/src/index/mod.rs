//! An index: its documents, and their addition and removal.

mod column;
mod defragment;
mod dictionary;
mod info;
mod key;
mod memory;
mod points;
mod postings;
mod saving;
mod table;
mod vectors;

use std::collections::BTreeMap;
use std::hash::BuildHasher;
use std::sync::Arc;

use coterie_types::{CowMap, PagedVec};
use hashbrown::DefaultHashBuilder;

pub(crate) use column::Column;
use dictionary::{BY_SOUND, Dictionary};
pub(crate) use dictionary::{Space, Term};
pub use info::Status;
pub(crate) use points::{Coordinates, Points, Region};
pub(crate) use postings::{Doc, EVERY_NUMBER, LengthClass, Numbers, Occurrence, Run};
pub use saving::{LoadError, Loader, Saved, Saver};
use table::CowTable;
pub(crate) use vectors::{Reach, VectorQuery};

use crate::analyze::{Analyzed, Parts};
use crate::definition::{Definition, Flag, Kind};
use crate::error::shown;
use crate::value::Value;

/// The entries that a write sweeps for each one that it makes dead. It is above what sweeps cost, so garbage is bounded.
const SWEPT_PER_RELEASE: usize = 4;
/// The entries that `maintain` sweeps at a time.
const SWEPT_PER_STEP: usize = 32_768;

/// The facts that the caller records with a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// The partition of its key.
    pub partition: u16,
    /// The version of its value.
    pub version: u64,
    /// The time in milliseconds from which queries ignore it.
    pub expires_at: Option<u64>,
}

/// The part of a document that decides whether a query may see it.
#[derive(Clone, Copy, Default)]
pub(crate) struct Summary {
    /// The number is `VACANT` in a free slot.
    pub number: u64,
    pub partition: u16,
    pub expires: bool,
    /// Whether it was put or touched since the index was loaded.
    is_confirmed: bool,
}

/// No document has this number.
const VACANT: u64 = 0;

#[derive(Clone)]
pub(crate) struct Record {
    pub key: Arc<[u8]>,
    pub stamp: Stamp,
    pub fingerprint: u128,
    pub score: f64,
    /// The weighted count of its most frequent word.
    pub top_frequency: f32,
    /// Its terms, whose counts its removal lowers.
    terms: Box<[u32]>,
}

#[derive(Clone, Default)]
struct Failures {
    count: u64,
    /// The last key that failed, with the reason.
    last: Option<(String, String)>,
}

/// The indexed documents of one definition.
///
/// All large parts are copy-on-write. A clone is therefore a snapshot, which takes a few nanoseconds for each document.
#[derive(Clone)]
pub struct Index {
    definition: Arc<Definition>,
    pub(crate) summaries: PagedVec<Summary>,
    /// The weighted number of words in each document. Scoring reads it for each posting, so it has a dense table.
    pub(crate) lengths: PagedVec<f32>,
    records: PagedVec<Option<Record>>,
    free: Vec<u32>,
    hasher: DefaultHashBuilder,
    slots: CowTable<u32>,
    last_number: u64,
    /// How often the last document was removed, which renews all tables.
    emptied: u64,
    pub(crate) dictionary: Dictionary,
    pub(crate) points: BTreeMap<usize, Points>,
    pub(crate) columns: BTreeMap<usize, Column>,
    vectors: BTreeMap<usize, coterie_vector::Index>,
    /// The weight of each field, which is 0 unless it is a text.
    pub(crate) weights: Vec<f64>,
    pub(crate) total_length: f64,
    /// The expiry times of the documents that have one, with their slots.
    expiries: CowMap<(u64, u32), ()>,
    /// The number of documents in each partition, including those that have expired.
    partition_sizes: Vec<usize>,
    record_bytes: usize,
    failures: Failures,
}

fn record(records: &PagedVec<Option<Record>>, slot: u32) -> &Record {
    records[slot as usize]
        .as_ref()
        .expect("a slot in use has a record")
}

impl Index {
    /// Makes an empty index.
    pub fn new(definition: Arc<Definition>) -> Index {
        let (mut points, mut vectors) = (BTreeMap::new(), BTreeMap::new());
        let (mut weights, mut columns) = (vec![0.0; definition.fields.len()], BTreeMap::new());
        for (place, field) in definition.fields.iter().enumerate() {
            if field.has(Flag::Sortable) && !matches!(field.kind, Kind::Numeric) {
                columns.insert(place, Column::default());
            }
            match &field.kind {
                Kind::Text { weight } => weights[place] = *weight,
                Kind::Tag { .. } => {}
                Kind::Numeric => _ = points.insert(place, Points::new(1)),
                Kind::Geo => _ = points.insert(place, Points::new(2)),
                Kind::Vector(options) => _ = vectors.insert(place, options.new_index()),
            }
        }
        Index {
            definition,
            summaries: PagedVec::default(),
            lengths: PagedVec::default(),
            records: PagedVec::default(),
            free: Vec::new(),
            hasher: DefaultHashBuilder::default(),
            slots: CowTable::default(),
            last_number: VACANT,
            emptied: 0,
            dictionary: Dictionary::default(),
            points,
            columns,
            vectors,
            weights,
            total_length: 0.0,
            expiries: CowMap::default(),
            partition_sizes: Vec::new(),
            record_bytes: 0,
            failures: Failures::default(),
        }
    }

    /// Returns its definition.
    pub fn definition(&self) -> &Arc<Definition> {
        &self.definition
    }

    /// Returns the number of documents, including those that have expired.
    pub fn len(&self) -> usize {
        self.slots.len()
    }

    /// Returns whether it has no documents.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the number of writes that could not be indexed.
    pub fn failures(&self) -> u64 {
        self.failures.count
    }

    /// Returns the number of vectors that wait to be linked into their graphs.
    pub fn unlinked(&self) -> usize {
        self.vectors.values().map(|it| it.unlinked()).sum()
    }

    /// Returns whether any document has expired by a time.
    pub fn has_expired(&self, now: u64) -> bool {
        self.expiries
            .first()
            .is_some_and(|((at, _), ())| *at <= now)
    }

    /// Returns the stamp of an indexed key.
    pub fn stamp(&self, key: &[u8]) -> Option<Stamp> {
        self.slot(key).map(|slot| self.record(slot).stamp)
    }

    /// Returns the indexed keys.
    pub fn keys(&self) -> impl Iterator<Item = (&[u8], Stamp)> {
        self.records
            .iter()
            .flatten()
            .map(|record| (&*record.key, record.stamp))
    }

    /// Brings the documents of some keys into the cache. A lookup has three misses in a row, and here those of all keys overlap.
    pub fn prefetch<'k>(&self, keys: impl Iterator<Item = &'k [u8]>) {
        let hashes = Vec::from_iter(keys.map(|key| self.hasher.hash_one(key)));
        let slots = Vec::from_iter(
            hashes
                .iter()
                .filter_map(|it| self.slots.find(*it, |_| true).copied()),
        );
        for &slot in &slots {
            let record = self.record(slot);
            std::hint::black_box((
                record.fingerprint,
                record.stamp,
                record.key.len(),
                self.doc(slot),
            ));
        }
        for &slot in &slots {
            std::hint::black_box(self.record(slot).key.last().copied());
        }
    }

    /// Sets the stamp of a key that is indexed with this fingerprint, and returns whether it is.
    pub fn touch(&mut self, key: &[u8], fingerprint: u128, stamp: Stamp) -> bool {
        self.slot(key)
            .is_some_and(|slot| self.restamp(slot, fingerprint, stamp))
    }

    fn restamp(&mut self, slot: u32, fingerprint: u128, stamp: Stamp) -> bool {
        let unchanged = self.records[slot as usize]
            .as_mut()
            .filter(|record| record.fingerprint == fingerprint);
        let Some(record) = unchanged else {
            return false;
        };
        let before = std::mem::replace(&mut record.stamp, stamp);
        self.partition_sizes[usize::from(before.partition)] -= 1;
        self.summarize(slot, before.expires_at, stamp);
        true
    }

    /// Changes the expiry of a key, if it is indexed.
    pub fn set_expiry(&mut self, key: &[u8], expires_at: Option<u64>) {
        if let Some(slot) = self.slot(key) {
            let Record {
                stamp, fingerprint, ..
            } = *self.record(slot);
            self.restamp(
                slot,
                fingerprint,
                Stamp {
                    expires_at,
                    ..stamp
                },
            );
        }
    }

    /// Notes a slot's new stamp outside of its record.
    fn summarize(&mut self, slot: u32, former_expiry: Option<u64>, stamp: Stamp) {
        self.move_expiry(slot, former_expiry, stamp.expires_at);
        let summary = &mut self.summaries[slot as usize];
        (summary.partition, summary.expires) = (stamp.partition, stamp.expires_at.is_some());
        summary.is_confirmed = true;
        let partition = usize::from(stamp.partition);
        if self.partition_sizes.len() <= partition {
            self.partition_sizes.resize(partition + 1, 0);
        }
        self.partition_sizes[partition] += 1;
    }

    fn move_expiry(&mut self, slot: u32, from: Option<u64>, to: Option<u64>) {
        if from != to {
            from.inspect(|&at| _ = self.expiries.remove(&(at, slot)));
            to.inspect(|&at| _ = self.expiries.insert((at, slot), ()));
        }
    }

    /// Removes and counts a document that can't be indexed.
    pub fn reject(&mut self, key: &[u8], reason: String) {
        self.remove(key);
        self.failures.count += 1;
        self.failures.last = Some((shown(key).into_owned(), reason));
    }

    /// Adds or replaces a document. One that can't be indexed is removed and counted.
    pub fn put(&mut self, key: &[u8], stamp: Stamp, document: Analyzed) {
        let parts = match document.outcome {
            Ok(parts) => parts,
            Err(error) => return self.reject(key, error.to_string()),
        };
        match self.slot(key) {
            Some(slot) if self.restamp(slot, document.fingerprint, stamp) => {}
            Some(slot) => {
                // The old terms are released last, so those that both versions have stay in the dictionary.
                let old = self.vacate(slot);
                self.occupy(slot, old.key, stamp, document.fingerprint, parts);
                self.release(&old.terms);
            }
            None => {
                let slot = self.free.pop().unwrap_or_else(|| self.new_slot());
                self.occupy(slot, key.into(), stamp, document.fingerprint, parts);
                self.list(slot);
            }
        }
    }

    fn new_slot(&mut self) -> u32 {
        self.records.push(None);
        self.lengths.push(0.0);
        self.summaries.push(Summary::default());
        u32::try_from(self.records.len() - 1).expect("memory ends before the slots do")
    }

    /// Lets a slot be found by its key, which no other slot has.
    fn list(&mut self, slot: u32) {
        let hash = self.hasher.hash_one(&*self.record(slot).key);
        self.slots.insert_unique(hash, slot);
    }

    fn occupy(&mut self, slot: u32, key: Arc<[u8]>, stamp: Stamp, fingerprint: u128, parts: Parts) {
        self.last_number += 1;
        let doc = Doc {
            number: self.last_number,
            slot,
        };
        let mut terms = Vec::with_capacity(parts.tokens().len());
        let mut top_frequency = 0.0f32;
        let by_sound = u32::from(self.definition.has_phonetic_field()) * BY_SOUND;
        let listings = parts.language.bit() | by_sound;
        let class = LengthClass::of(parts.length as f32);
        self.dictionary.prefetch(parts.tokens().map(|it| it.0));
        for (key, occurrence) in parts.tokens() {
            let (term, count) = self.dictionary.add(key, (doc, class), occurrence, listings);
            if count == 1 {
                terms.push(term);
            }
            if key.starts_with(&Space::Words.prefix()) {
                top_frequency =
                    top_frequency.max(count as f32 * self.weights[occurrence.field()] as f32);
            }
        }
        self.set_values(slot, parts.points, parts.vectors);
        self.set_sort_keys(slot, &parts.sort_keys);
        let record = Record {
            key,
            stamp,
            fingerprint,
            score: parts.score,
            top_frequency,
            terms: terms.into(),
        };
        self.install(doc, record, parts.length as f32);
    }

    /// Puts a record into its slot, which is vacant.
    fn install(&mut self, Doc { number, slot }: Doc, record: Record, length: f32) {
        self.summaries[slot as usize].number = number;
        self.summarize(slot, None, record.stamp);
        self.lengths[slot as usize] = length;
        self.total_length += f64::from(length);
        self.record_bytes += record.memory();
        self.records[slot as usize] = Some(record);
    }

    /// Replaces a slot's numbers, places and vectors. Those that are unchanged stay where they are.
    fn set_values(
        &mut self,
        slot: u32,
        points: Vec<(usize, Coordinates)>,
        vectors: Vec<(usize, Vec<coterie_vector::Vector>)>,
    ) {
        let mut given = points.into_iter().peekable();
        for (field, points) in &mut self.points {
            points.set(
                slot,
                given
                    .next_if(|(place, _)| place == field)
                    .unwrap_or_default()
                    .1,
            );
        }
        let mut given = vectors.into_iter().peekable();
        for (field, index) in &mut self.vectors {
            match given.next_if(|(place, _)| place == field) {
                Some((_, vectors)) => index.insert(slot, vectors),
                None => _ = index.remove(slot),
            }
        }
    }

    /// Replaces a slot's values in the columns. They are given in the order of their fields.
    fn set_sort_keys(&mut self, slot: u32, given: &[(usize, impl AsRef<[u8]>)]) {
        let mut given = given.iter().peekable();
        for (field, column) in &mut self.columns {
            let text = given.next_if(|(place, _)| place == field);
            column.set(slot, text.map(|it| it.1.as_ref()));
        }
    }

    fn vacate(&mut self, slot: u32) -> Record {
        let record = self.records[slot as usize]
            .take()
            .expect("a slot in use has a record");
        self.summaries[slot as usize].number = VACANT;
        self.total_length -= f64::from(self.lengths[slot as usize]);
        self.move_expiry(slot, record.stamp.expires_at, None);
        self.partition_sizes[usize::from(record.stamp.partition)] -= 1;
        self.record_bytes -= record.memory();
        record
    }

    fn release(&mut self, terms: &[u32]) {
        terms.iter().for_each(|&term| self.dictionary.release(term));
        self.compact(terms.len() * SWEPT_PER_RELEASE);
    }

    fn compact(&mut self, budget: usize) {
        self.dictionary.compact(budget, |doc| {
            self.summaries[doc.slot as usize].number == doc.number
        });
    }

    /// Removes a document, and returns whether it was there.
    pub fn remove(&mut self, key: &[u8]) -> bool {
        let is_it = |&slot: &u32| *record(&self.records, slot).key == *key;
        let Some(slot) = self.slots.remove(self.hasher.hash_one(key), is_it) else {
            return false;
        };
        let record = self.vacate(slot);
        self.free.push(slot);
        self.set_values(slot, Vec::new(), Vec::new());
        (self.columns.values_mut()).for_each(|column| column.set(slot, None));
        self.release(&record.terms);
        if self.is_empty() {
            // The tables never shrink otherwise.
            let failures = std::mem::take(&mut self.failures);
            *self = Index {
                failures,
                last_number: self.last_number,
                emptied: self.emptied + 1,
                ..Index::new(self.definition.clone())
            };
        }
        true
    }

    /// Removes the documents of some partitions.
    pub fn remove_partitions(&mut self, is_removed: impl Fn(u16) -> bool) {
        self.remove_where(|summary| is_removed(summary.partition));
    }

    /// Removes the documents that were loaded, and neither put nor touched since.
    pub fn remove_unconfirmed(&mut self) {
        self.remove_where(|summary| !summary.is_confirmed);
    }

    fn remove_where(&mut self, is_removed: impl Fn(&Summary) -> bool) {
        let keys: Vec<_> = self
            .docs()
            .filter(|doc| is_removed(&self.summaries[doc.slot as usize]))
            .map(|doc| self.record(doc.slot).key.clone())
            .collect();
        for key in keys {
            self.remove(&key);
        }
    }

    /// Returns whether [`Index::maintain`] has work.
    pub fn needs_maintenance(&self) -> bool {
        self.dictionary.needs_compaction()
            || self.vectors.values().any(coterie_vector::Index::has_work)
    }

    /// Compacts lists and links vectors into their graphs for about a millisecond. Returns whether work remains.
    pub fn maintain(&mut self) -> bool {
        self.compact(SWEPT_PER_STEP);
        let busy = self
            .vectors
            .values_mut()
            .filter(|vectors| vectors.has_work());
        if let Some(vectors) = busy.max_by_key(|vectors| vectors.unlinked()) {
            vectors.step();
        }
        self.needs_maintenance()
    }

    pub(crate) fn slot(&self, key: &[u8]) -> Option<u32> {
        self.slots
            .find(self.hasher.hash_one(key), |&slot| {
                *self.record(slot).key == *key
            })
            .copied()
    }

    pub(crate) fn record(&self, slot: u32) -> &Record {
        record(&self.records, slot)
    }

    pub(crate) fn doc(&self, slot: u32) -> Doc {
        Doc {
            number: self.summaries[slot as usize].number,
            slot,
        }
    }

    #[inline]
    pub(crate) fn is_live(&self, doc: Doc) -> bool {
        self.summaries[doc.slot as usize].number == doc.number
    }

    /// Returns the documents in the order of their slots.
    pub(crate) fn docs(&self) -> impl Iterator<Item = Doc> {
        (0..self.summaries.len() as u32)
            .map(|slot| self.doc(slot))
            .filter(|doc| doc.number != VACANT)
    }

    /// Returns the documents that have a term, in the order of writing.
    pub(crate) fn docs_with<'a>(&'a self, term: &'a Term) -> impl Iterator<Item = Doc> {
        let docs = term.postings.within(EVERY_NUMBER).flat_map(Run::docs);
        docs.filter(|&doc| self.is_live(doc))
    }

    /// Returns the first value of a numeric or sortable field.
    pub(crate) fn stored(&self, field: usize, slot: u32) -> Option<Value> {
        match self.numbers(field) {
            Some(points) => points.get(slot).first().copied().map(Value::Number),
            None => self
                .columns
                .get(&field)?
                .get(slot)
                .cloned()
                .map(Value::Text),
        }
    }

    /// Returns the values of a field if it is numeric.
    pub(crate) fn numbers(&self, field: usize) -> Option<&Points> {
        matches!(self.definition.fields[field].kind, Kind::Numeric).then(|| &self.points[&field])
    }
}
