//! Executes a long request of a connection on another thread.

use std::io;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use coterie_engine::transaction::long_commands::Needs;
use coterie_executor::batch::Batch;
use coterie_executor::delay::Delay;
use coterie_executor::node::Node;
use coterie_executor::offload::run_offloaded;
use coterie_executor::pipeline::attempt::{Outcome, attempt};
use coterie_executor::retry::{Retry, Thread, retry};
use coterie_executor::session::Session;
use coterie_executor::statistics::Pending;
use coterie_executor::telemetry::request_latency::Phase;
use coterie_protocol::{Limits, Scanner};

use super::{Connection, End, Stream};

impl<S: Stream> Connection<S> {
    /// Executes the request at the start of the input on another thread.
    pub(super) async fn offload(&mut self, needs: Option<Needs>, bytes: usize) -> Result<(), End> {
        // A value may keep the buffer, unless most of that would be wasted.
        let request = self.input.split_to(bytes).freeze();
        let keepable = if bytes >= self.input_held / 8 * 7 {
            request.clone()
        } else {
            Bytes::new()
        };
        // The command may need the room that was reserved on a guess.
        let held = self.input_held + self.scanner.allocated_bytes();
        self.input_memory
            .resize(held.min(self.input_memory.bytes()));
        let memory = self.input.is_empty().then(|| {
            let memory = self.take_input_memory();
            self.give_back();
            memory
        });
        let node = self.node.clone();
        let mut long = Long {
            connection: self,
            request,
            keepable,
        };
        let deferred = retry(&node, &mut long, Thread::Offloaded(needs)).await?;
        drop((long, memory));
        self.session.outstanding.loads.unpin();
        (self.session.outstanding.timer).count(usize::from(deferred.is_none()));
        self.suspend(deferred.map_or(Outcome::Replied, Outcome::Deferred))
            .await
    }
}

/// A long request that was taken from the input of its connection.
struct Long<'c, S> {
    connection: &'c mut Connection<S>,
    request: Bytes,
    /// The same bytes if a value may keep them; otherwise empty.
    keepable: Bytes,
}

impl<S: Stream> Retry for Long<'_, S> {
    type Done = Result<Option<Box<Pending>>, End>;

    async fn attempt(&mut self, node: &Arc<Node>, thread: &Thread) -> Result<Self::Done, Delay> {
        let Thread::Offloaded(needs) = thread else {
            unreachable!("an offloaded request does not return to its worker");
        };
        let (connection, request) = (&mut *self.connection, self.request.clone());
        connection.incomplete = true;
        connection.resume_timer();
        connection.session.origin.client.details.lock().is_busy = true;
        let outcome = run_offloaded(
            node,
            (&mut connection.session, &mut connection.output.bytes),
            (needs.clone(), self.keepable.clone()),
            move |node, session, out| execute_scanned(node, session, &request, out),
        );
        let outcome = match outcome.await {
            Ok(outcome) => outcome,
            Err(error) => return Ok(Err(io::Error::other(error).into())),
        };
        connection.incomplete = false;
        connection.lap(Phase::Execution);
        connection.pin_segment();
        connection.session.origin.client.details.lock().is_busy = false;
        connection.track_watches();
        connection.show_buffers();
        outcome.into_result().map(Ok)
    }

    async fn wait(&mut self, _: &Arc<Node>, delay: Delay) -> ControlFlow<Self::Done> {
        match self.connection.suspend(Outcome::Later(delay)).await {
            Ok(()) => ControlFlow::Continue(()),
            Err(end) => ControlFlow::Break(Err(end)),
        }
    }
}

/// Executes a request that was scanned before, as a batch of its own.
fn execute_scanned(
    node: &Arc<Node>,
    session: &mut Session,
    bytes: &[u8],
    out: &mut Vec<u8>,
) -> Outcome {
    if session.origin.client.is_killed() {
        return Outcome::Replied;
    }
    let mut scanner = Scanner::new();
    let scanned = scanner.scan(
        bytes,
        &Limits {
            bulk_bytes: usize::MAX,
            ..Limits::default()
        },
    );
    assert_eq!(scanned, Ok(Some(bytes.len())));
    let outcome = Batch::with(node, |batch| {
        attempt(node, session, scanner.request(bytes), out, batch)
    });
    session.publish(node.now_ms());
    outcome
}
