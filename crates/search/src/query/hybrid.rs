//! Parses `FT.HYBRID`.

use std::sync::Arc;

use coterie_protocol::text::parse_u64;

use super::aggregate::Clauses;
use super::options::Options;
use super::{Branch, KEY, Origin, Query, Rank, Settings, Window};
use crate::args::{self, Args, property, upper};
use crate::definition::Definition;
use crate::error::{Result, at_most, invalid, shown};
use crate::index::{Reach, VectorQuery};
use crate::matching::Scorer;
use crate::pipeline::{Fusion, Method, Shape, Step};
use crate::syntax::{Context, Node, Selection};

type Words<'a> = &'a [&'a [u8]];

/// The `VSIM` clause.
#[derive(Default)]
struct Similarity<'a> {
    field: &'a [u8],
    vector: &'a [u8],
    is_range: bool,
    options: Vec<&'a [u8]>,
    filter: Option<&'a [u8]>,
    alias: Option<&'a [u8]>,
}

/// The `COMBINE` clause.
struct Combination<'a> {
    method: Method,
    window: usize,
    alias: Option<&'a [u8]>,
}

pub(super) fn parse<'a>(
    mut args: Args<'a>,
    definition: &'a Arc<Definition>,
    settings: &Settings,
) -> Result<Query> {
    let mut options = Options::new(
        definition,
        &Settings {
            dialect: 2,
            ..settings.clone()
        },
    );
    if !args.eat("SEARCH") {
        return Err(invalid!("SEARCH argument is required"));
    }
    let (text, mut text_alias) = (args.value("SEARCH")?, None);
    while !args.eat("VSIM") {
        match args
            .keyword()
            .ok_or_else(|| invalid!("VSIM argument is required"))?
            .as_str()
        {
            option @ ("SCORER" | "BM25STD_TANH_FACTOR") => options.parse(option, &mut args)?,
            "YIELD_SCORE_AS" => text_alias = Some(args.value("YIELD_SCORE_AS")?),
            other => return Err(args::unknown(other)),
        }
    }
    let similarity = Similarity::parse(&mut args)?;
    let combination = Combination::parse(&mut args)?;
    at_most(combination.window, settings.max_results, "WINDOW")?;
    let mut clauses = Clauses::default();
    while let Some(option) = args.keyword() {
        if option != "NOSORT" {
            clauses.parse(&option, &mut args, &mut options)?;
        }
    }

    let context = &options.context;
    let mut columns = options.columns()?;
    let combined = columns.add(Origin::Computed)?;
    columns.name(b"__score", combined);
    if !clauses.has_load() {
        columns.show(b"__key", KEY);
    }
    if let Some(name) = combination
        .alias
        .or((!clauses.has_load()).then_some(b"__score"))
    {
        columns.name(name, combined);
        columns.show(name, combined);
    }
    let mut yielded = |alias: Option<&[u8]>| {
        alias
            .map(|name| columns.define(name, Origin::Computed))
            .transpose()
    };
    let yields = [yielded(text_alias)?, yielded(similarity.alias)?];
    let mut steps = clauses.resolve(&mut columns, &context.params, None)?;
    match clauses.cursor {
        Some(_) if !steps.is_empty() => {
            return Err(invalid!(
                "WITHCURSOR returns both searches uncombined, so FT.HYBRID allows only LOAD with it"
            ));
        }
        None if !clauses.has_limit() => steps.push(Step::Limit(Window::DEFAULT)),
        _ => {}
    }

    let by_text = Branch::new(
        without_vectors(options.selection(text)?)?,
        options.scorer,
        Rank::Score,
    );
    let by_vector = similarity.branch(context)?;
    let metric = by_vector
        .selection
        .vectors
        .last()
        .expect("the branch has its vector")
        .metric;
    let mut query = Query::new(definition, by_text, columns, steps, Shape::Hybrid);
    query.branches.push(by_vector);
    query
        .branches
        .iter_mut()
        .for_each(|branch| branch.window = Some(Window::first(combination.window)));
    let fusion = Some(Fusion {
        method: combination.method,
        metric,
        combined,
        yields,
    });
    Ok(Query {
        fusion,
        cursor: clauses.cursor,
        timeout: options.timeout,
        ..query
    })
}

fn without_vectors(selection: Selection) -> Result<Selection> {
    if selection.vectors.is_empty() {
        Ok(selection)
    } else {
        Err(invalid!("Vector expressions are not allowed in FT.HYBRID"))
    }
}

/// Takes a counted list of names and values.
fn pairs<'a>(args: &mut Args<'a>, clause: &str) -> Result<Words<'a>> {
    let words = args.list(clause)?;
    if words.len().is_multiple_of(2) {
        Ok(words)
    } else {
        Err(invalid!(
            "Invalid argument count for {clause}: it must be even"
        ))
    }
}

