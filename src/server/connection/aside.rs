//! Executes a long request of a connection on another thread.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use coterie_protocol::{Limits, Scanner};

use super::{Connection, End, Stream};
use crate::commands::session::Session;
use crate::commands::{Outcome, execute_alone, run_aside};
use crate::node::Node;
use crate::node::long_commands::Needs;

impl<S: Stream> Connection<S> {
    /// Executes the request at the start of the input on another thread.
    pub(super) async fn execute_aside(
        &mut self,
        needs: Option<Needs>,
        bytes: usize,
    ) -> Result<(), End> {
        // A value may keep the buffer, unless most of that would be wasted.
        let request = self.input.split_to(bytes).freeze();
        let keepable = if bytes >= self.input_held / 8 * 7 {
            request.clone()
        } else {
            Bytes::new()
        };
        if self.input.is_empty() {
            self.give_back();
        }
        loop {
            let (request, lent) = (request.clone(), (&mut self.session, &mut self.output.bytes));
            self.incomplete = true;
            lent.0.origin.client.details.lock().is_busy = true;
            let outcome = run_aside(
                &self.node,
                lent,
                (needs.clone(), keepable.clone()),
                move |node, session, out| execute_scanned(node, session, &request, out),
            );
            let outcome = outcome.await.map_err(io::Error::other)?;
            self.incomplete = false;
            self.session.origin.client.details.lock().is_busy = false;
            self.show_buffers();
            let is_done = !matches!(outcome, Outcome::Later(_));
            self.flush().await?;
            self.resume(outcome).await?;
            if is_done {
                return Ok(());
            }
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
    let outcome = execute_alone(node, session, scanner.request(bytes), out);
    session.publish(node.now_ms());
    outcome
}
