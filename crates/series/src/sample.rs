//! Samples and intervals of time, and the encodings of their numbers.

use std::ops::RangeInclusive;

use coterie_types::Malformed;
use coterie_types::codec::{Reader, Writer};

/// The limit of timestamps and durations, which are milliseconds. So the sum of two never overflows.
pub const TIME_MAX: u64 = i64::MAX as u64;

#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct Sample {
    pub time: u64,
    pub value: f64,
}

impl Sample {
    pub fn is_number(&self) -> bool {
        !self.value.is_nan()
    }
}

/// It includes both ends, and is empty if they are reversed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Interval {
    pub from: u64,
    pub to: u64,
}

impl Interval {
    pub const ALL: Interval = Interval::new(0, TIME_MAX);
    const EMPTY: Interval = Interval::new(1, 0);

    pub const fn new(from: u64, to: u64) -> Interval {
        Interval { from, to }
    }

    pub fn before(time: u64) -> Interval {
        time.checked_sub(1)
            .map_or(Interval::EMPTY, |to| Interval::new(0, to))
    }

    pub fn after(time: u64) -> Interval {
        Interval::new(time.saturating_add(1), TIME_MAX)
    }

    pub fn is_empty(self) -> bool {
        self.from > self.to
    }

    pub fn contains(self, time: u64) -> bool {
        self.range().contains(&time)
    }

    pub fn intersection(self, other: Interval) -> Interval {
        Interval::new(self.from.max(other.from), self.to.min(other.to))
    }

    pub fn overlaps(self, other: Interval) -> bool {
        !self.intersection(other).is_empty()
    }

    pub fn range(self) -> RangeInclusive<u64> {
        self.from..=self.to
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Order {
    Ascending,
    Descending,
}

impl Order {
    pub fn reversed(self) -> Order {
        self.arrange(Order::Descending, Order::Ascending).0
    }

    /// Returns an earlier and a later thing as this order meets them.
    pub(crate) fn arrange<T>(self, earlier: T, later: T) -> (T, T) {
        match self {
            Order::Ascending => (earlier, later),
            Order::Descending => (later, earlier),
        }
    }

    /// Returns the times that follow an interval in this order.
    pub fn beyond(self, interval: Interval) -> Interval {
        match self {
            Order::Ascending => Interval::after(interval.to),
            Order::Descending => Interval::before(interval.from),
        }
    }
}

/// A part of a head or of an edit.
pub trait Encoded: Sized {
    fn encode(&self, out: &mut Vec<u8>);
    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed>;
}

/// A timestamp or a duration.
impl Encoded for u64 {
    fn encode(&self, out: &mut Vec<u8>) {
        out.put_number(*self);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<u64, Malformed> {
        reader.number().map(i64::cast_unsigned)
    }
}

/// The bytes are reversed, because those of round numbers end in zeros.
impl Encoded for f64 {
    fn encode(&self, out: &mut Vec<u8>) {
        out.put_number(self.to_bits().swap_bytes());
    }

    fn decode(reader: &mut Reader<'_>) -> Result<f64, Malformed> {
        reader.number().map(u64::swap_bytes).map(f64::from_bits)
    }
}

impl Encoded for Sample {
    fn encode(&self, out: &mut Vec<u8>) {
        self.time.encode(out);
        self.value.encode(out);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Sample, Malformed> {
        Ok(Sample {
            time: u64::decode(reader)?,
            value: f64::decode(reader)?,
        })
    }
}

impl<T: Encoded> Encoded for Option<T> {
    fn encode(&self, out: &mut Vec<u8>) {
        out.push(self.is_some().into());
        if let Some(value) = self {
            value.encode(out);
        }
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        (reader.byte()? != 0).then(|| T::decode(reader)).transpose()
    }
}
