//! Checks that a standby always holds a prefix of the committed history.
//!
//! One client appends rising numbers to some strings in turn, and another reads all of them at once at the standby.
//! The primary's strings at the end of the round are the committed history.

use std::collections::HashSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io;

use crate::connection::{Connection, Roaming, numbers, scalars, text};
use crate::history::{Micros, time_of_day};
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
    answered: Micros,
    /// The count and the hash of each key's numbers.
    keys: Vec<(usize, u64)>,
}

impl Read {
    fn new(answered: Micros, strings: &[Vec<i64>]) -> Self {
        Read {
            answered,
            keys: strings.iter().map(|it| (it.len(), hash(it))).collect(),
        }
    }
}

fn hash(numbers: &[i64]) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(numbers)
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
    pub fn clients(&mut self, primary: Vec<Remote>, standby: Vec<Remote>) -> [Step<'_>; 2] {
        let (round, acknowledged, reads) = (self.round, &mut self.acknowledged, &mut self.reads);
        let mut reader = Roaming::new(standby.clone());
        let (mut writer, mut number) = (Roaming::new([primary, standby].concat()), 0_i64);
        let write = move || {
            number += 1;
            let line = format!("APPEND {} ` {number}`", key(round, number as usize % KEYS));
            acknowledged.extend(writer.attempt(|it| it.call(&[line])).map(|_| number));
        };
        let look = move || {
            reads.extend(
                reader
                    .attempt(|it| read(round, it))
                    .map(|it| Read::new(now(), &it)),
            )
        };
        [Box::new(write), Box::new(look)]
    }

    /// Judges the reads, and returns how many of them showed new writes. The prefix is that of each partition, unless
    /// both sides had `one_leader`. Nothing is promised for the time after `loss`, whose writes may be undone.
    pub fn check(
        &self,
        committed: &[Vec<i64>],
        one_leader: bool,
        loss: Option<Micros>,
    ) -> Result<usize, String> {
        let (mut present, mut counts, mut states) = (HashSet::<i64>::new(), [0_usize; KEYS], 0);
        let group = |key: usize| if one_leader { 0 } else { key / TOGETHER };
        let (mut newest, mut missing) = ([0_i64; KEYS], self.acknowledged.clone());
        for read in self
            .reads
            .iter()
            .filter(|it| loss.is_none_or(|loss| it.answered < loss))
        {
            let flaw =
                |text: String| format!("at {}, the standby {text}", time_of_day(read.answered));
            let before = present.len();
            for (at, &(count, found)) in read.keys.iter().enumerate() {
                let name = key(self.round, at);
                let prefix = committed[at].get(..count).filter(|it| hash(it) == found);
                let prefix = prefix.ok_or_else(|| {
                    flaw(format!("has no prefix of {name} with its {count} numbers"))
                })?;
                let added = prefix.get(counts[at]..);
                for &number in added.ok_or_else(|| {
                    flaw(format!(
                        "went back from {} to {count} numbers in {name}",
                        counts[at]
                    ))
                })? {
                    newest[group(at)] = number.max(newest[group(at)]);
                    present.insert(number);
                }
                counts[at] = count;
            }
            states += usize::from(present.len() > before);
            missing.retain(|it| !present.contains(it));
            if let Some(gap) = missing
                .iter()
                .find(|it| **it < newest[group(**it as usize % KEYS)])
            {
                return Err(flaw(format!("lacks write {gap}, but has a later one")));
            }
        }
        present.extend(committed.concat());
        match missing
            .iter()
            .find(|it| loss.is_none() && !present.contains(*it))
        {
            Some(lost) => Err(format!("the primary lacks the acknowledged write {lost}")),
            None => Ok(states),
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
            .map(|(at, it)| Read::new(at, &strings(it)))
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
        let check =
            |reads: &[&[i64]], one_leader| sequence(reads).check(&committed, one_leader, None);
        assert_eq!(check(&[&[], &[2], &[2], &[1, 2, 3]], true), Ok(2));
        assert_eq!(check(&[&[4]], false), Ok(1));
        for (verdict, reason) in [
            (check(&[&[4]], true), "lacks write 2"),
            (check(&[&[3]], false), "lacks write 2"),
            (check(&[&[10]], false), "no prefix"),
            (check(&[&[1, 9]], false), "no prefix"),
            (check(&[&[2, 3], &[2]], false), "went back"),
            (
                sequence(&[]).check(&strings(&[2, 3, 10]), false, None),
                "acknowledged write 4",
            ),
        ] {
            assert!(verdict.unwrap_err().contains(reason), "{reason}");
        }
    }

    #[test]
    fn a_loss_excuses_only_later_reads() {
        let (sequence, committed) = (sequence(&[&[2], &[2, 3]]), strings(&[2]));
        assert_eq!(sequence.check(&committed, true, Some(1)), Ok(1));
        assert!(sequence.check(&committed, true, Some(2)).is_err());
    }
}
