//! Receives a leader's snapshot of a partition, and the changes that it makes meanwhile.

use bytes::Bytes;
use coterie_base::offload::offload;
use coterie_consensus::{Position, Term};
use coterie_disk::wal::LogOffset;
use coterie_engine::linearizable::salvage::has_damage;
use coterie_engine::tiering::preloading::edits;
use coterie_engine::{Change, Engine, LONG_CHUNK_BYTES, continues_module, has_part};
use coterie_protocol::{DatabaseId, Epoch, PartitionId, Version};
use coterie_store::effect::Effects;

use super::{Follower, status_of};
use crate::peers::OWN;
use crate::wire::Malformed;
use crate::wire::linearizable::ReplicaStatus;

/// The follower's state of a snapshot transfer.
#[derive(Clone, Copy)]
pub(super) struct IncomingSnapshot {
    pub term: Term,
    /// Where the next chunk begins: a database, and a position among its keys.
    pub next: (DatabaseId, u64),
    /// The version of the replica's last change before it began.
    latest: Version,
}

impl Follower {
    /// Begins the full resynchronization of a replica for the leader of a term.
    pub(super) fn begin_snapshot_transfer(
        &mut self,
        sent @ (_, partition): (Epoch, PartitionId),
        term: Term,
        statuses: &mut Vec<ReplicaStatus>,
    ) {
        let replication = &self.source.replication;
        if self.is_outdated(sent) || !replication.holds(partition) {
            self.snapshots.remove(&partition);
            return;
        }
        replication.give_way_to(partition, term);
        match replication.engine.begin_snapshot_transfer(partition, term) {
            // The new move has begun just now.
            Ok(()) if self.is_outdated(sent) => self.source.disconnect(),
            Ok(()) => {
                let latest = replication.engine.store().lock(partition).version();
                let next = (DatabaseId(0), 0);
                self.snapshots
                    .insert(partition, IncomingSnapshot { term, next, latest });
            }
            Err(_) => statuses.push(status_of(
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
        let Some(&IncomingSnapshot { term, .. }) = self.snapshots.get(&partition) else {
            return Ok(None);
        };
        let Some(block) = engine.deletions_of_diverged(partition) else {
            return Ok(None);
        };
        self.source.wait_for_room(block.len()).await;
        self.replace((partition, term), (0, 0), block.into()).await
    }

    /// Adopts the snapshot's set of eventually consistent databases. Returns the end of the record in the own log.
    pub(super) fn copy_modes(
        &self,
        partition: PartitionId,
        body: &[u8],
    ) -> Result<Option<LogOffset>, Malformed> {
        let replication = &self.source.replication;
        let is_receiving = self.snapshots.contains_key(&partition);
        let is_moving_here = replication.routes().route(partition).full_holders() & OWN == 0;
        let copy = || (replication.engine).copy_modes(partition, body, is_moving_here);
        let logged = is_receiving.then(copy);
        replication.modes_changed();
        logged.transpose().map_err(|_| Malformed)
    }

    /// Applies a change during a snapshot transfer, but only to the keys that have arrived. Later chunks include it for the
    /// others.
    pub(super) async fn take_during_snapshot_transfer(
        &mut self,
        change: Change,
        effects: Bytes,
        (term, next_chunk): (Term, (DatabaseId, u64)),
        statuses: &mut Vec<ReplicaStatus>,
    ) -> Result<Option<LogOffset>, Malformed> {
        let (partition, bytes) = (change.partition, effects.len());
        let store = self.source.replication.engine.store();
        let has = |database: DatabaseId, key: &[u8]| (database, store.place_of(key)) < next_chunk;
        if Effects::new(change.database, &effects)
            .any(|it| it.is_ok_and(|(database, effect)| effect.needs_missing_key(database, has)))
        {
            // Keys that are here would get values that are not: the leader begins again.
            self.snapshots.remove(&partition);
            self.source.disconnect();
            return Ok(None);
        }
        let may_read = store.may_have_stubs() && edits(change.database, &effects).next().is_some();
        let logged = self.write_to_replica(partition, bytes, may_read, move |engine| {
            let (end, is_there) = ((change.end, change.everywhere), |place| place < next_chunk);
            let about = (change.version, partition, change.database);
            engine.follow(change.from, end, about, &effects, Some((term, &is_there)))
        });
        let logged = logged.await.map_err(|_| Malformed)?;
        if logged.is_none() {
            // Another leader resynchronizes it by now.
            self.snapshots.remove(&partition);
            let replica = self.source.replication.engine.replica_of(partition);
            statuses.push(status_of(partition, &replica));
        }
        Ok(logged)
    }

    /// Puts this many bytes into a replica that is receiving a snapshot, on another thread if they are many or `may_block`, as
    /// on a cold value.
    async fn write_to_replica<R: Send + 'static>(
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
        let logged = self
            .write_to_replica(partition, bytes, may_block, take)
            .await;
        logged.map_err(|_| Malformed)
    }

    /// Applies a snapshot chunk: the keys of a database from one position up to another.
    pub(super) async fn take_chunk(
        &mut self,
        partition: PartitionId,
        term: Term,
        (database, range, block): (DatabaseId, (u64, u64), Bytes),
    ) -> Result<Option<LogOffset>, Malformed> {
        let Some(snapshot) = self
            .snapshots
            .remove(&partition)
            .filter(|it| it.term == term)
        else {
            return Ok(None);
        };
        // In a chunk without a range, the own value would be a part of the leader's.
        let mut logged = None;
        if range.0 != range.1 && has_damage(&block) {
            self.source.acknowledge().await;
            let engine = self.source.replication.engine.clone();
            let own = (partition, snapshot.latest);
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
            self.snapshots
                .insert(partition, IncomingSnapshot { next, ..snapshot });
        }
        Ok(logged)
    }

    /// Notes that a replica is complete at a position, which ends its snapshot transfer or possible log loss. Returns the end
    /// of the own log.
    pub(super) fn end_snapshot_transfer(
        &mut self,
        partition: PartitionId,
        position: Position,
        statuses: &mut Vec<ReplicaStatus>,
    ) -> LogOffset {
        let engine = &self.source.replication.engine;
        engine.caught_up(partition, position.term);
        if self.snapshots.remove(&partition).is_some()
            && !engine.end_snapshot_transfer(partition, position)
            && engine.replica_of(partition).voted_term() == position.term
        {
            // It was emptied meanwhile. The leader finds that out when it connects again.
            self.source.disconnect();
        }
        statuses.push(status_of(partition, &engine.replica_of(partition)));
        engine.log().appended()
    }
}
