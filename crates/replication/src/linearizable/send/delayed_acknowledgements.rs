//! Lets the origin of early replies acknowledge several batches in one packet, while nothing at the leader waits for that.
//!
//! Only speed depends on this.

use coterie_disk::wal::LogOffset;
use tokio::time::Instant;

use super::{SMALL_BYTES, Sending};
use crate::commit::batching_delay::PAUSE;
use crate::streams::outflow::Ended;
use crate::wire::linearizable::{self, About};

#[derive(Default)]
pub(super) struct Delay {
    /// Whether the peer may delay the acknowledgement of the last batch.
    pub is_allowed: bool,
    /// When it has to acknowledge at once again. So an occasional write is never delayed.
    ends_at: Option<Instant>,
}

impl Sending<'_> {
    /// Marks a complete batch if its acknowledgement may be delayed.
    pub(super) fn offer_delay(&mut self, body: &mut [u8], end: LogOffset) {
        let has_replies = self.peer.linearizable.replies.has_unsent();
        self.delay.is_allowed = has_replies
            && self.may_go_on_delaying()
            && self.in_flight_bytes + body.len() < SMALL_BYTES
            // Requesting it later takes a round trip.
            && !self.replication.transport.is_stretched();
        if self.delay.is_allowed {
            linearizable::allow_delay(body);
            self.peer.linearizable.set_delayed_end(end);
        } else {
            self.delay.ends_at = has_replies.then(|| Instant::now() + PAUSE);
        }
    }

    fn may_go_on_delaying(&self) -> bool {
        !self.replication.waiters.batching_delay.is_awaited()
            && self.delay.ends_at.is_some_and(|end| Instant::now() < end)
    }

    pub(super) fn must_end_delay(&self) -> bool {
        self.delay.is_allowed && !self.may_go_on_delaying()
    }

    /// Sends an empty batch, whose acknowledgement takes the delayed ones along.
    pub(super) async fn end_delay(&mut self) -> Result<(), Ended> {
        let (mut body, end) = (Vec::new(), self.peer.linearizable.delayed_end());
        linearizable::begin_batch(self.replication.routes().epoch, self.incarnation, &mut body);
        self.send(body, end, About::default(), false).await
    }
}
