//! Takes in the keys with which a leader fills a copy, and its changes meanwhile.

use bytes::Bytes;
use coterie_base::offload::offload;
use coterie_consensus::{Position, Term};
use coterie_disk::wal::LogOffset;
use coterie_engine::linearizable::salvage::has_damage;
use coterie_engine::tiering::preloading::edits;
use coterie_engine::{Change, Engine, LONG_CHUNK_BYTES, continues_module, has_part};
use coterie_protocol::{DatabaseId, Epoch, PartitionId, Version};
use coterie_store::effect::Effects;

use super::{Follower, news_of};
use crate::wire::Malformed;
use crate::wire::linearizable::ReplicaStatus;

/// The state of a copy's full resynchronization.
#[derive(Clone, Copy)]
pub(super) struct Filled {
    pub term: Term,
    /// Where the next piece begins.
    pub next: (DatabaseId, u64),
    /// The version of the copy's last change before it began.
    latest: Version,
}

impl Follower {
    /// Begins the full resynchronization of a copy for the leader of a term.
    pub(super) fn begin_snapshot_transfer(
        &mut self,
        sent @ (_, partition): (Epoch, PartitionId),
        term: Term,
        news: &mut Vec<ReplicaStatus>,
    ) {
        let replication = &self.source.replication;
        if self.is_outdated(sent) || !replication.holds(partition) {
            self.filled.remove(&partition);
            return;
        }
        replication.give_way_to(partition, term);
        match replication.engine.begin_snapshot_transfer(partition, term) {
            // The new move has begun just now.
            Ok(()) if self.is_outdated(sent) => self.source.disconnect(),
            Ok(()) => {
                let latest = replication.engine.store().lock(partition).version();
                let next = (DatabaseId(0), 0);
                self.filled.insert(partition, Filled { term, next, latest });
            }
            Err(_) => news.push(news_of(
                partition,
                &replication.engine.replica_of(partition),
            )),
        }
    }

    /// Deletes the keys that an earlier, partial resynchronization has left wrong. Returns the end of the record in the own log.
    pub(super) async fn delete_diverged(
        &mut self,
        partition: PartitionId,
    ) -> Result<Option<LogOffset>, Malformed> {
        let engine = &self.source.replication.engine;
        let Some(&Filled { term, .. }) = self.filled.get(&partition) else {
            return Ok(None);
        };
        let Some(block) = engine.deletions_of_diverged(partition) else {
            return Ok(None);
        };
        self.source.wait_for_room(block.len()).await;
        self.replace((partition, term), (0, 0), block.into()).await
    }

    /// Takes in which databases of the partition merge. Returns the end of the record in the own log.
    pub(super) fn copy_modes(
        &self,
        partition: PartitionId,
        body: &[u8],
    ) -> Result<Option<LogOffset>, Malformed> {
        let replication = &self.source.replication;
        let is_filled = self.filled.contains_key(&partition);
        let logged = is_filled.then(|| replication.engine.copy_modes(partition, body));
        replication.modes_changed();
        logged.transpose().map_err(|_| Malformed)
    }

    /// Takes in a change of a copy that is being filled, as far as that has its keys.
    pub(super) async fn take_during_snapshot_transfer(
        &mut self,
        change: Change,
        effects: Bytes,
        (term, filled): (Term, (DatabaseId, u64)),
        news: &mut Vec<ReplicaStatus>,
    ) -> Result<Option<LogOffset>, Malformed> {
        let (partition, bytes) = (change.partition, effects.len());
        let store = self.source.replication.engine.store();
        let has = |database: DatabaseId, key: &[u8]| (database, store.place_of(key)) < filled;
        if Effects::new(change.database, &effects)
            .any(|it| it.is_ok_and(|(database, effect)| effect.needs_missing_key(database, has)))
        {
            // Keys that are here would get values that are not: the leader begins again.
            self.filled.remove(&partition);
            self.source.disconnect();
            return Ok(None);
        }
        let may_read = store.may_have_stubs() && edits(change.database, &effects).next().is_some();
        let logged = self.fill(partition, bytes, may_read, move |engine| {
            let (end, is_there) = ((change.end, change.everywhere), |place| place < filled);
            let about = (change.version, partition, change.database);
            engine.follow(change.from, end, about, &effects, Some((term, &is_there)))
        });
        let logged = logged.await.map_err(|_| Malformed)?;
        if logged.is_none() {
            // Another leader fills it by now.
            self.filled.remove(&partition);
            let copy = self.source.replication.engine.replica_of(partition);
            news.push(news_of(partition, &copy));
        }
        Ok(logged)
    }

