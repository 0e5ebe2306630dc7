//! Additions to sketches, time series, arrays and vector sets, and the check that reads show each of them once.

mod requests;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::history::{Micros, Outage};
use crate::transactions::Status;
pub use requests::Kind;

/// The index of an addition in its history, which is also what it adds.
pub type Item = usize;
/// The sum of the values at each timestamp.
type Samples = BTreeMap<Item, usize>;

/// A key gets no more additions than this, because a read returns them all.
pub const ITEMS_MAX: usize = 3000;
/// The duration of a bucket of the compaction rule.
const BUCKET: usize = 4;

/// The outcome of a request, as its client was told.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Timed<T> {
    pub sent: Micros,
    pub answered: Micros,
    pub told: T,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Reading {
    /// For each item, whether it is reported present, which may be a false positive.
    Presence(Vec<bool>),
    Total(usize),
    Items(Vec<Item>),
    /// A series to which each item adds 1 at its own timestamp, and its compaction at the same moment.
    Series {
        source: Samples,
        sums: Samples,
    },
}

/// Everything that happened to a key that only grows.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Additions {
    pub kind: Kind,
    pub round: u64,
    pub writes: Vec<Timed<Status>>,
    pub reads: Vec<Timed<Reading>>,
    /// When a power loss was allowed to separate a series from its compaction.
    torn_at: Option<Micros>,
}

impl Additions {
    pub fn new(kind: Kind, round: u64) -> Self {
        Additions {
            kind,
            round,
            writes: Vec::new(),
            reads: Vec::new(),
            torn_at: None,
        }
    }

    pub fn acknowledged(&self) -> usize {
        self.writes
            .iter()
            .filter(|it| it.told == Status::Committed)
            .count()
    }

    /// Allows for an outage. Unless it `is_atomic`, partitions lose different tails.
    pub fn allow_loss(&mut self, outage: Outage, is_atomic: bool) {
        self.torn_at = (!is_atomic).then_some(outage.began);
        for it in &mut self.writes {
            if it.told == Status::Committed && it.answered >= outage.safe && it.sent <= outage.dark
            {
                it.told = Status::Unknown("power loss".to_owned());
            }
        }
    }

    /// Fails with the first anomaly.
    pub fn check(&self) -> Result<(), String> {
        let key = self.key();
        if let Some(write) = self
            .writes
            .iter()
            .find(|it| matches!(it.told, Status::Unexpected(_)))
        {
            return Err(format!("unexpected: {write:?}, in {key}"));
        }
        self.reads.iter().try_for_each(|read| {
            self.check_read(read).map_err(|it| {
                format!(
                    "{it}, in {key} as read from {} to {}",
                    read.sent, read.answered
                )
            })
        })
    }

    fn check_read(&self, read: &Timed<Reading>) -> Result<(), String> {
        let all = 0..self.writes.len();
        let is_due = |item: &Item| {
            (self.writes.get(*item))
                .is_some_and(|it| it.told == Status::Committed && it.answered < read.sent)
        };
        let is_possible = |item: &Item| {
            (self.writes.get(*item)).is_some_and(|it| {
                !matches!(it.told, Status::Aborted(_)) && it.sent <= read.answered
            })
        };
        let check_item = |item: Item, count: usize| {
            within(count, is_due(&item).into(), is_possible(&item).into()).map_err(|it| {
                format!(
                    "{it} of item {item}, whose addition is {:?}",
                    self.writes.get(item)
                )
            })
        };
        let check_counts = |counts: &Samples| {
            let mut items = all.clone().chain(counts.keys().copied());
            items.try_for_each(|item| check_item(item, counts.get(&item).copied().unwrap_or(0)))
        };
        match &read.told {
            Reading::Presence(flags) => all
                .filter(|item| flags.get(*item) != Some(&true))
                .try_for_each(|item| check_item(item, 0)),
            Reading::Total(total) => within(
                *total,
                all.clone().filter(is_due).count(),
                all.filter(is_possible).count(),
            ),
            Reading::Items(items) => check_counts(&summed(items.iter().map(|item| (*item, 1)))),
            Reading::Series { source, sums } => {
                check_counts(source)?;
                match self.torn_at {
                    Some(torn_at) if torn_at <= read.answered => Ok(()),
                    _ => check_compaction(source, sums),
                }
            }
        }
    }
}

fn within(count: usize, least: usize, most: usize) -> Result<(), String> {
    if count < least {
        Err(format!("lost: {count} instead of at least {least}"))
    } else if count > most {
        Err(format!("surplus: {count} instead of at most {most}"))
    } else {
        Ok(())
    }
}

fn check_compaction(source: &Samples, sums: &Samples) -> Result<(), String> {
    let mut expected = summed(source.iter().map(|(at, value)| (at - at % BUCKET, *value)));
    // The newest bucket is still open.
    expected.pop_last();
    for bucket in expected.keys().chain(sums.keys()) {
        let (found, due) = (sums.get(bucket), expected.get(bucket));
        if found != due {
            return Err(format!(
                "torn: bucket {bucket} has {found:?} instead of {due:?}"
            ));
        }
    }
    Ok(())
}

fn summed(samples: impl Iterator<Item = (Item, usize)>) -> Samples {
    let mut sums = Samples::new();
    samples.for_each(|(at, value)| *sums.entry(at).or_default() += value);
    sums
}
