//! Gives words that sound alike the same code, by Double Metaphone.

use icu_normalizer::DecomposingNormalizerBorrowed;
use rphonetic::{DoubleMetaphone, Encoder};

use crate::error::{Result, invalid, shown};

/// Redis takes these names, and has one algorithm for all of them.
const MATCHERS: [&str; 4] = ["dm:en", "dm:fr", "dm:pt", "dm:es"];
/// Shorter words would sound like too many others, and longer ones are identifiers.
const LETTERS: std::ops::RangeInclusive<usize> = 3..=64;

/// Parses the value of `PHONETIC`.
pub(crate) fn parse_matcher(name: &[u8]) -> Result<&'static str> {
    let known = MATCHERS.into_iter().find(|it| it.as_bytes() == name);
    known.ok_or_else(|| {
        let all = MATCHERS.join(", ");
        invalid!(
            "Invalid phonetic matcher `{}`: use one of {all}",
            shown(name)
        )
    })
}

/// Returns the code of a word of Latin letters in lower case. It begins with `<`, which tells it from a stem.
pub(crate) fn code_of(word: &[u8]) -> Option<Box<[u8]>> {
    let word = str::from_utf8(word).ok()?;
    if !LETTERS.contains(&word.chars().count()) || !word.chars().all(char::is_alphabetic) {
        return None;
    }
    // Of all marks, only the cedilla changes the sound of a consonant.
    let letters = word.chars().map(|it| if it == 'ç' { 's' } else { it });
    let letters = DecomposingNormalizerBorrowed::new_nfkd().normalize_iter(letters);
    let plain = String::from_iter(letters.filter(char::is_ascii_alphabetic));
    let code = DoubleMetaphone::default().encode(&plain);
    (!code.is_empty()).then(|| [b"<", code.as_bytes()].concat().into())
}
