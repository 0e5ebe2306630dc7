//! Finds the steps that set or delete samples. Only the leader does so, and it reads the sealed chunks that change.

use coterie_types::chunks::Chunk;
use coterie_types::command::{Host, Outcome, Resources};

use crate::Series;
use crate::chunk::{OpenChunk, SAMPLE_NANOSECONDS, Samples, interval_of};
use crate::options::Policy;
use crate::sample::{Interval, Sample};
use crate::series::set_in;
use crate::step::Step;

/// The time to find a sample, and to decode and encode it again.
const REWRITE_NANOSECONDS: usize = 3 * SAMPLE_NANOSECONDS;
/// The time to count a chunk and to drop it.
const DROP_NANOSECONDS: usize = 200;

impl Series {
    /// Adds a sample that is later than all others. The head is enough for that.
    pub(crate) fn plan_append(&self, sample: Sample, mut emit: impl FnMut(Step)) {
        emit(Step::Set(sample));
        let horizon = self.options.horizon(sample.time);
        if let (1.., Some(open), Some(last)) = (horizon, &self.open, self.last)
            && !open.has_room(last, self.options.capacity())
        {
            emit(Step::Trim(horizon));
        }
        for (index, rule) in self.rules.iter().enumerate() {
            emit(Step::Bucket(index, rule.advanced(sample)));
        }
    }

    /// Sets a sample that is not later than the last one.
    pub(crate) fn plan_upsert(
        &self,
        host: &dyn Host,
        sample: Sample,
        policy: Policy,
    ) -> Outcome<Vec<Step>> {
        let resolved = |samples: &mut dyn Iterator<Item = Sample>| -> Outcome<Sample> {
            let old = samples
                .take_while(|it| it.time <= sample.time)
                .find(|it| it.time == sample.time);
            let value = old.map_or(Ok(sample.value), |it| {
                policy.resolve(it.value, sample.value)
            })?;
            Ok(Sample { value, ..sample })
        };
        if self.last.is_some_and(|it| it.time == sample.time) {
            return Ok(vec![Step::Set(resolved(&mut self.last.into_iter())?)]);
        }
        let mut steps = Vec::new();
        if let Some(chunk) = self.sealed_from(sample.time) {
            let mut samples = read(host, chunk)?;
            let sample = resolved(&mut samples.iter().copied())?;
            set_in(&mut samples, sample);
            steps.push(Step::SetSealed(sample));
            self.replace(&samples, &mut steps);
        } else {
            host.allow_work(self.head_count() * REWRITE_NANOSECONDS)?;
            steps.push(Step::Set(resolved(&mut self.head_samples())?));
        }
        if self.sealed.at(0).is_some_and(|it| it.last < self.horizon()) {
            steps.push(Step::Trim(self.horizon()));
        }
        Ok(steps)
    }

    /// Returns the number of deleted samples too.
    pub(crate) fn plan_delete(
        &self,
        host: &dyn Host,
        interval: Interval,
    ) -> Outcome<(u64, Vec<Step>)> {
        let count = self.count(host, interval)?;
        let mut steps = vec![Step::Delete(interval)];
        if count == 0 {
            return Ok((0, steps));
        }
        for chunk in self
            .sealed
            .overlapping(interval.range())
            .filter(|it| !covers(interval, interval_of(it)))
        {
            let mut samples = read(host, chunk)?;
            samples.retain(|it| !interval.contains(it.time));
            self.replace(&samples, &mut steps);
        }
        if self.head_interval().is_some_and(|it| covers(interval, it)) {
            let last = match steps.last() {
                Some(Step::Replace(chunk)) => Some(chunk),
                _ => self
                    .sealed
                    .overlapping(Interval::before(interval.from).range())
                    .next_back(),
            };
            if let Some(chunk) = last {
                read(host, chunk)?;
                steps.push(Step::Reopen(chunk.clone()));
            }
        }
        Ok((count, steps))
    }

    /// Counts the samples of an interval, also the expired ones. It reads only the chunks at its ends.
    pub(crate) fn count(&self, host: &dyn Resources, interval: Interval) -> Outcome<u64> {
        let mut count = 0;
        for chunk in self.sealed.overlapping(interval.range()) {
            host.allow_work(DROP_NANOSECONDS)?;
            count += match covers(interval, interval_of(chunk)) {
                true => chunk.count as usize,
                false => read(host, chunk)?
                    .iter()
                    .filter(|it| interval.contains(it.time))
                    .count(),
            };
        }
        if self.head_interval().is_some_and(|it| it.overlaps(interval)) {
            host.allow_work(self.head_count() * REWRITE_NANOSECONDS)?;
            count += self
                .head_samples()
                .filter(|it| interval.contains(it.time))
                .count();
        }
        Ok(count as u64)
    }

    /// Halves what overflows a chunk, so that further late samples find room.
    fn replace(&self, samples: &[Sample], steps: &mut Vec<Step>) {
        match OpenChunk::of(samples.iter().copied(), self.options.encoding) {
            Some(chunk) if chunk.bits.bytes().len() > self.options.capacity() => {
                samples
                    .chunks(samples.len().div_ceil(2))
                    .for_each(|it| self.replace(it, steps));
            }
            chunk => steps.extend(chunk.map(|it| Step::Replace(it.sealed()))),
        }
    }
}

fn covers(outer: Interval, inner: Interval) -> bool {
    outer.intersection(inner) == inner
}

fn read(host: &dyn Resources, chunk: &Chunk) -> Outcome<Vec<Sample>> {
    host.allow_work(chunk.count as usize * REWRITE_NANOSECONDS)?;
    host.load(&mut std::iter::once(chunk))?;
    let samples = Vec::from_iter(Samples::of(chunk));
    let is_whole = samples.last().is_some_and(|it| it.time == chunk.last);
    is_whole
        .then_some(samples)
        .ok_or(error!("a chunk of the series is damaged"))
}
