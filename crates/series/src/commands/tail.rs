//! `TS.READ`: the samples from a timestamp on, for which a client may wait. The caller does the waiting.

use std::time::Duration;

use coterie_protocol::text::parse_i64;
use coterie_protocol::{OwnedRequest, Request};
use coterie_types::command::{Call, Error, Outcome, Resources};

use crate::Series;
use crate::arguments::{self, after, is};
use crate::range::Range;
use crate::rows::write_rows;
use crate::sample::{Interval, TIME_MAX};

/// Takes the place of `BLOCK` in a request that waits for an existing series, and so ends when that is deleted.
const BLOCK_WHILE_EXISTS: &str = "BLOCK_WHILE_EXISTS";
const FIRST_OPTION: usize = 3;

/// A request that has too few samples yet.
pub struct Unanswered {
    /// `None` stands for no limit.
    pub timeout: Option<Duration>,
    /// The request to repeat. It has as many words, but no longer depends on the state in which it began to wait.
    pub request: OwnedRequest,
}

/// The arguments of `TS.READ`.
pub struct Tail {
    start: Start,
    block: Option<Block>,
    count_max: u64,
}

#[derive(Clone, Copy)]
enum Start {
    At(u64),
    /// `+`
    LastSample,
    /// `$`
    NextSample,
}

#[derive(Clone, Copy)]
struct Block {
    /// The index of the option's word.
    at: usize,
    timeout: Option<Duration>,
    count_min: u64,
    ends_without_series: bool,
}

/// Writes the reply, unless the request has to wait.
pub fn read(call: &mut Call<'_, '_>) -> Outcome<Option<Unanswered>> {
    let tail = Tail::parse(call.request)?;
    let series = call.get::<Series>(call.request.arg(1))?;
    let start = tail.start_in(series);
    if let Some(block) = tail.block
        && !tail.has_reply(series, call.host)?
    {
        let (mut words, time) = (Vec::from_iter(call.request.iter()), start.to_string());
        // Otherwise it stays `$`, which no sample ever satisfies either.
        if start <= TIME_MAX {
            words[2] = time.as_bytes();
        }
        if series.is_some() {
            words[block.at] = BLOCK_WHILE_EXISTS.as_bytes();
        }
        return Ok(Some(Unanswered {
            timeout: block.timeout,
            request: OwnedRequest::new(&words),
        }));
    }
    let mut rows = Vec::new();
    if let Some(series) = series {
        Range::since(start, tail.count_max).read(series, None, call.host, &mut rows)?;
    }
    write_rows(&rows, 1, call.reply);
    Ok(None)
}

impl Tail {
    /// Reads a request, whose first argument is the command's name.
    pub fn parse(request: Request<'_>) -> Outcome<Tail> {
        let (block_at, limit) = (
            Block::position(request),
            after(request.skip(FIRST_OPTION), "MAX_COUNT"),
        );
        if request.len() != FIRST_OPTION + block_at.map_or(0, |_| 3) + limit.map_or(0, |_| 2) {
            return Err(Error::Arity);
        }
        let block = block_at.map(|at| Block::parse(request, at)).transpose()?;
        let count_max = match limit.map(|it| it.get(0).and_then(parse_i64)) {
            None => u64::MAX,
            Some(Some(count @ 1..)) => count.cast_unsigned(),
            Some(_) => return Err(Error::line("TSDB: MAX_COUNT must be a positive integer")),
        };
        if block.is_some_and(|it| it.count_min > count_max) {
            return Err(Error::line("TSDB: BLOCK min_count must be <= MAX_COUNT"));
        }
        let start = match request.arg(2) {
            b"-" => Start::At(0),
            b"+" => Start::LastSample,
            b"$" => Start::NextSample,
            text => Start::At(arguments::time(text).ok_or(Error::line("TSDB: invalid timestamp"))?),
        };
        Ok(Tail {
            start,
            block,
            count_max,
        })
    }

    /// Returns the request that takes whatever samples there are, in place of one that has waited.
    pub fn without_block(request: Request<'_>) -> OwnedRequest {
        let block = Block::position(request).map_or(0..0, |at| at..at + 3);
        let kept = request
            .iter()
            .enumerate()
            .filter(|it| !block.contains(&it.0));
        OwnedRequest::new(&Vec::from_iter(kept.map(|it| it.1)))
    }

    /// Returns whether it need not wait. Of the sealed chunks, this loads at most the one that has the start.
    pub fn has_reply(&self, series: Option<&Series>, host: &dyn Resources) -> Outcome<bool> {
        let Some(block) = self.block else {
            return Ok(true);
        };
        let Some(series) = series else {
            return Ok(block.ends_without_series);
        };
        let interval = Interval::new(self.start_in(Some(series)).max(series.horizon()), TIME_MAX);
        if series.ends_before(interval.from) {
            return Ok(false);
        }
        // The last sample counts, and at least one of each chunk.
        let mut chunks = series.sealed.overlapping(interval.range());
        Ok(block.count_min == 1
            || chunks.nth(block.count_min as usize).is_some()
            || series.count(host, interval)? >= block.count_min)
    }

    fn start_in(&self, series: Option<&Series>) -> u64 {
        match (self.start, series.and_then(|it| it.last)) {
            (Start::At(time), _) => time,
            (Start::LastSample, Some(last)) => last.time,
            (Start::NextSample, Some(last)) => last.time + 1,
            (_, None) => 0,
        }
    }
}

impl Block {
    fn position(request: Request<'_>) -> Option<usize> {
        let is_block = |word| is(word, "BLOCK") || is(word, BLOCK_WHILE_EXISTS);
        (FIRST_OPTION..request.len()).find(|at| is_block(request.arg(*at)))
    }

    fn parse(request: Request<'_>, at: usize) -> Outcome<Block> {
        let number = |offset: usize| request.get(at + offset).and_then(parse_i64);
        match (number(1), number(2)) {
            (Some(ms @ 0..), Some(count @ 1..)) => Ok(Block {
                at,
                timeout: (ms > 0).then(|| Duration::from_millis(ms.cast_unsigned())),
                count_min: count.cast_unsigned(),
                ends_without_series: is(request.arg(at), BLOCK_WHILE_EXISTS),
            }),
            (Some(0..), Some(_)) => Err(Error::line(
                "TSDB: BLOCK min_count must be a positive integer",
            )),
            _ => Err(Error::line(
                "TSDB: BLOCK milliseconds must be a non-negative integer",
            )),
        }
    }
}
