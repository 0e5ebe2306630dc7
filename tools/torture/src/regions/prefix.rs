//! Checks that a standby always holds a prefix of the committed history.
//!
//! One client appends rising numbers to some strings in turn, and another reads all of them at once at the standby.
//! The primary's strings at the end of the round are the committed history.

use std::collections::HashSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use crate::connection::{Connection, Roaming, numbers, scalars, text};
use crate::history::{Micros, Outage, time_of_day};
use crate::load::Step;
use crate::network::Remote;
use crate::system::now;

const KEYS: usize = 8;
/// Number of keys with the same hash tag.
const TOGETHER: usize = 2;

/// The numbers in each key.
type Strings = Vec<Vec<i64>>;

/// The state of the standby at one moment.
struct Read {
    sent: Micros,
    answered: Micros,
    /// The count and the hash of each key's numbers.
    keys: Vec<(usize, u64)>,
}

impl Read {
    fn new(sent: Micros, answered: Micros, strings: &[Vec<i64>]) -> Self {
        Read {
            sent,
            answered,
            keys: strings.iter().map(|it| (it.len(), hash(it))).collect(),
        }
    }
}

fn hash(numbers: &[i64]) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(numbers)
}

/// The guarantees that still hold under a round's faults.
#[derive(Default, Clone, Copy)]
pub struct Promise {
    /// Whether both sides had one leader. Otherwise the prefix is that of each partition.
    pub spans_partitions: bool,
    /// Later reads are not judged, since the primary may have lost writes.
    pub until: Option<Micros>,
    /// The standby's power loss, which may take it back to a shorter prefix.
    pub setback: Option<Outage>,
}

/// The writes and reads of one round.
#[derive(Default)]
pub struct Sequence {
    round: u64,
    acknowledged: Vec<i64>,
    reads: Vec<Read>,
}

fn key(round: u64, number: usize) -> String {
    format!("{{sequence:{round}:{}}}{number}", number / TOGETHER)
}

/// Returns the keys of a round, separated by spaces.
pub fn keys(round: u64) -> String {
    Vec::from_iter((0..KEYS).map(|number| key(round, number))).join(" ")
}

pub fn read(round: u64, connection: &mut Connection) -> io::Result<Strings> {
    let reply = connection.call(&[format!("MGET {}", keys(round))])?;
    Ok(scalars(&reply[0])
        .into_iter()
        .map(|it| numbers(&text(it)))
        .collect())
}

impl Sequence {
    pub fn new(round: u64) -> Self {
        Sequence {
            round,
            ..Sequence::default()
        }
    }