impl<'a> Similarity<'a> {
    fn parse(args: &mut Args<'a>) -> Result<Self> {
        let mut clause = Similarity {
            field: property(args.value("VSIM")?),
            vector: args.value("VSIM")?,
            ..Self::default()
        };
        clause.is_range = args.eat("RANGE");
        if clause.is_range || args.eat("KNN") {
            clause
                .options
                .extend(pairs(args, if clause.is_range { "RANGE" } else { "KNN" })?);
        }
        loop {
            if args.eat("YIELD_SCORE_AS") {
                clause.alias = Some(args.value("YIELD_SCORE_AS")?);
            } else if clause.filter.is_none() && args.eat("FILTER") {
                if args.peek().and_then(parse_u64).is_none() {
                    clause.filter = Some(args.value("FILTER")?);
                } else if let [filter, options @ ..] = args.list("FILTER")? {
                    clause.filter = Some(filter);
                    clause.options.extend(options);
                }
            } else if let Some(name) = ["POLICY", "BATCH_SIZE"]
                .into_iter()
                .find(|name| args.eat(name))
            {
                clause.options.extend([name.as_bytes(), args.value(name)?]);
            } else {
                break;
            }
        }
        clause.alias = clause.alias.or(clause.option("YIELD_SCORE_AS"));
        Ok(clause)
    }

    fn option(&self, name: &str) -> Option<&'a [u8]> {
        let mut pairs = self.options.as_chunks().0.iter();
        pairs.find_map(|&[key, value]| (upper(key) == name).then_some(value))
    }

    fn branch(&self, context: &Context<'a>) -> Result<Branch> {
        let params = &context.params;
        let reach = if self.is_range {
            let radius = self
                .option("RADIUS")
                .ok_or_else(|| invalid!("Missing required argument RADIUS"))?;
            Reach::within(args::number(params.resolve(radius)?, "RADIUS")?)?
        } else {
            Reach::Nearest(
                self.option("K")
                    .map_or(Ok(10), |count| args::count(params.resolve(count)?, "K"))?,
            )
        };
        let field = context
            .definition
            .place(self.field)
            .ok_or_else(|| invalid!("Unknown field `{}`", shown(self.field)))?;
        let name = self.vector.strip_prefix(b"$").ok_or_else(|| {
            invalid!("Invalid vector argument, expected a parameter name starting with $")
        })?;
        let mut vector = VectorQuery::new(context.definition, field, params.get(name)?, reach)?;
        for &[option, value] in self.options.as_chunks().0 {
            match upper(option).as_str() {
                "K" | "RADIUS" | "YIELD_SCORE_AS" => {}
                option => vector.set_option(option, params.resolve(value)?)?,
            }
        }
        let mut selection =
            without_vectors(Selection::parse(self.filter.unwrap_or(b"*"), context)?)?;
        selection.vectors.push(vector);
        if self.is_range {
            selection.restrict(vec![Node::Near(0)]);
        } else {
            selection.nearest = Some(0);
        }
        Ok(Branch::new(
            selection,
            Scorer::Zero,
            Rank::Distance {
                vector: 0,
                descending: false,
            },
        ))
    }
}

impl<'a> Combination<'a> {
    fn parse(args: &mut Args<'a>) -> Result<Self> {
        let mut clause = Combination {
            method: Method::ReciprocalRank { constant: 60.0 },
            window: 20,
            alias: None,
        };
        if !args.eat("COMBINE") {
            return Ok(clause);
        }
        if args.eat("LINEAR") {
            clause.method = Method::Linear {
                weights: [0.3, 0.7],
            };
        } else if !args.eat("RRF") {
            return Err(invalid!("COMBINE: Invalid value for argument"));
        }
        let mut options = Args::new(pairs(args, "COMBINE")?);
        while let Some(option) = options.keyword() {
            match (option.as_str(), &mut clause.method) {
                ("CONSTANT", Method::ReciprocalRank { constant }) => {
                    *constant = options.number(&option)?
                }
                ("ALPHA", Method::Linear { weights }) => weights[0] = options.number(&option)?,
                ("BETA", Method::Linear { weights }) => weights[1] = options.number(&option)?,
                ("WINDOW", _) => clause.window = options.count(&option)?,
                ("YIELD_SCORE_AS", _) => clause.alias = Some(options.value(&option)?),
                _ => return Err(args::unknown(&option)),
            }
        }
        if args.eat("YIELD_SCORE_AS") {
            clause.alias = Some(args.value("YIELD_SCORE_AS")?);
        }
        Ok(clause)
    }
}
