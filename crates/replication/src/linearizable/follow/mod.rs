//! Follows the log streams of leaders: applies their changes, logs them, and acknowledges them.
//!
//! An acknowledgement has an offset in the leader's log, which also passes changes that a replica has refused. So it carries
//! the status of each replica that has refused one or joined a term. The leader counts only those that are in sync (R5).

mod early_replies;
mod group;
mod offload;
mod pause;
mod preload;
mod resync;
mod snapshot_transfer;

use crate::Replication;
use coterie_engine::Engine;
use coterie_protocol::DatabaseId;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use coterie_base::offload::offload;
use coterie_cluster::transport::{Inbound, Service};
use coterie_consensus::{Joined, ReplicaState, Term};
use coterie_disk::wal::{Durability, LogOffset};
use coterie_engine::tiering::preloading::{Missing, Window};
use coterie_engine::{Change, MANY, NotJoined, StartBody, TakesLong};
use coterie_protocol::{Epoch, Incarnation, NodeId, PartitionId, Version};
use coterie_store::{ConsistencyMode, PREFETCH_KEYS};

use super::ReadIndex;
use super::parts::{self, Added, Parts};
use crate::commit::barrier::Local;
use crate::streams::intake::{Intake, Message, Source, Taken};
use crate::wire::Malformed;
use crate::wire::compression::expand;
use crate::wire::linearizable::{self, Batch, Item, ReplicaStatus};

/// Interval at which it is looked whether more parts of a batch can come.
const PARTS_LOOK_EVERY: Duration = Duration::from_secs(1);
/// Pause while another thread appends a large record.
const APPEND_PAUSE: Duration = Duration::from_millis(1);
/// Number of such pauses after which a batch takes its place at the log's lock.
const APPEND_PAUSES_MAX: u32 = 250;

/// The receiving end of one leader's log stream.
pub(crate) struct Follower {
    source: Source,
    /// Whether its stream has brought everything that earlier connections may have brought.
    is_caught_up: bool,
    /// The replicas that are receiving a snapshot, and how far each has come.
    snapshots: HashMap<PartitionId, snapshot_transfer::IncomingSnapshot>,
    /// Up to where all nodes have the log, as its sender has reported last.
    everywhere: LogOffset,
    parts: Parts,
    /// The grouped term in which all partitions were last found in sync, and the store's count of transitions at that time.
    group_in_sync: Option<(Term, u64)>,
}

fn status_of(partition: PartitionId, replica: &ReplicaState) -> ReplicaStatus {
    ReplicaStatus {
        partition,
        voted_term: replica.voted_term(),
        in_sync: replica.is_in_sync(),
    }
}

/// Returns the database and the effects of a change to a single partition.
fn effects_of(item: Result<Item<'_>, Malformed>) -> Option<(DatabaseId, &[u8])> {
    match item {
        Ok(Item::Change {
            database,
            effects,
            partition,
            ..
        }) if partition != MANY => Some((database, effects)),
        _ => None,
    }
}

/// Lets other tasks run while another thread appends a large record. `pauses` counts those of the batch so far.
async fn wait_for_append(engine: &Engine, pauses: &mut u32) {
    while engine.log().is_appending_large() && *pauses < APPEND_PAUSES_MAX {
        *pauses += 1;
        if *pauses < APPEND_PAUSES_MAX {
            tokio::time::sleep(APPEND_PAUSE).await;
        } else {
            // It may be a single append that waits for the disk or for memory.
            let log = engine.log().clone();
            offload(move || log.block_for_append()).await;
        }
    }
}

impl Intake for Follower {
    const MODE: ConsistencyMode = ConsistencyMode::Linearizable;

    fn new(source: Source) -> Self {
        Follower {
            source,
            is_caught_up: false,
            snapshots: HashMap::new(),
            everywhere: LogOffset::ZERO,
            parts: Parts::default(),
            group_in_sync: None,
        }
    }

    fn source(&mut self) -> &mut Source {
        &mut self.source
    }

