//! Buffers that the connections of a thread use in turn. An idle connection has none, and a busy one gets memory that is
//! in the processor's caches.

use std::cell::RefCell;

use bytes::BytesMut;
use coterie_executor::clients::reply_memory::SPARE_BYTES;

/// Capacity, in bytes, above which an empty buffer is freed.
pub const RETAINED_BYTES: usize = SPARE_BYTES;
/// Bytes that a connection reads or sends before others get their turn.
pub const TURN_BYTES: usize = 256 * 1024;
/// Free space that a read is offered, in bytes.
pub const READ_BYTES: usize = 16 * 1024;
/// The same after a read that brought at least [`READ_BYTES`].
const LONG_READ_BYTES: usize = 64 * 1024;
/// Factor by which the buffer for a long argument grows. Each step copies what has arrived, and needs it twice.
const LEAP: usize = 16;
/// Memory of a thread's spare buffers of each kind, in bytes. Many are in use while connections wait for their turn, for
/// the disk or for replicas.
const SPARE_BYTES_MAX: usize = 1 << 20;

thread_local! {
    static INPUTS: RefCell<Spares<BytesMut>> = RefCell::default();
    static OUTPUTS: RefCell<Spares<Vec<u8>>> = RefCell::default();
}

/// Empty buffers, each with its memory.
#[derive(Default)]
struct Spares<B> {
    buffers: Vec<(B, usize)>,
    bytes: usize,
}

impl<B: Default> Spares<B> {
    fn take(&mut self) -> B {
        let (buffer, bytes) = self.buffers.pop().unwrap_or_default();
        self.bytes -= bytes;
        buffer
    }

    fn put(&mut self, buffer: B, bytes: usize) {
        let bytes_with_slot = bytes + size_of::<(B, usize)>();
        if (1..=RETAINED_BYTES).contains(&bytes) && self.bytes + bytes_with_slot <= SPARE_BYTES_MAX
        {
            self.bytes += bytes_with_slot;
            self.buffers.push((buffer, bytes_with_slot));
        }
    }
}

/// Returns an empty buffer for requests.
pub fn take_input() -> BytesMut {
    INPUTS.with_borrow_mut(Spares::take)
}

/// Takes an empty buffer that has used up to this much memory. Its capacity does not count what was consumed.
pub fn return_input(mut buffer: BytesMut, held_bytes: usize) {
    debug_assert!(buffer.is_empty());
    // The next read gets all of it, and begins where the caches still have it.
    let _ = buffer.try_reclaim(held_bytes);
    INPUTS.with_borrow_mut(|spares| spares.put(buffer, held_bytes));
}

/// Returns an empty buffer for replies.
pub fn take_output() -> Vec<u8> {
    OUTPUTS.with_borrow_mut(Spares::take)
}

/// Takes a buffer whose replies are sent.
pub fn return_output(mut buffer: Vec<u8>) {
    let bytes = buffer.capacity();
    buffer.clear();
    OUTPUTS.with_borrow_mut(|spares| spares.put(buffer, bytes));
}

/// Makes room for the next read of a request that is `announced` to have at least this many bytes. The buffer grows
/// with what has arrived, never with the announcement alone.
#[inline]
pub fn make_room(input: &mut BytesMut, announced: usize) {
    if input.len() < TURN_BYTES {
        return input.reserve(READ_BYTES);
    }
    if input.len() == input.capacity() {
        let mut grown = BytesMut::with_capacity(next_size(input.len(), announced));
        grown.extend_from_slice(input);
        *input = grown;
    }
}

/// Makes more room after a long read, so that a pipeline of large values takes few system calls.
#[inline]
pub fn expect_more(input: &mut BytesMut, last_read_bytes: usize) {
    if last_read_bytes >= READ_BYTES && input.len() < LONG_READ_BYTES {
        input.reserve(LONG_READ_BYTES);
    }
}

/// Returns whether [`make_room`] would copy for a turn or longer.
#[inline]
pub fn is_outgrown(input: &BytesMut) -> bool {
    input.len() >= TURN_BYTES && input.len() == input.capacity()
}

/// Like [`make_room`] for such a buffer. Other tasks run in between.
pub async fn grow(input: &mut BytesMut, announced: usize) {
    let mut grown = BytesMut::with_capacity(next_size(input.len(), announced));
    for part in input.chunks(TURN_BYTES) {
        grown.extend_from_slice(part);
        tokio::task::yield_now().await;
    }
    *input = grown;
}

/// Returns the size that such a buffer has once the announced bytes have arrived.
pub fn final_size(input: &BytesMut, announced: usize) -> usize {
    next_size(input.len(), announced).max(announced + READ_BYTES)
}

fn next_size(length: usize, announced: usize) -> usize {
    // Many short arguments would make it grow in many short steps.
    if announced < length / 8 * 9 {
        return 2 * length;
    }
    let mut size = announced + READ_BYTES;
    while size > LEAP * length {
        size = size.div_ceil(LEAP);
    }
    size
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spare_buffers_are_bounded_by_their_memory() {
        (0..100).for_each(|_| return_output(Vec::with_capacity(100_000)));
        let kept = (0..100).map(|_| take_output().capacity());
        assert_eq!(kept.sum::<usize>(), 1_000_000);
    }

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
