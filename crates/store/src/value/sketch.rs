//! HyperLogLog sketches in a register, made from a value or from nothing.
//!
//! The effect of `PFADD` is the whole resulting sketch with its *base*: the stamp of the value that it was made from.
//! If there was no value, the base is a mark before which nothing exists, as for the parts of counters. Sketches with
//! the same base are joined by taking the larger value of each HyperLogLog register, so elements added at several nodes
//! at once are all included. Sketches with different bases stay apart, because a deletion may end only some of them.
//! Clients see the join of those that count.

use coterie_protocol::{Stamp, Version};
use xxhash_rust::xxh3::xxh3_64;

use crate::Merged;
use crate::value::hyperloglog::{join, registers_of};
use crate::value::register::{Content, NOBODY, Register};

/// Join of all sketches made from one base.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Sketch {
    pub base: Stamp,
    /// Highest stamp of the joined sketches.
    pub stamp: Stamp,
    /// Hash of the value. The stamp alone does not tell which sketches were joined.
    pub hash: u64,
    /// The joined sketch; empty if it equals the value in the register's entry.
    pub value: Vec<u8>,
}

impl Sketch {
    fn join(&mut self, stamp: Stamp, value: &[u8]) {
        self.stamp = self.stamp.max(stamp);
        self.value = join(&self.value, value);
        self.hash = xxh3_64(&self.value);
    }
}

impl Register {
    /// Merges a sketch.
    pub fn sketch(&mut self, base: Stamp, stamp: Stamp, value: &[u8], mark: Stamp) -> Merged {
        if self.is_gone(base, stamp, mark) {
            return Merged::Superseded;
        }
        self.begin_at(base);
        match self.sketches.binary_search_by_key(&base, |one| one.base) {
            Ok(at) => self.sketches[at].join(stamp, value),
            Err(at) => self.sketches.insert(
                at,
                Sketch {
                    base,
                    stamp,
                    hash: xxh3_64(value),
                    value: value.to_vec(),
                },
            ),
        }
        Merged::New
    }

    /// Returns the base of a sketch that is made from what clients see. All changes up to version `settled` are known.
    pub(crate) fn next_base(&self, mark: Stamp, settled: Version) -> Stamp {
        let present = self.sketches.iter().map(|sketch| sketch.base);
        let present = present.filter(|base| self.is_current(*base, mark)).max();
        present.unwrap_or_else(|| {
            if self.has_value() {
                self.stamp()
            } else {
                Stamp::new(self.base(mark).version.max(settled), NOBODY)
            }
        })
    }

    /// Returns the join of the last value and all sketches that count. `None` if no sketch counts, or if the value is
    /// not a sketch: clients then see the value.
    pub(crate) fn sketched(&self, mark: Stamp) -> Option<Vec<u8>> {
        let counting = self.sketches.iter();
        let mut counting = counting
            .filter(|sketch| self.is_current(sketch.base, mark))
            .map(|sketch| &sketch.value[..])
            .peekable();
        counting.peek()?;
        let base = match &self.last {
            Some((_, Content::Text(text, _))) => {
                registers_of(text).ok()?;
                Some(text.clone())
            }
            Some((_, Content::Tombstone)) | None => None,
            Some((_, Content::Shown | Content::Dropped { .. })) => return None,
        };
        let join = |joined: Vec<u8>, value: &[u8]| join(&joined, value);
        match base {
            Some(base) => Some(counting.fold(base, join)),
            None => {
                let first = counting.next()?.to_vec();
                Some(counting.fold(first, join))
            }
        }
    }

    /// Clears sketches that equal the value in the register's entry, so that it is stored once.
    pub fn leave_out_shown(&mut self, shown: &[u8]) {
        for sketch in &mut self.sketches {
            if sketch.value == shown {
                sketch.value = Vec::new();
            }
        }
    }

    /// Restores the sketches that [`Register::leave_out_shown`] cleared.
    pub(crate) fn put_shown_back(&mut self, shown: &[u8]) {
        for sketch in &mut self.sketches {
            if sketch.value.is_empty() {
                sketch.value = shown.to_vec();
            }
        }
    }
}
