//! Parses `FT.AGGREGATE`, and the steps that `FT.HYBRID` shares with it.

use std::sync::Arc;

use super::options::Options;
use super::{Branch, Columns, CursorOptions, Origin, Query, Rank, Settings, Window};
use crate::args::{Args, property};
use crate::definition::Definition;
use crate::error::{Result, at_most, invalid};
use crate::expression::Expression;
use crate::pipeline::{Reducer, Shape, Step, parse_sort_keys};
use crate::syntax::Params;

const STEPS_MAX: usize = 256;
/// Each `GROUPBY` can nest the lists of the one before.
const GROUPS_MAX: usize = 16;

type Words<'a> = &'a [&'a [u8]];

/// A step as it was written. Its names are resolved later, because `LOAD`, `PARAMS` and `DIALECT` may follow it.
enum Clause<'a> {
    Apply(&'a [u8], &'a [u8]),
    Filter(&'a [u8]),
    Group(Words<'a>, Vec<Reduce<'a>>),
    Sort(Words<'a>, Option<usize>),
    Limit(Window),
}

struct Reduce<'a> {
    function: String,
    arguments: Words<'a>,
    alias: Option<&'a [u8]>,
}

#[derive(Default)]
pub(super) struct Clauses<'a> {
    loads_all: bool,
    loads: Vec<Words<'a>>,
    clauses: Vec<Clause<'a>>,
    groups: usize,
    pub cursor: Option<CursorOptions>,
}

pub(super) fn parse<'a>(
    mut args: Args<'a>,
    definition: &'a Arc<Definition>,
    settings: &Settings,
) -> Result<Query> {
    let text = args.value("FT.AGGREGATE")?;
    let mut options = Options::new(definition, settings);
    let (mut clauses, mut adds_scores) = (Clauses::default(), false);
    while let Some(option) = args.keyword() {
        match option.as_str() {
            "ADDSCORES" => adds_scores = true,
            _ => clauses.parse(&option, &mut args, &mut options)?,
        }
    }
    options.allow_knn(text);
    let selection = options.selection(text)?;
    let mut columns = options.columns()?;
    columns.add_distances(&selection, true)?;
    if adds_scores {
        columns.define(b"__score", Origin::Score)?;
    }
    let sort_window = clauses.cursor.is_none().then_some(Window::DEFAULT);
    let steps = clauses.resolve(&mut columns, &options.context.params, sort_window)?;
    let branch = Branch::new(selection, options.scorer, Rank::Written);
    Ok(Query {
        timeout: options.timeout,
        cursor: clauses.cursor,
        has_pushdown: true,
        ..Query::new(definition, branch, columns, steps, Shape::Aggregate)
    })
}

fn parse_cursor(args: &mut Args<'_>) -> Result<CursorOptions> {
    let mut cursor = CursorOptions {
        count: 1000,
        max_idle: None,
    };
    loop {
        if args.eat("COUNT") {
            cursor.count = args.count("COUNT")?.max(1);
        } else if args.eat("MAXIDLE") {
            // redis-py sends a float.
            cursor.max_idle = Some(args.number("MAXIDLE")? as u64);
        } else {
            return Ok(cursor);
        }
    }
}

