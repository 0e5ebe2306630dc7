//! Totals over all connections, which take constant time to read.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use super::{Client, ClientDetails};

/// The numbers of connections that are blocked, have subscriptions, and watch keys.
#[derive(Default)]
pub(crate) struct StateCounts([AtomicUsize; 3]);

/// Whether one connection is in each of those states.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct States([bool; 3]);

impl States {
    #[inline]
    pub fn of(details: &ClientDetails) -> Self {
        States([
            details.is_shown_blocked(),
            details.listens_to != [0; 3],
            details.watched > 0,
        ])
    }
}

impl StateCounts {
    pub fn change(&self, before: States, after: States) {
        for (count, change) in self.0.iter().zip(before.0.into_iter().zip(after.0)) {
            match change {
                (false, true) => count.fetch_add(1, Relaxed),
                (true, false) => count.fetch_sub(1, Relaxed),
                _ => continue,
            };
        }
    }

    pub fn read(&self) -> [usize; 3] {
        self.0.each_ref().map(|count| count.load(Relaxed))
    }
}

/// The buffers of some connections.
#[derive(Clone, Copy, Default)]
pub struct BufferTotals {
    pub bytes: usize,
    pub max_input_bytes: usize,
    pub max_output_bytes: usize,
}

impl BufferTotals {
    pub(crate) fn with(self, client: &Client) -> Self {
        let sizes = client.buffers.sizes();
        BufferTotals {
            bytes: self.bytes + client.buffer_bytes(),
            max_input_bytes: self.max_input_bytes.max(sizes.query_capacity),
            max_output_bytes: self.max_output_bytes.max(sizes.output_bytes),
        }
    }
}
