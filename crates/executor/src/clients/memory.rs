//! Counts the memory that a connection holds.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use coterie_base::working_memory::Reservation;

use super::Client;
use crate::clients::reply_memory::{SPARE_BYTES, counted_bytes};

/// Sizes of a connection's buffers in bytes, updated by its task whenever they change.
#[derive(Default)]
pub struct Buffers {
    query_bytes: AtomicUsize,
    query_capacity: AtomicUsize,
    output_bytes: AtomicUsize,
    output_capacity: AtomicUsize,
    output_peak: AtomicUsize,
    queued_bytes: AtomicUsize,
    /// The sums of the client's [`Charge`]s: for what it has yet to read, and for its state.
    charged_bytes: AtomicUsize,
    state_bytes: AtomicUsize,
}

/// Memory that is held for a client outside its buffers, and counts with them until this is dropped.
#[derive(Default)]
pub struct Charge {
    /// A client can own its charges.
    client: Weak<Client>,
    memory: Option<Reservation>,
    bytes: usize,
    is_state: bool,
}

impl Charge {
    pub fn new(client: &Arc<Client>, bytes: usize) -> Charge {
        let mut charge = Charge::default();
        charge.client = Arc::downgrade(client);
        charge.memory = client.outbox.another_reservation();
        charge.set(bytes);
        charge
    }

    /// The same for subscriptions and blocked requests, which a client may keep while it is silent.
    pub(crate) fn for_state(client: &Arc<Client>, bytes: usize) -> Charge {
        let mut charge = Charge::new(client, 0);
        charge.is_state = true;
        charge.set(bytes);
        charge
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn set(&mut self, bytes: usize) {
        let earlier = std::mem::replace(&mut self.bytes, bytes);
        if let Some(memory) = &mut self.memory {
            memory.resize(counted_bytes(bytes, bytes));
        }
        if let Some(client) = self.client.upgrade() {
            let sum = match self.is_state {
                true => &client.buffers.state_bytes,
                false => &client.buffers.charged_bytes,
            };
            sum.fetch_add(bytes.wrapping_sub(earlier), Ordering::Relaxed);
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// A reading of [`Buffers`], in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BufferSizes {
    /// Unprocessed input.
    pub query_bytes: usize,
    /// Input buffer, its free space included.
    pub query_capacity: usize,
    /// Replies not yet sent.
    pub output_bytes: usize,
    /// Output buffer, its free space included.
    pub output_capacity: usize,
    /// Highest number of bytes in the output buffer since it was last released.
    pub output_peak: usize,
    /// Commands queued since `MULTI`.
    pub queued_bytes: usize,
}

impl Buffers {
    /// Updates the sizes of the input buffer.
    pub fn set_query(&self, bytes: usize, capacity: usize) {
        self.query_bytes.store(bytes, Ordering::Relaxed);
        self.query_capacity.store(capacity, Ordering::Relaxed);
    }

    /// Updates the sizes of the output buffer.
    pub fn set_output(&self, bytes: usize, capacity: usize) {
        self.output_bytes.store(bytes, Ordering::Relaxed);
        self.output_capacity.store(capacity, Ordering::Relaxed);
        let peak = self.output_peak.load(Ordering::Relaxed).max(bytes);
        self.output_peak
            .store(peak.min(capacity), Ordering::Relaxed);
    }

    /// Updates the size of the commands queued since `MULTI`.
    pub fn set_queued(&self, bytes: usize) {
        self.queued_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Updates the used bytes of the output buffer, in the middle of a batch.
    pub fn set_output_bytes(&self, bytes: usize) {
        self.output_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Returns the latest sizes.
    pub fn sizes(&self) -> BufferSizes {
        BufferSizes {
            query_bytes: self.query_bytes.load(Ordering::Relaxed),
            query_capacity: self.query_capacity.load(Ordering::Relaxed),
            output_bytes: self.output_bytes.load(Ordering::Relaxed),
            output_capacity: self.output_capacity.load(Ordering::Relaxed),
            output_peak: self.output_peak.load(Ordering::Relaxed),
            queued_bytes: self.queued_bytes.load(Ordering::Relaxed),
        }
    }
}

impl BufferSizes {
    /// Returns the memory of all buffers together.
    pub fn total(&self) -> usize {
        self.query_capacity + self.output_capacity + self.queued_bytes
    }
}

impl Client {
    /// Returns the memory of its buffers, messages and watches, in bytes.
    pub fn buffer_bytes(&self) -> usize {
        let charged = self.buffers.charged_bytes.load(Ordering::Relaxed);
        self.buffers.sizes().total() + self.outbox.bytes() + charged
    }

    /// Returns that without the free space of buffers that its thread has lent it, whose size is a matter of chance.
    pub(super) fn own_bytes(&self) -> usize {
        let own = |used, capacity| {
            if capacity <= SPARE_BYTES {
                used
            } else {
                capacity
            }
        };
        let sizes = self.buffers.sizes();
        own(sizes.query_bytes, sizes.query_capacity)
            + own(sizes.output_bytes, sizes.output_capacity)
            + sizes.queued_bytes
            + self.outbox.bytes()
            + self.buffers.charged_bytes.load(Ordering::Relaxed)
    }

    /// Returns the part of its memory which counts as working memory: for its requests, and for what it has yet to read.
    pub(crate) fn working_bytes(&self) -> (usize, usize) {
        let (sizes, counted) = (self.buffers.sizes(), |bytes| counted_bytes(bytes, bytes));
        let charged = self.buffers.charged_bytes.load(Ordering::Relaxed);
        (
            counted_bytes(sizes.query_bytes, sizes.query_capacity) + counted(sizes.queued_bytes),
            counted_bytes(sizes.output_bytes, sizes.output_capacity)
                + counted(self.outbox.bytes())
                + counted(charged),
        )
    }

    /// Returns the working memory of its subscriptions and its blocked request.
    pub(crate) fn state_bytes(&self) -> usize {
        let bytes = self.buffers.state_bytes.load(Ordering::Relaxed);
        counted_bytes(bytes, bytes)
    }
}
