//! The primary's end of a link. It never waits for an acknowledgement: TCP's window bounds what is under way, and a
//! standby that falls behind only reads older history.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout};

use super::LinkError;
use super::wire::{Ack, Frame, Head, Hello};
use crate::changes::{Batch, Cursor, Scope, Start, Subscription, history_id};
use crate::node::Node;
use crate::node::region::Role;
use crate::regions::rewind;
use crate::seams::{has_threads, plant};

/// Interval of the heartbeats of an idle feed.
const HEARTBEAT: Duration = Duration::from_millis(50);
/// Interval of empty frames while the feed has nothing, as during a failover.
const KEEP_ALIVE: Duration = Duration::from_millis(500);
/// A batch below this size is compressed on the spot, and the next one waits for [`PACE`].
const SMALL_BYTES: usize = 64 << 10;
/// Each batch costs both sides about as much as many writes.
const PACE: Duration = Duration::from_millis(2);

/// Starts to send the feed. Returns the frames, which end when they are dropped.
pub(crate) fn begin(
    node: &Arc<Node>,
    hello: Hello,
    barrier: Arc<AtomicU64>,
) -> Result<mpsc::Receiver<Bytes>, LinkError> {
    let (frames, output) = mpsc::channel(2);
    let sender = Sender {
        node: node.clone(),
        pairing: (hello.link, hello.generation),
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

/// Takes in an acknowledgement of the link with this barrier.
pub(crate) fn acknowledge(node: &Node, barrier: &AtomicU64, ack: Ack) {
    barrier.store(ack.barrier, Relaxed);
    if !node.region.is_standby() {
        super::news::note_progress(node, ack);
    }
}

struct Sender {
    node: Arc<Node>,
    /// The link and the generation of the standby.
    pairing: (u64, u64),
    barrier: Arc<AtomicU64>,
    frames: mpsc::Sender<Bytes>,
}

impl Sender {
    fn check_role(&self) -> Result<(), LinkError> {
        let region = self
            .node
            .region
            .state()
            .filter(|it| matches!(it.role, Role::Primary | Role::Sealed | Role::Opening));
        let pairing = region.and_then(|it| Some((it.link.as_ref()?.id, it.generation)));
        (pairing == Some(self.pairing))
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
        plant!(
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
        let mut opening = Box::pin(self.subscribe(hello));
        let mut feed = loop {
            match timeout(KEEP_ALIVE, &mut opening).await {
                Ok(opened) => break opened?,
                Err(_) => self.send_batch(Batch::default()).await?,
            }
        };
        loop {
            let batch = timeout(KEEP_ALIVE, feed.next())
                .await
                .unwrap_or_else(|_| Ok(Batch::default()))?;
            let is_small = batch.heartbeat_ms.is_some() && batch.items.len() < SMALL_BYTES;
            let next = Instant::now() + PACE;
            self.send_batch(batch).await?;
            if is_small {
                sleep_until(next).await;
            }
        }
    }

    async fn send_batch(&self, batch: Batch) -> Result<(), LinkError> {
        self.check_role()?;
        let head = Head {
            history: history_id(&self.node),
            // The time must not be earlier than the barrier's arrival.
            barrier: self.barrier.load(Relaxed),
            sent_ms: self.node.now_ms(),
            heartbeat_ms: batch.heartbeat_ms,
            error: None,
        };
        let bytes = batch.items.len();
        let encode = move || Frame::encode(&head, &batch.items);
        let frame = match bytes >= SMALL_BYTES && has_threads() {
            true => tokio::task::spawn_blocking(encode)
                .await
                .map_err(|_| LinkError::Malformed)?,
            false => encode(),
        };
        self.node.region_link.count(frame.len(), bytes);
        self.send(frame).await;
        Ok(())
    }
}
