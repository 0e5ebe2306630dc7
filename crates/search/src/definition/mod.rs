//! The definition of an index, as `FT.CREATE` and `FT.ALTER` give it.

mod field;
mod import;
mod vector;

use std::sync::Arc;
use std::time::Duration;

use hashbrown::HashMap;

pub(crate) use field::{Field, Flag, Kind};
pub use import::InfoValue;
pub(crate) use vector::{Algorithm, VectorOptions};

use crate::args::{self, Args};
use crate::content::Selector;
use crate::error::{Result, at_most, invalid, shown};
use crate::expression::{Expression, MATCHED_TERMS};
use crate::text::{Language, StopWords};

/// An occurrence of a word has ten bits for its field.
const FIELDS_MAX: usize = 1024;

/// The options that Redis needs to save memory. They are kept for it, and change nothing here.
const HINTS: [&str; 5] = ["MAXTEXTFIELDS", "NOOFFSETS", "NOHL", "NOFIELDS", "NOFREQS"];

/// The type of the values that an index covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// Hashes.
    Hash,
    /// JSON documents.
    Json,
    /// Fields of hashes that hold JSON, which are indexed like documents.
    Item,
    /// The labels of time series, which the caller shows as hashes. Only [`Definition::on_labels`] has it.
    Labels,
}

impl Source {
    /// Returns the type of the keys that have such values, as `TYPE` names it.
    pub fn key_type(self) -> &'static str {
        match self {
            Source::Hash | Source::Item => "hash",
            Source::Json => "ReJSON-RL",
            Source::Labels => "TSDB-TYPE",
        }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Source::Hash => "HASH",
            Source::Json => "JSON",
            Source::Item => "ITEM",
            Source::Labels => "LABELS",
        }
    }
}

/// The condition that documents must meet to be indexed.
pub(crate) struct Filter {
    pub text: Vec<u8>,
    pub expression: Expression,
    pub inputs: Vec<FilterInput>,
}

pub(crate) enum FilterInput {
    Key,
    Value(Selector),
}

/// The name, keys and fields of an index.
#[derive(Clone)]
pub struct Definition {
    name: Vec<u8>,
    source: Source,
    prefixes: Vec<Vec<u8>>,
    max_idle: Option<Duration>,
    /// Whether `SKIPINITIALSCAN` was to leave keys out. They are indexed all the same, because all replicas must find the same
    /// documents, so the documents must not be deleted with the index.
    pub skips_initial_scan: bool,
    places: HashMap<Vec<u8>, usize>,
    pub(crate) fields: Vec<Field>,
    has_phonetic_field: bool,
    pub(crate) filter: Option<Arc<Filter>>,
    pub(crate) language: Language,
    pub(crate) language_field: Option<Selector>,
    pub(crate) score: f64,
    pub(crate) score_field: Option<Selector>,
    pub(crate) payload_field: Option<Selector>,
    pub(crate) stop_words: StopWords,
    pub(crate) hints: Vec<&'static str>,
}

/// The options that can be parsed only once the source and the schema are known.
#[derive(Default)]
struct Deferred<'a> {
    filter: Option<&'a [u8]>,
    language_field: Option<&'a [u8]>,
    score_field: Option<&'a [u8]>,
    payload_field: Option<&'a [u8]>,
}

impl Definition {
    /// Turns a definition on hashes into one on labels.
    pub fn on_labels(mut self) -> Definition {
        assert!(self.source == Source::Hash);
        self.source = Source::Labels;
        self
    }

    /// Parses the arguments of `FT.CREATE`, which begin with the name of the index.
    pub fn parse(args: &[&[u8]]) -> Result<Definition> {
        let mut args = Args::new(args);
        let mut definition = Definition {
            name: args.value("FT.CREATE")?.to_vec(),
            source: Source::Hash,
            prefixes: Vec::new(),
            max_idle: None,
            skips_initial_scan: false,
            places: HashMap::new(),
            fields: Vec::new(),
            has_phonetic_field: false,
            filter: None,
            language: Language::default(),
            language_field: None,
            score: 1.0,
            score_field: None,
            payload_field: None,
            stop_words: StopWords::English,
            hints: Vec::new(),
        };
        let mut deferred = Deferred::default();
        while !args.eat("SCHEMA") {
            definition.parse_option(&mut args, &mut deferred)?;
        }
        if definition.prefixes.is_empty() {
            definition.prefixes.push(Vec::new());
        }
        definition.add_fields(&mut args, false)?;
        let source = definition.source;
        let selector =
            |name: Option<&[u8]>| name.map(|name| Selector::parse(name, source)).transpose();
        definition.language_field = selector(deferred.language_field)?;
        definition.score_field = selector(deferred.score_field)?;
        definition.payload_field = selector(deferred.payload_field)?;
        definition.filter = deferred
            .filter
            .map(|text| definition.parse_filter(text))
            .transpose()?;
        Ok(definition)
    }

