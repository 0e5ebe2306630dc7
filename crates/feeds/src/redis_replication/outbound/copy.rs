//! Makes a copy, for a replica or the disk: one RDB file with the keys of all leaders.

use std::collections::{BTreeSet, VecDeque};
use std::fs::{self, File};
use std::io::{self, Read, Seek, Write};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use coterie_base::offload::try_offload;
use coterie_engine::backup::SNAPSHOT_FAILED;
use coterie_executor::feeds::outbound::{Begun, Module};
use coterie_rdb::export::{Envelope, Format, Tally};
use coterie_rdb::requirement::{Requirement, SET, STREAM};
use coterie_rdb::tap::AmbiguousStreams;
use tokio::time::Instant;

use super::FeedError;
use super::leaders::{self, Leader};
use super::link::{ALIVE_EVERY, Link};
use super::source::{Ask, CopyPlan};

/// Size of the pieces in which a file is read, in bytes.
const PIECE_BYTES: u64 = 512 << 10;
/// Bytes after which a file is synced. One long sync at its end would hold up those of the log.
const SYNC_BYTES: usize = 8 << 20;

/// The pieces of a file that are yet to come.
struct Pieces<'l> {
    link: &'l Link,
    copy: CopyPlan,
    /// Whether the copy fails at a stream that could make its reader abort.
    refuses_ambiguous: bool,
    header: Option<Vec<u8>>,
    /// The leaders that have more keys. They take turns, since each keeps keys that have changed until it is asked.
    leaders: VecDeque<Leader>,
    envelope: Option<Envelope>,
    /// The modules that the log has warned of.
    assumed: BTreeSet<Module>,
    /// That of the whole file, after its last piece.
    tally: Tally,
}

impl<'l> Pieces<'l> {
    fn new(link: &'l Link, copy: CopyPlan, begun: &Begun) -> Self {
        let wanted = link.wanted;
        let libraries = (begun.libraries.iter()).filter(|_| !wanted.lacks_libraries);
        // A replica gets them in its stream.
        let indexes = Some(link.node.indexes.metadata())
            .filter(|it| it.has_any(None) && !link.replica.acknowledges && !wanted.lacks_keys)
            .map(|it| it.encode());
        // The header precedes the keys, so it can't tell what they need. Servers load each type that they know under any
        // version, and refuse the others.
        let format = if wanted.is_lossless {
            Format::Redis7
        } else {
            copy.format
        };
        let codes = libraries.map(|it| &it.code[..]);
        let (envelope, header) =
            Envelope::begin(format, link.node.now_ms(), codes, indexes.as_deref());
        let leaders = begun.leaders.iter().filter(|_| !wanted.lacks_keys);
        Pieces {
            link,
            copy,
            refuses_ambiguous: link.ambiguous_streams().is_none(),
            header: Some(header),
            leaders: leaders.cloned().collect(),
            envelope: Some(envelope),
            assumed: BTreeSet::new(),
            tally: Tally::default(),
        }
    }

    async fn next(&mut self) -> Result<Option<Vec<u8>>, FeedError> {
        let link = self.link;
        if let Some(header) = self.header.take() {
            return Ok(Some(header));
        }
        let Some(leader) = self.leaders.pop_front() else {
            return self.end().await;
        };
        let ask = Ask::Piece(self.copy.number);
        let (answer, mut requirements) =
            leaders::ask(&link.node, &leader, link.feed.number, ask).await?;
        requirements.iter().try_for_each(|it| link.check(it))?;
        let assumed = requirements.iter().filter_map(|it| link.assumed_module(it));
        for module in assumed.filter(|it| self.assumed.insert(*it)) {
            tracing::warn!(
                replica = link.replica.client.address,
                "sending {} to an untested replica, which exits unless it has the {} module. List its modules in replica-modules",
                module.contents(),
                module.name()
            );
        }
        if answer.has_ambiguous_streams && self.refuses_ambiguous {
            return Err(FeedError::AmbiguousStream);
        }
        match answer.is_split {
            // The keys of another leader must not come between the parts of a key.
            true => self.leaders.push_front(leader),
            false => self.leaders.extend(answer.has_more.then_some(leader)),
        }
        if let Some(envelope) = &mut self.envelope {
            let newest = self.copy.stream_format.oldest_redis();
            // The header already implies requirements up to Redis 7.4, and active times are no loss to a server that has none.
            let is_notable = |it: &Requirement| !it.is_met_by((7, 4)) || link.wanted.is_lossless;
            requirements.retain(|it| !it.is_of_state() || is_notable(it));
            let is_stripped = |it: &Requirement| it.type_name == STREAM && !it.is_met_by(newest);
            envelope.has_stripped_streams |= requirements.iter().any(is_stripped);
            requirements.retain(|it| !is_stripped(it));
            // The tally counts the members that have lost their expiry.
            requirements.retain(|it| it.type_name != SET || self.copy.keeps_member_expiry);
            envelope.add(&answer.bytes, answer.tally);
            envelope.has_ambiguous_streams |= answer.has_ambiguous_streams;
            envelope.has_arrays |= answer.has_arrays;
            envelope.require(requirements);
        }
        Ok(Some(answer.bytes))
    }

