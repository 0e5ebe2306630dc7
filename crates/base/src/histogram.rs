//! A histogram of durations that threads share.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Histogram of durations in nanoseconds. Buckets are an eighth of a doubling wide, so percentiles are exact to 12 %.
pub struct Histogram {
    buckets: [AtomicU64; Histogram::BUCKETS],
}

impl Histogram {
    const SUB_BITS: u32 = 3;
    /// Covers up to 2^36 ns, about a minute; the last bucket also counts longer durations.
    const BUCKETS: usize = 34 << Self::SUB_BITS;

    /// Counts a duration.
    #[inline]
    pub fn record(&self, nanoseconds: u64) {
        self.record_many(nanoseconds, 1);
    }

    /// Counts a duration several times.
    #[inline]
    pub fn record_many(&self, nanoseconds: u64, count: u64) {
        self.buckets[Self::bucket(nanoseconds)].fetch_add(count, Relaxed);
    }

    #[inline]
    pub fn add(&self, (bucket, count): (u16, u16)) {
        if count > 0 {
            self.buckets[usize::from(bucket)].fetch_add(count.into(), Relaxed);
        }
    }

    #[inline]
    pub fn bucket(nanoseconds: u64) -> usize {
        let value = nanoseconds.max(1 << Self::SUB_BITS);
        let exponent = value.ilog2();
        let sub = (value >> (exponent - Self::SUB_BITS)) as usize & ((1 << Self::SUB_BITS) - 1);
        ((((exponent - Self::SUB_BITS) as usize) << Self::SUB_BITS) + sub).min(Self::BUCKETS - 1)
    }

    /// Returns the longest duration that falls into a bucket, in nanoseconds.
    fn upper_bound(bucket: usize) -> u64 {
        let exponent = (bucket >> Self::SUB_BITS) as u32;
        let sub = (bucket & ((1 << Self::SUB_BITS) - 1)) as u64;
        (((1 << Self::SUB_BITS) + sub + 1) << exponent) - 1
    }

    /// Returns the non-empty buckets: the longest duration of each in nanoseconds, and its count.
    pub fn counts(&self) -> Vec<(u64, u64)> {
        let counts = self
            .buckets
            .iter()
            .enumerate()
            .map(|(bucket, n)| (Self::upper_bound(bucket), n.load(Relaxed)));
        counts.filter(|(_, n)| *n > 0).collect()
    }

    /// Returns the duration in nanoseconds that `percent` of all durations do not exceed; 0 if there are none.
    pub fn percentile(&self, percent: f64) -> u64 {
        Self::percentile_of(&self.counts(), percent)
    }

    /// Does the same for a result of [`Histogram::counts`].
    pub fn percentile_of(counts: &[(u64, u64)], percent: f64) -> u64 {
        let total: u64 = counts.iter().map(|(_, n)| n).sum();
        let rank = (total as f64 * percent / 100.0).ceil() as u64;
        let mut seen = 0;
        counts
            .iter()
            .find(|(_, n)| {
                seen += n;
                seen >= rank
            })
            .map_or(0, |(bound, _)| *bound)
    }

    /// Returns a cumulative histogram with doubling buckets: each bound is 1024 ns times a power of two, each count
    /// that of all durations below it. Bounds that add nothing to the previous one are left out.
    pub fn cumulative(&self) -> Vec<(u64, u64)> {
        let mut doublings = Vec::new();
        let mut total = 0;
        for (bound, count) in self.counts() {
            total += count;
            let ceiling = (bound + 1).next_power_of_two().max(1024);
            match doublings.last_mut() {
                Some((last, seen)) if *last == ceiling => *seen = total,
                _ => doublings.push((ceiling, total)),
            }
        }
        doublings
    }

    /// Deletes all counts.
    pub fn reset(&self) {
        self.buckets
            .iter()
            .for_each(|bucket| bucket.store(0, Relaxed));
    }
}

impl Default for Histogram {
    fn default() -> Self {
        Histogram {
            buckets: [const { AtomicU64::new(0) }; Self::BUCKETS],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_within_a_bucket() {
        let histogram = Histogram::default();
        (1..=1000u64).for_each(|n| histogram.record(n * 1000));
        for (percent, exact) in [(50.0, 500_000.0), (99.0, 990_000.0), (100.0, 1_000_000.0)] {
            let told = histogram.percentile(percent) as f64;
            assert!(told >= exact && told <= exact * 1.13, "p{percent}: {told}");
        }
    }

    #[test]
    fn cumulative_counts_double() {
        let histogram = Histogram::default();
        for n in [10, 900, 1025, 1500, 3000, 5000] {
            histogram.record(n);
        }
        assert_eq!(
            histogram.cumulative(),
            [(1024, 2), (2048, 4), (4096, 5), (8192, 6)]
        );
    }

    #[test]
    fn every_duration_is_at_most_its_buckets_bound() {
        for n in (0..36).flat_map(|e| [1u64 << e, (1 << e) + 1, (1u64 << e) * 3 / 2]) {
            let bucket = Histogram::bucket(n);
            assert!(
                Histogram::upper_bound(bucket) >= n || bucket == Histogram::BUCKETS - 1,
                "{n}"
            );
        }
    }
}
