//! The groups of synonyms of one index. Queries are expanded by them, so they change no postings.

use std::collections::BTreeSet;

use hashbrown::HashMap;
use smallvec::SmallVec;

use crate::text::{folded, lower};

/// Groups of words, each of which finds the others.
#[derive(Debug, Default)]
pub struct Synonyms {
    groups: Vec<Vec<Vec<u8>>>,
    /// The places of the groups that have each word.
    places: HashMap<Vec<u8>, SmallVec<usize, 1>>,
}

impl Synonyms {
    /// Returns a word as `FT.SYNDUMP` shows it.
    pub fn stored_form(word: &[u8]) -> Vec<u8> {
        lower(word)
    }

    /// Makes them from the words of each group.
    pub fn new<'w>(groups: impl Iterator<Item = &'w BTreeSet<Vec<u8>>>) -> Synonyms {
        let mut synonyms = Synonyms::default();
        for (place, group) in groups.enumerate() {
            let words = group.iter().map(|it| folded(it));
            let words = Vec::from_iter(words.filter(|it| !it.is_empty()));
            for word in &words {
                synonyms.places.entry(word.clone()).or_default().push(place);
            }
            synonyms.groups.push(words);
        }
        synonyms
    }

    /// Returns the words of all groups that have a folded one, with that itself and with repetitions.
    pub(crate) fn around(&self, word: &[u8]) -> impl Iterator<Item = &[u8]> + use<'_> {
        let places = self.places.get(word).into_iter().flatten();
        places
            .flat_map(|&place| &self.groups[place])
            .map(Vec::as_slice)
    }
}
