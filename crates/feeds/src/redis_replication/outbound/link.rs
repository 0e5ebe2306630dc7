//! Produces all that one replica is sent: the answer to `PSYNC`, a copy if it needs one, and the stream.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};

use super::source::{Ask, CopyPlan};
use super::{FeedError, leaders, pump};
use crate::executor::session::replica::Wanted;
use crate::node::Node;
use crate::node::feed::{Begun, Feed, Replica, Wish};
use crate::rdb::export::Format;
use crate::rdb::tap::AmbiguousStreams;

/// Interval of the empty lines that tell a replica that its copy is being prepared.
pub(super) const ALIVE_EVERY: Duration = Duration::from_secs(1);
/// Time before a replica is disconnected that can't load its copy. It asks for the next one at once.
const REFUSED_FOR: Duration = Duration::from_secs(3);

pub(super) struct Link {
    pub node: Arc<Node>,
    pub feed: Arc<Feed>,
    pub replica: Arc<Replica>,
    pub wanted: Wanted,
    out: mpsc::Sender<Bytes>,
}

impl Drop for Link {
    fn drop(&mut self) {
        self.feed.detach(&self.replica, self.node.now_ms());
        // A stop may be waiting for this replica.
        self.node.feeds.acknowledged.send_replace(());
    }
}

/// Attaches a replica. `history` is the id and the next offset of its `PSYNC`. Returns the bytes for it.
pub fn begin(
    node: &Arc<Node>,
    replica: Arc<Replica>,
    wanted: Wanted,
    history: Option<(Vec<u8>, i64)>,
) -> mpsc::Receiver<Bytes> {
    let (feeds, (out, bytes)) = (&node.feeds, mpsc::channel(1));
    let known = (history.as_ref()).filter(|(id, _)| id != b"?" && replica.follows);
    let resumed = known.and_then(|(id, next)| {
        feeds.resume(&replica, id, u64::try_from(*next).ok()?.checked_sub(1)?)
    });
    let is_resumed = resumed.is_some();
    let [full, partial, refused] = &feeds.syncs;
    if is_resumed { partial } else { full }.fetch_add(1, Relaxed);
    refused.fetch_add((known.is_some() && !is_resumed).into(), Relaxed);
    let feed = resumed.unwrap_or_else(|| {
        let (feed, wishes) = feeds.attach(node, &replica);
        if let Some(wishes) = wishes {
            tokio::spawn(pump::run(node.clone(), feed.clone(), wishes));
        }
        feed
    });
    let link = Link {
        node: node.clone(),
        feed,
        replica,
        wanted,
        out,
    };
    tokio::spawn(async move {
        let served = match is_resumed {
            true => link.resume().await,
            false => link.begin_anew(history.is_some()).await,
        };
        if let Err(error) = served {
            tracing::info!(replica = link.replica.client.address, reason = %error, "a Redis replica disconnected");
        }
        let is_unloaded = link.replica.is_owing.load(Relaxed) && link.replica.offset().is_none();
        if is_unloaded && !is_resumed && link.feed.ended().is_none() {
            tracing::warn!(
                replica = link.replica.client.address,
                "a Redis replica left without loading its snapshot, and its log says why. If there are JSON documents, \
                 it needs the json module. Set replica-modules to have such a snapshot refused"
            );
        }
    });
    bytes
}

impl Link {
    pub async fn send(&self, bytes: impl Into<Bytes>) -> Result<(), FeedError> {
        let sent = self.out.send(bytes.into()).await;
        sent.map_err(|_| FeedError::Left)
    }

    pub fn ended(&self) -> FeedError {
        FeedError::Source(self.feed.ended().unwrap_or_default())
    }

    async fn resume(&self) -> Result<(), FeedError> {
        self.replica.is_owing.store(true, Relaxed);
        match self.wanted.takes_id {
            true => self.send(format!("+CONTINUE {}\r\n", self.feed.id)).await?,
            false => self.send("+CONTINUE\r\n").await?,
        }
        self.stream().await
    }

    /// Sends a copy and the stream. A replica that has sent `SYNC` is not told the offset.
    async fn begin_anew(&self, is_told: bool) -> Result<(), FeedError> {
        let streams = self.ambiguous_streams();
        let copy = CopyPlan {
            number: rand::random(),
            format: self.replica.format,
            is_followed: self.replica.follows,
            streams: streams.unwrap_or_default(),
        };
        let Some(begun) = self.begin_copy(copy).await else {
            let reason = (self.feed.ended()).map_or(FeedError::Unvouched, FeedError::Source);
            // With this code a replica tries again later.
            let line = format!("-NOMASTERLINK Can't start a full sync now: {reason}\r\n");
            return self.send(line).await;
        };
        let copied = async {
            if is_told {
                let line = format!("+FULLRESYNC {} {}\r\n", self.feed.id, begun.offset);
                self.send(line).await?;
            }
            self.send_copy(copy, &begun, streams.is_none()).await
        };
        let copied = copied.await;
        leaders::tell(
            &self.node,
            &begun.leaders,
            self.feed.number,
            Ask::EndCopy(copy.number),
        )
        .await;
        if matches!(copied, Err(FeedError::Unloadable(_))) {
            tokio::time::sleep(REFUSED_FOR).await;
        }
        copied?;
        if self.wanted.is_copy_only {
            return Ok(());
        }
        (self.replica.is_owing).store(self.replica.acknowledges, Relaxed);
        // A replica looks for the mark only at the end of what it has read, so nothing may follow until it has seen it.
        let mut acknowledged = self.node.feeds.acknowledged.subscribe();
        while self.wanted.takes_mark && self.replica.offset().is_none() {
            tokio::select! {
                _ = acknowledged.changed() => {}
                () = self.out.closed() => return Err(FeedError::Left),
            }
        }
        self.stream().await
    }

    /// Returns how the replica gets such streams; `None` if no way is known to be safe.
    fn ambiguous_streams(&self) -> Option<AmbiguousStreams> {
        let is_redis_7 = self.node.config.load().redis_version.is_before_7_2();
        if self.wanted.streams.is_some() {
            self.wanted.streams
        } else if self.replica.acknowledges && self.oldest_version() >= (8, 8) {
            Some(AmbiguousStreams::Minimal)
        } else if is_redis_7 && self.replica.format == Format::Redis7 {
            Some(AmbiguousStreams::Padded)
        } else {
            // The handshake of Redis 8.8 can be that of 7.0. A client that sends `SYNC` may keep only the file.
            (self.replica.acknowledges).then_some(AmbiguousStreams::Commands)
        }
    }

    /// Has the feed begin a copy; `None` if it has ended, or refuses the copy.
    async fn begin_copy(&self, copy: CopyPlan) -> Option<Begun> {
        let (answer, begun) = oneshot::channel();
        let wish = Wish::Copy(self.replica.clone(), copy, answer);
        self.feed.wishes.send(wish).await.ok()?;
        begun.await.ok()
    }

    async fn stream(&self) -> Result<(), FeedError> {
        self.replica.is_online.store(true, Relaxed);
        tracing::info!(
            replica = self.replica.client.address,
            "streaming changes to a Redis replica"
        );
        let mut grown = self.feed.grown.subscribe();
        while self.feed.ended().is_none() {
            match self.feed.next_for(&self.replica) {
                Some(bytes) => self.send(bytes).await?,
                None => tokio::select! {
                    _ = grown.changed() => {}
                    () = self.out.closed() => return Err(FeedError::Left),
                },
            }
        }
        Err(self.ended())
    }
}
