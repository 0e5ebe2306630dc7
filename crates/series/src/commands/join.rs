//! `TS.NRANGE` and `TS.NREVRANGE`: the ranges of several series, joined by timestamp.

use coterie_base::compaction::Aggregator;
use coterie_protocol::text::parse_i64;
use coterie_protocol::{OwnedRequest, Request};
use coterie_types::command::{Call, Error, Outcome};

use super::existing;
use super::read::rows_of;
use crate::aggregation::Dialect;
use crate::arguments::position;
use crate::range::{Range, aggregators};
use crate::rows::{self, RowWriter, write_value};
use crate::sample::Order;

const UNEVEN: Error = error!("the number of AGGREGATION arguments must be equal to numkeys");
/// The memory for a key besides its rows: its aggregators, and its place in the join.
const KEY_BYTES: usize = 192;

/// The rows of one series.
struct Part {
    rows: Vec<u8>,
    width: usize,
}

pub fn nrange(call: &mut Call<'_, '_>) -> Outcome {
    read_ranges(call, Order::Ascending)
}

pub fn nrevrange(call: &mut Call<'_, '_>) -> Outcome {
    read_ranges(call, Order::Descending)
}

fn read_ranges(call: &mut Call<'_, '_>, order: Order) -> Outcome {
    let request = call.request;
    let count = match parse_i64(request.arg(1)).and_then(|it| usize::try_from(it).ok()) {
        None | Some(0) => return Err(error!("numkeys must be a positive integer")),
        Some(count) if count > request.len() - 4 => return Err(Error::Arity),
        Some(count) => count,
    };
    call.host.reserve(count * KEY_BYTES)?;
    let (mut range, lists) = parse(request.skip(2 + count), count, order)?;
    let (mut lists, mut parts) = (lists.into_iter(), Vec::with_capacity(count));
    for key in request.skip(2).iter().take(count) {
        if let (Some(aggregation), Some(list)) = (&mut range.aggregation, lists.next()) {
            aggregation.aggregators = list;
        }
        let series = existing(call, key)?;
        parts.push(Part {
            rows: rows_of(call, key, series, &range)?,
            width: range.width(),
        });
    }
    let (mut joined, width) = (Vec::new(), parts.iter().map(|it| it.width).sum());
    let out = RowWriter {
        out: &mut joined,
        host: call.host,
        width,
        left: range.count,
    };
    join(&parts, order, out)?;
    let joined = rows::decode(&joined, width);
    call.reply.array(joined.len());
    for (time, values) in joined {
        call.reply.array(2);
        call.reply.integer(time.cast_signed());
        call.reply.array(width);
        values.for_each(|it| write_value(it, call.reply));
    }
    Ok(())
}

/// Reads the arguments of `TS.RANGE`, except that `AGGREGATION` has a list for each key. If there are several, it returns them.
fn parse(
    arguments: Request<'_>,
    keys: usize,
    order: Order,
) -> Outcome<(Range, Vec<Vec<Aggregator>>)> {
    let (mut range, lists) = match position(arguments, "AGGREGATION").filter(|_| keys > 1) {
        None => (Range::parse(arguments, order)?, Vec::new()),
        Some(at) => {
            let lists = lists(arguments.skip(at + 1), keys)?;
            let (first, rest) = (arguments.iter().take(at + 2), arguments.skip(at + 1 + keys));
            let shared = OwnedRequest::new(&Vec::from_iter(first.chain(rest.iter())));
            (Range::parse(shared.request(), order)?, lists)
        }
    };
    if let Some(aggregation) = &mut range.aggregation {
        aggregation.dialect = Dialect::Redis8_10;
    }
    Ok((range, lists))
}

fn lists(words: Request<'_>, count: usize) -> Outcome<Vec<Vec<Aggregator>>> {
    let list = |at| {
        aggregators(
            words
                .get(at)
                .filter(|it| parse_i64(it).is_none())
                .ok_or(UNEVEN)?,
        )
    };
    let lists = (0..count).map(list).collect::<Outcome<_>>()?;
    match words.get(count).and_then(Aggregator::named) {
        Some(_) => Err(UNEVEN),
        None => Ok(lists),
    }
}

/// Writes a row for each timestamp that any series has, with NaN for the series that lack it.
fn join(parts: &[Part], order: Order, mut out: RowWriter<'_>) -> Outcome {
    let mut readers = Vec::from_iter(
        parts
            .iter()
            .map(|it| rows::decode(&it.rows, it.width).peekable()),
    );
    while out.left > 0 {
        let times = readers.iter_mut().filter_map(|it| Some(it.peek()?.0));
        let next = match order {
            Order::Ascending => times.min(),
            Order::Descending => times.max(),
        };
        let Some(time) = next else {
            break;
        };
        out.begin(time)?;
        for (reader, part) in readers.iter_mut().zip(parts) {
            match reader.next_if(|it| it.0 == time) {
                Some((_, values)) => values.for_each(|it| out.value(it)),
                None => (0..part.width).for_each(|_| out.value(f64::NAN)),
            }
        }
    }
    Ok(())
}
