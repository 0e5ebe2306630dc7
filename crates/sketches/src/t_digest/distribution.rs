//! Estimates from the merged centroids of a t-digest.
//!
//! Half of a centroid's weight is spread evenly towards each neighbour, unless it is a single observation.

use super::{Centroid, TDigest, between};
use crate::sketch::Sketch;

pub(super) struct Distribution {
    /// At least one, by ascending means.
    centroids: Vec<Ranked>,
    pub total: f64,
    pub min: f64,
    pub max: f64,
}

#[derive(Clone, Copy)]
struct Ranked {
    mean: f64,
    weight: f64,
    /// The weight of all centroids before it.
    before: f64,
}

impl Ranked {
    fn middle(self) -> f64 {
        self.before + self.weight / 2.0
    }

    /// Returns the weight on each side of its middle that lies exactly at its mean.
    fn exact_weight(self) -> f64 {
        if self.weight == 1.0 { 0.5 } else { 0.0 }
    }

    /// Returns the ranks between which values rise from its mean to that of the next.
    fn slope_to(self, next: Ranked) -> (f64, f64) {
        (
            self.middle() + self.exact_weight(),
            next.middle() - next.exact_weight(),
        )
    }
}

impl Distribution {
    /// Merges the buffer in a copy (K2); `None` if there are no observations.
    pub fn of(Sketch { header, array }: &Sketch<TDigest>) -> Option<Distribution> {
        let mut total = 0.0;
        let rank = |Centroid { mean, weight }| {
            let before = total;
            total += weight;
            Ranked {
                mean,
                weight,
                before,
            }
        };
        let centroids = Vec::from_iter(header.merged_centroids(array).into_iter().map(rank));
        (!centroids.is_empty()).then_some(Distribution {
            centroids,
            total,
            min: header.min,
            max: header.max,
        })
    }

    /// Returns the centroid before an index and the one at it.
    fn neighbours(&self, index: usize) -> Option<(Ranked, Ranked)> {
        Some((
            self.centroids[index.checked_sub(1)?],
            *self.centroids.get(index)?,
        ))
    }

    pub fn quantile(&self, fraction: f64) -> f64 {
        let rank = fraction * self.total;
        let index = self.centroids.partition_point(|it| it.middle() <= rank);
        let Some((low, high)) = self.neighbours(index) else {
            return if index == 0 { self.min } else { self.max };
        };
        let (start, end) = low.slope_to(high);
        if rank < start {
            return low.mean;
        }
        if rank >= end {
            return high.mean;
        }
        let (behind, ahead) = (rank - start, end - rank);
        let mean = (low.mean * ahead + high.mean * behind) / (behind + ahead);
        between(low.mean, high.mean, behind / (end - start), mean)
    }

    /// Returns the fraction of observations below a value, with half of those that equal it.
    pub fn cdf(&self, value: f64) -> f64 {
        let below = self.centroids.partition_point(|it| it.mean < value);
        let through = self.centroids.partition_point(|it| it.mean <= value);
        let before = |index: usize| self.centroids.get(index).map_or(self.total, |it| it.before);
        let rank = match self.neighbours(below) {
            Some((low, high)) if below == through => {
                let (start, end) = low.slope_to(high);
                // Halves can't overflow.
                let (behind, width) = (
                    value / 2.0 - low.mean / 2.0,
                    high.mean / 2.0 - low.mean / 2.0,
                );
                between(
                    start,
                    end,
                    behind / width,
                    start + (end - start) * behind / width,
                )
            }
            _ => before(below).midpoint(before(through)),
        };
        rank / self.total
    }

    /// Returns the mean of the observations between two quantiles.
    pub fn trimmed_mean(&self, low: f64, high: f64) -> f64 {
        let (start, end) = ((low * self.total).floor(), (high * self.total).ceil());
        let kept = |it: &Ranked| (end.min(it.before + it.weight) - start.max(it.before)).max(0.0);
        let sum = |divisor: f64| {
            self.centroids
                .iter()
                .map(|it| it.mean * (kept(it) / divisor))
                .sum::<f64>()
        };
        match sum(1.0) / (end - start) {
            mean if mean.is_finite() => mean,
            _ => sum(end - start),
        }
    }
}
