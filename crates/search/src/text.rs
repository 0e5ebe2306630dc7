//! Splits text into terms, folds their case and stems them.
//!
//! A *token* ends at ASCII punctuation and spaces, as in Redis. One with other characters can have several *words*, or none.

use std::borrow::Cow;
use std::ops::Range;

use frostem::{Algorithm, Stemmer};

use crate::error::Result;
use crate::unicode;

/// Longer words are identifiers rather than language.
const STEMMED_BYTES_MAX: usize = 64;

/// Chinese has no stemmer. Each of its ideographs is a word, and a query for a longer word is their phrase.
const LANGUAGES: [(&str, Option<Algorithm>); 29] = [
    ("english", Some(Algorithm::English)),
    ("arabic", Some(Algorithm::Arabic)),
    ("armenian", Some(Algorithm::Armenian)),
    ("basque", Some(Algorithm::Basque)),
    ("catalan", Some(Algorithm::Catalan)),
    ("chinese", None),
    ("danish", Some(Algorithm::Danish)),
    ("dutch", Some(Algorithm::Dutch)),
    ("finnish", Some(Algorithm::Finnish)),
    ("french", Some(Algorithm::French)),
    ("german", Some(Algorithm::German)),
    ("greek", Some(Algorithm::Greek)),
    ("hindi", Some(Algorithm::Hindi)),
    ("hungarian", Some(Algorithm::Hungarian)),
    ("indonesian", Some(Algorithm::Indonesian)),
    ("irish", Some(Algorithm::Irish)),
    ("italian", Some(Algorithm::Italian)),
    ("lithuanian", Some(Algorithm::Lithuanian)),
    ("nepali", Some(Algorithm::Nepali)),
    ("norwegian", Some(Algorithm::Norwegian)),
    ("portuguese", Some(Algorithm::Portuguese)),
    ("romanian", Some(Algorithm::Romanian)),
    ("russian", Some(Algorithm::Russian)),
    ("serbian", Some(Algorithm::Serbian)),
    ("spanish", Some(Algorithm::Spanish)),
    ("swedish", Some(Algorithm::Swedish)),
    ("tamil", Some(Algorithm::Tamil)),
    ("turkish", Some(Algorithm::Turkish)),
    ("yiddish", Some(Algorithm::Yiddish)),
];

/// A language, by its place in the table. The default is English.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Language(u8);

impl Language {
    pub fn all() -> impl Iterator<Item = Language> {
        (0..LANGUAGES.len() as u8).map(Language)
    }

    pub fn parse(name: &[u8]) -> Option<Language> {
        Language::all().find(|language| name.eq_ignore_ascii_case(language.name().as_bytes()))
    }

    pub fn name(self) -> &'static str {
        LANGUAGES[usize::from(self.0)].0
    }

    /// Returns the language's bit in a set of them.
    pub fn bit(self) -> u32 {
        1 << self.0
    }

    pub(crate) fn is_chinese(self) -> bool {
        self.name() == "chinese"
    }

    /// Returns the stem of a word in lower case, which may be the word itself.
    pub fn stem(self, word: &[u8]) -> Cow<'_, [u8]> {
        match (LANGUAGES[usize::from(self.0)].1, str::from_utf8(word)) {
            (Some(algorithm), Ok(text)) if word.len() <= STEMMED_BYTES_MAX => {
                match Stemmer::new(algorithm).stem(text) {
                    Cow::Borrowed(stem) => Cow::Borrowed(stem.as_bytes()),
                    Cow::Owned(stem) => Cow::Owned(stem.into_bytes()),
                }
            }
            _ => Cow::Borrowed(word),
        }
    }
}

/// The words that are neither indexed nor searched.
#[derive(Clone, Default)]
pub(crate) enum StopWords {
    #[default]
    English,
    /// The words are sorted and in lower case.
    Listed(Vec<Vec<u8>>),
}

pub(crate) static NO_STOP_WORDS: StopWords = StopWords::Listed(Vec::new());

impl StopWords {
    pub fn listed(words: &[&[u8]]) -> StopWords {
        let mut words: Vec<_> = words.iter().map(|word| lower(word)).collect();
        words.sort();
        words.dedup();
        StopWords::Listed(words)
    }

    /// Returns whether it is a list with a word, which need not be in lower case.
    fn lists(&self, word: &[u8]) -> bool {
        matches!(self, StopWords::Listed(_)) && self.contains(&lower(word))
    }

    #[rustfmt::skip]
    pub fn contains(&self, word: &[u8]) -> bool {
        match self {
            StopWords::English => matches!(
                word,
                b"a" | b"an" | b"and" | b"are" | b"as" | b"at" | b"be" | b"but" | b"by" | b"for" | b"if" | b"in"
                    | b"into" | b"is" | b"it" | b"no" | b"not" | b"of" | b"on" | b"or" | b"such" | b"that" | b"the"
                    | b"their" | b"then" | b"there" | b"these" | b"they" | b"this" | b"to" | b"was" | b"will" | b"with"
            ),
            StopWords::Listed(words) => words.binary_search_by(|listed| listed[..].cmp(word)).is_ok(),
        }
    }
}

/// Returns whether a byte belongs to a word without being escaped.
pub(crate) fn is_word_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii()
}

/// Returns the length of the word at the beginning of a text, in which a backslash escapes any byte.
pub(crate) fn word_length(text: &[u8]) -> usize {
    let mut at = 0;
    loop {
        match text.get(at) {
            Some(&byte) if is_word_byte(byte) => at += 1,
            Some(b'\\') if at + 1 < text.len() => at += 2,
            _ => return at,
        }
    }
}

