//! The arguments of queries by label.

use coterie_base::compaction::Aggregator;
use coterie_protocol::Request;
use coterie_types::command::{Error, Outcome};

use super::{Grouping, Kind, Listing, Matcher, Output, Query, Shown};
use crate::arguments::{after, is, position};
use crate::range::Range;
use crate::sample::Order;

/// The words that end the list of `SELECTED_LABELS`.
const AFTER_LABELS: [&str; 8] = [
    "AGGREGATION",
    "COUNT",
    "EXCLUDEEMPTY",
    "FILTER",
    "FILTER_BY_TS",
    "FILTER_BY_VALUE",
    "GROUPBY",
    "REDUCE",
];
const SELECTED_LABELS_MAX: usize = 50;

impl Query {
    /// Reads a request, whose first argument is the command's name.
    pub fn parse(kind: Kind, request: Request<'_>) -> Outcome<Query> {
        let arguments = request.skip(1);
        match kind {
            Kind::Range => range(arguments, Order::Ascending),
            Kind::ReverseRange => range(arguments, Order::Descending),
            Kind::Get => {
                let filter = after(arguments, "FILTER").ok_or(Error::Arity)?;
                let output = Output::Last {
                    wants_latest: after(arguments, "LATEST").is_some(),
                };
                Ok(Query {
                    shown: shown(arguments)?,
                    matchers: matchers(filter.iter())?,
                    output,
                })
            }
            Kind::Keys => Ok(Query {
                matchers: matchers(arguments.iter())?,
                shown: Shown::None,
                output: Output::Keys,
            }),
            Kind::Labels => labels(arguments),
        }
    }
}

fn labels(arguments: Request<'_>) -> Outcome<Query> {
    let (output, rest) = match arguments.get(0).ok_or(Error::Arity)? {
        word if is(word, "LABELS") => (Output::LabelNames, arguments.skip(1)),
        word if is(word, "VALUES") => {
            let name = arguments.get(1).ok_or(Error::Arity)?;
            (Output::LabelValues(name.into()), arguments.skip(2))
        }
        _ => return Err(error!("unknown subtype, must be one of LABELS|VALUES")),
    };
    let matchers = match rest.get(0) {
        None => Vec::new(),
        Some(word) if !is(word, "FILTER") => {
            return Err(error!("unknown argument, expected FILTER"));
        }
        Some(_) if rest.len() == 1 => {
            return Err(error!("FILTER given with no filter expressions"));
        }
        Some(_) => matchers(rest.skip(1).iter())?,
    };
    Ok(Query {
        matchers,
        shown: Shown::None,
        output,
    })
}

fn range(arguments: Request<'_>, order: Order) -> Outcome<Query> {
    arguments.get(2).ok_or(Error::Arity)?;
    let range = Range::parse(arguments, order)?;
    let start = 1 + position(arguments, "FILTER").ok_or(error!("missing FILTER argument"))?;
    let shown = shown(arguments)?;
    let matchers = match position(arguments, "GROUPBY")
        .unwrap_or(arguments.len())
        .checked_sub(start)
    {
        None => return Err(error!("GROUPBY should always come after filter")),
        Some(0) => return Err(error!("missing labels for filter argument")),
        Some(count) => matchers(arguments.skip(start).iter().take(count))?,
    };
    let listing = match (
        position(arguments, "GROUPBY"),
        position(arguments, "EXCLUDEEMPTY"),
    ) {
        (None, None) => Listing::Series,
        (None, Some(_)) => Listing::SeriesWithSamples,
        // The word may also be the label to group by.
        (Some(at), Some(word)) if word != at + 1 => {
            return Err(error!("EXCLUDEEMPTY is not allowed with GROUPBY"));
        }
        (Some(at), _) => Listing::Groups(grouping(arguments.skip(at + 1))?),
    };
    if matches!(listing, Listing::Groups(_)) && range.width() > 1 {
        return Err(error!(
            "GROUPBY is not allowed when multiple aggregators are specified"
        ));
    }
    Ok(Query {
        matchers,
        shown,
        output: Output::Range(range, listing),
    })
}

fn matchers<'a>(texts: impl Iterator<Item = &'a [u8]>) -> Outcome<Vec<Matcher>> {
    let matchers: Vec<_> = texts
        .map(Matcher::parse)
        .collect::<Option<_>>()
        .ok_or(error!("failed parsing labels"))?;
    let has_required = matchers.iter().any(|it| it.required().is_some());
    has_required
        .then_some(matchers)
        .ok_or(error!("please provide at least one matcher"))
}

fn shown(arguments: Request<'_>) -> Outcome<Shown> {
    let rest = match (
        after(arguments, "WITHLABELS"),
        after(arguments, "SELECTED_LABELS"),
    ) {
        (None, None) => return Ok(Shown::None),
        (Some(_), None) => return Ok(Shown::All),
        (Some(_), Some(_)) => {
            return Err(error!(
                "cannot accept WITHLABELS and SELECT_LABELS together"
            ));
        }
        (None, Some(rest)) => rest,
    };
    match rest
        .iter()
        .take_while(|name| !AFTER_LABELS.iter().any(|it| is(name, it)))
        .count()
    {
        0 => Err(error!("SELECT_LABELS should have at least 1 parameter")),
        count @ 1..=SELECTED_LABELS_MAX => Ok(Shown::Selected(
            rest.iter().take(count).map(Vec::from).collect(),
        )),
        _ => Err(error!("reached max size for SELECT_LABELS")),
    }
}

fn grouping(arguments: Request<'_>) -> Outcome<Grouping> {
    if arguments.len() != 3 || !is(arguments.arg(1), "REDUCE") {
        return Err(Error::Arity);
    }
    match Aggregator::named(arguments.arg(2)) {
        None | Some(Aggregator::First | Aggregator::Last | Aggregator::TimeWeighted) => {
            Err(error!("Invalid reducer type"))
        }
        Some(reducer) => Ok(Grouping {
            label: arguments.arg(0).into(),
            reducer,
        }),
    }
}
