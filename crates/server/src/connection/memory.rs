//! Keeps a connection's buffers reserved in the pool, and refuses a request that does not fit.

use std::future::poll_fn;
use std::pin::pin;

use bytes::{Buf, BytesMut};
use coterie_base::working_memory::{Consumer, Reservation};
use coterie_executor::batch::Batch;
use coterie_executor::clients::reply_memory::counted_bytes;
use coterie_executor::context::Context;
use coterie_executor::working_memory;
use coterie_protocol::{Limits, Scanner};

use super::batch::limits_of;
use super::{Connection, End, Stream};
use crate::buffers;

impl<S: Stream> Connection<S> {
    /// Tells the pool and other connections the sizes of its buffers.
    pub(super) fn show_buffers(&mut self) {
        let input = counted_bytes(self.input.len(), self.input_held);
        if input > self.input_memory.bytes() {
            self.input_memory.resize(input);
        }
        self.track_output();
        let buffers = &self.session.origin.client.buffers;
        let announced = self.input_memory.bytes().min(self.scanner.announced());
        buffers.set_query(
            self.input.len(),
            self.input.capacity().max(input).max(announced),
        );
        buffers.set_output(self.output.unsent(), self.output.allocated_bytes());
    }

    #[inline]
    pub(super) fn track_output(&mut self) {
        (self.session.outstanding.memory)
            .track(self.node.engine.working_memory(), &self.output.bytes);
    }

    #[inline]
    pub(super) fn track_watches(&mut self) {
        self.watch_memory = None;
        if !self.session.watched.is_empty() {
            let bytes = self.session.watched_bytes();
            self.watch_memory = working_memory::charge(&self.node, Consumer::Client, bytes);
        }
    }

    pub(super) fn take_input_memory(&mut self) -> Reservation {
        let empty = self.input_memory.pool().reservation(Consumer::Client);
        std::mem::replace(&mut self.input_memory, empty)
    }

    /// Returns whether the unfinished request in the input is large, and needs a larger buffer or reservation.
    #[inline]
    pub(super) fn needs_admission(&self) -> bool {
        // A request that has to wait should leave its bytes in the socket.
        let is_announced =
            || self.scanner.announced() > self.input_memory.bytes().max(buffers::TURN_BYTES);
        self.input.len() >= buffers::READ_BYTES
            && (buffers::is_outgrown(&self.input) || is_announced())
            && !self.is_over_query_limit()
    }

    /// Adds a guess at the later arguments to what that request needs, or halves of requests could fill the pool and wait
    /// for each other.
    fn admitted_bytes(&self, needed: usize) -> usize {
        let (scanner, reserved) = (&self.scanner, self.input_memory.bytes());
        // Buffers double.
        let guessed = scanner
            .expected_bytes()
            .saturating_mul(2)
            .saturating_add(needed);
        match needed <= reserved {
            true => reserved,
            false => needed.max(guessed.min(self.input_memory.pool().limit() / 4)),
        }
    }

    /// Gives that request its buffer, or drops it with an error.
    pub(super) async fn admit_request(&mut self) -> Result<(), End> {
        let scanned_bytes = self.input.len();
        self.settle().await?;
        if self.input.len() > scanned_bytes {
            // The request may be whole by now.
            return Ok(());
        }
        let announced = self.scanner.announced();
        let needed = buffers::final_size(&self.input, announced) + self.scanner.allocated_bytes();
        let bytes = self.admitted_bytes(needed);
        let mut memory = self.take_input_memory();
        if bytes > memory.bytes() {
            // Many waiting requests would keep each other out with their beginnings.
            memory.resize(self.input.len().saturating_sub(2 * buffers::TURN_BYTES));
        }
        self.input_held = 0;
        self.session.set_blocked(true);
        let admitted = self
            .send_during(pin!(working_memory::admit(&mut memory, bytes)))
            .await?;
        let admitted = match admitted {
            // A guess must not get a request refused.
            Err(_) if needed < bytes => memory.try_resize(needed),
            admitted => admitted,
        };
        self.session.set_blocked(false);
        (self.input_memory, self.input_held) = (memory, self.input.capacity());
        let Err(refusal) = admitted else {
            if buffers::is_outgrown(&self.input) {
                buffers::grow(&mut self.input, announced).await;
            }
            return Ok(());
        };
        let limits = limits_of(&self.session, &Batch::begin(&self.node));
        self.discard_request(limits).await?;
        Batch::with(&self.node, |batch| {
            let out = &mut self.output.bytes;
            Context::new(&self.node, &mut self.session, out, batch).reject(None, &refusal.into());
        });
        Ok(())
    }

    /// Reads to the end of the request at the start of the input, without keeping it.
    async fn discard_request(&mut self, limits: Limits) -> Result<(), End> {
        self.scanner = Scanner::new();
        let mut scanner = Scanner::new();
        loop {
            let end = scanner.scan(&self.input, &limits).map_err(|error| {
                self.refuse(&error);
                End::Finished
            })?;
            self.input
                .advance(end.unwrap_or_else(|| scanner.discard(self.input.len())));
            self.input = BytesMut::from(&self.input[..]);
            self.input_held = self.input.capacity();
            self.input_memory.resize(0);
            self.show_buffers();
            self.session.publish(self.node.now_ms());
            if end.is_some() {
                return Ok(());
            }
            tokio::task::yield_now().await;
            let read = poll_fn(|context| {
                let _ = self.poll_send(context)?;
                self.poll_read(context)
            });
            match read.await? {
                0 => return Err(End::Finished),
                bytes => self.count_read(bytes),
            }
        }
    }
}
