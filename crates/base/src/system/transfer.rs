//! Receives from or sends to many sockets without waiting: with one system call where that is possible.

use std::os::fd::BorrowedFd;

use bytes::{BufMut, BytesMut};
use rustix::net::{RecvFlags, SendFlags, recv, send};
use smallvec::SmallVec;

use super::{calls, os};

/// Highest number of transfers in one call.
pub const TRANSFERS_MAX: usize = 64;
/// Fewer are cheaper one by one.
const TRANSFERS_MIN: usize = 4;

/// The flags of a `recv` that does not wait.
pub const RECEIVING: RecvFlags = RecvFlags::DONTWAIT;
/// The flags of a `send` that does not wait, and raises no signal if the peer is gone.
pub const SENDING: SendFlags = SendFlags::DONTWAIT.union(os::NO_SIGPIPE);

/// One item for each transfer of a call.
pub type Each<T> = SmallVec<T, TRANSFERS_MAX>;

/// Bytes that are to move through a socket.
pub enum Transfer<'a> {
    /// Appends to a buffer, up to its capacity.
    Receive(BorrowedFd<'a>, &'a mut BytesMut),
    Send(BorrowedFd<'a>, &'a [u8]),
}

/// Makes transfers without waiting, and returns the bytes that each has moved. One that fails has moved none.
pub fn transfer(transfers: &mut [Transfer<'_>], may_use_ring: bool) -> Each<usize> {
    assert!(transfers.len() <= TRANSFERS_MAX);
    let together = (may_use_ring && transfers.len() >= TRANSFERS_MIN)
        .then(|| calls().transfer_together(transfers));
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
