//! `FT.SPELLCHECK`: each node lists the terms near the words that it lacks, and the client's node merges those lists.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coterie_base::working_memory::{MemoryPool, Reservation};
use coterie_protocol::{ReplyWriter, RespVersion};
use serde::{Deserialize, Serialize};

use crate::args::Args;
use crate::definition::Definition;
use crate::error::{Error, Result, at_most, invalid, shown};
use crate::index::{EVERY_NUMBER, Index, Space, Term};
use crate::matching::Scope;
use crate::meter::Meter;
use crate::pattern::Pattern;
use crate::query::{Options, Settings};
use crate::syntax::{Fields, Node};
use crate::text::{folded, is_word};

const DISTANCE_MAX: usize = 4;
/// Each word takes a pass over all terms.
const WORDS_MAX: usize = 1024;
/// The letters of a word that is checked. Redis has the same least number.
const LETTERS: std::ops::RangeInclusive<usize> = 3..=256;
/// About the bytes of a suggestion beyond its text.
const ENTRY_BYTES: usize = 96;

/// The words of a dictionary.
type Dictionary = BTreeSet<Vec<u8>>;

struct Word {
    text: Vec<u8>,
    fields: Fields,
    /// Matches the words that are near enough.
    pattern: Pattern,
}

/// A parsed `FT.SPELLCHECK`.
pub struct SpellCheck {
    /// Each once, in the order of the query.
    words: Vec<Word>,
    /// The names of dictionaries.
    included: BTreeSet<Vec<u8>>,
    excluded: BTreeSet<Vec<u8>>,
    timeout: Option<u64>,
}

/// The answer of one node. It travels in postcard.
#[derive(Serialize, Deserialize)]
struct Report<'a> {
    documents: u64,
    /// One for each word.
    #[serde(borrow)]
    findings: Vec<Finding<'a>>,
}

#[derive(Serialize, Deserialize)]
enum Finding<'a> {
    /// A document has the word.
    Known,
    /// The terms near it, each with the number of its documents.
    Near(#[serde(borrow)] Vec<(&'a [u8], u64)>),
}

/// A term and the share of the documents that have it.
type Suggestion = (Vec<u8>, f64);

/// The misspelled words, each with its suggestions from the best on.
pub struct Corrections {
    words: Vec<(Vec<u8>, Vec<Suggestion>)>,
    _memory: Reservation,
}

impl SpellCheck {
    /// Parses the arguments that follow the name of the index.
    pub fn parse(args: &[&[u8]], definition: &Definition, settings: &Settings) -> Result<Self> {
        let mut args = Args::new(args);
        let text = args.value("FT.SPELLCHECK")?;
        let (mut options, mut distance) = (Options::new(definition, settings), 1);
        let (mut included, mut excluded) = (BTreeSet::new(), BTreeSet::new());
        while let Some(option) = args.keyword() {
            match option.as_str() {
                "DISTANCE" => distance = args.count(&option)?,
                "TERMS" if args.eat("INCLUDE") => _ = included.insert(args.value(&option)?.into()),
                "TERMS" if args.eat("EXCLUDE") => _ = excluded.insert(args.value(&option)?.into()),
                "TERMS" => return Err(invalid!("TERMS must be followed by INCLUDE or EXCLUDE")),
                _ => options.parse(&option, &mut args)?,
            }
        }
        if !(1..=DISTANCE_MAX).contains(&distance) {
            return Err(invalid!("DISTANCE must be between 1 and {DISTANCE_MAX}"));
        }
        options.context.verbatim = true;
        let mut check = SpellCheck {
            words: Vec::new(),
            included,
            excluded,
            timeout: options.timeout,
        };
        check.add_words(options.selection(text)?.root, distance)?;
        Ok(check)
    }

    fn add_words(&mut self, node: Node, distance: usize) -> Result<()> {
        match node {
            Node::Word { text, fields, .. } => {
                let word = Vec::from_iter(String::from_utf8_lossy(&text).chars());
                let is_new = || self.words.iter().all(|it| it.text != text);
                if LETTERS.contains(&word.len()) && is_word(&text) && is_new() {
                    let pattern = Pattern::Fuzzy { word, distance };
                    self.words.push(Word {
                        text,
                        fields,
                        pattern,
                    });
                }
                at_most(self.words.len(), WORDS_MAX, "The number of words")
            }
            Node::And(children, _) | Node::Or(children) => {
                (children.into_iter()).try_for_each(|it| self.add_words(it, distance))
            }
            Node::Not(child) | Node::Optional(child) | Node::Weighted(_, child) => {
                self.add_words(*child, distance)
            }
            _ => Ok(()),
        }
    }

    /// Returns the milliseconds of `TIMEOUT`, where 0 asks for no limit.
    pub fn timeout(&self) -> Option<u64> {
        self.timeout
    }