    /// Returns the two clients. The writer tries both sides, so that it loses a write if both accept them.
    /// The reader tells when it `has_seen` the first.
    pub fn clients<'s>(
        &'s mut self,
        primary: Vec<Remote>,
        standby: Vec<Remote>,
        has_seen: &'s AtomicBool,
    ) -> [Step<'s>; 2] {
        let (round, acknowledged, reads) = (self.round, &mut self.acknowledged, &mut self.reads);
        let mut reader = Roaming::new(standby.clone());
        let (mut writer, mut number) = (Roaming::new([primary, standby].concat()), 0_i64);
        let write = move || {
            number += 1;
            let line = format!("APPEND {} ` {number}`", key(round, number as usize % KEYS));
            acknowledged.extend(writer.attempt(|it| it.call(&[line])).map(|_| number));
        };
        let look = move || {
            let sent = now();
            if let Ok(strings) = reader.attempt(|it| read(round, it)) {
                reads.push(Read::new(sent, now(), &strings));
                has_seen.fetch_or(strings.iter().any(|it| !it.is_empty()), Relaxed);
            }
        };
        [Box::new(write), Box::new(look)]
    }

    /// Judges the reads, and returns how many of them showed new writes.
    pub fn check_reads(&self, committed: &[Vec<i64>], promise: Promise) -> Result<usize, String> {
        let (mut counts, mut states, mut setback) = ([0_usize; KEYS], 0, promise.setback);
        let is_judged = |read: &&Read| promise.until.is_none_or(|until| read.answered < until);
        for read in self.reads.iter().filter(is_judged) {
            if setback.is_some_and(|it| it.began <= read.answered) {
                counts.fill(0);
                setback = setback.filter(|it| read.sent <= it.dark);
            }
            let flaw =
                |text: String| format!("at {}, the standby {text}", time_of_day(read.answered));
            let shown = self.prefixes(read, committed, &counts).map_err(flaw)?;
            let before = std::mem::replace(&mut counts, std::array::from_fn(|at| shown[at].len()));
            states += usize::from(counts != before);
            if let Some(gap) = self.gap(&shown, promise.spans_partitions) {
                return Err(flaw(format!("lacks write {gap}, but has a later one")));
            }
        }
        Ok(states)
    }

    /// Returns the sorted numbers that a read has shown in each key, which had `counts` of them before.
    fn prefixes(
        &self,
        read: &Read,
        committed: &[Vec<i64>],
        counts: &[usize],
    ) -> Result<Strings, String> {
        let mut shown = Strings::new();
        for (at, &(count, found)) in read.keys.iter().enumerate() {
            let (name, before) = (key(self.round, at), counts[at]);
            let Some(prefix) = committed[at].get(..count).filter(|it| hash(it) == found) else {
                return Err(format!("has no prefix of {name} with its {count} numbers"));
            };
            if count < before {
                return Err(format!(
                    "went back from {before} to {count} numbers in {name}"
                ));
            }
            shown.push(prefix.to_vec());
            // A write without a reply may take effect after later ones.
            shown[at].sort_unstable();
        }
        Ok(shown)
    }

    /// Returns an acknowledged write that is missing although a later one is shown.
    fn gap(&self, shown: &[Vec<i64>], spans_partitions: bool) -> Option<i64> {
        let width = if spans_partitions { KEYS } else { TOGETHER };
        let newest: Vec<Option<i64>> = shown
            .chunks(width)
            .map(|keys| keys.iter().filter_map(|it| it.last().copied()).max())
            .collect();
        self.acknowledged.iter().copied().find(|&number| {
            let at = number as usize % KEYS;
            Some(number) < newest[at / width] && shown[at].binary_search(&number).is_err()
        })
    }

    /// Checks that each acknowledged write is committed, or in the text of the files of `unsent` writes.
    pub fn check_writes(&self, committed: &[Vec<i64>], unsent: &str) -> Result<(), String> {
        let mut kept = HashSet::<i64>::from_iter(committed.concat());
        for event in unsent
            .lines()
            .flat_map(serde_json::from_str::<serde_json::Value>)
        {
            if (0..KEYS).any(|at| event["key"] == key(self.round, at)) {
                kept.extend(numbers(event["value"].as_str().unwrap_or_default()));
            }
        }
        match self.acknowledged.iter().find(|it| !kept.contains(*it)) {
            Some(lost) => Err(format!(
                "the acknowledged write {lost} is neither at the primary nor saved as unsent"
            )),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn strings(writes: &[i64]) -> Strings {
        (0..KEYS)
            .map(|key| {
                writes
                    .iter()
                    .copied()
                    .filter(|it| *it as usize % KEYS == key)
                    .collect()
            })
            .collect()
    }

    /// Writes 2, 3 and 10 are in one partition. Write 1 got no reply, and write 9 was never committed.
    fn sequence(reads: &[&[i64]]) -> Sequence {
        let reads = (0..)
            .zip(reads)
            .map(|(at, it)| Read::new(at, at, &strings(it)))
            .collect();
        Sequence {
            round: 1,
            acknowledged: vec![2, 3, 4, 10],
            reads,
        }
    }

    #[test]
    fn only_growing_prefixes_are_accepted() {
        let committed = strings(&[1, 2, 3, 4, 10]);
        let check = |reads: &[&[i64]], spans_partitions| {
            let promise = Promise {
                spans_partitions,
                ..Promise::default()
            };
            sequence(reads).check_reads(&committed, promise)
        };
        assert_eq!(check(&[&[], &[2], &[2], &[1, 2, 3]], true), Ok(2));
        assert_eq!(check(&[&[4]], false), Ok(1));
        for (verdict, reason) in [
            (check(&[&[4]], true), "lacks write 2"),
            (check(&[&[3]], false), "lacks write 2"),
            (check(&[&[10]], false), "no prefix"),
            (check(&[&[1, 9]], false), "no prefix"),
            (check(&[&[2, 3], &[2]], false), "went back"),
        ] {
            assert!(verdict.unwrap_err().contains(reason), "{reason}");
        }
    }

    #[test]
    fn a_loss_excuses_only_later_reads() {
        let (sequence, committed) = (sequence(&[&[2], &[2, 3]]), strings(&[2]));
        let until = |time| Promise {
            until: Some(time),
            ..Promise::default()
        };
        assert_eq!(sequence.check_reads(&committed, until(1)), Ok(1));
        assert!(sequence.check_reads(&committed, until(2)).is_err());
    }

    #[test]
    fn a_standby_without_power_goes_back_once_and_to_a_prefix() {
        let setback = Some(Outage {
            safe: 0,
            began: 0,
            dark: 0,
        });
        let promise = Promise {
            setback,
            ..Promise::default()
        };
        let check = |reads: &[&[i64]]| sequence(reads).check_reads(&strings(&[2, 3]), promise);
        assert!(check(&[&[2, 3], &[2]]).is_ok());
        assert!(check(&[&[2, 3], &[3]]).is_err());
        assert!(check(&[&[2, 3], &[2], &[]]).is_err());
    }

    #[test]
    fn an_acknowledged_write_is_committed_or_saved() {
        let check = |unsent: &str| sequence(&[]).check_writes(&strings(&[2, 3, 10]), unsent);
        assert!(check("").unwrap_err().contains("write 4"));
        assert!(check(r#"{"key":"{sequence:0:2}4","value":" 4"}"#).is_err());
        assert_eq!(check(r#"{"key":"{sequence:1:2}4","value":" 4"}"#), Ok(()));
    }
}