    /// The answer also has the status of each replica that has ever voted.
    fn begin(&mut self, from: NodeId, followed: LogOffset) -> Vec<u8> {
        let (replication, engine) = (&self.source.replication, &self.source.replication.engine);
        if let Some(leader) = replication.peers.find(from) {
            replication.give_up_read_index(&leader);
        }
        let mut statuses = Vec::new();
        for partition in engine.store().ids() {
            let replica = engine.replica_of(partition);
            if replica.voted_term() > Term::ZERO {
                statuses.push(status_of(partition, &replica));
            }
        }
        replication
            .linearizable
            .caught_up_streams
            .lock()
            .remove(&from);
        self.snapshots.clear();
        self.parts = Parts::default();
        self.is_caught_up = false;
        linearizable::acknowledgement(followed, &statuses)
    }

    async fn accept(&mut self, Message { from, body, .. }: &Message) -> Result<(), Malformed> {
        let body = &expand(body).await?;
        let replication = &self.source.replication;
        let batch: Bytes = match self.parts.add(body)? {
            Added::Whole => return self.take_batch(from, body).await,
            Added::Part => {
                self.parts
                    .reserved
                    .push(replication.reserve_received(body.len()));
                // Acknowledgements are counted, so they keep their order.
                self.source.acknowledge().await;
                from.push(Service::Changes, &[]);
                return Ok(());
            }
            Added::Last(slices) => parts::join(replication.engine.log(), slices).await.into(),
            Added::Reference(id, front) => {
                match replication.linearizable.precopies.take(id, &front) {
                    Some(batch) => batch,
                    None => {
                        self.source.disconnect();
                        return Ok(());
                    }
                }
            }
        };
        let _reserved = replication.reserve_received(batch.len());
        Box::pin(self.take_batch(from, &batch)).await?;
        offload(|| drop(batch)).await;
        Ok(())
    }

    fn missing_for(&self, batches: &[Message]) -> Missing {
        // A larger batch has enough reads of its own, and is searched on another thread.
        let small = batches
            .iter()
            .take_while(|it| it.body.len() < offload::BYTES_MIN);
        let items = small.flat_map(|it| preload::items(&it.body));
        preload::next_window(&self.source.replication.engine, items).0
    }

    /// Frees the parts of a batch whose sender is gone, perhaps for good.
    async fn idle(&mut self) {
        while !self.parts.is_empty() {
            tokio::time::sleep(PARTS_LOOK_EVERY).await;
            if !self.source.is_open() {
                self.source.end();
                self.parts = Parts::default();
            }
        }
    }
}

impl Follower {
    /// Applies and logs a batch. Its acknowledgement follows once the records are as durable as the leader asks.
    async fn take_batch(&mut self, from: &Arc<Inbound>, body: &Bytes) -> Result<(), Malformed> {
        let replication = self.source.replication.clone();
        let mut batch = Batch::new(body)?;
        if !from.is_open() && !self.follows(batch.incarnation) {
            // Refusing the backlog of a dead leader change by change would delay the stream of its successor.
            self.source.end();
            return Ok(());
        }
        if !replication.has_reached(batch.epoch) {
            self.source.acknowledge().await;
            replication.reached(batch.epoch).await;
        }
        if let Some(index) = batch.take_read_index() {
            let leader = replication.peers.find(from.node()).ok_or(Malformed)?;
            replication.take_read_index(&leader, ReadIndex::decode(index)?);
            return Ok(());
        }
        if let Some(replies) = batch.take_early_replies() {
            return self.take_early_replies(from, &body.slice_ref(replies), batch.may_delay);
        }
        if batch.about.gap {
            Box::pin(self.miss_changes_of(batch.incarnation)).await;
        }
        self.everywhere = batch.about.everywhere;
        let must_sync = batch.about.synced || replication.durability() == Durability::Always;
        let (mut statuses, mut logged) = (Vec::new(), None);
        if let Some(steps) = batch.take_steps() {
            if self.must_pause() {
                self.pause().await;
            }
            let steps = body.slice_ref(steps);
            if !Box::pin(self.take_steps(batch.epoch, steps, &mut statuses)).await? {
                return Ok(());
            }
            logged = Some(replication.engine.log().appended());
        }
        let items = self.take_items(&replication, (body, batch.clone()), &mut statuses);
        logged = logged.max(items.await?);
        if batch.about.caught_up {
            self.is_caught_up = true;
            let streams = &replication.linearizable.caught_up_streams;
            streams.lock().insert(from.node());
        }
        let local = self.required_durability(must_sync, logged, &statuses);
        self.add_group_status(&mut statuses);
        let acknowledgement = linearizable::acknowledgement(batch.end, &statuses);
        let taken = Taken {
            from: from.clone(),
            incarnation: batch.incarnation,
            end: batch.end,
            local,
            acknowledgement: (Service::Changes, acknowledgement),
            may_delay: batch.may_delay && statuses.is_empty(),
        };
        self.source.took(taken).await;
        Ok(())
    }

