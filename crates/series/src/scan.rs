//! Reads the samples of an interval, and loads sealed chunks only as it comes near them.

use std::vec::Drain;

use coterie_types::chunks::Chunk;
use coterie_types::command::{Outcome, Resources};

use crate::Series;
use crate::chunk::{SAMPLE_NANOSECONDS, Samples, interval_of};
use crate::sample::{Interval, Order, Sample, TIME_MAX};

/// Each batch of chunks is this many times as large as the one before, because a load may restart the command.
const BATCH_GROWTH: usize = 4;

/// The options `FILTER_BY_TS` and `FILTER_BY_VALUE`.
#[derive(Default)]
pub struct Filter {
    /// Ascending.
    pub times: Option<Vec<u64>>,
    pub values: Option<std::ops::RangeInclusive<f64>>,
}

static UNFILTERED: Filter = Filter {
    times: None,
    values: None,
};

impl Filter {
    fn wants(&self, interval: Interval) -> bool {
        self.times.as_ref().is_none_or(|times| {
            let next = times.get(times.partition_point(|it| *it < interval.from));
            next.is_some_and(|it| *it <= interval.to)
        })
    }

    fn accepts(&self, sample: &Sample) -> bool {
        self.wants(Interval::new(sample.time, sample.time))
            && self
                .values
                .as_ref()
                .is_none_or(|it| it.contains(&sample.value))
    }
}

/// The samples of a series that a reader sees.
#[derive(Clone, Copy)]
pub struct View<'a> {
    pub series: &'a Series,
    pub host: &'a dyn Resources,
    /// Earlier samples are hidden.
    pub horizon: u64,
    pub filter: &'a Filter,
    /// The open bucket of its source, which must be later than its last sample.
    pub latest: Option<Sample>,
}

impl<'a> View<'a> {
    /// Has the samples that have not expired.
    pub fn new(series: &'a Series, host: &'a dyn Resources) -> Self {
        View {
            series,
            host,
            horizon: series.horizon(),
            filter: &UNFILTERED,
            latest: None,
        }
    }

    pub fn scan(self, interval: Interval, order: Order) -> Scan<'a> {
        let rest = interval.intersection(Interval::new(self.horizon, TIME_MAX));
        Scan {
            view: self,
            order,
            rest,
            decoded: Vec::new(),
            loaded: 0,
            batch: 1,
        }
    }

    /// Returns the nearest sample beyond an interval that is not NaN.
    pub fn neighbour(self, interval: Interval, order: Order) -> Outcome<Option<Sample>> {
        let mut scan = self.scan(order.beyond(interval), order);
        while scan.next_if(|it| !it.is_number())?.is_some() {}
        scan.peek()
    }
}

pub struct Scan<'a> {
    view: View<'a>,
    order: Order,
    /// The times that remain to be decoded.
    rest: Interval,
    /// The next sample is the last one.
    decoded: Vec<Sample>,
    /// How many of the coming chunks are loaded.
    loaded: usize,
    batch: usize,
}

impl<'a> Scan<'a> {
    #[inline(always)]
    pub fn peek(&mut self) -> Outcome<Option<Sample>> {
        while self.decoded.is_empty() && self.decode_next_part()? {}
        Ok(self.decoded.last().copied())
    }

    #[inline]
    pub fn next_if(&mut self, is_wanted: impl Fn(&Sample) -> bool) -> Outcome<Option<Sample>> {
        Ok(self
            .peek()?
            .filter(is_wanted)
            .and_then(|_| self.decoded.pop()))
    }

    #[inline]
    pub(crate) fn next_sample(&mut self) -> Outcome<Option<Sample>> {
        self.next_if(|_| true)
    }

    /// Takes the next samples in reverse, as far as they lie in an interval and in one chunk; `None` if there are none.
    #[inline]
    pub fn next_run(&mut self, interval: Interval) -> Outcome<Option<Drain<'_, Sample>>> {
        self.peek()?;
        let outside = (self.decoded.iter()).rposition(|it| !interval.contains(it.time));
        let run = self.decoded.drain(outside.map_or(0, |it| it + 1)..);
        Ok((run.len() > 0).then_some(run))
    }

    /// Returns whether there was one, as do the functions for each kind of part.
    #[inline(never)]
    fn decode_next_part(&mut self) -> Outcome<bool> {
        let (last, latest) = (self.view.series.last, self.view.latest);
        Ok(match self.order {
            Order::Ascending => {
                self.sealed()? || self.open()? || self.single(last) || self.single(latest)
            }
            Order::Descending => {
                self.single(latest) || self.single(last) || self.open()? || self.sealed()?
            }
        })
    }

    fn coming_chunks(&self) -> impl Iterator<Item = &'a Chunk> + use<'a> {
        let (order, filter) = (self.order, self.view.filter);
        let mut chunks = self
            .view
            .series
            .sealed
            .overlapping(self.rest.range())
            .filter(move |it| filter.wants(interval_of(it)));
        std::iter::from_fn(move || match order {
            Order::Ascending => chunks.next(),
            Order::Descending => chunks.next_back(),
        })
    }

    fn sealed(&mut self) -> Outcome<bool> {
        let Some(chunk) = self.coming_chunks().next() else {
            return Ok(false);
        };
        if self.loaded == 0 {
            self.view
                .host
                .load(&mut self.coming_chunks().take(self.batch))?;
            (self.loaded, self.batch) = (self.batch, self.batch * BATCH_GROWTH);
        }
        self.loaded -= 1;
        self.reserve(chunk.count)?;
        self.decode(interval_of(chunk), Samples::of(chunk));
        Ok(true)
    }

    fn open(&mut self) -> Outcome<bool> {
        let Some(open) = self
            .view
            .series
            .open
            .as_ref()
            .filter(|it| it.interval().overlaps(self.rest))
        else {
            return Ok(false);
        };
        self.reserve(open.count)?;
        self.decode(open.interval(), open.samples());
        Ok(true)
    }

    fn single(&mut self, sample: Option<Sample>) -> bool {
        let Some(sample) = sample.filter(|it| self.rest.contains(it.time)) else {
            return false;
        };
        self.decode(
            Interval::new(sample.time, sample.time),
            [sample].into_iter(),
        );
        true
    }

    fn reserve(&mut self, count: u32) -> Outcome {
        self.view
            .host
            .allow_work(count as usize * SAMPLE_NANOSECONDS)?;
        self.decoded.reserve(count as usize);
        Ok(())
    }

    fn decode(&mut self, part: Interval, samples: impl Iterator<Item = Sample>) {
        let (rest, filter) = (self.rest, self.view.filter);
        for sample in samples {
            if sample.time > rest.to {
                break;
            }
            if sample.time >= rest.from && filter.accepts(&sample) {
                self.decoded.push(sample);
            }
        }
        if self.order == Order::Ascending {
            self.decoded.reverse();
        }
        self.rest = rest.intersection(self.order.beyond(part));
    }
}
