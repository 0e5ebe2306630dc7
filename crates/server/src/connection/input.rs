//! Reads a client's requests into its buffer, within `client-query-buffer-limit`.

use std::future::{Future, poll_fn};
use std::io;
use std::pin::pin;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};

use bytes::BufMut;
use coterie_config::OutputBufferLimit;
use coterie_executor::turns::note_read;
use coterie_protocol::Scanner;
use tokio::io::AsyncReadExt;
use tokio::time::timeout_at;

use super::{Connection, End, Stream};
use crate::buffers::{self, READ_BYTES, RETAINED_BYTES, TURN_BYTES};

impl<S: Stream> Connection<S> {
    /// Reads more input. Returns without any if there are messages to send.
    ///
    /// [`End::Dormant`] unwinds all callers, so one with more to do must keep [`Self::may_be_dormant`] false.
    pub(super) async fn fill(&mut self) -> Result<(), End> {
        if std::mem::take(&mut self.has_read_ahead) {
            return Ok(());
        }
        if self.is_over_query_limit() {
            return Err(self.refuse_input());
        }
        // Each line for a monitor would make it begin again.
        if buffers::is_outgrown(&self.input) && !self.session.monitor {
            Box::pin(buffers::grow(&mut self.input, self.scanner.announced())).await;
        }
        let Some(read) = self.read_while_sending().await? else {
            self.last_read_bytes = 0;
            return Ok(());
        };
        if read == 0 {
            return Err(End::Finished);
        }
        self.count_read(read);
        Ok(())
    }

    pub(super) fn count_read(&mut self, bytes: usize) {
        self.last_read_bytes = bytes;
        self.session.follower_reads.renew();
        self.session.origin.client.set_silent(false);
        note_read(self.session.origin.client.id);
        // The limit of a subscriber does not bound its replies at once.
        self.credit = match self.output.unsent() == 0 || self.session.is_subscriber() {
            true => 0,
            false => self.query_limit().min(self.credit + bytes),
        };
        let statistics = &self.node.statistics;
        statistics.input_bytes.fetch_add(bytes as u64, Relaxed);
        statistics.reads.fetch_add(1, Relaxed);
        self.session.origin.client.traffic.input_bytes.add(bytes);
    }

    /// Returns whether the client seems to have sent more than one turn has taken.
    pub(super) fn is_flooded(&self) -> bool {
        self.last_read_bytes >= READ_BYTES || self.input.len() >= TURN_BYTES
    }

    pub(super) fn query_limit(&self) -> usize {
        let limit = self.node.config.load().client_query_buffer_limit;
        usize::try_from(limit).unwrap_or(usize::MAX)
    }

    pub(super) fn is_over_query_limit(&self) -> bool {
        self.input.len() + self.session.queued_bytes() > self.query_limit()
    }

    /// Counts and logs that the client has exceeded `client-query-buffer-limit`.
    pub(super) fn refuse_input(&self) -> End {
        let statistics = &self.node.statistics;
        statistics.query_limit_closings.fetch_add(1, Relaxed);
        statistics.protocol_errors.fetch_add(1, Relaxed);
        tracing::warn!(
            client = self.session.origin.client.id,
            "disconnected a client whose input exceeds client-query-buffer-limit"
        );
        End::Closed
    }

    /// Gives the empty input buffer back, since the next request may come much later.
    pub(super) fn give_back(&mut self) {
        buffers::return_input(
            std::mem::take(&mut self.input),
            std::mem::take(&mut self.input_held),
        );
        self.input_memory.resize(0);
        if self.scanner.allocated_bytes() > RETAINED_BYTES {
            self.scanner = Scanner::new();
        }
    }

    /// Reads what has arrived. Holds a buffer only if there is anything in it.
    pub(super) fn poll_read(&mut self, context: &mut Context<'_>) -> Poll<io::Result<usize>> {
        if self.input_held == 0 {
            self.input = buffers::take_input();
        }
        buffers::expect_more(&mut self.input, self.last_read_bytes);
        buffers::make_room(&mut self.input, self.scanner.announced());
        self.input_held = self.input_held.max(self.input.capacity());
        let read = pin!(
            self.stream
                .read_buf(&mut (&mut self.input).limit(TURN_BYTES))
        )
        .poll(context);
        if self.input.is_empty() {
            self.give_back();
        }
        read
    }

    /// Reads more input, and goes on sending what the client has not read. Returns `None` when everything is sent and
    /// there are messages to send.
    async fn read_while_sending(&mut self) -> Result<Option<usize>, End> {
        let mut limits = OutputBufferLimit::default();
        let mut deadline = None;
        if self.output.unsent() > 0 {
            limits = self.output_limit();
            deadline = self.output.deadline(&limits);
        }
        let progress = poll_fn(|context| {
            let sent = self.poll_send(context);
            let outbox = &self.session.origin.client.outbox;
            match sent {
                // Messages wait until the client has read what was sent before.
                Poll::Ready(Ok(())) if outbox.poll_busy(context).is_ready() => {
                    return Poll::Ready(Ok(None));
                }
                Poll::Ready(Err(error)) => return Poll::Ready(Err(error.into())),
                Poll::Ready(Ok(())) | Poll::Pending => {}
            }
            match self.poll_read(context) {
                Poll::Pending if self.may_be_dormant() => Poll::Ready(Err(End::Dormant)),
                read => read.map_ok(Some).map_err(End::from),
            }
        });
        match deadline {
            None => progress.await,
            Some(deadline) => match timeout_at(deadline, progress).await {
                Ok(read) => read,
                // The client may have read enough in time.
                Err(_) => {
                    let checked = self.output.check(&limits);
                    checked.inspect_err(|error| self.note_limit(error))?;
                    Ok(None)
                }
            },
        }
    }
}