    /// Puts this many bytes into a copy that is being filled, on another thread if they are many or `may_block`, as on a cold value.
    async fn fill<R: Send + 'static>(
        &mut self,
        partition: PartitionId,
        bytes: usize,
        may_block: bool,
        work: impl FnOnce(&Engine) -> R + Send + 'static,
    ) -> R {
        self.await_backlog(partition).await;
        let engine = self.source.replication.engine.clone();
        if bytes > LONG_CHUNK_BYTES {
            self.source.acknowledge().await;
        } else if !may_block {
            return work(&engine);
        }
        offload(move || {
            coterie_base::allocator::arena::join();
            work(&engine)
        })
        .await
    }

    /// Replaces the keys in a range by those of a block. Returns the end of the record in the own log.
    async fn replace(
        &mut self,
        (partition, term): (PartitionId, Term),
        range: (u64, u64),
        block: Bytes,
    ) -> Result<Option<LogOffset>, Malformed> {
        let bytes = block.len();
        let may_block = self.source.replication.engine.store().may_have_stubs()
            || has_part(&block)
            || self
                .source
                .replication
                .engine
                .long_commands()
                .holds(partition)
            || range.0 == range.1 && continues_module(&block);
        let take = move |engine: &Engine| engine.take_chunk(partition, term, range, &block);
        let logged = self.fill(partition, bytes, may_block, take).await;
        logged.map_err(|_| Malformed)
    }

    /// Takes in the keys of a database from one position up to another, for a copy that is being filled.
    pub(super) async fn take_chunk(
        &mut self,
        partition: PartitionId,
        term: Term,
        (database, range, block): (DatabaseId, (u64, u64), Bytes),
    ) -> Result<Option<LogOffset>, Malformed> {
        let Some(filled) = self.filled.remove(&partition).filter(|it| it.term == term) else {
            return Ok(None);
        };
        // In a piece without a range, the own value would be a part of the leader's.
        let mut logged = None;
        if range.0 != range.1 && has_damage(&block) {
            self.source.acknowledge().await;
            let engine = self.source.replication.engine.clone();
            let own = (partition, filled.latest);
            let chunks = offload(move || engine.salvage(own, database, (range, &block))).await;
            for (range, block) in chunks {
                self.source.wait_for_room(block.len()).await;
                logged = self.replace((partition, term), range, block.into()).await?;
            }
        } else {
            logged = self.replace((partition, term), range, block).await?;
        }
        if logged.is_some() {
            let next = match range.1 {
                u64::MAX => (DatabaseId(database.0 + 1), 0),
                to => (database, to),
            };
            self.filled.insert(partition, Filled { next, ..filled });
        }
        Ok(logged)
    }

    /// Takes in that a copy is whole at a position. Returns the end of the own log.
    pub(super) fn end_snapshot_transfer(
        &mut self,
        partition: PartitionId,
        position: Position,
        news: &mut Vec<ReplicaStatus>,
    ) -> LogOffset {
        let engine = &self.source.replication.engine;
        engine.caught_up(partition, position.term);
        if self.filled.remove(&partition).is_some()
            && !engine.end_snapshot_transfer(partition, position)
            && engine.replica_of(partition).voted_term() == position.term
        {
            // It was emptied meanwhile. The leader finds that out when it connects again.
            self.source.disconnect();
        }
        news.push(news_of(partition, &engine.replica_of(partition)));
        engine.log().appended()
    }
}
