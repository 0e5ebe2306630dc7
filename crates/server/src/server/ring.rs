//! Receives from or sends to many sockets with one system call, where the kernel offers `io_uring`.
//!
//! Every transfer has `MSG_DONTWAIT`, so the kernel finishes it within that call, just like `recv` or `send`. Nothing
//! stays in flight, and a system call for each socket does the same.

use std::cell::RefCell;
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};

use bytes::{BufMut, BytesMut};
use io_uring::{IoUring, opcode, squeue, types};
use rustix::net::{RecvFlags, SendFlags, recv, send};
use smallvec::{SmallVec, smallvec};

/// Highest number of transfers in one call.
pub const TRANSFERS_MAX: usize = 64;
/// Fewer are cheaper one by one.
const TRANSFERS_MIN: usize = 4;

const RECEIVING: RecvFlags = RecvFlags::DONTWAIT;
const SENDING: SendFlags = SendFlags::DONTWAIT.union(SendFlags::NOSIGNAL);

/// One item for each transfer of a call.
pub type Each<T> = SmallVec<[T; TRANSFERS_MAX]>;

thread_local!(static RING: RefCell<Option<IoUring>> = RefCell::new(open()));

/// Bytes that are to move through a socket.
pub enum Transfer<'a> {
    /// Appends to a buffer, up to its capacity.
    Receive(BorrowedFd<'a>, &'a mut BytesMut),
    Send(BorrowedFd<'a>, &'a [u8]),
}

/// Makes transfers without waiting, and returns the bytes that each has moved. One that fails has moved none.
pub fn transfer(transfers: &mut [Transfer<'_>], may_use_ring: bool) -> Each<usize> {
    assert!(transfers.len() <= TRANSFERS_MAX);
    let together =
        (may_use_ring && transfers.len() >= TRANSFERS_MIN).then(|| through_ring(transfers));
    let one_by_one = || transfers.iter_mut().map(Transfer::make).collect();
    let moved = together.flatten().unwrap_or_else(one_by_one);
    for (transfer, &bytes) in transfers.iter_mut().zip(&moved) {
        if let Transfer::Receive(_, buffer) = transfer {
            // SAFETY: the kernel has written this many bytes to the start of the spare capacity.
            unsafe { buffer.advance_mut(bytes) };
        }
    }
    moved
}

impl Transfer<'_> {
    fn make(&mut self) -> usize {
        match self {
            Self::Receive(socket, buffer) => {
                recv(socket, buffer.spare_capacity_mut(), RECEIVING).map_or(0, |(_, bytes)| bytes)
            }
            Self::Send(socket, bytes) => send(socket, bytes, SENDING).unwrap_or(0),
        }
    }

    fn entry(&mut self) -> squeue::Entry {
        let length = |bytes: usize| bytes.min(i32::MAX as usize) as u32;
        match self {
            Self::Receive(socket, buffer) => {
                let (socket, room) = (types::Fd(socket.as_raw_fd()), buffer.spare_capacity_mut());
                let receive =
                    opcode::Recv::new(socket, room.as_mut_ptr().cast(), length(room.len()));
                receive.flags(RECEIVING.bits().cast_signed()).build()
            }
            Self::Send(socket, bytes) => {
                let socket = types::Fd(socket.as_raw_fd());
                let send = opcode::Send::new(socket, bytes.as_ptr(), length(bytes.len()));
                send.flags(SENDING.bits().cast_signed()).build()
            }
        }
    }
}

/// Kernels before 6.1 refuse these flags, and many containers refuse the call.
fn open() -> Option<IoUring> {
    IoUring::builder()
        .setup_single_issuer()
        .setup_defer_taskrun()
        .setup_submit_all()
        .build(TRANSFERS_MAX as u32)
        .inspect_err(|error| tracing::info!(%error, "io_uring is not available to a worker thread"))
        .ok()
}

