//! The reservation for a buffer of replies, from before they are written until they are sent.

use std::ops::RangeInclusive;
use std::sync::Arc;

use coterie_base::working_memory::{
    Consumer, MemoryPool, PoolExhausted, Reservation, SMALL_BYTES, STEP_BYTES,
};
use coterie_protocol::reply::GrowthLimit;

/// Capacity of the largest buffer that a thread lends to its connections.
pub const SPARE_BYTES: usize = 256 << 10;
/// Size of a buffer up to which a small reply is never refused. A connection flushes before that.
const PIPELINE_BYTES: usize = 512 << 10;
/// Size up to which a reply is never replaced by an error, since that would save next to nothing.
pub(crate) const TINY_BYTES: usize = 256;

/// Returns the working memory of a buffer. A spare one with little in it counts as none.
#[inline]
pub fn counted_bytes(length: usize, capacity: usize) -> usize {
    match length <= SMALL_BYTES && capacity <= SPARE_BYTES {
        true => 0,
        false => capacity,
    }
}

/// The working memory of one buffer. It grants anything until it is attached to a pool.
#[derive(Debug, Default)]
pub struct ReplyMemory {
    reservation: Option<Reservation>,
    /// Whether the current command may make changes that can't be rolled back, so that its reply overdraws the pool.
    pub(crate) may_overdraw: bool,
    refusal: Option<Box<PoolExhausted>>,
}

impl ReplyMemory {
    pub fn new(pool: &Arc<MemoryPool>) -> Self {
        let mut memory = ReplyMemory::default();
        memory.attach(pool);
        memory
    }

    #[inline]
    pub fn attach(&mut self, pool: &Arc<MemoryPool>) {
        self.reservation
            .get_or_insert_with(|| pool.reservation(Consumer::Reply));
    }

    #[inline]
    pub fn bytes(&self) -> usize {
        self.reservation.as_ref().map_or(0, Reservation::bytes)
    }

    /// Follows a buffer that was sent, or has grown without asking.
    #[inline]
    pub fn track(&mut self, pool: &Arc<MemoryPool>, buffer: &Vec<u8>) {
        let bytes = counted_bytes(buffer.len(), buffer.capacity());
        if bytes != self.bytes() {
            self.attach(pool);
            self.resize(bytes);
        }
    }

    /// Returns the memory of a buffer that has passed to another owner.
    #[inline]
    pub(crate) fn release(&mut self) {
        self.resize(0);
    }

    #[inline]
    fn resize(&mut self, bytes: usize) {
        if let Some(reservation) = &mut self.reservation {
            reservation.resize(bytes);
        }
    }

    /// Returns why the last reply has overflowed, if the pool was the reason.
    pub fn take_refusal(&mut self) -> Option<PoolExhausted> {
        self.refusal.take().map(|it| *it)
    }
}

impl GrowthLimit for ReplyMemory {
    fn grant(&mut self, capacities: RangeInclusive<usize>, reply_bytes: usize) -> Option<usize> {
        let (least, most) = capacities.into_inner();
        self.refusal = None;
        let Some(reservation) = self.reservation.as_mut().filter(|_| least > SMALL_BYTES) else {
            return Some(most);
        };
        // Spare capacity leaves room for others. The rest of a step is free.
        let pool = reservation.pool();
        let capacity = (reservation.bytes() + pool.available() / 2).max(least);
        let capacity = most.min(capacity | (STEP_BYTES - 1));
        let is_small =
            reply_bytes <= TINY_BYTES || reply_bytes <= SMALL_BYTES && least <= PIPELINE_BYTES;
        if is_small || self.may_overdraw && reply_bytes <= pool.limit() {
            reservation.resize(capacity);
        } else if let Err(refusal) = reservation.try_resize(capacity) {
            self.refusal = Some(Box::new(refusal));
            return None;
        }
        Some(capacity)
    }
}
