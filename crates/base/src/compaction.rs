//! The aggregators of time series, and the syntax of the setting `ts-compaction-policy`.

use std::fmt;

/// Logs and Redis' files have these numbers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Aggregator {
    Min = 1,
    Max,
    Sum,
    Average,
    Count,
    First,
    Last,
    Range,
    PopulationDeviation,
    SampleDeviation,
    PopulationVariance,
    SampleVariance,
    TimeWeighted,
    CountNan,
    CountAll,
}

impl Aggregator {
    /// In the order of their numbers.
    pub const ALL: [(Aggregator, &str); 15] = [
        (Aggregator::Min, "min"),
        (Aggregator::Max, "max"),
        (Aggregator::Sum, "sum"),
        (Aggregator::Average, "avg"),
        (Aggregator::Count, "count"),
        (Aggregator::First, "first"),
        (Aggregator::Last, "last"),
        (Aggregator::Range, "range"),
        (Aggregator::PopulationDeviation, "std.p"),
        (Aggregator::SampleDeviation, "std.s"),
        (Aggregator::PopulationVariance, "var.p"),
        (Aggregator::SampleVariance, "var.s"),
        (Aggregator::TimeWeighted, "twa"),
        (Aggregator::CountNan, "countnan"),
        (Aggregator::CountAll, "countall"),
    ];

    pub fn named(name: &[u8]) -> Option<Aggregator> {
        Self::ALL
            .iter()
            .find(|it| name.eq_ignore_ascii_case(it.1.as_bytes()))
            .map(|it| it.0)
    }

    #[inline]
    pub fn numbered(number: u8) -> Option<Aggregator> {
        Self::ALL
            .get(usize::from(number.checked_sub(1)?))
            .map(|it| it.0)
    }

    pub fn name(self) -> &'static str {
        Self::ALL[self as usize - 1].1
    }
}

/// A compaction rule that every implicitly created series gets. Times are in milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DefaultRule {
    pub aggregator: Aggregator,
    pub duration: u64,
    pub retention: u64,
    pub alignment: u64,
}

const UNITS: [(char, u64); 5] = [
    ('d', 86_400_000),
    ('h', 3_600_000),
    ('M', 60_000),
    ('s', 1000),
    ('m', 1),
];

impl DefaultRule {
    /// Reads rules such as `max:1M:1h;avg:1h:30d:30M`.
    pub fn parse_all(policy: &str) -> Option<Vec<DefaultRule>> {
        policy
            .split(';')
            .filter(|it| !it.is_empty())
            .map(DefaultRule::parse)
            .collect()
    }

    fn parse(text: &str) -> Option<DefaultRule> {
        let mut parts = text.splitn(4, ':');
        Some(DefaultRule {
            aggregator: Aggregator::named(parts.next()?.as_bytes())?,
            duration: milliseconds(parts.next()?).filter(|it| *it > 0)?,
            retention: milliseconds(parts.next()?)?,
            alignment: parts.next().map_or(Some(0), milliseconds)?,
        })
    }
}

fn milliseconds(text: &str) -> Option<u64> {
    if text == "0" {
        return Some(0);
    }
    let (digits, unit) = UNITS
        .iter()
        .find_map(|it| Some((text.strip_suffix(it.0)?, it.1)))?;
    digits
        .parse::<u64>()
        .ok()?
        .checked_mul(unit)
        .filter(|it| i64::try_from(*it).is_ok())
}

impl fmt::Display for DefaultRule {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.aggregator.name())?;
        let alignment = Some(self.alignment).filter(|it| *it > 0);
        for time in [self.duration, self.retention].into_iter().chain(alignment) {
            let (letter, unit) = UNITS
                .iter()
                .find(|it| time.is_multiple_of(it.1))
                .ok_or(fmt::Error)?;
            write!(out, ":{}{letter}", time / unit)?;
        }
        Ok(())
    }
}