    fn parse_option<'a>(&mut self, args: &mut Args<'a>, deferred: &mut Deferred<'a>) -> Result<()> {
        let option = args.keyword().ok_or_else(|| invalid!("No schema found"))?;
        match option.as_str() {
            "ON" => {
                self.source = [Source::Hash, Source::Json, Source::Item]
                    .into_iter()
                    .find(|source| args.eat(source.name()))
                    .ok_or_else(|| invalid!("Invalid rule type"))?;
            }
            "PREFIX" => {
                self.prefixes = args
                    .list(&option)?
                    .iter()
                    .map(|prefix| prefix.to_vec())
                    .collect()
            }
            "FILTER" => deferred.filter = Some(args.value(&option)?),
            "LANGUAGE" => {
                self.language = Language::parse(args.value(&option)?)
                    .ok_or_else(|| invalid!("Invalid language"))?;
            }
            "SCORE" => {
                let score = args
                    .number(&option)
                    .ok()
                    .filter(|score| (0.0..=1.0).contains(score));
                self.score = score.ok_or_else(|| invalid!("Invalid score"))?;
            }
            "LANGUAGE_FIELD" => deferred.language_field = Some(args.value(&option)?),
            "SCORE_FIELD" => deferred.score_field = Some(args.value(&option)?),
            "PAYLOAD_FIELD" => deferred.payload_field = Some(args.value(&option)?),
            "STOPWORDS" => self.stop_words = StopWords::listed(args.list(&option)?),
            "NOSTOPWORDS" => self.stop_words = StopWords::listed(&[]),
            "SKIPINITIALSCAN" => self.skips_initial_scan = true,
            "TEMPORARY" => match args.count(&option)? {
                0 => return Err(invalid!("TEMPORARY needs a positive number of seconds")),
                seconds => self.max_idle = Some(Duration::from_secs(seconds as u64)),
            },
            // An index always has the list of all its documents.
            "INDEXALL" if args.eat("ENABLE") || args.eat("DISABLE") => {}
            "ASYNC" | "WITHOFFSETS" => {}
            other => {
                let hint = HINTS
                    .iter()
                    .find(|hint| **hint == other)
                    .ok_or_else(|| args::unknown(other))?;
                self.hints.retain(|known| known != hint);
                self.hints.push(hint);
            }
        }
        Ok(())
    }

    fn add_fields(&mut self, args: &mut Args<'_>, if_missing: bool) -> Result<()> {
        if args.peek().is_none() {
            return Err(invalid!("Fields arguments are missing"));
        }
        while args.peek().is_some() {
            let field = Field::parse(args, self.source)?;
            if self.places.contains_key(&field.name) {
                if if_missing {
                    continue;
                }
                return Err(invalid!(
                    "Duplicate field in schema - {}",
                    shown(&field.name)
                ));
            }
            self.places.insert(field.name.clone(), self.fields.len());
            self.has_phonetic_field |= field.phonetic.is_some();
            self.fields.push(field);
            at_most(self.fields.len(), FIELDS_MAX, "The number of fields")?;
        }
        Ok(())
    }

    pub(crate) fn parse_filter(&self, text: &[u8]) -> Result<Arc<Filter>> {
        let mut inputs = Vec::new();
        let expression = Expression::parse(text, &Default::default(), &mut |name| {
            inputs.push(match name {
                b"__key" => FilterInput::Key,
                MATCHED_TERMS => return Err(invalid!("matched_terms needs a query")),
                name => FilterInput::Value(self.selector(name)?),
            });
            at_most(inputs.len(), FIELDS_MAX, "The number of properties")?;
            Ok(inputs.len() - 1)
        })?;
        Ok(Arc::new(Filter {
            text: text.to_vec(),
            expression,
            inputs,
        }))
    }

    /// Applies the arguments of `FT.ALTER` that follow the name. With `if_missing`, fields that exist are skipped.
    pub fn alter(&self, args: &[&[u8]], if_missing: bool) -> Result<Definition> {
        let mut args = Args::new(args);
        args.eat("SKIPINITIALSCAN");
        if !args.eat("SCHEMA") {
            return Err(invalid!("ALTER must be followed by SCHEMA"));
        }
        if !args.eat("ADD") {
            return Err(invalid!("Unknown action passed to ALTER SCHEMA"));
        }
        let mut altered = self.clone();
        altered.add_fields(&mut args, if_missing)?;
        // A name in the filter may now be that of a field, as it would be after `to_args` and `parse`.
        altered.filter = self
            .filter
            .as_ref()
            .map(|filter| altered.parse_filter(&filter.text))
            .transpose()?;
        Ok(altered)
    }

    /// Returns whether it is another definition with further fields, or none, and indexes that one's fields alike.
    pub fn extends(&self, earlier: &Definition) -> bool {
        let mut cut = self.clone();
        cut.fields.truncate(earlier.fields.len());
        // A name in the filter may now be that of a field.
        cut == *earlier
            && (self.filtered().map(|it| &it.name)).eq(earlier.filtered().map(|it| &it.name))
    }

    /// Returns whether any field has `PHONETIC`.
    pub(crate) fn has_phonetic_field(&self) -> bool {
        self.has_phonetic_field
    }

    /// Returns the number of its text fields.
    pub fn text_fields(&self) -> usize {
        self.fields.iter().filter(|it| it.is_text()).count()
    }

    /// Returns the arguments of an `FT.CREATE` that makes this index, here or in Redis.
    pub fn to_args(&self) -> Vec<Vec<u8>> {
        let mut args = vec![self.name.clone(), "ON".into(), self.source.name().into()];
        let list = |name: &str, items: &[Vec<u8>]| {
            [&[name.into(), items.len().to_string().into()], items].concat()
        };
        // The feed to Redis looks for these two in this place.
        if let Some(time) = self.max_idle {
            args.extend(["TEMPORARY".into(), time.as_secs().to_string().into()]);
        }
        args.extend(self.skips_initial_scan.then(|| "SKIPINITIALSCAN".into()));
        args.extend(list("PREFIX", &self.prefixes));
        for (option, _, value) in self.options() {
            args.extend([option.into(), value]);
        }
        args.extend(self.hints.iter().map(|hint| Vec::from(*hint)));
        if let StopWords::Listed(words) = &self.stop_words {
            args.extend(list("STOPWORDS", words));
        }
        args.push("SCHEMA".into());
        self.fields
            .iter()
            .for_each(|field| field.push_args(&mut args));
        args
    }

    /// Returns the options that have one value, with their names in `FT.CREATE` and in `FT.INFO`.
    pub(crate) fn options(&self) -> impl Iterator<Item = (&'static str, &'static str, Vec<u8>)> {
        let name =
            |selector: &Option<Selector>| selector.as_ref().map(|selector| selector.name.clone());
        let options = [
            (
                "FILTER",
                "filter",
                self.filter.as_ref().map(|filter| filter.text.clone()),
            ),
            (
                "LANGUAGE",
                "default_language",
                (self.language != Language::default()).then(|| self.language.name().into()),
            ),
            (
                "LANGUAGE_FIELD",
                "language_field",
                name(&self.language_field),
            ),
            (
                "SCORE",
                "default_score",
                Some(self.score.to_string().into()),
            ),
            ("SCORE_FIELD", "score_field", name(&self.score_field)),
            ("PAYLOAD_FIELD", "payload_field", name(&self.payload_field)),
        ];
        options
            .into_iter()
            .filter_map(|(option, name, value)| Some((option, name, value?)))
    }

    /// Returns the name of the index.
    pub fn name(&self) -> &[u8] {
        &self.name
    }

    /// Returns the type of the indexed values.
    pub fn source(&self) -> Source {
        self.source
    }

    /// Returns the prefixes of the indexed keys. An index over all keys has one empty prefix.
    pub fn prefixes(&self) -> &[Vec<u8>] {
        &self.prefixes
    }

    /// Returns whether a key has one of the prefixes.
    pub fn covers(&self, key: &[u8]) -> bool {
        self.prefixes.iter().any(|prefix| key.starts_with(prefix))
    }

    /// Returns the time without use after which a `TEMPORARY` index ends.
    pub fn max_idle(&self) -> Option<Duration> {
        self.max_idle
    }

    /// Returns the fields or paths that its filter reads.
    pub(crate) fn filtered(&self) -> impl Iterator<Item = &Selector> {
        let inputs = self.filter.iter().flat_map(|filter| &filter.inputs);
        inputs.filter_map(|input| match input {
            FilterInput::Key => None,
            FilterInput::Value(selector) => Some(selector),
        })
    }

    /// Returns the place of a field in the schema, by its name in queries.
    pub(crate) fn place(&self, name: &[u8]) -> Option<usize> {
        self.places.get(name).copied()
    }

    /// The same, or else by its hash field or path.
    pub(crate) fn place_or_identifier(&self, name: &[u8]) -> Option<usize> {
        (self.place(name)).or_else(|| self.fields.iter().position(|it| it.selector.name == name))
    }

    /// Returns the selector of a field of the schema, or else takes the name as a hash field or a path.
    pub(crate) fn selector(&self, name: &[u8]) -> Result<Selector> {
        match self.place(name) {
            Some(place) => Ok(self.fields[place].selector.clone()),
            None if name.starts_with(b"$") => Selector::parse(name, self.source),
            None => Ok(Selector::hash_field(name)),
        }
    }
}

impl PartialEq for Definition {
    fn eq(&self, other: &Definition) -> bool {
        self.to_args() == other.to_args()
    }
}

impl std::fmt::Debug for Definition {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            out,
            "FT.CREATE {}",
            self.to_args().join(&b' ').escape_ascii()
        )
    }
}
