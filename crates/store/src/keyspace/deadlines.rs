//! Index of keys by expiry, earliest first: for keys that expire, and for hashes with expiring fields.
//!
//! A note is a time and the hash of a key. Its time is a lower bound of the key's expiry. Extending an expiry leaves
//! the note as it is, because this is by far the most common change (sessions, caches) and must cost nothing; the note
//! is corrected when it comes due. Notes of keys that are gone may stay behind. Once stale notes are the majority, each
//! change also checks some others, until few are stale again.

use crate::containers::{CountedTree, Keyed};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Note {
    at: u64,
    hash: u64,
}

impl Keyed for Note {
    type Key = Note;

    fn key(&self) -> Note {
        *self
    }
}

/// Maximum number of notes checked per change.
const LOOKS: usize = 64;

/// Lower bounds of expiry times, with the hashes of their keys.
pub struct Deadlines {
    notes: CountedTree<Note>,
    /// Number of keys with an expiry.
    length: usize,
    /// Time of the earliest note; `u64::MAX` if there is none.
    first: u64,
    /// Rank at which the search for stale notes continues.
    next: usize,
}

impl Default for Deadlines {
    fn default() -> Self {
        Deadlines {
            notes: CountedTree::new(),
            length: 0,
            first: u64::MAX,
            next: 0,
        }
    }
}

impl Deadlines {
    /// Number of keys with an expiry.
    pub fn len(&self) -> usize {
        self.length
    }

    /// Returns a time before which nothing expires, Unix milliseconds.
    pub fn first(&self) -> u64 {
        self.first
    }

    /// Memory of the index, in bytes.
    pub fn allocated_bytes(&self) -> usize {
        self.notes.allocated_bytes()
    }

    /// Records that the expiry of the key with this hash changed; `None` means no expiry. `time_of` returns the current
    /// expiry of a key, given its hash.
    #[inline]
    pub fn change(
        &mut self,
        hash: u64,
        (before, after): (Option<u64>, Option<u64>),
        time_of: impl Fn(u64) -> Option<u64>,
    ) {
        match (before, after) {
            (None, None) => {}
            (Some(before), Some(after)) if before <= after => {}
            _ => self.change_note(hash, (before, after), time_of),
        }
    }

    fn change_note(
        &mut self,
        hash: u64,
        (before, after): (Option<u64>, Option<u64>),
        time_of: impl Fn(u64) -> Option<u64>,
    ) {
        self.length = self.length + usize::from(after.is_some()) - usize::from(before.is_some());
        if self.length == 0 {
            *self = Deadlines::default();
            return;
        }
        if let Some(at) = before {
            self.remove(Note { at, hash });
        }
        if let Some(at) = after {
            self.insert(Note { at, hash });
        }
        for _ in 0..LOOKS {
            if self.notes.len() <= most_notes(self.length) {
                break;
            }
            self.next = self.next.checked_rem(self.notes.len()).unwrap_or(0);
            // If a note was dropped, the next one has taken its rank.
            self.next += usize::from(self.correct(self.next, &time_of));
        }
    }

    /// Returns the key hash of a note that is earlier than `now_ms`, if there is one. The caller must correct the note
    /// afterwards, whether the key has expired or not.
    pub fn due(&self, now_ms: u64) -> Option<u64> {
        let note = self.notes.get(0).filter(|note| note.at < now_ms)?;
        Some(note.hash)
    }

    /// Corrects the earliest note.
    pub(crate) fn correct_first(&mut self, time_of: impl Fn(u64) -> Option<u64>) {
        self.correct(0, time_of);
    }

    /// Sets a note to its key's current expiry, or drops it if there is none. Returns whether the note was already
    /// correct.
    fn correct(&mut self, rank: usize, time_of: impl Fn(u64) -> Option<u64>) -> bool {
        let Some(&note) = self.notes.get(rank) else {
            return false;
        };
        let at = time_of(note.hash);
        if at == Some(note.at) {
            return true;
        }
        self.remove(note);
        if let Some(at) = at {
            self.insert(Note { at, ..note });
        }
        false
    }

    /// Returns the key hash of a randomly chosen note. The key may be gone, or have no expiry any more.
    pub(crate) fn at_random(&self, random: u64) -> Option<u64> {
        let rank = random.checked_rem(self.notes.len() as u64)?;
        self.notes.get(rank as usize).map(|note| note.hash)
    }

    fn rank(&self, note: Note) -> Result<usize, usize> {
        let rank = self.notes.partition_point(|other| other < note);
        match self.notes.get(rank) {
            Some(found) if *found == note => Ok(rank),
            _ => Err(rank),
        }
    }

    fn insert(&mut self, note: Note) {
        if self.rank(note).is_err() {
            self.notes.insert(note, |other| other < note);
            self.first = self.first.min(note.at);
        }
    }

    /// Returns whether the note was present.
    fn remove(&mut self, note: Note) -> bool {
        let Ok(rank) = self.rank(note) else {
            return false;
        };
        self.notes.remove(rank);
        if rank == 0 {
            self.first = self.notes.get(0).map_or(u64::MAX, |note| note.at);
        }
        true
    }
}

/// Number of notes for this many keys above which changes search for stale ones.
fn most_notes(keys: usize) -> usize {
    2 * keys + 8
}

coterie_base::defragment_fields!(Deadlines: notes);
coterie_base::defragment_fields!(Note);

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn tells_what_is_due_and_keeps_little_else(
            changes in prop::collection::vec((0u64..40, prop::option::of(0u64..1000)), 0..400),
        ) {
            let (mut deadlines, mut times) = (Deadlines::default(), HashMap::new());
            for (hash, after) in changes {
                let before = match after {
                    Some(at) => times.insert(hash, at),
                    None => times.remove(&hash),
                };
                let time_of = |hash| times.get(&hash).copied();
                deadlines.change(hash, (before, after), time_of);
                prop_assert_eq!(deadlines.len(), times.len());
                prop_assert!(times.values().all(|at| deadlines.first() <= *at));
                prop_assert!(deadlines.notes.len() <= most_notes(times.len()) + 1);
            }
            for now_ms in 0..=1000 {
                let mut due = Vec::new();
                while let Some(hash) = deadlines.due(now_ms) {
                    if times.get(&hash).is_some_and(|at| *at < now_ms) {
                        let before = times.remove(&hash);
                        deadlines.change(hash, (before, None), |hash| times.get(&hash).copied());
                        due.push(hash);
                    }
                    deadlines.correct_first(|hash| times.get(&hash).copied());
                }
                prop_assert!(times.values().all(|at| *at >= now_ms));
            }
            prop_assert_eq!(deadlines.notes.len(), 0);
        }
    }
}
