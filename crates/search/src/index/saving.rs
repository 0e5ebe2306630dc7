//! Saves an index in blocks while it changes, and loads those again.
//!
//! | Blocks | Contents |
//! | --- | --- |
//! | one | the format, the version of Unicode, and the last document number |
//! | for each vector field | its graph |
//! | records | for each slot, a document with its numbers and vectors |
//! | terms | terms with their postings; a long list continues under the same key |
//!
//! Only documents from before the first block are saved. One that changes later may lack postings, and is then not loaded.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{CowTable, Doc, Index, LengthClass, Occurrence, Record, Run, Stamp, VACANT};
use crate::definition::Definition;

/// Rises when the blocks change, or the terms that a document gets. An index of another format is built again.
const FORMAT: u32 = 1;

type Header = (u32, (u8, u8, u8), u64);

#[derive(Serialize, Deserialize)]
enum Block {
    Records,
    Terms,
}

#[derive(Serialize, Deserialize)]
struct SavedRecord<'a> {
    key: &'a [u8],
    number: u64,
    partition: u16,
    fingerprint: [u8; 16],
    score: f64,
    length: f32,
    top_frequency: f32,
    terms: usize,
    #[serde(borrow)]
    sort_keys: Vec<(usize, &'a [u8])>,
}

/// The reason why a saved index can't be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoadError {
    /// Another version has written it.
    #[error("it has the format of another version")]
    Format,
    /// Its blocks contradict each other.
    #[error("it is malformed")]
    Malformed,
    /// The same for a vector field.
    #[error(transparent)]
    Vectors(#[from] coterie_vector::DecodeError),
}

/// The outcome of [`Saver::next`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Saved {
    /// More blocks follow this one.
    More,
    /// This block is the last.
    Last,
    /// The index has lost all of its documents meanwhile, so the blocks are of no use.
    Obsolete,
}

/// The place where the next block begins.
#[derive(Clone, Copy, Default)]
enum Place {
    #[default]
    Header,
    /// The `nth` counts only vector fields.
    Graph {
        nth: usize,
        node: u32,
    },
    Records {
        slot: u32,
    },
    /// `after` is the last document number that was visited in this term.
    Terms {
        id: u32,
        after: u64,
    },
}

/// Turns an index into blocks. [`Index::maintain`] must not run between them.
#[derive(Default)]
pub struct Saver {
    place: Place,
    last_number: u64,
    emptied: u64,
}

fn push(out: &mut Vec<u8>, value: &(impl Serialize + ?Sized)) {
    postcard::to_extend(value, out).expect("a vector takes all bytes");
}

#[inline]
fn take<'a, T: Deserialize<'a>>(bytes: &mut &'a [u8]) -> Result<T, LoadError> {
    let (value, rest) = postcard::take_from_bytes(bytes).map_err(|_| LoadError::Malformed)?;
    *bytes = rest;
    Ok(value)
}

fn ensure(holds: bool) -> Result<(), LoadError> {
    holds.then_some(()).ok_or(LoadError::Malformed)
}

impl Saver {
    /// Replaces `out` by the next block, of about `size` bytes.
    pub fn next(&mut self, index: &Index, size: usize, out: &mut Vec<u8>) -> Saved {
        out.clear();
        let graph = |nth| match nth < index.vectors.len() {
            true => Place::Graph { nth, node: 0 },
            false => Place::Records { slot: 0 },
        };
        self.place = match self.place {
            Place::Header => {
                (self.last_number, self.emptied) = (index.last_number, index.emptied);
                push(out, &(FORMAT, char::UNICODE_VERSION, self.last_number));
                graph(0)
            }
            _ if self.emptied != index.emptied => return Saved::Obsolete,
            Place::Graph { nth, node } => {
                let vectors = index.vectors.values().nth(nth);
                let next = vectors.and_then(|it| it.encode_graph(node, size, out));
                next.map_or(graph(nth + 1), |node| Place::Graph { nth, node })
            }
            Place::Records { slot } => self.records(index, slot, size, out),
            Place::Terms { id, after } => match self.terms(index, (id, after), size, out) {
                Some(next) => next,
                None => return Saved::Last,
            },
        };
        Saved::More
    }

