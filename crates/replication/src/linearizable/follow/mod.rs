//! Takes in the logs of other nodes: applies the changes of leaders, logs them, acknowledges.

mod early_replies;
mod group;
mod offload;
mod pause;
mod preload;
mod resync;
mod snapshot_transfer;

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

/// Takes in the changes of one node.
pub(crate) struct Follower {
    source: Source,
    /// Whether its stream has brought everything that earlier connections may have brought.
    is_caught_up: bool,
    /// Copies that are being filled, and up to where they are.
    filled: HashMap<PartitionId, snapshot_transfer::Filled>,
    /// Up to where all nodes have the log, as its sender has told last.
    everywhere: LogOffset,
    parts: Parts,
    /// The grouped term in which all partitions were last found in sync, and the store's count of transitions at that time.
    group_in_sync: Option<(Term, u64)>,
}

fn news_of(partition: PartitionId, copy: &ReplicaState) -> ReplicaStatus {
    ReplicaStatus {
        partition,
        voted_term: copy.voted_term(),
        in_sync: copy.is_in_sync(),
    }
}

impl Intake for Follower {
    const HALF: ConsistencyMode = ConsistencyMode::Linearizable;

    fn new(source: Source) -> Self {
        Follower {
            source,
            is_caught_up: false,
            filled: HashMap::new(),
            everywhere: LogOffset::ZERO,
            parts: Parts::default(),
            group_in_sync: None,
        }
    }

    fn source(&mut self) -> &mut Source {
        &mut self.source
    }

    /// Also tells how the copies stand.
    fn begin(&mut self, from: NodeId, followed: LogOffset) -> Vec<u8> {
        let (replication, engine) = (&self.source.replication, &self.source.replication.engine);
        if let Some(leader) = replication.peers.find(from) {
            replication.give_up_read_index(&leader);
        }
        let mut news = Vec::new();
        for partition in engine.store().ids() {
            let copy = engine.replica_of(partition);
            if copy.voted_term() > Term::ZERO {
                news.push(news_of(partition, &copy));
            }
        }
        replication
            .linearizable
            .caught_up_streams
            .lock()
            .remove(&from);
        self.filled.clear();
        self.parts = Parts::default();
        self.is_caught_up = false;
        linearizable::acknowledgement(followed, &news)
    }

