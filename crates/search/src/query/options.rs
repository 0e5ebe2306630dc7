//! The options that all queries have.

use super::{Columns, Settings, Window};
use crate::args::{self, Args};
use crate::definition::{Definition, Source};
use crate::error::{Error, Result, at_most, invalid};
use crate::matching::Scorer;
use crate::syntax::{Context, Expander, Fields, Node, Params, Proximity, Selection};
use crate::text::Language;

const DIALECT_MAX: usize = 4;

pub(crate) struct Options<'a> {
    pub context: Context<'a>,
    pub scorer: Scorer,
    pub timeout: Option<u64>,
    names_dialect: bool,
    tanh_factor: Option<usize>,
    expands: bool,
    max_results: usize,
}

impl<'a> Options<'a> {
    pub fn new(definition: &'a Definition, settings: &Settings) -> Self {
        let context = Context {
            definition,
            params: Params::default(),
            dialect: settings.dialect,
            language: definition.language,
            verbatim: false,
            expander: None,
            synonyms: settings.synonyms.clone(),
            stop_words: true,
            proximity: Proximity::default(),
            fields: Fields::All,
            min_prefix: settings.min_prefix,
        };
        Options {
            context,
            scorer: Scorer::default(),
            timeout: None,
            names_dialect: false,
            tanh_factor: None,
            expands: false,
            max_results: settings.max_results,
        }
    }

    /// Parses an option that the command itself does not know.
    pub fn parse(&mut self, option: &str, args: &mut Args<'a>) -> Result<()> {
        let context = &mut self.context;
        match option {
            "PARAMS" => self.parse_params(args.list(option)?)?,
            "DIALECT" => {
                let dialect = args
                    .count(option)
                    .ok()
                    .filter(|dialect| (1..=DIALECT_MAX).contains(dialect));
                let problem =
                    || invalid!("DIALECT requires a non negative integer >=1 and <= {DIALECT_MAX}");
                context.dialect = dialect.ok_or_else(problem)? as u8;
                self.names_dialect = true;
            }
            "TIMEOUT" => {
                let timeout = args
                    .count(option)
                    .map_err(|_| invalid!("TIMEOUT requires a non negative integer"))?;
                self.timeout = Some(timeout as u64);
            }
            "VERBATIM" => context.verbatim = true,
            "EXPANDER" => context.expander = parse_expander(args.value(option)?)?,
            "NOSTOPWORDS" => context.stop_words = false,
            "INORDER" => context.proximity.in_order = true,
            "SLOP" => {
                context.proximity.slop = Some(args.number(option)?)
                    .filter(|slop| *slop >= 0.0)
                    .map(|slop| slop as usize)
            }
            "LANGUAGE" => {
                context.language = Language::parse(args.value(option)?)
                    .ok_or_else(|| invalid!("No such language"))?
            }
            "SCORER" => self.scorer = Scorer::parse(args.value(option)?)?,
            "BM25STD_TANH_FACTOR" => match args.count(option)? {
                0 => return Err(invalid!("{option} must be positive")),
                factor => self.tanh_factor = Some(factor),
            },
            "FORMAT" if args.eat("STRING") => self.expands = false,
            "FORMAT" if args.eat("EXPAND") => self.expands = true,
            "FORMAT" => return Err(invalid!("FORMAT must be STRING or EXPAND")),
            // The total is always exact.
            "WITHCOUNT" | "WITHOUTCOUNT" => {}
            _ => {
                let lacking = ["EXPLAINSCORE", "PAYLOAD", "WITHCURSOR"];
                return Err(lacking
                    .into_iter()
                    .find(|name| *name == option)
                    .map_or_else(|| args::unknown(option), Error::Unsupported));
            }
        }
        Ok(())
    }

    /// Changes to dialect 2 for a KNN clause, unless the query names a dialect. Clients of Valkey don't, since it has no other.
    pub(crate) fn allow_knn(&mut self, text: &[u8]) {
        let is_first = self.context.dialect == 1 && !self.names_dialect;
        if is_first && has_knn(text) && Selection::parse(text, &self.context).is_err() {
            self.context.dialect = 2;
        }
    }

    /// Parses the query that is scored, once all options are known.
    pub fn selection(&self, text: &[u8]) -> Result<Selection> {
        let mut selection = Selection::parse(text, &self.context)?;
        if let (Scorer::Bm25Tanh, Some(factor)) = (self.scorer, self.tanh_factor) {
            // The scorer itself divides by 4.
            selection.root = Node::Weighted(4.0 / factor as f64, Box::new(selection.root));
        }
        Ok(selection)
    }

    /// Begins the columns, once all options are known.
    pub fn columns(&self) -> Result<Columns<'a>> {
        if self.expands && self.context.definition.source() == Source::Hash {
            return Err(invalid!("FORMAT EXPAND needs an index of JSON documents"));
        }
        Ok(Columns::new(&self.context, self.expands))
    }

    fn parse_params(&mut self, words: &[&'a [u8]]) -> Result<()> {
        if !words.len().is_multiple_of(2) {
            return Err(invalid!(
                "Parameters must be specified in PARAM VALUE pairs"
            ));
        }
        for &[name, value] in words.as_chunks().0 {
            self.context.params.add(name, value)?;
        }
        Ok(())
    }

    /// Parses the two numbers of `LIMIT`.
    pub fn window(&self, args: &mut Args<'_>) -> Result<Window> {
        let mut number = || {
            args.count("LIMIT")
                .map_err(|_| invalid!("LIMIT needs two numeric arguments"))
        };
        let window = Window {
            offset: number()?,
            count: number()?,
        };
        if window.count == 0 && window.offset > 0 {
            return Err(invalid!(
                "The `offset` of the LIMIT must be 0 when `num` is 0"
            ));
        }
        at_most(window.offset, self.max_results, "OFFSET")?;
        at_most(window.count, self.max_results, "LIMIT")?;
        Ok(window)
    }
}

fn parse_expander(name: &[u8]) -> Result<Option<Expander>> {
    match args::upper(name).as_str() {
        "DEFAULT" => Ok(None),
        "SBSTEM" => Ok(Some(Expander::Stems)),
        "SYNONYM" => Ok(Some(Expander::Synonyms)),
        "PHONETIC" => Ok(Some(Expander::Sounds)),
        _ => Err(invalid!(
            "EXPANDER must be DEFAULT, SBSTEM, SYNONYM or PHONETIC"
        )),
    }
}

/// Returns whether `[` follows an arrow in a query.
fn has_knn(text: &[u8]) -> bool {
    let mut rests = memchr::memchr_iter(b'=', text).filter_map(|at| text[at..].strip_prefix(b"=>"));
    rests.any(|rest| rest.trim_ascii_start().starts_with(b"["))
}
