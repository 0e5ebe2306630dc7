//! The primary's end of a link. It never waits for an acknowledgement: TCP's window bounds what is under way, and a
//! standby that falls behind only reads older history.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coterie_base::offload::offload;
use coterie_base::test_hooks::inject_bug;
use coterie_executor::feeds::region::Role;
use coterie_executor::feeds::region_link::HeardBarrier;
use coterie_executor::node::Node;
use coterie_executor::upgrade;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

use super::wire::{Ack, Frame, Head, Hello};
use super::{LinkError, pairing, restored};
use crate::changes::{Batch, Cursor, Scope, Start, Subscription, history_id};
use crate::regions::rewind;

/// Interval of the heartbeats of an idle feed.
const HEARTBEAT: Duration = Duration::from_millis(50);
/// Interval of empty frames while the feed has nothing, as during a failover.
const KEEP_ALIVE: Duration = Duration::from_millis(500);
/// A batch below this size is compressed on the spot.
const SMALL_BYTES: usize = 64 << 10;
/// A link ends once its clock is further from the node's, in milliseconds.
const DEVIATION_MS_MAX: u64 = 250;

/// Unix time that is monotonic within a link. Otherwise a step of the clock could pass a barrier or break S11.
struct LinkClock {
    began: Instant,
    began_ms: u64,
}

impl LinkClock {
    fn at(&self, instant: Instant) -> u64 {
        self.began_ms + instant.duration_since(self.began).as_millis() as u64
    }

    fn now_ms(&self, wall_ms: u64) -> Result<u64, LinkError> {
        let now_ms = self.at(Instant::now());
        (now_ms.abs_diff(wall_ms) <= DEVIATION_MS_MAX)
            .then_some(now_ms)
            .ok_or(LinkError::Clock)
    }
}

/// Starts to send the feed. Returns the frames, which end when they are dropped.
pub fn begin(
    node: &Arc<Node>,
    hello: Hello,
    barrier: Arc<HeardBarrier>,
) -> Result<mpsc::Receiver<Bytes>, LinkError> {
    let (frames, output) = mpsc::channel(2);
    let sender = Sender {
        node: node.clone(),
        pairing: (hello.link, hello.generation),
        clock: LinkClock {
            began_ms: node.now_ms(),
            began: Instant::now(),
        },
        barrier,
        frames,
    };
    sender.check_role()?;
    if hello.cursor.partitions() != node.engine.store().layout().count() {
        return Err(LinkError::Partitions);
    }
    // If it panics, the connection closes, and the standby makes another.
    tokio::spawn(async move {
        let error = tokio::select! {
            biased;
            () = sender.frames.closed() => None,
            ended = sender.run(hello) => ended.err().map(|it| it.to_string()),
        };
        sender
            .send(Frame::encode(
                &Head {
                    error,
                    ..Head::default()
                },
                &[],
            ))
            .await;
    });
    Ok(output)
}

/// Handles an acknowledgement of the link with this barrier.
pub fn acknowledge(node: &Node, barrier: &HeardBarrier, ack: Ack) {
    barrier.hear(ack.barrier);
    if !node.region.is_standby() {
        super::status::note_progress(node, ack);
    }
}

struct Sender {
    node: Arc<Node>,
    /// The link and the generation of the standby.
    pairing: (u64, u64),
    clock: LinkClock,
    barrier: Arc<HeardBarrier>,
    frames: mpsc::Sender<Bytes>,
}

impl Sender {
    fn check_role(&self) -> Result<(), LinkError> {
        let region = self
            .node
            .region
            .state()
            .filter(|it| matches!(it.role, Role::Primary | Role::Sealed | Role::Opening));
        (region.as_deref().and_then(pairing) == Some(self.pairing))
            .then_some(())
            .ok_or(LinkError::NotPrimary)
    }

    async fn send(&self, frame: Bytes) {
        // The task notices by itself that the connection is gone.
        let _closed = self.frames.send(frame).await;
    }

    async fn subscribe(&self, hello: Hello) -> Result<Subscription, LinkError> {
        let is_new = hello.cursor.iter().next().is_none();
        let mut cursor = match is_new {
            true => Cursor::new(history_id(&self.node), hello.cursor.partitions()),
            false => hello.cursor,
        };
        inject_bug!(
            IgnoresCursor,
            cursor = Cursor::new(cursor.history(), cursor.partitions())
        );
        let mut scope = Scope {
            is_replica: true,
            ..Scope::default()
        };
        if let Some(request) = hello.rewind {
            rewind::answer(&self.node, request, &mut scope, &mut cursor).await?;
        }
        Ok(Subscription::open(&self.node, scope, Start::After(cursor), HEARTBEAT).await?)
    }

    async fn run(&self, hello: Hello) -> Result<(), LinkError> {
        let mut may_be_ahead = restored::may_be_ahead(&self.node, &hello).await;
        let mut opening = Box::pin(self.subscribe(hello));
        let mut feed = loop {
            match timeout(KEEP_ALIVE, &mut opening).await {
                Ok(opened) => break opened?,
                Err(_) => self.send_batch(Batch::default()).await?,
            }
        };
        loop {
            let mut batch = timeout(KEEP_ALIVE, feed.next())
                .await
                .unwrap_or_else(|_| Ok(Batch::default()))?;
            if may_be_ahead && restored::drops_keys(&batch) {
                return Err(LinkError::Restored);
            }
            // A heartbeat shows that all partitions have continued from the standby's positions.
            may_be_ahead &= batch.heartbeat_ms.is_none();
            let heartbeat_at = batch.heartbeat_ms.and(feed.heartbeat_at());
            batch.heartbeat_ms = heartbeat_at.map(|at| self.clock.at(at));
            self.send_batch(batch).await?;
        }
    }

    async fn send_batch(&self, batch: Batch) -> Result<(), LinkError> {
        self.check_role()?;
        if upgrade::is_other_side_outdated(&self.node) {
            return Err(LinkError::OutdatedStandby);
        }
        let barrier = self.barrier.last();
        let head = Head {
            history: history_id(&self.node),
            barrier: barrier.map_or((0, 0), |(number, at)| (number, self.clock.at(at))),
            sent_ms: self.clock.now_ms(self.node.now_ms())?,
            heartbeat_ms: batch.heartbeat_ms,
            error: None,
        };
        let bytes = batch.items.len();
        let encode = move || Frame::encode(&head, &batch.items);
        let frame = match bytes >= SMALL_BYTES {
            true => offload(encode).await,
            false => encode(),
        };
        self.node.region_link.count(frame.len(), bytes);
        self.send(frame).await;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_time_of_a_link_follows_no_step_of_the_clock() {
        let clock = LinkClock {
            began: Instant::now(),
            began_ms: 5000,
        };
        tokio::time::advance(Duration::from_millis(10)).await;
        for wall_ms in [4900, 5010, 5100] {
            assert_eq!(clock.now_ms(wall_ms), Ok(5010));
        }
        for wall_ms in [4000, 6000] {
            assert_eq!(clock.now_ms(wall_ms), Err(LinkError::Clock));
        }
    }
}
