//! Splits a token at Unicode's punctuation and spaces, and folds its words into the one form that is compared.

use std::ops::Range;
use std::sync::LazyLock;

use icu_casemap::CaseMapperBorrowed;
use icu_normalizer::{ComposingNormalizerBorrowed, DecomposingNormalizerBorrowed};
use icu_properties::props::{
    DefaultIgnorableCodePoint, EmojiPresentation, GeneralCategory, GeneralCategoryGroup,
};
use icu_properties::{CodePointMapData, CodePointSetData};
use icu_segmenter::{WordSegmenter, WordSegmenterBorrowed};

const ZERO_WIDTH_SPACE: char = '\u{200b}';

enum Class {
    Letter,
    /// A word by itself.
    Emoji,
    Separator,
}

/// An ASCII character in a token is a letter, a digit, or was escaped.
fn class_of(letter: char) -> Class {
    const SEPARATORS: GeneralCategoryGroup = GeneralCategoryGroup::Punctuation
        .union(GeneralCategoryGroup::Separator)
        .union(GeneralCategoryGroup::Symbol)
        .union(GeneralCategoryGroup::Control);
    match CodePointMapData::<GeneralCategory>::new().get(letter) {
        _ if letter.is_ascii() => Class::Letter,
        GeneralCategory::OtherSymbol
            if CodePointSetData::new::<EmojiPresentation>().contains(letter) =>
        {
            Class::Emoji
        }
        category if SEPARATORS.contains(category) || letter == ZERO_WIDTH_SPACE => Class::Separator,
        _ => Class::Letter,
    }
}

/// Returns the places of the words in a token.
pub(crate) fn split(token: &str) -> impl Iterator<Item = Range<usize>> {
    let classes = (token.char_indices()).map(|(at, it)| (at..at + it.len_utf8(), class_of(it)));
    let mut classes = classes.peekable();
    std::iter::from_fn(move || {
        let (mut word, class) = classes.find(|it| !matches!(it.1, Class::Separator))?;
        while let Some((next, _)) =
            classes.next_if(|it| matches!((&class, &it.1), (Class::Letter, Class::Letter)))
        {
            word.end = next.end;
        }
        Some(word)
    })
}

/// Returns whether a text has a symbol such as `€` or `★`, which people search for, unlike punctuation.
pub(crate) fn has_symbol(text: &str) -> bool {
    let categories = CodePointMapData::<GeneralCategory>::new();
    (text.chars()).any(|it| GeneralCategoryGroup::Symbol.contains(categories.get(it)))
}

/// Returns a word in NFKC with its case folded, and without invisible characters. It may be empty then.
pub(crate) fn fold(word: &str) -> String {
    let invisible = CodePointSetData::new::<DefaultIgnorableCodePoint>();
    let visible = word.chars().filter(|it| !invisible.contains(*it));
    let decomposed =
        String::from_iter(DecomposingNormalizerBorrowed::new_nfkd().normalize_iter(visible));
    let mut folded = CaseMapperBorrowed::new().fold_string(&decomposed);
    // Turkish pairs `I` with `ı` and `İ` with `i`, and a query need not be in its document's language.
    if folded.contains(['ı', '\u{307}']) {
        folded = folded.replace('ı', "i").replace("i\u{307}", "i").into();
    }
    ComposingNormalizerBorrowed::new_nfkc()
        .normalize(&folded)
        .into_owned()
}

/// Splits Chinese text into words by a dictionary. Neighbors that it does not know, such as those of a name, stay together.
pub(crate) fn chinese_words(text: &str) -> Vec<&str> {
    static SEGMENTER: LazyLock<WordSegmenterBorrowed<'static>> =
        LazyLock::new(|| WordSegmenter::new_dictionary(Default::default()));
    let ends = Vec::from_iter(SEGMENTER.segment_str(text));
    let segments = Vec::from_iter(ends.windows(2).map(|it| it[0]..it[1]));
    let is_single = |it: &Range<usize>| text[it.clone()].chars().nth(1).is_none();
    let words = segments.chunk_by(|one, other| is_single(one) && is_single(other));
    Vec::from_iter(words.map(|it| &text[it[0].start..it[it.len() - 1].end]))
}
