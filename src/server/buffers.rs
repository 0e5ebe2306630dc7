//! Buffers that the connections of a thread use in turn. An idle connection has none, and a busy one gets memory that is
//! in the processor's caches.

use std::cell::{Cell, RefCell};

use bytes::BytesMut;

/// Capacity, in bytes, above which an empty buffer is freed.
pub const RETAINED_BYTES: usize = 256 * 1024;
/// Number of spare output buffers. Several are in use while replies wait for the disk or for replicas.
const OUTPUTS_MAX: usize = 4;

thread_local! {
    static INPUT: Cell<BytesMut> = Cell::default();
    static OUTPUTS: RefCell<Vec<Vec<u8>>> = const { RefCell::new(Vec::new()) };
}

/// Returns an empty buffer for requests.
pub fn take_input() -> BytesMut {
    INPUT.take()
}

/// Takes an empty buffer that has used up to this much memory. Its capacity does not count what was consumed.
pub fn return_input(buffer: BytesMut, held_bytes: usize) {
    debug_assert!(buffer.is_empty());
    if (1..=RETAINED_BYTES).contains(&held_bytes) {
        INPUT.set(buffer);
    }
}

/// Returns an empty buffer for replies.
pub fn take_output() -> Vec<u8> {
    OUTPUTS.with_borrow_mut(Vec::pop).unwrap_or_default()
}

/// Takes a buffer whose replies are sent.
pub fn return_output(mut buffer: Vec<u8>) {
    if (1..=RETAINED_BYTES).contains(&buffer.capacity()) {
        buffer.clear();
        OUTPUTS.with_borrow_mut(|spare| {
            if spare.len() < OUTPUTS_MAX {
                spare.push(buffer)
            }
        });
    }
}