    fn records(&self, index: &Index, from: u32, size: usize, out: &mut Vec<u8>) -> Place {
        push(out, &Block::Records);
        for slot in from..index.records.len() as u32 {
            let (record, doc) = (index.records[slot as usize].as_ref(), index.doc(slot));
            let record = record.filter(|_| doc.number <= self.last_number);
            push(out, &record.map(|it| SavedRecord::of(index, it, doc)));
            if record.is_some() {
                (index.points.values()).for_each(|points| push(out, points.get(slot)));
                (index.vectors.values()).for_each(|vectors| vectors.encode_document(slot, out));
            }
            if out.len() >= size {
                return Place::Records { slot: slot + 1 };
            }
        }
        Place::Terms { id: 0, after: 0 }
    }

    fn terms(
        &self,
        index: &Index,
        (from, mut after): (u32, u64),
        size: usize,
        out: &mut Vec<u8>,
    ) -> Option<Place> {
        push(out, &Block::Terms);
        for (id, term) in index.dictionary.starting_at(from) {
            after = if id == from { after } else { 0 };
            push(out, &term.identity());
            let runs = term.postings.within(after + 1..self.last_number + 1);
            for (doc, occurrences) in runs.flat_map(Run::iter) {
                if index.is_live(doc) {
                    push(out, &Some((doc.slot, occurrences)));
                }
                if out.len() >= size {
                    push(out, &None::<()>);
                    let after = doc.number;
                    return Some(Place::Terms { id, after });
                }
            }
            push(out, &None::<()>);
            if out.len() >= size {
                let id = id + 1;
                return Some(Place::Terms { id, after: 0 });
            }
        }
        None
    }
}

impl<'a> SavedRecord<'a> {
    fn of(index: &'a Index, record: &'a Record, doc: Doc) -> Self {
        let sort_keys = (index.columns.iter())
            .filter_map(|(field, column)| Some((*field, &**column.get(doc.slot)?)));
        SavedRecord {
            key: &record.key,
            number: doc.number,
            partition: record.stamp.partition,
            fingerprint: record.fingerprint.to_le_bytes(),
            score: record.score,
            length: index.lengths[doc.slot as usize],
            top_frequency: record.top_frequency,
            terms: record.terms.len(),
            sort_keys: sort_keys.collect(),
        }
    }

    /// Returns it without terms. Its confirmation will set the version and the expiry.
    fn to_record(&self) -> Record {
        Record {
            key: self.key.into(),
            stamp: Stamp {
                partition: self.partition,
                version: 0,
                expires_at: None,
            },
            fingerprint: u128::from_le_bytes(self.fingerprint),
            score: self.score,
            top_frequency: self.top_frequency,
            terms: Box::default(),
        }
    }
}

/// Turns the blocks of a [`Saver`] into an index.
pub struct Loader {
    index: Index,
    has_header: bool,
    /// Number of vector fields whose graphs are complete.
    graphs: usize,
    /// For each slot, the number of its terms and those that have been loaded.
    terms: Vec<(usize, Vec<u32>)>,
    /// The present term's documents, each with the end of its part of `occurrences`.
    docs: Vec<((Doc, LengthClass), usize)>,
    occurrences: Vec<Occurrence>,
}

impl Loader {
    /// The definition must be that of the saved index.
    pub fn new(definition: Arc<Definition>) -> Loader {
        Loader {
            index: Index::new(definition),
            has_header: false,
            graphs: 0,
            terms: Vec::new(),
            docs: Vec::new(),
            occurrences: Vec::new(),
        }
    }

    /// Adds the next block. The loader is of no use after an error.
    pub fn add(&mut self, mut block: &[u8]) -> Result<(), LoadError> {
        if !std::mem::replace(&mut self.has_header, true) {
            let Ok((FORMAT, char::UNICODE_VERSION, last)) = take::<Header>(&mut block) else {
                return Err(LoadError::Format);
            };
            self.index.last_number = last;
            return ensure(last < u64::MAX / 2);
        }
        if let Some(vectors) = self.index.vectors.values_mut().nth(self.graphs) {
            self.graphs += usize::from(vectors.decode_graph(block)?);
            return Ok(());
        }
        let kind = take(&mut block)?;
        while !block.is_empty() {
            match kind {
                Block::Records => self.add_record(&mut block)?,
                Block::Terms => self.add_term(&mut block)?,
            }
        }
        Ok(())
    }

