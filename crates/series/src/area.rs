//! Time-weighted averages: the area under the straight lines between samples, divided by its width.

use crate::sample::Sample;

/// The area within one bucket, whose samples come in either order.
#[derive(Clone, Copy, Debug, Default)]
pub struct Area {
    pub total: f64,
    /// Where it begins: at the edge of the bucket if a sample precedes that, or else at its first sample.
    pub origin: u64,
    /// The latest sample, which is the one before the bucket until that has its own.
    pub previous: Option<Sample>,
}

impl Area {
    pub fn add(&mut self, sample: Sample, is_first: bool) {
        match self.previous.replace(sample) {
            None => self.origin = sample.time,
            Some(previous) if is_first => {
                self.total += trapezoid(interpolate(previous, sample, self.origin), sample)
            }
            Some(previous) => self.total += trapezoid(previous, sample),
        }
    }

    pub fn average(&self) -> f64 {
        match self.previous {
            None => f64::NAN,
            Some(end) if end.time == self.origin => end.value,
            Some(end) => self.total / end.time.abs_diff(self.origin) as f64,
        }
    }

    /// Extends it to the far edge of the bucket, towards the next sample.
    pub fn extended(mut self, edge: u64, next: Sample) -> Area {
        if let Some(previous) = self.previous.filter(|it| it.time != edge) {
            self.add(interpolate(previous, next, edge), false);
        }
        self
    }
}

/// Returns the point of the line between two samples at a time between them.
pub fn interpolate(one: Sample, other: Sample, time: u64) -> Sample {
    let (early, late) = if one.time < other.time {
        (one, other)
    } else {
        (other, one)
    };
    let rise = time.abs_diff(early.time) as f64 * (late.value - early.value)
        / (late.time - early.time) as f64;
    Sample {
        time,
        value: early.value + rise,
    }
}

fn trapezoid(one: Sample, other: Sample) -> f64 {
    (one.value + other.value) * one.time.abs_diff(other.time) as f64 / 2.0
}
