//! Receives from or sends to many sockets through an `io_uring` of the calling thread.
//!
//! Every transfer has `MSG_DONTWAIT`, so the kernel finishes it within that call, just like `recv` or `send`. Nothing
//! stays in flight.

use std::cell::RefCell;
use std::io;
use std::os::fd::AsRawFd;

use io_uring::{IoUring, opcode, squeue, types};

use crate::system::transfer::{Each, RECEIVING, SENDING, TRANSFERS_MAX, Transfer};

thread_local!(static RING: RefCell<Option<IoUring>> = RefCell::new(open()));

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
pub(super) fn transfer(transfers: &mut [Transfer<'_>]) -> Option<Each<usize>> {
    RING.with_borrow_mut(|own| {
        let ring = own.as_mut()?;
        let mut queue = ring.submission();
        for (transfer, index) in transfers.iter_mut().zip(0..) {
            // SAFETY: socket and buffer are borrowed until this function returns. By then the entry is complete, or
            // it was never submitted and is gone with the ring.
            let pushed = unsafe { queue.push(&entry(transfer).user_data(index)) };
            pushed.expect("the queue was empty, and has room for all");
        }
        drop(queue);
        let mut moved = smallvec::from_elem(0, transfers.len());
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

fn entry(transfer: &mut Transfer<'_>) -> squeue::Entry {
    let length = |bytes: usize| bytes.min(i32::MAX as usize) as u32;
    match transfer {
        Transfer::Receive(socket, buffer) => {
            let (socket, room) = (types::Fd(socket.as_raw_fd()), buffer.spare_capacity_mut());
            let receive = opcode::Recv::new(socket, room.as_mut_ptr().cast(), length(room.len()));
            receive.flags(RECEIVING.bits().cast_signed()).build()
        }
        Transfer::Send(socket, bytes) => {
            let socket = types::Fd(socket.as_raw_fd());
            let send = opcode::Send::new(socket, bytes.as_ptr(), length(bytes.len()));
            send.flags(SENDING.bits().cast_signed()).build()
        }
    }
}