impl<'a> Clauses<'a> {
    pub fn parse(
        &mut self,
        option: &str,
        args: &mut Args<'a>,
        options: &mut Options<'a>,
    ) -> Result<()> {
        match option {
            "WITHCURSOR" => self.cursor = Some(parse_cursor(args)?),
            "LOAD" if self.groups > 0 => {
                return Err(invalid!(
                    "LOAD cannot be applied after projectors or reducers"
                ));
            }
            "LOAD" if args.eat("*") => self.loads_all = true,
            "LOAD" => self.loads.push(args.list(option)?),
            "APPLY" => {
                let expression = args.value(option)?;
                self.clauses.push(Clause::Apply(
                    expression,
                    args.alias()?.unwrap_or(expression),
                ));
            }
            "FILTER" => self.clauses.push(Clause::Filter(args.value(option)?)),
            "GROUPBY" => {
                let (keys, mut reducers) = (args.list(option)?, Vec::new());
                while args.eat("REDUCE") {
                    let function = crate::args::upper(args.value("REDUCE")?);
                    reducers.push(Reduce {
                        arguments: args.list(&function)?,
                        alias: args.alias()?,
                        function,
                    });
                }
                self.clauses.push(Clause::Group(keys, reducers));
                self.groups += 1;
            }
            "SORTBY" => {
                let keys = args.list(option)?;
                let max = args.eat("MAX").then(|| args.count("MAX")).transpose()?;
                // Redis sorts before it limits, in whichever order the two are written.
                let limits = matches!(self.clauses.last(), Some(Clause::Limit(_)));
                self.clauses.insert(
                    self.clauses.len() - usize::from(limits),
                    Clause::Sort(keys, max.filter(|&max| max > 0)),
                );
            }
            "LIMIT" => self.clauses.push(Clause::Limit(options.window(args)?)),
            _ => options.parse(option, args)?,
        }
        at_most(self.groups, GROUPS_MAX, "The number of GROUPBY steps")?;
        at_most(self.clauses.len(), STEPS_MAX, "The number of steps")
    }

    pub(crate) fn has_load(&self) -> bool {
        self.loads_all || !self.loads.is_empty()
    }

    pub(crate) fn has_limit(&self) -> bool {
        self.clauses
            .iter()
            .any(|clause| matches!(clause, Clause::Limit(_)))
    }

    /// Resolves the names. A sort that has neither `MAX` nor a `LIMIT` keeps `sort_window`.
    pub fn resolve(
        &self,
        columns: &mut Columns<'_>,
        params: &Params<'_>,
        sort_window: Option<Window>,
    ) -> Result<Vec<Step>> {
        for names in &self.loads {
            let mut names = Args::new(names);
            while let Some(name) = names.next().map(property) {
                columns.load(name, names.alias()?.unwrap_or(name))?;
            }
        }
        if self.loads_all {
            columns.load_all()?;
        }
        let mut steps = Vec::new();
        for (at, clause) in self.clauses.iter().enumerate() {
            let mut expression =
                |text| Expression::parse(text, params, &mut |name| columns.resolve_loaded(name));
            match clause {
                Clause::Apply(text, name) => {
                    let expression = expression(text)?;
                    steps.push(Step::Apply(
                        expression,
                        columns.define(name, Origin::Computed)?,
                    ));
                }
                Clause::Filter(text) => steps.push(Step::Filter(expression(text)?)),
                Clause::Group(keys, reducers) => steps.push(group(keys, reducers, columns)?),
                Clause::Sort(keys, max) => {
                    steps.push(Step::Sort(parse_sort_keys(keys, columns)?));
                    let mut stage = self.clauses[at..]
                        .iter()
                        .take_while(|clause| !matches!(clause, Clause::Group(..)));
                    if !stage.any(|clause| matches!(clause, Clause::Limit(_))) {
                        steps.extend(max.map(Window::first).or(sort_window).map(Step::Limit));
                    }
                }
                Clause::Limit(window) => steps.push(Step::Limit(*window)),
            }
        }
        Ok(steps)
    }
}

fn group(names: Words<'_>, reduces: &[Reduce<'_>], columns: &mut Columns<'_>) -> Result<Step> {
    let keys = names
        .iter()
        .map(|name| columns.resolve(property(name)))
        .collect::<Result<_>>()?;
    let reducers = reduces
        .iter()
        .map(|reduce| Reducer::parse(&reduce.function, reduce.arguments, columns));
    let reducers = reducers.collect::<Result<_>>()?;
    columns.group();
    for name in names {
        columns.define(property(name), Origin::Computed)?;
    }
    for reduce in reduces {
        let arguments: Vec<_> = reduce
            .arguments
            .iter()
            .map(|argument| property(argument))
            .collect();
        let generated = [
            b"__generated_alias",
            reduce.function.as_bytes(),
            &arguments.join(&b','),
        ]
        .concat();
        columns.define(
            reduce.alias.unwrap_or(&generated.to_ascii_lowercase()),
            Origin::Computed,
        )?;
    }
    Ok(Step::Group(keys, reducers))
}
