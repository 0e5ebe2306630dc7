//! Produces all that one replica is sent: the answer to `PSYNC`, a copy if it needs one, and the stream.

use std::fs::File;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use coterie_executor::clients::Client;
use coterie_executor::feeds::outbound::{Begun, Replica, ReplicationStream, Wish};
use coterie_executor::node::Node;
use coterie_executor::session::replica::Wanted;
use coterie_rdb::StreamFormat;
use coterie_rdb::export::{Format, Tally};
use coterie_rdb::tap::AmbiguousStreams;
use tokio::sync::{mpsc, oneshot};

use super::source::{Ask, CopyPlan};
use super::{FeedError, leaders, pump};

/// Interval of the empty lines that tell a replica that its copy is being prepared.
pub(super) const ALIVE_EVERY: Duration = Duration::from_secs(1);
/// Time before a replica is disconnected that can't load its copy. It asks for the next one at once.
const REFUSED_FOR: Duration = Duration::from_secs(3);

pub(super) struct Link {
    pub node: Arc<Node>,
    pub feed: Arc<ReplicationStream>,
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
    let link = Link {
        node: node.clone(),
        feed: resumed.unwrap_or_else(|| attach(node, &replica)),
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

/// Adds a replica that needs a copy to the replication stream, which may begin with it.
fn attach(node: &Arc<Node>, replica: &Arc<Replica>) -> Arc<ReplicationStream> {
    let (feed, wishes) = node.feeds.attach(node, replica);
    if let Some(wishes) = wishes {
        tokio::spawn(pump::run(node.clone(), feed.clone(), wishes));
    }
    feed
}

/// Writes the copy that `redis-cli --rdb` would get to a file.
pub(super) async fn write_copy(node: &Arc<Node>, file: &Arc<File>) -> Result<Tally, FeedError> {
    let address = || "file:0".to_owned();
    let client = Client::new(0, address(), address(), true, -1, node.now_ms());
    let mut replica = Replica::new(client.into(), (String::new(), 0), Format::Redis8, false);
    replica.has_member_expiry = true;
    let replica = Arc::new(replica);
    let link = Link {
        node: node.clone(),
        feed: attach(node, &replica),
        replica,
        wanted: Wanted {
            is_copy_only: true,
            is_lossless: true,
            ..Wanted::default()
        },
        out: mpsc::channel(1).0,
    };
    let copy = link.plan();
    let begun = link.begin_copy(copy).await?;
    let written = link.write_copy(copy, &begun, file).await;
    link.end_copy(copy, &begun).await;
    written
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
        let copy = self.plan();
        let begun = match self.begin_copy(copy).await {
            Ok(begun) => begun,
            Err(reason) => {
                // With this code a replica tries again later.
                let line = format!("-NOMASTERLINK Can't start a full sync now: {reason}\r\n");
                return self.send(line).await;
            }
        };
        let copied = async {
            if is_told {
                let line = format!("+FULLRESYNC {} {}\r\n", self.feed.id, begun.offset);
                self.send(line).await?;
            }
            self.send_copy(copy, &begun).await
        };
        let copied = copied.await;
        self.end_copy(copy, &begun).await;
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

    fn plan(&self) -> CopyPlan {
        CopyPlan {
            number: rand::random(),
            format: self.replica.format,
            is_followed: self.replica.follows,
            streams: self.ambiguous_streams().unwrap_or_default(),
            stream_format: self.stream_format(),
            keeps_member_expiry: self.replica.has_member_expiry,
        }
    }

    /// Returns the newest format of streams that the replica is known to read.
    fn stream_format(&self) -> StreamFormat {
        let known = if self.wanted.is_lossless {
            StreamFormat::Releases
        } else if self.replica.acknowledges {
            StreamFormat::of_redis(self.oldest_version())
        } else {
            self.wanted.stream_format
        };
        match self.replica.format {
            Format::Redis7 => known,
            Format::Redis8 => known.max(StreamFormat::ActiveTimes),
            Format::Valkey9 => StreamFormat::ActiveTimes,
        }
    }

    /// Returns how the replica gets such streams; `None` if no way is known to be safe.
    pub(crate) fn ambiguous_streams(&self) -> Option<AmbiguousStreams> {
        let is_redis_7 = self.node.config.load().redis_version.is_before_7_2();
        if self.wanted.streams.is_some() {
            self.wanted.streams
        } else if self.replica.acknowledges && self.oldest_version() >= (8, 8) {
            Some(AmbiguousStreams::Minimal)
        } else if is_redis_7 && (self.replica.format == Format::Redis7 || self.wanted.is_lossless) {
            Some(AmbiguousStreams::Padded)
        } else if self.wanted.is_lossless {
            Some(AmbiguousStreams::Minimal)
        } else {
            // The handshake of Redis 8.8 can be that of 7.0. A client that sends `SYNC` may keep only the file.
            (self.replica.acknowledges).then_some(AmbiguousStreams::Commands)
        }
    }

    /// Has the pump begin a copy. Fails if the replication stream has ended, or the copy is refused.
    async fn begin_copy(&self, copy: CopyPlan) -> Result<Begun, FeedError> {
        let (answer, begun) = oneshot::channel();
        let wish = Wish::Copy(self.replica.clone(), copy, answer);
        // A wish that can't be sent is dropped with its `answer`.
        drop(self.feed.wishes.send(wish).await);
        let refusal = |_| (self.feed.ended()).map_or(FeedError::Unvouched, FeedError::Source);
        begun.await.map_err(refusal)
    }

    async fn end_copy(&self, copy: CopyPlan, begun: &Begun) {
        let end = Ask::EndCopy(copy.number);
        leaders::tell(&self.node, &begun.leaders, self.feed.number, end).await;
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