    fn add_record(&mut self, bytes: &mut &[u8]) -> Result<(), LoadError> {
        /// More terms than this get their memory only when they arrive.
        const RESERVED_MAX: usize = 4096;
        let index = &mut self.index;
        let slot = index.new_slot();
        let Some(saved) = take::<Option<SavedRecord<'_>>>(bytes)? else {
            index.free.push(slot);
            self.terms.push(Default::default());
            return Ok(());
        };
        let number = saved.number;
        ensure((1..=index.last_number).contains(&number))?;
        for points in index.points.values_mut() {
            let values = (0..take::<usize>(bytes)?).map(|_| take::<f64>(bytes));
            points.set(slot, values.collect::<Result<_, _>>()?);
        }
        for vectors in index.vectors.values_mut() {
            *bytes = vectors.decode_document(slot, bytes)?;
        }
        index.set_sort_keys(slot, &saved.sort_keys);
        index.install(Doc { number, slot }, saved.to_record(), saved.length);
        index.summaries[slot as usize].is_confirmed = false;
        let terms = Vec::with_capacity(saved.terms.min(RESERVED_MAX));
        self.terms.push((saved.terms, terms));
        Ok(())
    }

    fn add_term(&mut self, bytes: &mut &[u8]) -> Result<(), LoadError> {
        let (key, listings) = take::<(&[u8], u32)>(bytes)?;
        ensure(key.len() >= 2)?;
        self.read_postings(bytes)?;
        if self.docs.is_empty() {
            return Ok(());
        }
        let index = &mut self.index;
        let (id, mut start) = (index.dictionary.intern(key, listings), 0);
        // In a loop of their own, the cache misses of many documents overlap.
        for ((doc, class), _) in &mut self.docs {
            self.terms[doc.slot as usize].1.push(id);
            *doc = index.doc(doc.slot);
            *class = LengthClass::of(index.lengths[doc.slot as usize]);
        }
        for &(doc, end) in &self.docs {
            ensure(doc.0.number > index.dictionary.last_number(id))?;
            for &occurrence in &self.occurrences[std::mem::replace(&mut start, end)..end] {
                index.dictionary.push(id, doc, occurrence);
            }
        }
        Ok(())
    }

    /// Leaves the numbers and classes of the documents to the caller.
    fn read_postings(&mut self, bytes: &mut &[u8]) -> Result<(), LoadError> {
        self.docs.clear();
        self.occurrences.clear();
        while let Some((slot, count)) = take::<Option<(u32, usize)>>(bytes)? {
            ensure(count > 0 && (slot as usize) < self.terms.len())?;
            for _ in 0..count {
                let occurrence: Occurrence = take(bytes)?;
                ensure(occurrence.field() < self.index.weights.len())?;
                self.occurrences.push(occurrence);
            }
            let number = VACANT;
            let doc = (Doc { number, slot }, LengthClass::MAX);
            self.docs.push((doc, self.occurrences.len()));
        }
        Ok(())
    }

    /// Returns the index. Its documents may be out of date: each is unconfirmed until it is put or touched, and
    /// [`Index::remove_unconfirmed`] has to precede the first query.
    pub fn finish(self) -> Result<Index, LoadError> {
        let (mut index, mut incomplete) = (self.index, Vec::new());
        ensure(self.graphs == index.vectors.len())?;
        for (slot, (count, terms)) in self.terms.into_iter().enumerate() {
            let Some(record) = &mut index.records[slot] else {
                continue;
            };
            incomplete.extend((terms.len() != count).then(|| record.key.clone()));
            record.terms = terms.into();
            index.record_bytes += size_of_val(&*record.terms);
        }
        // A table of the final size is never rehashed, which would read every key again.
        index.slots = CowTable::with_capacity(index.records.len());
        for doc in Vec::from_iter(index.docs()) {
            ensure(index.slot(&index.record(doc.slot).key).is_none())?;
            index.list(doc.slot);
        }
        incomplete.iter().for_each(|key| _ = index.remove(key));
        Ok(index)
    }
}
