//! The load that commands cause, by key (`HOTKEYS`) and by slot (`CLUSTER SLOT-STATS`).

mod heaviest;
mod hot_keys;
mod slots;

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

pub use hot_keys::{Collecting, Collection, HotKeys, Metric, Plan, Scope};
pub use slots::SlotLoads;

/// The cost of one or several commands.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Load {
    /// Time of execution.
    pub nanoseconds: u64,
    /// Size of the requests.
    pub input_bytes: u64,
    /// Size of the replies.
    pub output_bytes: u64,
}

impl Load {
    /// Returns the size of requests and replies together.
    pub fn bytes(self) -> u64 {
        self.input_bytes + self.output_bytes
    }

    /// Returns the share of one of `count` keys. The shares differ by 1 at most, and add up to the whole.
    pub fn share(self, index: usize, count: usize) -> Load {
        let (index, count) = (index as u64, count as u64);
        let part = |whole: u64| whole / count + u64::from(index < whole % count);
        Load {
            nanoseconds: part(self.nanoseconds),
            input_bytes: part(self.input_bytes),
            output_bytes: part(self.output_bytes),
        }
    }
}

/// A sum of loads that several threads add to.
#[derive(Default)]
struct Sum([AtomicU64; 3]);

impl Sum {
    fn add(&self, load: Load) {
        let amounts = [load.nanoseconds, load.input_bytes, load.output_bytes];
        for (sum, amount) in self.0.iter().zip(amounts) {
            sum.fetch_add(amount, Relaxed);
        }
    }

    fn get(&self) -> Load {
        let [nanoseconds, input_bytes, output_bytes] = self.0.each_ref().map(|it| it.load(Relaxed));
        Load {
            nanoseconds,
            input_bytes,
            output_bytes,
        }
    }

    fn reset(&self) {
        self.0.iter().for_each(|sum| sum.store(0, Relaxed));
    }
}