    /// Returns the last piece, once.
    async fn end(&mut self) -> Result<Option<Vec<u8>>, FeedError> {
        let (link, Some(envelope)) = (self.link, self.envelope.take()) else {
            return Ok(None);
        };
        // A wait for replicas that began during the copy must not end before they have these keys.
        if (envelope.has_ambiguous_streams || envelope.has_arrays)
            && self.copy.streams == AmbiguousStreams::Commands
        {
            let offset = link.feed.catch_up().await.ok_or_else(|| link.ended())?;
            link.replica.complete_at.store(offset, Relaxed);
        }
        let has_stripped_streams = envelope.has_stripped_streams;
        let (end, tally) = envelope.end();
        self.tally = tally;
        if link.replica.acknowledges && (has_stripped_streams || tally.dropped_expiries > 0) {
            tracing::warn!(
                replica = link.replica.client.address,
                "a snapshot lacks the expiry of fields or members, or the idempotency records or released entries of streams, \
                 which its replica may be too old for. If it is a later Redis, raise replica-version"
            );
        }
        tracing::info!(
            replica = link.replica.client.address,
            keys = tally.keys,
            fields_without_their_expiry = tally.dropped_expiries,
            partitions_with_a_replica_away = tally.unheard,
            "created an RDB snapshot"
        );
        Ok(Some(end))
    }
}

impl Link {
    pub(crate) async fn write_copy(
        &self,
        copy: CopyPlan,
        begun: &Begun,
        file: &Arc<File>,
    ) -> Result<Tally, FeedError> {
        let (mut pieces, mut unsynced) = (Pieces::new(self, copy, begun), 0);
        while let Some(piece) = pieces.next().await? {
            unsynced += piece.len();
            self.append(file, piece).await?;
            if unsynced >= SYNC_BYTES {
                let file = file.clone();
                offload(move || file.sync_data()).await?;
                unsynced = 0;
            }
        }
        Ok(pieces.tally)
    }

    /// Appends to a file in the data directory, unless that would take the room that the log needs.
    async fn append(&self, file: &Arc<File>, piece: Vec<u8>) -> io::Result<()> {
        let (engine, mut file) = (self.node.engine.clone(), file.clone());
        offload(
            move || match engine.log().headroom()? < piece.len() as u64 {
                true => Err(io::ErrorKind::StorageFull.into()),
                false => file.write_all(&piece),
            },
        )
        .await
    }

    pub(crate) async fn send_copy(&self, copy: CopyPlan, begun: &Begun) -> Result<(), FeedError> {
        let mut pieces = Pieces::new(self, copy, begun);
        if !self.wanted.takes_mark {
            return self.send_with_length(pieces).await;
        }
        let mark = format!(
            "{:032x}{:08x}",
            rand::random::<u128>(),
            rand::random::<u32>()
        );
        self.send(format!("$EOF:{mark}\r\n")).await?;
        loop {
            match pieces.next().await {
                Ok(Some(piece)) => self.send(piece).await?,
                Ok(None) => return self.send(mark).await,
                Err(error) => {
                    tracing::warn!(replica = self.replica.client.address, %error, "can't create an RDB snapshot");
                    // A replica might load these bytes as keys.
                    if self.wanted.is_copy_only {
                        self.send(format!("{SNAPSHOT_FAILED}{error}")).await?;
                    }
                    return Err(error);
                }
            }
        }
    }

    /// The length is known only at the end, so the copy goes through a file without a name.
    async fn send_with_length(&self, mut pieces: Pieces<'_>) -> Result<(), FeedError> {
        let name = format!("copy-{:016x}.rdb", pieces.copy.number);
        let path = self.node.config.load().dir.join(name);
        let create = move || {
            let file = File::create_new(&path)?;
            fs::remove_file(path).map(|()| Arc::new(file))
        };
        let (file, mut length, mut told) = (offload(create).await?, 0, Instant::now());
        while let Some(piece) = pieces.next().await? {
            length += piece.len();
            self.append(&file, piece).await?;
            if told.elapsed() >= ALIVE_EVERY {
                self.send("\n").await?;
                told = Instant::now();
            }
        }
        file.clone().rewind()?;
        self.send(format!("${length}\r\n")).await?;
        loop {
            let (mut next, mut piece) = (file.clone().take(PIECE_BYTES), Vec::new());
            match offload(move || next.read_to_end(&mut piece).map(|_| piece)).await? {
                piece if piece.is_empty() => return Ok(()),
                piece => self.send(piece).await?,
            }
        }
    }
}

pub(super) async fn offload<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    try_offload(work).await?
}
