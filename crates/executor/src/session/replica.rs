//! State of a connection that is a Redis replica: what it has asked for, and what it is sent.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use coterie_rdb::StreamFormat;
use coterie_rdb::export::Format;
use coterie_rdb::tap::AmbiguousStreams;
use tokio::sync::mpsc;

use crate::feeds::outbound::Replica;
use crate::feeds::region_link::HeardBarrier;

/// State of a connection that is a replica, or is about to become one.
#[derive(Default)]
pub struct Handshake {
    pub host: Option<String>,
    pub port: u16,
    pub format: Format,
    pub wanted: Wanted,
    pub replica: Option<Arc<Replica>>,
    /// The bytes to send in place of replies, until the connection's task takes them. It closes the connection after the last.
    pub stream: Option<mpsc::Receiver<Bytes>>,
    /// For the link of a standby region, the last barrier that it has sent.
    pub barrier: Option<Arc<HeardBarrier>>,
}

impl Handshake {
    /// Returns whether the connection has sent `PSYNC` or `SYNC`, or is the link of a standby region.
    pub(crate) fn is_replica(&self) -> bool {
        self.replica.is_some() || self.barrier.is_some()
    }

    /// Returns whether the connection is a replica that has to be heard from.
    pub fn is_owing(&self) -> bool {
        (self.replica.as_ref()).is_some_and(|it| it.is_owing.load(Relaxed))
    }
}

/// The options of `REPLCONF` that concern the transfer.
#[derive(Clone, Copy, Default)]
pub struct Wanted {
    /// Whether a copy may end with a mark, instead of beginning with its length.
    pub takes_mark: bool,
    /// Whether `CONTINUE` may name the replication id.
    pub takes_id: bool,
    pub is_copy_only: bool,
    pub lacks_keys: bool,
    pub lacks_libraries: bool,
    /// The encoding that the reader of a file needs. Only `coterie-ctl export` names it.
    pub streams: Option<AmbiguousStreams>,
    /// The newest format of streams that this reader takes.
    pub stream_format: StreamFormat,
    /// Whether it takes the expiry of set members.
    pub takes_member_expiry: bool,
    /// Whether a file keeps all state, whichever Redis it then needs. That is for readers of which nothing is known.
    pub is_lossless: bool,
    pub server: Server,
}

/// What the handshake proves about a replica.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Server {
    #[default]
    Unknown,
    /// Redis 8.0 or later.
    Redis8,
    /// Valkey 8.0 or later.
    Valkey,
    /// It names its capabilities one by one, as Coterie did before `capa coterie`. The version that it tells is not its own.
    EarlierCoterie,
    /// It loads every value.
    Coterie,
}
