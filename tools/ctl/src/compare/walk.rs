//! Compares one database of both sides. Whatever differs is looked at again, since it may be on its way.

use std::thread::sleep;
use std::time::Duration;

use super::lag::Lag;
use super::print::{self, Print, difference};
use super::side::{Command, Side};
use super::{Arguments, CompareError};
use crate::cluster::progress::Progress;
use crate::cluster::topology::integer;

/// Number of further looks at what differs.
const LOOKS: u32 = 5;
/// Number of keys that differ from which on they are looked at again.
const SUSPECTS_MAX: usize = 20_000;
/// Number of keys that are named for each database.
const NAMED_MAX: usize = 20;

/// The result for one database.
#[derive(Default)]
pub struct Findings {
    pub database: u32,
    /// Number of keys in the source and in the target.
    pub counts: [u64; 2],
    /// Whether these changed while they were looked at, or are about to.
    pub do_counts_change: bool,
    /// Whether every key was compared. The counts don't matter then: they include keys that have expired.
    pub is_whole: bool,
    /// Whether something differed while a replica had not caught up.
    pub is_behind: bool,
    pub compared: u64,
    /// Number of keys that differ and stayed as they were.
    pub differing: u64,
    /// Number of keys that differed at each look, and changed in between or may be on their way to a replica.
    pub changing: u64,
    /// Some of both, each with its difference and whether it changed.
    pub named: Vec<(Vec<u8>, String, bool)>,
}

impl Findings {
    pub fn do_counts_differ(&self) -> bool {
        !self.is_whole && self.counts[0] != self.counts[1]
    }
}

/// A key that differed at each look so far.
struct Suspect {
    key: Vec<u8>,
    prints: [Option<Print>; 2],
    has_changed: bool,
}

struct Walk<'a> {
    sides: &'a mut [Side; 2],
    arguments: &'a Arguments,
    lag: &'a mut Lag,
    suspects: Vec<Suspect>,
    findings: Findings,
}

pub fn compare(
    sides: &mut [Side; 2],
    database: u32,
    arguments: &Arguments,
    lag: &mut Lag,
) -> Result<Findings, CompareError> {
    sides.iter_mut().try_for_each(|it| it.select(database))?;
    let mut walk = Walk {
        sides,
        arguments,
        lag,
        suspects: Vec::new(),
        findings: Findings::default(),
    };
    let counts = walk.counts()?;
    let is_whole = arguments.all || counts.iter().all(|it| *it <= u64::from(arguments.samples));
    (walk.findings.database, walk.findings.is_whole) = (database, is_whole);
    for side in (0..2).filter(|side| counts[*side] > 0) {
        if is_whole {
            walk.scan(side, counts[side])?;
        } else {
            let keys = walk.sides[side].sample(arguments.samples as usize)?;
            walk.look(side, keys)?;
        }
    }
    walk.settle()?;
    walk.settle_counts()?;
    Ok(walk.findings)
}

impl Walk<'_> {
    fn counts(&mut self) -> Result<[u64; 2], CompareError> {
        Ok([self.sides[0].count()?, self.sides[1].count()?])
    }

    fn pause(&self) {
        sleep(Duration::from_millis(self.arguments.settle.into()) / LOOKS);
    }

    fn scan(&mut self, side: usize, count: u64) -> Result<(), CompareError> {
        let unit = ["keys of the source", "keys of the target"][side];
        let (mut progress, mut done) = (Progress::of(unit), 0);
        for master in 0..self.sides[side].masters() {
            let mut cursor = "0".to_owned();
            loop {
                let keys = self.sides[side].scan(master, &mut cursor)?;
                done += keys.len();
                self.look(side, keys)?;
                if self.arguments.all {
                    progress.show_steps(done.min(count as usize), count as usize);
                }
                if cursor == "0" {
                    break;
                }
            }
        }
        progress.end();
        Ok(())
    }

    /// Compares keys that one side has listed. Those of the target count only if the source lacks them.
    fn look(&mut self, side: usize, mut keys: Vec<Vec<u8>>) -> Result<(), CompareError> {
        if side == 1 && self.sides[0].has_database {
            let commands: Vec<Command<'_>> =
                keys.iter().map(|it| vec![b"EXISTS", &it[..]]).collect();
            let mut answers = self.sides[0].ask_about_keys(&commands)?.into_iter();
            keys.retain(|_| answers.next().as_ref().and_then(integer) != Some(1));
        }
        self.findings.compared += keys.len() as u64;
        let prints = self.prints(&keys)?;
        for (key, prints) in keys.into_iter().zip(prints) {
            if self.difference(&prints[0], &prints[1]).is_some() {
                self.suspects.push(Suspect {
                    key,
                    prints,
                    has_changed: false,
                });
            }
        }
        match self.suspects.len() >= SUSPECTS_MAX {
            true => self.settle(),
            false => Ok(()),
        }
    }

    fn prints(&mut self, keys: &[Vec<u8>]) -> Result<Vec<[Option<Print>; 2]>, CompareError> {
        let source = print::take(&mut self.sides[0], keys)?.into_iter();
        let pairs = source.zip(print::take(&mut self.sides[1], keys)?);
        Ok(pairs.map(Into::into).collect())
    }

    fn difference(&self, source: &Option<Print>, target: &Option<Print>) -> Option<String> {
        difference(source.as_ref(), target.as_ref(), self.arguments.tolerance)
    }

    /// Looks at the suspects again until they are equal or the time is over, and notes those that are left.
    fn settle(&mut self) -> Result<(), CompareError> {
        let is_behind = !self.suspects.is_empty() && self.lag.wait(self.sides)?;
        for _ in 0..LOOKS {
            if self.suspects.is_empty() {
                break;
            }
            self.pause();
            let suspects = std::mem::take(&mut self.suspects);
            let keys: Vec<_> = suspects.iter().map(|it| it.key.clone()).collect();
            for (mut suspect, prints) in suspects.into_iter().zip(self.prints(&keys)?) {
                if self.difference(&prints[0], &prints[1]).is_some() {
                    let mut pairs = suspect.prints.iter().zip(&prints);
                    suspect.has_changed |=
                        pairs.any(|(then, now)| self.difference(then, now).is_some());
                    self.suspects.push(Suspect { prints, ..suspect });
                }
            }
        }
        for mut suspect in std::mem::take(&mut self.suspects) {
            suspect.has_changed |= is_behind;
            self.findings.is_behind |= is_behind;
            let what = self.difference(&suspect.prints[0], &suspect.prints[1]);
            let findings = &mut self.findings;
            let count = match suspect.has_changed {
                true => &mut findings.changing,
                false => &mut findings.differing,
            };
            *count += 1;
            if *count <= NAMED_MAX as u64 {
                let what = what.unwrap_or_default();
                findings
                    .named
                    .push((suspect.key, what, suspect.has_changed));
            }
        }
        Ok(())
    }

    fn settle_counts(&mut self) -> Result<(), CompareError> {
        self.findings.counts = self.counts()?;
        let is_behind = self.findings.do_counts_differ() && self.lag.wait(self.sides)?;
        for _ in 0..LOOKS {
            if !self.findings.do_counts_differ() {
                return Ok(());
            }
            let before = self.findings.counts;
            self.pause();
            self.findings.counts = self.counts()?;
            self.findings.do_counts_change |= self.findings.counts != before;
        }
        self.findings.do_counts_change |= is_behind;
        self.findings.is_behind |= is_behind && self.findings.do_counts_differ();
        Ok(())
    }
}
