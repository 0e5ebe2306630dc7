//! Reads the documents that a query has found, one partition lock at a time (Q4, Q10).

use std::collections::BTreeMap;

use coterie_protocol::PartitionId;
use coterie_search::{Hit, Matches, Partial, Query, Rows};

use super::contents::{Logged, logged};
use super::document::{has_type, unreadable, with_content};
use super::live::LiveIndex;
use super::local::Data;
use super::pace::{Interrupt, Pace};
use crate::store::cold::PinnedQueue;
use crate::store::{Entry, Store};

/// Number of cold values that are read together.
const COLD_KEYS: usize = 64;
/// Number of hits without contents after which the clock is read.
const CLOCK_EVERY: usize = 16;
/// Size of a document that takes about a millisecond to copy.
const BRIEF_BYTES: usize = 256 << 10;

pub struct Loader<'a> {
    pub store: &'a Store,
    pub index: &'a LiveIndex,
    pub query: &'a Query,
    pub now_ms: u64,
    pub pace: &'a Pace,
    /// Whether a document that no longer matches is left out. Otherwise the query has to run again.
    pub omits: bool,
    /// The most memory that the rows may take.
    pub bytes_max: usize,
}

/// The state of a hit under its partition's lock.
enum Step {
    Done,
    /// Its value is on the disk, and has been pinned.
    Cold,
    /// The cold values before it have to be read first.
    Later,
    Stale,
}

impl<'a> Loader<'a> {
    /// Returns `None` if the query has to run again. Notes in `seen` the changes that are later than the index.
    pub fn load(
        &self,
        matches: &Matches,
        data: &mut Data<'_, '_>,
        seen: &mut BTreeMap<PartitionId, Logged>,
    ) -> Result<Option<Partial>, Interrupt> {
        let rows = self.query.rows(matches).within(self.bytes_max);
        let mut rows = rows.brief(self.pace.is_brief());
        let (mut cold, mut cold_hits) = (PinnedQueue::default(), Vec::new());
        let mut next = 0;
        while let Some(hit) = matches.hits.get(next) {
            if next % CLOCK_EVERY == 0 || self.query.needs_contents() {
                self.pace.check()?;
            }
            let step = match self.query.needs_contents() {
                true => self.visit(hit, data, (&mut rows, &mut cold), seen)?,
                false => self.explain(rows.add(hit, None)).map(|()| Step::Done)?,
            };
            match step {
                Step::Stale => return Ok(None),
                Step::Later => {}
                Step::Done => next += 1,
                Step::Cold => {
                    cold_hits.push(hit);
                    next += 1;
                }
            }
            let is_last = next == matches.hits.len();
            if matches!(step, Step::Later) || cold_hits.len() == COLD_KEYS || is_last {
                for hit in cold_hits.drain(..) {
                    let read = cold
                        .read(self.store)
                        .map_err(|error| unreadable(&hit.key, &error))?;
                    if !self.add(&mut rows, hit, read.as_ref().map(|it| &it.1))? {
                        return Ok(None);
                    }
                }
            }
        }
        self.explain(rows.finish(&|| self.pace.is_over())).map(Some)
    }

    fn visit(
        &self,
        hit: &Hit,
        data: &mut Data<'_, '_>,
        (rows, cold): (&mut Rows<'_>, &mut PinnedQueue),
        seen: &mut BTreeMap<PartitionId, Logged>,
    ) -> Result<Step, Interrupt> {
        let (id, database) = (PartitionId(hit.stamp.partition), self.index.database);
        let mut shared = None;
        let step = data.with(id, database, self.pace, |partition| {
            let entry = partition.entry(database, &hit.key);
            let entry = entry.filter(|it| has_type(it, self.index.definition.source()));
            if entry.is_none_or(|it| it.version().0 != hit.stamp.version) {
                seen.extend(logged(partition).map(|it| (id, it)));
                self.pace.allow(self.index.definition.extracts_directly())?;
            }
            let is_brief = |it: &Entry| !it.is_cold() && it.allocated_bytes() <= BRIEF_BYTES;
            self.pace.allow(entry.is_none_or(is_brief))?;
            Ok::<_, Interrupt>(match entry {
                Some(entry) if entry.is_cold() => {
                    cold.push(partition.pin(database, entry));
                    Step::Cold
                }
                _ if !cold.is_empty() => Step::Later,
                // Paths can take long, so they wait until the lock is free. The copy shares the document's memory.
                Some(entry) if entry.module_tag().is_some() && !self.pace.is_brief() => {
                    shared = Some(entry.duplicate());
                    Step::Done
                }
                _ if self.add(rows, hit, entry)? => Step::Done,
                _ => Step::Stale,
            })
        })??;
        match shared {
            Some(entry) if !self.add(rows, hit, Some(&entry))? => Ok(Step::Stale),
            _ => Ok(step),
        }
    }

    /// Adds or omits a hit. Returns `false` if the query has to run again.
    fn add(
        &self,
        rows: &mut Rows<'_>,
        hit: &Hit,
        entry: Option<&Entry>,
    ) -> Result<bool, Interrupt> {
        let added = entry
            .filter(|it| !it.is_expired(self.now_ms))
            .and_then(|entry| {
                let is_same = entry.version().0 == hit.stamp.version;
                with_content(
                    entry,
                    self.index.definition.source(),
                    self.now_ms,
                    |content| {
                        let matches = is_same || self.query.still_matches(hit, content);
                        matches.then(|| rows.add(hit, Some(content)))
                    },
                )?
            });
        match added {
            Some(added) => self.explain(added).map(|()| true),
            None => {
                rows.omit();
                Ok(self.omits)
            }
        }
    }

    fn explain<T>(&self, result: Result<T, coterie_search::Error>) -> Result<T, Interrupt> {
        result.map_err(|error| self.pace.explain(error))
    }
}