pub(crate) fn unescape(text: &[u8]) -> Cow<'_, [u8]> {
    if !text.contains(&b'\\') {
        return Cow::Borrowed(text);
    }
    let mut bytes = text.iter().copied();
    let mut plain = Vec::with_capacity(text.len());
    while let Some(byte) = bytes.next() {
        plain.push(if byte == b'\\' {
            bytes.next().unwrap_or(byte)
        } else {
            byte
        });
    }
    Cow::Owned(plain)
}

/// Appends a text in lower case. Bytes that are not UTF-8 stay as they are.
pub(crate) fn push_lower(text: &[u8], out: &mut Vec<u8>) {
    if text.is_ascii() {
        return out.extend(text.iter().map(u8::to_ascii_lowercase));
    }
    for chunk in text.utf8_chunks() {
        for letter in chunk.valid().chars().flat_map(char::to_lowercase) {
            out.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes());
        }
        out.extend_from_slice(chunk.invalid());
    }
}

pub(crate) fn lower(text: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(text.len());
    push_lower(text, &mut out);
    out
}

/// Returns a text in the form in which words are compared.
pub(crate) fn folded(text: &[u8]) -> Vec<u8> {
    beyond_ascii(text).map_or_else(|| lower(text), |it| unicode::fold(it).into_bytes())
}

/// Returns whether a term is a word, and not a [token](Role::Token).
pub(crate) fn is_word(term: &[u8]) -> bool {
    beyond_ascii(term).is_none_or(|it| words(it, &NO_STOP_WORDS).any(|(_, word, _)| word == term))
}

/// The part that a term has in its text.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Word,
    StopWord,
    /// A token in lower case that differs from its words, which it follows. Patterns with punctuation need it, and so do
    /// stemmers that tell letters apart that are folded into one.
    Token,
}

/// Calls `visit` with the place, the text and the role of each term of a text.
#[inline]
pub(crate) fn for_each_term(
    text: &[u8],
    (language, stop_words): (Language, &StopWords),
    mut visit: impl FnMut(Range<usize>, &[u8], Role) -> Result<()>,
) -> Result<()> {
    let mut lowered = Vec::new();
    for place in tokens(text, language) {
        let written = &text[place.clone()];
        // Most words are their own terms.
        if written.iter().all(u8::is_ascii_lowercase) {
            let role = match stop_words.contains(written) {
                true => Role::StopWord,
                false => Role::Word,
            };
            visit(place, written, role)?;
            continue;
        }
        let token = unescape(written);
        lowered.clear();
        push_lower(&token, &mut lowered);
        if stop_words.contains(&lowered) {
            visit(place, &lowered, Role::StopWord)?;
        } else if let Some(token) = beyond_ascii(&token) {
            let mut is_word = false;
            for (part, word, role) in words(token, stop_words) {
                is_word |= word == lowered;
                // Escapes have moved the parts.
                let own = match token.len() == place.len() {
                    true => place.start + part.start..place.start + part.end,
                    false => place.clone(),
                };
                visit(own, &word, role)?;
            }
            if !is_word {
                visit(place, &lowered, Role::Token)?;
            }
        } else {
            visit(place, &lowered, Role::Word)?;
        }
    }
    Ok(())
}

/// Returns a token if it is UTF-8 but not ASCII. Any other is one word.
pub(crate) fn beyond_ascii(token: &[u8]) -> Option<&str> {
    (!token.is_ascii()).then(|| str::from_utf8(token).ok())?
}

/// Returns the place, the folded text and the role of each word of a token.
pub(crate) fn words<'a>(
    token: &'a str,
    stop_words: &'a StopWords,
) -> impl Iterator<Item = (Range<usize>, Vec<u8>, Role)> {
    unicode::split(token).filter_map(|place| {
        let written = &token[place.clone()];
        let word = unicode::fold(written).into_bytes();
        let is_stop_word = stop_words.contains(&word) || stop_words.lists(written.as_bytes());
        let role = if is_stop_word {
            Role::StopWord
        } else {
            Role::Word
        };
        (!word.is_empty()).then_some((place, word, role))
    })
}

/// Returns the places of the tokens of a text.
fn tokens(text: &[u8], language: Language) -> impl Iterator<Item = Range<usize>> {
    let (chinese, mut at) = (language.is_chinese(), 0);
    std::iter::from_fn(move || {
        while at < text.len() {
            let (start, rest) = (at, &text[at..]);
            let length = if chinese {
                chinese_word_length(rest)
            } else {
                word_length(rest)
            };
            at += length.max(1);
            if length > 0 && !(chinese && is_wide_punctuation(&rest[..length])) {
                return Some(start..at);
            }
        }
        None
    })
}

/// The first byte tells the ideographs, kana and wide punctuation from U+3000 on, all of which take three bytes.
fn is_wide(byte: u8) -> bool {
    matches!(byte, 0xe3..=0xe9 | 0xef)
}

fn is_wide_punctuation(word: &[u8]) -> bool {
    matches!(word, [0xe3, 0x80, _] | [0xef, 0xbc, 0x80..=0x8f | 0x9a..=0xa0])
}

fn chinese_word_length(text: &[u8]) -> usize {
    match text.first() {
        Some(&byte) if is_wide(byte) => text.len().min(3),
        _ => text
            .iter()
            .take_while(|&&byte| is_word_byte(byte) && !is_wide(byte))
            .count(),
    }
}
