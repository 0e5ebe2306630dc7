//! Buffers that the connections of a thread use in turn. An idle connection has none, and a busy one gets memory that is
//! in the processor's caches.

use std::cell::{Cell, RefCell};

use bytes::BytesMut;

/// Capacity, in bytes, above which an empty buffer is freed.
pub const RETAINED_BYTES: usize = 256 * 1024;
/// Bytes that a connection reads or sends before others get their turn.
pub const TURN_BYTES: usize = 256 * 1024;
/// Free space that a read is offered, in bytes.
const READ_BYTES: usize = 16 * 1024;
/// Factor by which the buffer for a long argument grows. Each step copies what has arrived, and needs it twice.
const LEAP: usize = 16;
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

/// Makes room for the next read of a request that is `announced` to have at least this many bytes. The buffer grows
/// with what has arrived, never with the announcement alone.
#[inline]
pub fn make_room(input: &mut BytesMut, announced: usize) {
    if input.len() < TURN_BYTES {
        return input.reserve(READ_BYTES);
    }
    if input.len() == input.capacity() {
        let mut size = announced + READ_BYTES;
        while size > LEAP * input.len() {
            size = size.div_ceil(LEAP);
        }
        // Many short arguments would make it grow in many short steps.
        let size = if announced < input.len() / 8 * 9 {
            2 * input.len()
        } else {
            size
        };
        let mut grown = BytesMut::with_capacity(size);
        grown.extend_from_slice(input);
        *input = grown;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_argument_is_hardly_copied_and_not_allocated_ahead() {
        for announced in [3 << 20, 20_000_001, 100_000_000] {
            let (mut input, mut copied) = (BytesMut::new(), 0);
            while input.len() < announced {
                copied += input.len();
                make_room(&mut input, announced);
                assert!(input.capacity() <= READ_BYTES.max(LEAP * input.len()));
                input.resize(input.capacity(), 0);
            }
            assert!(input.capacity() < announced + 2 * READ_BYTES);
            assert!(copied < announced / 10 + 4 * TURN_BYTES, "{copied}");
        }
    }
}
