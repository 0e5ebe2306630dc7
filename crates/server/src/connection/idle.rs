//! Leaves a connection's replies and its next read to the [batched I/O](crate::batched_io) of its thread.

use std::future::poll_fn;
use std::task::Poll;

use coterie_executor::turns::is_alone;

use super::{Connection, End, Stream};
use crate::batched_io::{Reader, Wait};

/// Longer replies gain nothing from a shared system call.
const SENT_BYTES_MAX: usize = 16 * 1024;
/// After a longer read, a connection reads by itself, so that its requests are executed while the caches have them.
const RECEIVED_BYTES_MAX: usize = 2 * 1024;

impl<S: Stream> Connection<S> {
    /// Returns whether all that is left to do is to send short replies and to wait for the next request.
    pub(super) fn may_idle(&self) -> bool {
        let session = &self.session;
        let changes_mode =
            session.close_after_reply || session.monitor || session.handshake.is_some();
        self.stream.socket().is_some()
            && self.input.is_empty()
            && self.output.unsent() <= SENT_BYTES_MAX
            && session.outstanding.memory.bytes() == 0
            && !(changes_mode || self.incomplete || self.has_read_ahead || self.is_flooded())
            && (session.queued_bytes() == 0 || !self.is_over_query_limit())
            && !is_alone(session.origin.client.id)
    }

    /// Like a flush and then a fill.
    pub(super) async fn idle(&mut self) -> Result<(), End> {
        self.settle().await?;
        self.take_next_messages();
        if self.output.unsent() <= SENT_BYTES_MAX && !self.has_read_ahead {
            self.wait_in_batched_io().await;
        }
        if self.output.unsent() > 0 {
            self.send().await?;
        }
        if self.input.is_empty() {
            self.fill().await?;
        }
        Ok(())
    }

    /// Ends when there is input or a message, when the replies could not be sent, or when the client is silent.
    async fn wait_in_batched_io(&mut self) {
        let Some(socket) = self.stream.socket() else {
            return;
        };
        let origin = &self.session.origin;
        let reader = match self.last_read_bytes <= RECEIVED_BYTES_MAX {
            true => Reader::Batch(origin.database),
            false => Reader::Connection,
        };
        let mut wait = Wait::begin(
            (&self.node, &origin.client, socket),
            (&mut self.input, &mut self.announced, &mut self.output),
            reader,
            poll_fn(|context| Poll::Ready(context.waker().clone())).await,
        );
        let mut has_waited = false;
        // Always lets the other tasks run first, however fast messages come.
        poll_fn(|context| {
            if has_waited && wait.is_over() {
                return Poll::Ready(());
            }
            let polled_outbox = match origin.client.outbox.poll_busy(context) {
                Poll::Pending if origin.client.is_silent() => Poll::Ready(()),
                polled => polled,
            };
            if std::mem::replace(&mut has_waited, true) {
                return polled_outbox;
            }
            if polled_outbox.is_ready() {
                context.waker().wake_by_ref();
            }
            Poll::Pending
        })
        .await;
        drop(wait);
        self.input_held = self.input.capacity();
        match self.input.len() {
            0 => self.give_back(),
            bytes => self.count_read(bytes),
        }
    }
}
