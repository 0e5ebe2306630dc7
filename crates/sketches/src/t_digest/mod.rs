//! Merging t-digests (Dunning and Ertl, 2019). The array has two words for each centroid: first the merged ones by their
//! means, and then the buffered ones as they came.

pub mod commands;
mod distribution;
mod formats;

use std::f64::consts::TAU;

use coterie_types::command::{Host, Outcome};

use crate::command::ensure;
use crate::pages::Words;

/// Floats count exactly up to this weight.
const WEIGHT_MAX: u64 = 1 << f64::MANTISSA_DIGITS;
/// The time to read, sort and merge a centroid, in nanoseconds.
const CENTROID_NS: usize = 50;
const OVERFLOW: &str = "ERR T-Digest: overflow detected";

#[derive(Clone, Copy, PartialEq)]
pub(crate) struct TDigest {
    compression: u32,
    merged: u32,
    buffered: u32,
    merged_weight: u64,
    buffered_weight: u64,
    compressions: u64,
    min: f64,
    max: f64,
}

#[derive(Clone, Copy)]
struct Centroid {
    mean: f64,
    weight: f64,
}

impl Centroid {
    fn read(array: &impl Words, index: usize) -> Centroid {
        Centroid {
            mean: f64::from_bits(array.word(2 * index)),
            weight: array.word(2 * index + 1) as f64,
        }
    }

    #[inline]
    fn write(self, array: &mut impl Words, index: usize) {
        array.set(2 * index, self.mean.to_bits());
        array.set(2 * index + 1, self.weight as u64);
    }

    /// Takes in a centroid whose mean is no lower.
    fn absorb(&mut self, other: Centroid) {
        self.weight += other.weight;
        let mean = self.mean + (other.mean - self.mean) * other.weight / self.weight;
        self.mean = between(self.mean, other.mean, other.weight / self.weight, mean);
    }
}

/// Returns the point at a share of the way from `low` to `high`. That is `computed`, which is rounded as in Redis, unless it
/// has overflowed.
fn between(low: f64, high: f64, share: f64, computed: f64) -> f64 {
    let point = if computed.is_finite() {
        computed
    } else {
        low * (1.0 - share) + high * share
    };
    point.max(low).min(high)
}

impl TDigest {
    fn new(compression: u32) -> TDigest {
        TDigest {
            compression,
            merged: 0,
            buffered: 0,
            merged_weight: 0,
            buffered_weight: 0,
            compressions: 0,
            min: f64::MAX,
            max: f64::MIN,
        }
    }

    /// Returns the number of centroids below which it stays, as in Redis.
    fn capacity(&self) -> usize {
        6 * self.compression as usize + 10
    }

    fn centroids(&self) -> usize {
        self.merged as usize + self.buffered as usize
    }

    fn weight(&self) -> u64 {
        self.merged_weight.saturating_add(self.buffered_weight)
    }

    fn is_full(&self) -> bool {
        self.centroids() + 1 >= self.capacity()
    }

    /// Announces a call of [`TDigest::merged_centroids`].
    fn allow_merging(&self, host: &dyn Host) -> Outcome {
        host.allow_work(self.centroids() * CENTROID_NS)
    }

    /// Returns its centroids as they are after merging the buffer.
    fn merged_centroids(&self, array: &impl Words) -> Vec<Centroid> {
        let mut centroids =
            Vec::from_iter((0..self.centroids()).map(|it| Centroid::read(array, it)));
        if self.buffered == 0 {
            return centroids;
        }
        centroids.sort_unstable_by(|a, b| a.mean.total_cmp(&b.mean));
        let (total, mut before) = (self.weight() as f64, 0.0);
        let scale = f64::from(self.compression) / (TAU * total * total.ln());
        // The bound on a centroid's weight is 0 at both ends, so the extremes stay exact.
        let bound = |rank: f64| rank / total * (1.0 - rank / total);
        centroids.dedup_by(|next, last| {
            let weight = last.weight + next.weight;
            let fits = weight * scale <= bound(before).min(bound(before + weight));
            match fits {
                true => last.absorb(*next),
                false => before += last.weight,
            }
            fits
        });
        centroids
    }

    /// Returns the header after a merge of the buffer that has left this many centroids.
    fn after_merging(self, centroids: usize) -> TDigest {
        TDigest {
            merged: centroids as u32,
            buffered: 0,
            merged_weight: self.weight(),
            buffered_weight: 0,
            compressions: self.compressions.saturating_add((self.buffered > 0).into()),
            ..self
        }
    }

    fn compress(&mut self, array: &mut impl Words, host: &dyn Host) -> Outcome {
        self.allow_merging(host)?;
        let centroids = self.merged_centroids(array);
        *self = self.after_merging(centroids.len());
        for (index, centroid) in centroids.into_iter().enumerate() {
            centroid.write(array, index);
        }
        Ok(())
    }

    #[inline]
    fn add(&mut self, array: &mut impl Words, centroid: Centroid, host: &dyn Host) -> Outcome {
        if self.is_full() {
            self.compress(array, host)?;
        }
        let weight = centroid.weight as u64;
        let fits = (1..=WEIGHT_MAX - self.weight()).contains(&weight) && centroid.mean.is_finite();
        ensure(fits && !self.is_full(), OVERFLOW)?;
        centroid.write(array, self.centroids());
        self.buffered += 1;
        self.buffered_weight += weight;
        self.min = self.min.min(centroid.mean);
        self.max = self.max.max(centroid.mean);
        Ok(())
    }
}