    async fn take_in(&mut self, Message { from, body, .. }: &Message) -> Result<(), Malformed> {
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
    async fn take_batch(&mut self, from: &Arc<Inbound>, body: &Bytes) -> Result<(), Malformed> {
        let replication = self.source.replication.clone();
        let engine = &replication.engine;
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
        let may_delay = batch.may_delay;
        if let Some(replies) = batch.take_early_replies() {
            return self.take_early_replies(from, &body.slice_ref(replies), may_delay);
        }
        let (incarnation, end, about, epoch) =
            (batch.incarnation, batch.end, batch.about, batch.epoch);
        if about.gap {
            for partition in engine.store().ids() {
                self.await_backlog(partition).await;
            }
            // It takes every lock, and a long command may need this thread before it releases its own.
            let engine = engine.clone();
            offload(move || engine.miss_changes_of(incarnation)).await;
        }
        let own_sync = replication.durability() == Durability::Always;
        let (mut news, mut local) = (Vec::new(), Local::default());
        self.everywhere = about.everywhere;
        let mark = if about.synced || own_sync {
            &mut local.synced
        } else {
            &mut local.stored
        };
        if let Some(steps) = batch.take_steps() {
            if self.must_pause() {
                self.pause().await;
            }
            if !Box::pin(self.take_steps(epoch, body.slice_ref(steps), &mut news)).await? {
                return Ok(());
            }
            *mark = Some(engine.log().appended());
        }
        let applied = self.apply_together(body).await;
        *mark = (*mark).max(applied.logged);
        batch.skip_bytes(applied.bytes)?;
        let (mut ahead, mut pauses) = (batch.clone(), 0);
        let (mut window, mut changes) = (Window::default(), applied.count as u64);
        for (index, item) in batch.enumerate() {
            let item = item?;
            changes += u64::from(matches!(item, Item::Change { .. }));
            if self.must_pause() && pause::adds_data(item) {
                self.pause().await;
            }
            if window.advance() {
                self.source.wait_for_memory().await;
                let next =
                    preload::next_window(engine, preload::items(body).skip(applied.count + index));
                window.load(engine, next).await;
            }
            if index % PREFETCH_KEYS == 0 {
                engine.prefetch_all(ahead.by_ref().take(PREFETCH_KEYS).filter_map(
                    |item| match item {
                        Ok(Item::Change {
                            database,
                            effects,
                            partition,
                            ..
                        }) if partition != MANY => Some((database, effects)),
                        _ => None,
                    },
                ));
            }
            while engine.log().is_appending_large() && pauses < APPEND_PAUSES_MAX {
                pauses += 1;
                if pauses < APPEND_PAUSES_MAX {
                    tokio::time::sleep(APPEND_PAUSE).await;
                } else {
                    // It may be a single append that waits for the disk or for memory.
                    let log = engine.log().clone();
                    offload(move || log.block_for_append()).await;
                }
            }
            if engine.log().room(body.len()).is_err() {
                self.source.wait_for_room(body.len()).await;
            }
            let logged = match item.partition() {
                MANY => {
                    self.take_sections((incarnation, epoch), (body, item), &mut news)
                        .await?
                }
                _ => {
                    self.take((incarnation, epoch), (body, item), &mut news)
                        .await?
                }
            };
            *mark = (*mark).max(logged);
        }
        (replication.linearizable.followed_changes).fetch_add(changes, Relaxed);
        if about.caught_up {
            self.is_caught_up = true;
            replication
                .linearizable
                .caught_up_streams
                .lock()
                .insert(from.node());
        }
        // Among more than three, this replica and an earlier leader may both have had no part in the election. After a
        // power loss, it must not go back to that leader and count as having caught up (R11).
        let has_many = |it: &ReplicaStatus| {
            replication
                .routes()
                .route(it.partition)
                .sets()
                .all()
                .count_ones()
                > 3
        };
        if news.iter().any(|it| it.in_sync && has_many(it)) {
            local.synced = Some(engine.log().appended());
        }
        self.add_group_news(&mut news);
        let acknowledgement = (Service::Changes, linearizable::acknowledgement(end, &news));
        let taken = Taken {
            from: from.clone(),
            incarnation,
            end,
            local,
            acknowledgement,
            may_delay: may_delay && news.is_empty(),
        };
        self.source.took(taken).await;
        Ok(())
    }

    /// Returns whether this node's last vote in any partition was for a leader.
    fn follows(&self, leader: Incarnation) -> bool {
        let store = self.source.replication.engine.store();
        store
            .ids()
            .any(|id| store.voted_term(id).0.leader() == leader)
    }

    /// Takes in an item of a batch, on another thread if that takes long. Returns the end of its record in the own log.
    async fn take(
        &mut self,
        (incarnation, epoch): (Incarnation, Epoch),
        (batch, item): (&Bytes, Item<'_>),
        news: &mut Vec<ReplicaStatus>,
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
                match self.filled.get(&partition) {
                    None => self.take_change(change, (batch, effects), news).await,
                    Some(filled) => {
                        let filled = (filled.term, filled.next);
                        let effects = batch.slice_ref(effects);
                        Box::pin(self.take_during_snapshot_transfer(change, effects, filled, news))
                            .await
                    }
                }
            }
            Item::Start { end, body, .. } => {
                let start = StartBody::decode(body).ok_or(Malformed)?;
                self.take_start((epoch, partition), end, &start, news)
            }
            Item::Modes {
                end, version, body, ..
            } if end > LogOffset::ZERO => {
                self.change_over(incarnation, (end, version), partition, body, news)
                    .await
            }
            Item::Modes { body, .. } => self.copy_modes(partition, body),
            Item::Fill(_, term) => {
                self.begin_snapshot_transfer((epoch, partition), term, news);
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
                self.take_chunk(partition, term, chunk).await
            }
            Item::Filled(_, position) => {
                Ok(Some(self.end_snapshot_transfer(partition, position, news)))
            }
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

    /// Takes in a change of a copy that is not being filled.
    async fn take_change(
        &mut self,
        change: Change,
        (batch, effects): (&Bytes, &[u8]),
        news: &mut Vec<ReplicaStatus>,
    ) -> Result<Option<LogOffset>, Malformed> {
        let logged = match self.source.replication.engine.follow_short(change, effects) {
            Ok(logged) => logged.map_err(|_| Malformed)?,
            Err(TakesLong) => Box::pin(self.take_long(change, batch.slice_ref(effects))).await?,
        };
        if logged.is_none() {
            // An earlier leader must know that the copy goes on without its changes.
            let copy = self.source.replication.engine.replica_of(change.partition);
            if !copy.is_in_sync() || copy.voted_term().leader() != change.from {
                news.push(news_of(change.partition, &copy));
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

    /// Takes in that the leader has changed databases over. Returns the end of the record in the own log.
    async fn change_over(
        &mut self,
        incarnation: Incarnation,
        change: (LogOffset, Version),
        partition: PartitionId,
        body: &[u8],
        news: &mut Vec<ReplicaStatus>,
    ) -> Result<Option<LogOffset>, Malformed> {
        let engine = self.source.replication.engine.clone();
        if self.filled.remove(&partition).is_some() {
            // What was filled lacks the databases that have changed over: the leader begins again.
            self.source.disconnect();
            return Ok(None);
        }
        let body = body.to_vec();
        // It walks over all their keys.
        let followed = offload(move || {
            let logged = engine.follow_modes(incarnation, change, partition, &body);
            (logged, news_of(partition, &engine.replica_of(partition)))
        });
        let (logged, told) = followed.await;
        news.push(told);
        self.source.replication.modes_changed();
        logged.map_err(|_| Malformed)
    }

    /// Returns whether a batch was sent for an earlier move of a partition to this node. It must not bring the copy in step,
    /// since the stream goes on without the changes between the two moves.
    fn is_outdated(&self, (epoch, partition): (Epoch, PartitionId)) -> bool {
        coterie_base::test_hooks::inject_bug!(TakesEarlierMove, return false);
        let store = self.source.replication.engine.store();
        store.lock(partition).joined_since() > epoch
    }

    /// Takes in the start of a term. Returns the end of its record in the own log.
    fn take_start(
        &mut self,
        sent @ (_, partition): (Epoch, PartitionId),
        end: LogOffset,
        start: &StartBody,
        news: &mut Vec<ReplicaStatus>,
    ) -> Result<Option<LogOffset>, Malformed> {
        let replication = &self.source.replication;
        let engine = &replication.engine;
        replication.give_way_to(partition, start.term);
        if self.is_outdated(sent) {
            // Its leader hears that the copy is apart in this term, or of a later one.
            let _ = engine.vote_for(partition, start.term);
            news.push(news_of(partition, &engine.replica_of(partition)));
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
            self.filled.remove(&partition);
            news.push(news_of(partition, &engine.replica_of(partition)));
        }
        Ok(Some(engine.log().appended()))
    }
}
