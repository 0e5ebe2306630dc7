//! The standby's end of a link: applies frames, and acknowledges them.

use std::convert::Infallible;
use std::time::Duration;

use coterie_base::test_hooks::inject_bug;
use coterie_executor::node::Node;
use futures_util::FutureExt;
use tokio::time::{Instant, sleep_until};

use super::LinkError;
use super::status::note_progress;
use super::wire::{Ack, Frame};
use crate::changes::Batch;
use crate::redis_replication::inbound::trouble::shown;
use crate::regions::apply::Applier;

/// Least interval of acknowledgements without a new barrier.
const ACKNOWLEDGE_EVERY: Duration = Duration::from_millis(10);
/// Time for which the last error stays unless the new link catches up. It may well fail at the same change.
const PROBATION: Duration = Duration::from_secs(3);
/// Least interval of batches at the end of the feed. Each logs a mark in every partition that it changes.
const PACE: Duration = Duration::from_millis(5);
/// Silence from which barriers wait for the next frame. Each interrupts the transport, whose timeout starts again.
pub const QUIET: Duration = Duration::from_secs(1);
/// Number of frames that are received before a batch is applied, however little of them is ready.
const FRAMES_MAX: usize = 256;

/// A connection to the primary, after the hello.
pub trait Transport {
    /// Waits for the next frame. Nothing is lost if the future is dropped.
    fn receive(&mut self) -> impl Future<Output = Result<Frame, LinkError>> + Send;

    fn acknowledge(&mut self, ack: Ack) -> impl Future<Output = Result<(), LinkError>> + Send;
}

struct Receiver<'a> {
    node: &'a Node,
    applier: Applier,
    /// The last barrier that the primary has repeated, and when it arrived there.
    repeated: (u64, u64),
    /// The barrier that is passed next. Later ones wait, so that they can't starve it.
    awaited: (u64, u64),
    is_up: bool,
    /// From then on, any progress shows that it works.
    proven_at: Instant,
    /// When the last frame came, and whether it reached the end of the feed.
    heard_at: Instant,
    is_at_end: bool,
}

/// Follows the primary until the link fails.
pub async fn follow(
    node: &Node,
    applier: Applier,
    transport: &mut impl Transport,
) -> Result<Infallible, LinkError> {
    let mut receiver = Receiver {
        node,
        applier,
        repeated: (0, 0),
        awaited: (0, 0),
        heard_at: Instant::now(),
        is_at_end: false,
        is_up: false,
        proven_at: Instant::now()
            + node
                .region_link
                .status()
                .error
                .map_or(Duration::ZERO, |_| PROBATION),
    };
    let (mut told, mut told_at) = (0, Instant::now());
    loop {
        if let Err(error) = receiver.take_frames(transport).await {
            // These may be the primary's last changes.
            while receiver.applier.has_work() {
                receiver.apply().await?;
            }
            return Err(error);
        }
        let (began, is_small) = (Instant::now(), receiver.applier.has_room());
        let ack = receiver.apply().await?;
        if ack.barrier != told || told_at.elapsed() >= ACKNOWLEDGE_EVERY {
            (told, told_at) = (ack.barrier, Instant::now());
            // A broken connection may still have frames, and then fails too.
            let _broken = transport.acknowledge(ack).await;
        }
        if is_small && receiver.is_at_end && !receiver.applier.has_work() {
            sleep_until(began + PACE).await;
        }
        // A single server never has to wait, and would keep the thread from its other tasks.
        tokio::task::yield_now().await;
    }
}

impl Receiver<'_> {
    /// Accepts the frames that have arrived. Without any work, it first waits for a frame or a barrier.
    async fn take_frames(&mut self, transport: &mut impl Transport) -> Result<(), LinkError> {
        if !self.applier.has_work() {
            let link = &self.node.region_link;
            tokio::select! {
                biased;
                frame = transport.receive() => self.take(frame?)?,
                () = link.has_barrier.notified(), if self.heard_at.elapsed() < QUIET => {}
            }
        }
        for _ in 0..FRAMES_MAX {
            match self
                .applier
                .has_room()
                .then(|| transport.receive().now_or_never())
                .flatten()
            {
                Some(frame) => self.take(frame?)?,
                None => break,
            }
        }
        Ok(())
    }

    fn take(&mut self, Frame { head, items, bytes }: Frame) -> Result<(), LinkError> {
        if let Some(reason) = head.error {
            return Err(LinkError::Refused(shown(reason.as_bytes())));
        }
        self.node.region_link.count(bytes, items.len());
        (self.heard_at, self.is_at_end) = (Instant::now(), head.heartbeat_ms.is_some());
        self.repeated = head.barrier;
        let batch = Batch {
            items,
            heartbeat_ms: head.heartbeat_ms,
        };
        Ok(self.applier.receive(head.history, &batch, head.sent_ms)?)
    }

    async fn apply(&mut self) -> Result<Ack, LinkError> {
        let (link, applier) = (&self.node.region_link, &mut self.applier);
        self.is_up |= applier.has_work() && Instant::now() >= self.proven_at;
        let resets = applier.apply().await?;
        self.is_up |= applier.heartbeat_ms > 0;
        let ack = Ack {
            is_complete: applier.is_complete,
            copied_partitions: applier.copied_partitions(),
            applied_until_ms: applier.applied_until_ms,
            barrier: link.last_barrier(),
        };
        if resets > 0 {
            tracing::info!(
                partitions = resets,
                "copying partitions from the primary region"
            );
            link.update(|it| it.resets += resets as u64);
        }
        if self.is_up {
            note_progress(self.node, ack);
        } else {
            link.update(|it| it.is_complete = ack.is_complete);
        }
        inject_bug!(PassesBarrierEarly, link.pass_barrier(ack.barrier));
        while applier.is_complete && self.awaited.1 < applier.heartbeat_ms {
            link.pass_barrier(self.awaited.0);
            if std::mem::replace(&mut self.awaited, self.repeated) == self.repeated {
                break;
            }
        }
        Ok(ack)
    }
}
