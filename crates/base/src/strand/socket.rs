//! A TCP connection whose input wakes the owner of its strand, or the home thread if there is none.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use super::CURRENT;
use super::placement::Runner;

/// One task must poll both directions, since a move drops their wakers.
pub struct Socket {
    /// `None` if a move has failed.
    stream: Option<TcpStream>,
    /// The worker with whose runtime it is registered.
    owner: Option<Arc<Runner>>,
}

impl Socket {
    /// Takes a connection of the home thread's runtime.
    pub fn new(stream: TcpStream) -> Socket {
        Socket {
            stream: Some(stream),
            owner: None,
        }
    }

    /// Moves to the runtime of the strand's present owner. Returns whether that is another one.
    fn follow_owner(&mut self, context: &Context<'_>) -> io::Result<bool> {
        let has_moved = CURRENT.with_borrow(|strand| {
            let Some(strand) = strand else {
                return Ok(false);
            };
            // The lock keeps the owner's runtime from ending.
            let owner = strand.owner.lock();
            if owner.as_ref().map(Arc::as_ptr) == self.owner.as_ref().map(Arc::as_ptr) {
                return Ok(false);
            }
            let stream = self
                .stream
                .take()
                .ok_or(io::ErrorKind::NotConnected)?
                .into_std()?;
            let _runtime = owner.as_ref().map(|it| it.host.runtime.enter());
            self.stream = Some(TcpStream::from_std(stream)?);
            self.owner.clone_from(&owner);
            io::Result::Ok(true)
        })?;
        if has_moved {
            context.waker().wake_by_ref();
        }
        Ok(has_moved)
    }

    fn poll<T>(
        &mut self,
        context: &mut Context<'_>,
        operation: impl FnOnce(Pin<&mut TcpStream>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let stream = self.stream.as_mut().ok_or(io::ErrorKind::NotConnected)?;
        match operation(Pin::new(stream), context) {
            Poll::Pending => self.follow_owner(context).map(|_| Poll::Pending)?,
            // The runtime of a worker that has ended reports an error, which is not one of the system.
            Poll::Ready(Err(error))
                if error.raw_os_error().is_none() && self.follow_owner(context)? =>
            {
                Poll::Pending
            }
            ready => ready,
        }
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.get_mut()
            .poll(context, |it, context| it.poll_read(context, buffer))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.get_mut()
            .poll(context, |it, context| it.poll_write(context, bytes))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().poll(context, AsyncWrite::poll_shutdown)
    }
}
