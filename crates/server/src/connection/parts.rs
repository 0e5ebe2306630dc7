//! Sends the large replies of a forwarded pipeline in parts, so that the leader executes it only as fast as the client reads.

use std::future::poll_fn;
use std::pin::pin;
use std::time::Duration;

use coterie_executor::commit::Remainder;
use coterie_executor::telemetry::request_latency::Phase;
use tokio::time::timeout;

use super::{Connection, End, Stream};

/// Time that a client has for a part while the remainder holds request ids.
const IDS_HELD_FOR: Duration = Duration::from_secs(1);
/// Time for which a client without room for further replies may read nothing, before the remainder is refused.
const ROOM_WITHIN: Duration = Duration::from_secs(5);

impl<S: Stream> Connection<S> {
    /// Sends the part in the output and the following ones. The last part stays in the output.
    pub(super) async fn send_parts(&mut self, mut remainder: Box<Remainder>) -> Result<(), End> {
        let (node, origin) = (self.node.clone(), self.session.origin.clone());
        loop {
            self.end_part().await;
            self.show_buffers();
            if !remainder.holds_ids() {
                self.send_part().await?;
            } else if let Ok(sent) = timeout(IDS_HELD_FOR, self.send_part()).await {
                sent?;
            }
            self.session.set_blocked(true);
            let room = self
                .send_during(pin!(remainder.reserve_part(&node, &origin)))
                .await?;
            self.session.set_blocked(false);
            self.begin_part();
            self.resume_timer();
            let rest = (remainder.resume(&node, &origin, &mut self.output.bytes, room)).await;
            self.lap(Phase::Forwarding);
            match rest {
                Some(next) => remainder = next,
                None => return Ok(()),
            }
        }
    }

    async fn send_part(&mut self) -> Result<(), End> {
        self.send().await?;
        // That does not wait for a client with credit or with an output limit.
        while !Remainder::has_room(&self.node, &self.output.bytes)
            && let Ok(sent) = timeout(ROOM_WITHIN, poll_fn(|it| self.poll_progress(it))).await
        {
            sent?;
        }
        Ok(())
    }
}