    /// Takes the replicas that follow a leader out of sync, since its stream has a gap.
    async fn miss_changes_of(&mut self, leader: Incarnation) {
        let engine = self.source.replication.engine.clone();
        for partition in engine.store().ids() {
            self.await_backlog(partition).await;
        }
        // It takes every lock, and a long command may need this thread before it releases its own.
        offload(move || engine.miss_changes_of(leader)).await;
    }

    /// Applies the items of a batch in their order. Returns the end of their last record in the own log.
    async fn take_items(
        &mut self,
        replication: &Replication,
        (body, mut batch): (&Bytes, Batch<'_>),
        statuses: &mut Vec<ReplicaStatus>,
    ) -> Result<Option<LogOffset>, Malformed> {
        let (engine, sender) = (&*replication.engine, (batch.incarnation, batch.epoch));
        // A lone change has no locks, record or waits for memory to share.
        let has_several = body.len() >= offload::BYTES_MIN || batch.clone().nth(1).is_some();
        let applied = match has_several {
            true => self.apply_together(body).await,
            false => Default::default(),
        };
        batch.skip_bytes(applied.bytes)?;
        let (mut logged, mut changes) = (applied.logged, applied.count as u64);
        let (mut ahead, mut window, mut pauses) = (batch.clone(), Window::default(), 0);
        for (index, item) in batch.enumerate() {
            let item = item?;
            changes += u64::from(matches!(item, Item::Change { .. }));
            if self.must_pause() && pause::adds_data(item) {
                self.pause().await;
            }
            if window.advance() {
                self.source.wait_for_memory().await;
                let rest = preload::items(body).skip(applied.count + index);
                let next = preload::next_window(&replication.engine, rest);
                window.load(&replication.engine, next).await;
            }
            if has_several && index % PREFETCH_KEYS == 0 {
                engine.prefetch_all(ahead.by_ref().take(PREFETCH_KEYS).filter_map(effects_of));
            }
            if engine.log().is_appending_large() {
                wait_for_append(engine, &mut pauses).await;
            }
            if engine.log().room(body.len()).is_err() {
                self.source.wait_for_room(body.len()).await;
            }
            logged = logged.max(match item.partition() {
                MANY => Box::pin(self.take_sections(sender, (body, item), statuses)).await?,
                _ => self.take(sender, (body, item), statuses).await?,
            });
        }
        (replication.linearizable.followed_changes).fetch_add(changes, Relaxed);
        Ok(logged)
    }

    /// Returns how much of the own log must be stored or synced before a batch is acknowledged.
    fn required_durability(
        &self,
        must_sync: bool,
        logged: Option<LogOffset>,
        statuses: &[ReplicaStatus],
    ) -> Local {
        let (replication, mut local) = (&self.source.replication, Local::default());
        match must_sync {
            true => local.synced = logged,
            false => local.stored = logged,
        }
        // Among more than three, this replica and an earlier leader may both have had no part in the election. It therefore
        // syncs the start of the term. After a power loss, it could otherwise go back to that leader, and possible log loss
        // must end only with the help of an active one (R11).
        let replicas = |id| replication.routes().route(id).sets().all().count_ones();
        if (statuses.iter()).any(|it| it.in_sync && replicas(it.partition) > 3) {
            local.synced = Some(replication.engine.log().appended());
        }
        local
    }

    /// Returns whether this node's last vote in any partition was for a leader.
    fn follows(&self, leader: Incarnation) -> bool {
        let store = self.source.replication.engine.store();
        store
            .ids()
            .any(|id| store.voted_term(id).0.leader() == leader)
    }

    /// Applies an item of a batch, on another thread if that takes long. Returns the end of its record in the own log.
    async fn take(
        &mut self,
        (incarnation, epoch): (Incarnation, Epoch),
        (batch, item): (&Bytes, Item<'_>),
        statuses: &mut Vec<ReplicaStatus>,
    ) -> Result<Option<LogOffset>, Malformed> {
        let (engine, partition) = (&self.source.replication.engine, item.partition());
        if partition.0 >= engine.store().layout().count() {
            return Err(Malformed);
        }
        if !matches!(item, Item::Change { .. }) {
            self.await_backlog(partition).await;
        }
        match item {
            Item::Change {
                end,
                version,
                database,
                effects,
                ..
            } => {
                let change = Change {
                    from: incarnation,
                    end,
                    everywhere: self.everywhere,
                    version,
                    partition,
                    database,
                };
                match self.snapshots.get(&partition) {
                    None => self.take_change(change, (batch, effects), statuses).await,
                    Some(snapshot) => {
                        let progress = (snapshot.term, snapshot.next);
                        let effects = batch.slice_ref(effects);
                        Box::pin(
                            self.take_during_snapshot_transfer(change, effects, progress, statuses),
                        )
                        .await
                    }
                }
            }
            Item::Start { end, body, .. } => {
                let start = StartBody::decode(body).ok_or(Malformed)?;
                self.take_start((epoch, partition), end, &start, statuses)
            }
            Item::Modes {
                end, version, body, ..
            } if end > LogOffset::ZERO => {
                let change = (end, version);
                Box::pin(self.change_over(incarnation, change, partition, body, statuses)).await
            }
            Item::Modes { body, .. } => self.copy_modes(partition, body),
            Item::SnapshotBegin(_, term) => {
                self.begin_snapshot_transfer((epoch, partition), term, statuses);
                Box::pin(self.delete_diverged(partition)).await
            }
            Item::SnapshotChunk {
                term,
                database,
                range,
                block,
                ..
            } => {
                let chunk = (database, range, batch.slice_ref(block));
                Box::pin(self.take_chunk(partition, term, chunk)).await
            }
            Item::SnapshotEnd(_, position) => Ok(Some(
                self.end_snapshot_transfer(partition, position, statuses),
            )),
        }
    }

    /// Waits until a partition's lock is not held for a backlog. Earlier batches are acknowledged before.
    async fn await_backlog(&mut self, partition: PartitionId) {
        if self.source.replication.engine.has_backlog(partition) {
            self.source.acknowledge().await;
            let engine = &self.source.replication.engine;
            engine.backlog_applied(partition).await;
        }
    }

    /// Applies and logs a change, for a replica that is not receiving a snapshot. A replica accepts changes only in the term
    /// that it has voted in, and without gaps (R2). Returns the end of the record in the own log; `None` if it has logged none.
    async fn take_change(
        &mut self,
        change: Change,
        (batch, effects): (&Bytes, &[u8]),
        statuses: &mut Vec<ReplicaStatus>,
    ) -> Result<Option<LogOffset>, Malformed> {
        let logged = match self.source.replication.engine.follow_short(change, effects) {
            Ok(logged) => logged.map_err(|_| Malformed)?,
            Err(TakesLong) => Box::pin(self.take_long(change, batch.slice_ref(effects))).await?,
        };
        if logged.is_none() {
            // An earlier leader must know that the replica goes on without its changes.
            let replica = self.source.replication.engine.replica_of(change.partition);
            if !replica.is_in_sync() || replica.voted_term().leader() != change.from {
                statuses.push(status_of(change.partition, &replica));
            }
        }
        Ok(logged)
    }

    async fn take_long(
        &mut self,
        change: Change,
        effects: Bytes,
    ) -> Result<Option<LogOffset>, Malformed> {
        let replication = self.source.replication.clone();
        self.source.acknowledge().await;
        replication.engine.room_for_backlog(change.partition).await;
        // A value may have been spilled since its window was loaded, or hidden by a backlog.
        let (engine, mut missing) = (replication.engine.clone(), Missing::default());
        let has_stubs = engine.store().may_have_stubs();
        if has_stubs {
            engine.find_missing(&mut missing, change.partition, change.database, &effects);
        }
        self.source.wait_for_memory().await;
        let _loaded = missing.load(&engine).await;
        self.source.wait_for_room(effects.len()).await;
        if has_stubs && let Ok(logged) = engine.follow_short(change, &effects) {
            return logged.map_err(|_| Malformed);
        }
        let logged = offload(move || replication.engine.follow_long(change, &effects));
        logged.await.map_err(|_| Malformed)
    }

    /// Applies the leader's switch of databases to another consistency mode. Returns the end of the record in the own log.
    async fn change_over(
        &mut self,
        incarnation: Incarnation,
        change: (LogOffset, Version),
        partition: PartitionId,
        body: &[u8],
        statuses: &mut Vec<ReplicaStatus>,
    ) -> Result<Option<LogOffset>, Malformed> {
        let engine = self.source.replication.engine.clone();
        if self.snapshots.remove(&partition).is_some() {
            // The snapshot so far lacks the databases that have switched: the leader begins again.
            self.source.disconnect();
            return Ok(None);
        }
        let body = body.to_vec();
        // It walks over all their keys.
        let followed = offload(move || {
            let logged = engine.follow_modes(incarnation, change, partition, &body);
            (logged, status_of(partition, &engine.replica_of(partition)))
        });
        let (logged, status) = followed.await;
        statuses.push(status);
        self.source.replication.modes_changed();
        logged.map_err(|_| Malformed)
    }

    /// Returns whether a batch was sent for an earlier move of a partition to this node. It must not bring the replica in sync,
    /// since the stream goes on without the changes between the two moves.
    fn is_outdated(&self, (epoch, partition): (Epoch, PartitionId)) -> bool {
        coterie_base::test_hooks::inject_bug!(TakesEarlierMove, return false);
        let store = self.source.replication.engine.store();
        store.lock(partition).joined_since() > epoch
    }

    /// Joins a term by its start record. That brings the replica in sync if it has the change that the record names, or the
    /// record carries all that it lacks (R4). Returns the end of its record in the own log.
    fn take_start(
        &mut self,
        sent @ (_, partition): (Epoch, PartitionId),
        end: LogOffset,
        start: &StartBody,
        statuses: &mut Vec<ReplicaStatus>,
    ) -> Result<Option<LogOffset>, Malformed> {
        let replication = &self.source.replication;
        let engine = &replication.engine;
        replication.give_way_to(partition, start.term);
        if self.is_outdated(sent) {
            // Its leader hears that the replica is out of sync in this term, or of a later one.
            let _ = engine.vote_for(partition, start.term);
            statuses.push(status_of(partition, &engine.replica_of(partition)));
            return Ok(None);
        }
        let joined = engine.join_term(partition, start, end);
        if let Err(NotJoined::Malformed(_)) = joined {
            return Err(Malformed);
        }
        if self.is_outdated(sent) {
            // The new move has begun just now.
            engine.forget(partition, Epoch(u64::MAX));
        }
        if joined.is_ok() {
            replication
                .linearizable
                .leaders
                .heard(partition, start.term);
        }
        if self.is_caught_up {
            engine.caught_up(partition, start.term);
        }
        if joined != Ok(Joined::Known) {
            self.snapshots.remove(&partition);
            statuses.push(status_of(partition, &engine.replica_of(partition)));
        }
        Ok(Some(engine.log().appended()))
    }
}
