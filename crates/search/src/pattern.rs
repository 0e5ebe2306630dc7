//! The patterns that select terms of the dictionary: prefixes, suffixes, infixes, wildcards and fuzzy terms.

use coterie_protocol::text::glob;
use memchr::memmem;

/// Backtracking is quickest for words, but may take the product of both lengths.
const BACKTRACKED_BYTES_MAX: usize = 256;

pub(crate) enum Pattern {
    Prefix(Vec<u8>),
    Suffix(Vec<u8>),
    Infix(Box<memmem::Finder<'static>>),
    /// The pattern has `*`, `?` and escapes, and its brackets are escaped.
    Wildcard(Vec<u8>),
    Fuzzy {
        word: Vec<char>,
        distance: usize,
    },
}

impl Pattern {
    /// Makes the pattern of a text that has a star before it, after it, or both.
    pub(crate) fn affix(text: Vec<u8>, before: bool, after: bool) -> Pattern {
        match (before, after) {
            (true, true) => Pattern::Infix(Box::new(memmem::Finder::new(&text).into_owned())),
            (true, false) => Pattern::Suffix(text),
            (false, _) => Pattern::Prefix(text),
        }
    }

    pub(crate) fn wildcard(text: &[u8]) -> Pattern {
        let mut pattern = Vec::with_capacity(text.len());
        let mut escaped = false;
        for &byte in text {
            if byte == b'[' && !escaped {
                pattern.push(b'\\');
            }
            pattern.push(byte);
            escaped = byte == b'\\' && !escaped;
        }
        Pattern::Wildcard(pattern)
    }

    /// Returns the bytes with which all matching terms begin.
    pub fn prefix(&self) -> &[u8] {
        match self {
            Pattern::Prefix(prefix) => prefix,
            Pattern::Wildcard(pattern) => pattern
                .split(|byte| b"*?\\".contains(byte))
                .next()
                .unwrap_or_default(),
            _ => &[],
        }
    }

    /// Returns about how many steps `matches` takes at most.
    pub fn steps(&self, term: &[u8]) -> usize {
        match self {
            Pattern::Wildcard(pattern) => 4 + term.len() * pattern.len() / 8,
            Pattern::Fuzzy { word, .. } => 4 + word.len() * word.len() / 8,
            _ => 4 + term.len() / 32,
        }
    }

    pub fn matches(&self, term: &[u8]) -> bool {
        match self {
            Pattern::Prefix(prefix) => term.starts_with(prefix),
            Pattern::Suffix(suffix) => term.ends_with(suffix),
            Pattern::Infix(finder) => finder.find(term).is_some(),
            Pattern::Wildcard(pattern) if term.len() > BACKTRACKED_BYTES_MAX => {
                matches_in_one_pass(pattern, term)
            }
            Pattern::Wildcard(pattern) => glob::matches(pattern, term, glob::Case::Sensitive),
            Pattern::Fuzzy { word, distance } => {
                term.len() + distance >= word.len()
                    && term.len() <= 4 * (word.len() + distance)
                    && is_within(word, &String::from_utf8_lossy(term), *distance)
            }
        }
    }
}

/// Matches a wildcard pattern by the shift-and algorithm. Bit `n` of the state says that `n` of its elements have matched,
/// not counting stars.
fn matches_in_one_pass(pattern: &[u8], term: &[u8]) -> bool {
    let width = pattern.len() / 64 + 1;
    let [mut state, mut stars, mut any, mut literals] =
        [1, 1, 1, 256].map(|rows| vec![0u64; rows * width]);
    let (mut bytes, mut count) = (pattern.iter(), 0);
    while let Some(byte) = bytes.next() {
        let row = match byte {
            b'*' => &mut stars[..],
            b'?' => &mut any[..],
            b'\\' => &mut literals[usize::from(*bytes.next().unwrap_or(byte)) * width..],
            _ => &mut literals[usize::from(*byte) * width..],
        };
        row[count / 64] |= 1 << (count % 64);
        count += usize::from(*byte != b'*');
    }
    state[0] = 1;
    for &byte in term {
        let (literal, mut carry) = (&literals[usize::from(byte) * width..], 0);
        for (at, word) in state.iter_mut().enumerate() {
            let advancing = *word & (literal[at] | any[at]);
            *word = (advancing << 1) | carry | (*word & stars[at]);
            carry = advancing >> 63;
        }
    }
    (state[count / 64] >> (count % 64)) & 1 == 1
}

/// Returns whether the Levenshtein distance of two words is at most `distance`.
fn is_within(word: &[char], term: &str, distance: usize) -> bool {
    let mut row: smallvec::SmallVec<usize, 32> = (0..=word.len()).collect();
    for letter in term.chars() {
        let mut diagonal = row[0];
        row[0] += 1;
        for (at, &wanted) in word.iter().enumerate() {
            let best = (diagonal + usize::from(wanted != letter))
                .min(row[at] + 1)
                .min(row[at + 1] + 1);
            diagonal = std::mem::replace(&mut row[at + 1], best);
        }
        if row.iter().all(|&edits| edits > distance) {
            return false;
        }
    }
    row[word.len()] <= distance
}

impl std::fmt::Display for Pattern {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let text = String::from_utf8_lossy;
        match self {
            Pattern::Prefix(prefix) => write!(out, "PREFIX{{{}*}}", text(prefix)),
            Pattern::Suffix(suffix) => write!(out, "SUFFIX{{*{}}}", text(suffix)),
            Pattern::Infix(finder) => write!(out, "INFIX{{*{}*}}", text(finder.needle())),
            Pattern::Wildcard(pattern) => write!(out, "WILDCARD{{{}}}", text(pattern)),
            Pattern::Fuzzy { word, .. } => write!(out, "FUZZY{{{}}}", String::from_iter(word)),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn fuzz_one_pass_agrees_with_backtracking(
            pairs in prop::collection::vec((r"[aab**?\\]{0,6}", r"[ab*\\]{1,5}"), 20),
            shared in "[ab]{0,140}",
        ) {
            for (pattern, term) in pairs {
                let [pattern, term] = [pattern, term].map(|it| format!("{shared}{it}").into_bytes());
                let expected = glob::matches(&pattern, &term, glob::Case::Sensitive);
                prop_assert_eq!(matches_in_one_pass(&pattern, &term), expected);
            }
        }
    }
}
