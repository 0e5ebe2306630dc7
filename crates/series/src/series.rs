//! A series in memory, and what each step does to it. Nothing here reads a sealed chunk or computes with floats (K1).

use coterie_types::chunks::{Chunk, Chunks};
use coterie_types::{Malformed, Tag};

use crate::chunk::{OpenChunk, Samples, interval_of};
use crate::labels::Labels;
use crate::options::Options;
use crate::rule::{Key, Rule};
use crate::sample::{Interval, Sample};
use crate::step::Step;

/// Its samples lie in the sealed chunks, the open chunk and `last`, in this order. All but the sealed chunks is its *head*.
#[derive(Clone, Default)]
pub struct Series {
    pub(crate) options: Options,
    pub(crate) labels: Labels,
    pub(crate) source: Option<Key>,
    pub(crate) rules: Vec<Rule>,
    pub(crate) sealed: Chunks,
    pub(crate) open: Option<OpenChunk>,
    /// It is kept apart, because counters replace it often. Only an empty series has none.
    pub(crate) last: Option<Sample>,
}

impl Series {
    pub const TAG: Tag = Tag(8);

    /// Returns names with their values. A name may occur several times, also with the same value.
    pub fn labels(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.labels.iter()
    }

    /// Returns the keys at the other ends of its compaction rules.
    pub fn linked_keys(&self) -> impl Iterator<Item = &[u8]> {
        let destinations = self.rules.iter().map(|it| &*it.destination);
        destinations.chain(self.source.as_deref())
    }

    pub(crate) fn rule_for(&self, destination: &[u8]) -> Option<&Rule> {
        self.rules.iter().find(|it| *it.destination == *destination)
    }

    /// Returns the lowest timestamp that has not expired.
    pub(crate) fn horizon(&self) -> u64 {
        self.last.map_or(0, |it| self.options.horizon(it.time))
    }

    pub(crate) fn ends_before(&self, time: u64) -> bool {
        self.last.is_none_or(|it| it.time < time)
    }

    /// Returns the times of the first and the last sample of the head.
    pub(crate) fn head_interval(&self) -> Option<Interval> {
        let last = self.last?.time;
        Some(Interval::new(
            self.open.as_ref().map_or(last, |it| it.first.time),
            last,
        ))
    }

    pub(crate) fn head_samples(&self) -> impl Iterator<Item = Sample> {
        self.open
            .iter()
            .flat_map(OpenChunk::samples)
            .chain(self.last)
    }

    pub(crate) fn head_count(&self) -> usize {
        self.open.as_ref().map_or(0, |it| it.count as usize) + usize::from(self.last.is_some())
    }

    /// Returns the first sealed chunk that does not end before a time.
    pub(crate) fn sealed_from(&self, time: u64) -> Option<&Chunk> {
        self.sealed.overlapping(time..=u64::MAX).next()
    }

    #[inline]
    pub(crate) fn take(&mut self, step: Step) -> Result<(), Malformed> {
        match step {
            Step::Set(sample) => self.set(sample)?,
            Step::SetSealed(_) => {}
            Step::Insert(chunk) | Step::Replace(chunk) => {
                if self.head_interval().is_some_and(|it| it.from <= chunk.last) {
                    return Err(Malformed);
                }
                self.sealed.insert(chunk);
            }
            Step::Delete(interval) => {
                self.sealed.remove_within(interval.range());
                if self.head_interval().is_some_and(|it| it.overlaps(interval)) {
                    self.rewrite_head(|samples| samples.retain(|it| !interval.contains(it.time)));
                }
            }
            Step::Reopen(chunk) => {
                self.sealed.remove_within(interval_of(&chunk).range());
                if self.last.is_some() || self.sealed_from(chunk.first).is_some() {
                    return Err(Malformed);
                }
                Samples::of(&chunk).for_each(|it| self.append(it));
            }
            Step::Trim(time) => self.sealed.remove_within(Interval::before(time).range()),
            Step::Bucket(index, open) => self.rules.get_mut(index).ok_or(Malformed)?.open = open,
            Step::Alter(options, labels) => {
                self.options = Options {
                    encoding: self.options.encoding,
                    ..options
                };
                if let Some(labels) = labels {
                    self.labels = labels;
                }
            }
            Step::Source(key) => self.source = key,
            Step::CreateRule(rule) => {
                self.drop_rule(&rule.destination);
                self.rules.reserve_exact(1);
                self.rules.push(rule);
            }
            Step::DeleteRule(key) | Step::PruneRule(key) => self.drop_rule(&key),
            Step::RenameRule { from, to } => {
                self.drop_rule(&to);
                self.rules
                    .iter_mut()
                    .find(|it| it.destination == from)
                    .ok_or(Malformed)?
                    .destination = to;
            }
        }
        Ok(())
    }

    fn drop_rule(&mut self, destination: &Key) {
        self.rules.retain(|it| it.destination != *destination);
        self.rules.shrink_to_fit();
    }

    fn set(&mut self, sample: Sample) -> Result<(), Malformed> {
        match self.last {
            Some(last) if last.time < sample.time => self.append(sample),
            Some(last) if last.time == sample.time => self.last = Some(sample),
            _ if self.sealed_from(sample.time).is_some() => return Err(Malformed),
            _ => self.rewrite_head(|samples| set_in(samples, sample)),
        }
        Ok(())
    }

    /// Adds a sample that is later than all others.
    pub(crate) fn append(&mut self, sample: Sample) {
        let Some(previous) = self.last.replace(sample) else {
            return;
        };
        if !self
            .open
            .as_mut()
            .is_some_and(|it| it.push(previous, self.options.capacity()))
            && let Some(full) = self
                .open
                .replace(OpenChunk::new(previous, self.options.encoding))
        {
            self.sealed.insert(full.sealed());
        }
    }

    fn rewrite_head(&mut self, change: impl FnOnce(&mut Vec<Sample>)) {
        let mut samples = Vec::from_iter(self.head_samples());
        change(&mut samples);
        (self.open, self.last) = (None, None);
        samples.into_iter().for_each(|it| self.append(it));
    }
}

/// Inserts or replaces one of ascending samples.
pub fn set_in(samples: &mut Vec<Sample>, sample: Sample) {
    match samples.binary_search_by_key(&sample.time, |it| it.time) {
        Ok(at) => samples[at] = sample,
        Err(at) => samples.insert(at, sample),
    }
}

coterie_types::defragment_fields!(Series: labels, source, rules, sealed, open);