    /// Merges what [`Index::check_spelling`] has returned on all nodes, and applies the dictionaries.
    pub fn finish<'d>(
        &self,
        reports: &[Vec<u8>],
        dictionary: &dyn Fn(&[u8]) -> Option<&'d Dictionary>,
        (pool, stop): (&Arc<MemoryPool>, &dyn Fn() -> bool),
    ) -> Result<Corrections> {
        let meter = Meter::new(pool, stop);
        let included = folded_words(&self.included, dictionary, &meter)?;
        let excluded = folded_words(&self.excluded, dictionary, &meter)?;
        let decode = |bytes| {
            let report = postcard::from_bytes::<Report<'_>>(bytes).ok();
            let report = report.filter(|it| it.findings.len() == self.words.len());
            report.ok_or(Error::Malformed)
        };
        let reports = reports.iter().map(|it| decode(it));
        let reports = reports.collect::<Result<Vec<_>>>()?;
        let documents: f64 = reports.iter().map(|it| it.documents as f64).sum();
        let (mut words, mut memory) = (Vec::new(), meter.reservation());
        for (place, word) in self.words.iter().enumerate() {
            let counts = merge(reports.iter().map(|it| &it.findings[place]));
            let Some(mut counts) = counts.filter(|_| !excluded.contains(&word.text)) else {
                continue;
            };
            for listed in &included {
                meter.tick(word.pattern.steps(listed))?;
                if word.pattern.matches(listed) {
                    counts.entry(listed).or_default();
                }
            }
            counts.retain(|term, _| !excluded.contains(*term));
            memory.try_grow(counts.keys().map(|it| ENTRY_BYTES + it.len()).sum())?;
            let score = |(term, count): (&[u8], f64)| (term.to_vec(), count / documents.max(1.0));
            let mut suggestions = Vec::from_iter(counts.into_iter().map(score));
            suggestions.sort_by(|one, other| other.1.total_cmp(&one.1));
            words.push((word.text.clone(), suggestions));
        }
        Ok(Corrections {
            words,
            _memory: memory,
        })
    }
}

/// Returns the words of all dictionaries with these names.
fn folded_words<'d>(
    names: &BTreeSet<Vec<u8>>,
    dictionary: &dyn Fn(&[u8]) -> Option<&'d Dictionary>,
    meter: &Meter<'_>,
) -> Result<Dictionary> {
    let mut words = Dictionary::new();
    for name in names {
        let missing = || invalid!("Dict does not exist: {}", shown(name));
        for word in dictionary(name).ok_or_else(missing)? {
            meter.allocate(ENTRY_BYTES + word.len())?;
            words.insert(folded(word));
        }
    }
    Ok(words)
}

/// Sums the documents of each term; `None` if any node knows the word.
fn merge<'a>(findings: impl Iterator<Item = &'a Finding<'a>>) -> Option<BTreeMap<&'a [u8], f64>> {
    let mut counts = BTreeMap::new();
    for finding in findings {
        let Finding::Near(terms) = finding else {
            return None;
        };
        for &(term, count) in terms {
            *counts.entry(term).or_default() += count as f64;
        }
    }
    Some(counts)
}

impl Index {
    /// Returns this node's report for [`SpellCheck::finish`], and adds its bytes to a reservation.
    pub fn check_spelling(
        &self,
        check: &SpellCheck,
        scope: &Scope<'_>,
        memory: &mut Reservation,
    ) -> Result<Vec<u8>> {
        let meter = Meter::new(scope.pool, scope.stop);
        let findings = (check.words.iter()).map(|it| self.find_near(it, scope, &meter));
        let report = Report {
            documents: self.count(scope) as u64,
            findings: findings.collect::<Result<_>>()?,
        };
        let bytes = postcard::to_vec(&report).expect("all its lists have a known length");
        memory.try_grow(bytes.len())?;
        Ok(bytes)
    }

    fn find_near(&self, word: &Word, scope: &Scope<'_>, meter: &Meter<'_>) -> Result<Finding<'_>> {
        let exact = self.dictionary.get(Space::Words, &word.text);
        if exact.is_some_and(|term| self.docs_with(term).any(|it| scope.includes(self, it.slot))) {
            return Ok(Finding::Known);
        }
        let mut near = Vec::new();
        for (text, term) in self.dictionary.scan(Space::Words, b"") {
            meter.tick(word.pattern.steps(text))?;
            if word.pattern.matches(text) && is_word(text) {
                meter.tick(term.live as usize)?;
                meter.reserve(ENTRY_BYTES + text.len())?;
                let count = self.count_with(term, &word.fields, scope);
                near.extend((count > 0).then_some((text, count as u64)));
            }
        }
        Ok(Finding::Near(near))
    }

    /// Counts the documents of a scope that have a term in some fields.
    fn count_with(&self, term: &Term, fields: &Fields, scope: &Scope<'_>) -> usize {
        if matches!(fields, Fields::All) && scope.is_whole(self) {
            return term.live as usize;
        }
        let entries = term.postings.within(EVERY_NUMBER).flat_map(|it| it.iter());
        let counted = entries.filter(|(doc, occurrences)| {
            self.is_live(*doc)
                && scope.includes(self, doc.slot)
                && occurrences.iter().any(|it| fields.contains(it.field()))
        });
        counted.count()
    }
}

impl Corrections {
    /// Writes the whole reply.
    pub fn write(&self, reply: &mut ReplyWriter<'_>) {
        if reply.version() == RespVersion::Resp2 {
            return self.write_arrays(reply);
        }
        reply.map(1);
        reply.simple("results");
        reply.map(self.words.len());
        for (word, suggestions) in &self.words {
            reply.bulk(word);
            reply.array(suggestions.len());
            for (term, score) in suggestions {
                reply.map(1);
                reply.bulk(term);
                reply.double(*score);
            }
        }
    }

    fn write_arrays(&self, reply: &mut ReplyWriter<'_>) {
        reply.array(self.words.len());
        for (word, suggestions) in &self.words {
            reply.array(3);
            reply.bulk(b"TERM");
            reply.bulk(word);
            reply.array(suggestions.len());
            for (term, score) in suggestions {
                reply.array(2);
                reply.double(*score);
                reply.bulk(term);
            }
        }
    }
}