/// Returns `None` if this thread has no ring. A ring that fails is given up.
fn through_ring(transfers: &mut [Transfer<'_>]) -> Option<Each<usize>> {
    RING.with_borrow_mut(|own| {
        let ring = own.as_mut()?;
        let mut queue = ring.submission();
        for (transfer, index) in transfers.iter_mut().zip(0..) {
            // SAFETY: socket and buffer are borrowed until this function returns. By then the entry is complete, or
            // it was never submitted and is gone with the ring.
            let pushed = unsafe { queue.push(&transfer.entry().user_data(index)) };
            pushed.expect("the queue was empty, and has room for all");
        }
        drop(queue);
        let mut moved = smallvec![0; transfers.len()];
        if let Err(error) = complete(ring, &mut moved) {
            *own = None;
            tracing::warn!(%error, "a worker thread continues without io_uring");
        }
        Some(moved)
    })
}

/// Submits the queue and notes the results. No entry is in flight afterwards, even after an error.
fn complete(ring: &mut IoUring, moved: &mut [usize]) -> io::Result<()> {
    let mut left = moved.len();
    while left > 0 {
        let submitted = ring.submit_and_wait(left);
        for done in ring.completion() {
            moved[done.user_data() as usize] = usize::try_from(done.result()).unwrap_or(0);
            left -= 1;
        }
        match submitted {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) if ring.submission().len() == left => return Err(error),
            Err(error) => {
                tracing::error!(%error, "io_uring fails while it holds buffers of the server");
                std::process::abort();
            }
            Ok(_) => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::os::fd::AsFd;
    use std::os::unix::net::UnixStream;

    use super::*;

    /// These block, so a transfer that would wait never ends.
    fn pairs() -> (Vec<UnixStream>, Vec<UnixStream>) {
        let pairs = (0..TRANSFERS_MAX).map(|_| UnixStream::pair().unwrap());
        pairs.unzip()
    }

    #[test]
    fn each_buffer_gets_what_its_socket_has_as_far_as_it_has_room() {
        for may_use_ring in [false, true, true] {
            let (ours, mut theirs) = pairs();
            for (index, peer) in theirs.iter_mut().enumerate().skip(2) {
                peer.write_all(&vec![index as u8; index - 1]).unwrap();
            }
            // One has ended, and one is silent.
            theirs.remove(0);
            let mut buffers = Vec::from_iter(ours.iter().map(|_| BytesMut::with_capacity(20)));
            buffers.iter_mut().for_each(|it| it.put_slice(b"old"));
            let all = ours.iter().zip(&mut buffers);
            let all = all.map(|(socket, buffer)| Transfer::Receive(socket.as_fd(), buffer));
            let moved = transfer(&mut Vec::from_iter(all), may_use_ring);
            for (index, buffer) in buffers.iter().enumerate() {
                let new = vec![index as u8; index.saturating_sub(1).min(17)];
                assert_eq!(moved[index], new.len());
                assert_eq!(*buffer, [b"old", &new[..]].concat());
            }
        }
    }

    #[test]
    fn a_full_or_broken_socket_holds_up_no_other() {
        for may_use_ring in [false, true] {
            let (ours, mut theirs) = pairs();
            theirs.remove(0);
            let long = vec![7; 32 << 20];
            let sends = [(0, &b"lost"[..]), (1, &long), (1, &long), (2, b"whole")];
            let mut sends = sends.map(|(index, bytes)| Transfer::Send(ours[index].as_fd(), bytes));
            let moved = transfer(&mut sends, may_use_ring);
            drop(ours);
            let [part, whole] = [0, 1].map(|index| {
                let mut received = Vec::new();
                theirs[index].read_to_end(&mut received).unwrap();
                received
            });
            assert_eq!(*moved, [0, part.len(), 0, 5]);
            assert!((1..long.len()).contains(&part.len()));
            assert_eq!(whole, b"whole");
        }
    }
}
