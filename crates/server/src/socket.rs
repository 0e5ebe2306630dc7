//! A client's TCP or Unix socket, which its connection shares with the [batched I/O](crate::batched_io) of its thread.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use coterie_base::system::transfer::{RECEIVING, SENDING};
use rustix::io::Errno;
use rustix::net::{Shutdown, recv, send, shutdown};
use tokio::io::unix::AsyncFd;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};

/// A connected socket. It closes with its last clone.
#[derive(Clone)]
pub struct Socket(Arc<AsyncFd<OwnedFd>>);

impl Socket {
    /// Registers a socket with this thread's runtime.
    pub fn new(socket: impl Into<OwnedFd>) -> io::Result<Self> {
        // SAFETY: the descriptor is owned, and nothing here replaces or closes it before it is deregistered.
        let registered = unsafe { AsyncFd::register(socket.into()) }?;
        Ok(Socket(Arc::new(registered)))
    }

    /// Becomes ready when there may be input.
    pub(crate) fn poll_readable(&self, context: &mut Context<'_>) -> Poll<()> {
        self.0.poll_read_ready(context).map(drop)
    }

    /// Wakes a waker as soon as there may be input, unless a read takes its place before.
    pub(crate) fn wake_when_readable(&self, waker: Waker) {
        let context = &mut Context::from_waker(&waker);
        if self.poll_readable(context).is_ready() {
            waker.wake();
        }
    }

    /// Notes that all input was received. There must be no `.await` since then, or newer input goes unnoticed.
    pub(crate) fn note_drained(&self) {
        let drained = |_: &OwnedFd| Err::<(), _>(io::ErrorKind::WouldBlock.into());
        let _ = self.0.try_io(Interest::READABLE, drained);
    }
}

impl AsFd for Socket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.get_ref().as_fd()
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        loop {
            let mut readiness = ready!(self.0.poll_read_ready(context))?;
            // SAFETY: `recv` only writes initialized bytes.
            let room = unsafe { buffer.unfilled_mut() };
            let bytes = match recv(&*self, room, RECEIVING) {
                Err(Errno::AGAIN) => {
                    readiness.clear_ready();
                    continue;
                }
                received => received?.1,
            };
            // A short read has drained a stream socket (epoll(7)).
            if (1..buffer.remaining()).contains(&bytes) {
                readiness.clear_ready();
            }
            // SAFETY: `recv` has written this many.
            unsafe { buffer.assume_init(bytes) };
            buffer.advance(bytes);
            return Poll::Ready(Ok(()));
        }
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        loop {
            let mut readiness = ready!(self.0.poll_write_ready(context))?;
            match send(&*self, bytes, SENDING) {
                Err(Errno::AGAIN) => readiness.clear_ready(),
                sent => return Poll::Ready(Ok(sent?)),
            }
        }
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(shutdown(&*self, Shutdown::Write)?))
    }
}
