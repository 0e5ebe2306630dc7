//! Growth rates of counters, for `INFO`'s `instantaneous_*` fields.

use std::time::Duration;

use coterie_base::lock::Mutex;

/// Number of samples that are averaged, as in Redis.
const SAMPLES: usize = 16;

/// Interval at which a counter must be sampled, so that a rate covers about 1.6 seconds.
pub const INTERVAL: Duration = Duration::from_millis(100);

/// Growth rate of one counter: the mean of its last samples.
#[derive(Default)]
pub struct Rate(Mutex<State>);

#[derive(Default)]
struct State {
    count: u64,
    samples: [u64; SAMPLES],
    next: usize,
}

impl Rate {
    /// Adds a sample: the value of the counter, `elapsed` after the previous sample. A counter that fell was reset, and
    /// counts as not grown.
    pub fn sample(&self, count: u64, elapsed: Duration) {
        let state = &mut *self.0.lock();
        let grown = u128::from(count.saturating_sub(state.count));
        state.count = count;
        let per_second = grown * 1_000_000 / elapsed.as_micros().max(1);
        state.samples[state.next] = u64::try_from(per_second).unwrap_or(u64::MAX);
        state.next = (state.next + 1) % SAMPLES;
    }

    /// Returns the growth per second.
    pub fn per_second(&self) -> u64 {
        let sum: u128 = self.0.lock().samples.iter().copied().map(u128::from).sum();
        (sum / SAMPLES as u128) as u64
    }

    /// Deletes the samples.
    pub fn reset(&self) {
        self.0.lock().samples = [0; SAMPLES];
    }
}

/// The rates that `INFO` shows.
#[derive(Default)]
pub struct Rates {
    /// Commands.
    pub commands: Rate,
    /// Bytes read from clients.
    pub input_bytes: Rate,
    /// Bytes sent to clients.
    pub output_bytes: Rate,
    /// Bytes received from other nodes.
    pub link_input: Rate,
    /// Bytes sent to other nodes.
    pub link_output: Rate,
}

impl Rates {
    /// Deletes the samples of all rates.
    pub fn reset(&self) {
        let clients = [&self.commands, &self.input_bytes, &self.output_bytes];
        let nodes = [&self.link_input, &self.link_output];
        let all = clients.iter().chain(&nodes);
        all.for_each(|rate| rate.reset());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_is_the_mean_of_its_samples() {
        let rate = Rate::default();
        for second in 1..=SAMPLES as u64 {
            rate.sample(second * 500, Duration::from_millis(500));
        }
        assert_eq!(rate.per_second(), 1000);
        rate.sample(0, Duration::from_millis(500));
        assert_eq!(
            rate.per_second(),
            1000 * (SAMPLES as u64 - 1) / SAMPLES as u64
        );
    }
}
