//! Takes in the logs of other nodes: applies the changes of leaders, logs them, acknowledges.

use std::collections::HashMap;

use coterie_protocol::{Actor, DatabaseId, Epoch, NodeId, PartitionId, Version};

use super::wire::{self, Batch, Item, News};
use crate::cluster::replication::barrier::Local;
use crate::cluster::replication::intake::{Intake, Message, Source, Taken, wait_for_room};
use crate::cluster::replication::wire::Malformed;
use crate::cluster::transport::Service;
use crate::engine::{NotJoined, StartBody};
use crate::order::{PartitionCopy, Term};
use crate::store::{Half, PREFETCH_KEYS};
use crate::wal::{Durability, LogOffset};

/// Takes in the changes of one node.
pub(in crate::cluster::replication) struct Follower {
    source: Source,
    /// Whether its stream has brought everything that earlier connections may have brought.
    is_caught_up: bool,
    /// Copies that are being filled, and up to where they are.
    filled: HashMap<PartitionId, (Term, (DatabaseId, u64))>,
    /// Up to where all nodes have the log, as its sender has told last.
    everywhere: LogOffset,
}

fn news_of(partition: PartitionId, copy: &PartitionCopy) -> News {
    News {
        partition,
        promised: copy.promised(),
        in_step: copy.is_in_step(),
    }
}

impl Intake for Follower {
    const HALF: Half = Half::Ordered;

    fn new(source: Source) -> Self {
        Follower {
            source,
            is_caught_up: false,
            filled: HashMap::new(),
            everywhere: LogOffset::ZERO,
        }
    }

    fn source(&mut self) -> &mut Source {
        &mut self.source
    }

    /// Also tells how the copies stand.
    fn begin(&mut self, _: NodeId, followed: LogOffset) -> Vec<u8> {
        let engine = &self.source.replication.engine;
        let mut news = Vec::new();
        for partition in engine.store().ids() {
            let copy = engine.copy_of(partition);
            if copy.promised() > Term::ZERO {
                news.push(news_of(partition, &copy));
            }
        }
        self.filled.clear();
        self.is_caught_up = false;
        wire::acknowledgement(followed, &news)
    }

    async fn take_in(&mut self, Message { from, body, .. }: &Message) -> Result<(), Malformed> {
        let replication = self.source.replication.clone();
        let engine = &replication.engine;
        let batch = Batch::new(body)?;
        if !replication.has_reached(batch.epoch) {
            self.source.acknowledge().await;
            replication.reached(batch.epoch).await;
        }
        let (actor, end, about, epoch) = (batch.actor, batch.end, batch.about, batch.epoch);
        if about.gap {
            engine.miss_changes_of(actor);
        }
        let own_sync = replication.durability() == Durability::Always;
        let (mut news, mut local) = (Vec::new(), Local::default());
        self.everywhere = about.everywhere;
        let mut ahead = Batch::new(body)?;
        for (index, item) in batch.enumerate() {
            let item = item?;
            if index % PREFETCH_KEYS == 0 {
                engine.prefetch_all(ahead.by_ref().take(PREFETCH_KEYS).filter_map(
                    |item| match item {
                        Ok(Item::Change {
                            database, effects, ..
                        }) => Some((database, effects)),
                        _ => None,
                    },
                ));
            }
            if engine.log().room(body.len()).is_err() {
                // Room may take as long as the disk is full.
                self.source.acknowledge().await;
                wait_for_room(&replication, body.len()).await;
            }
            let logged = match item {
                Item::Modes {
                    end,
                    version,
                    partition,
                    body,
                } if end > LogOffset::ZERO => {
                    let change = (end, version);
                    self.change_over(actor, change, partition, body, &mut news)
                        .await?
                }
                item => self.take_item((actor, epoch), item, &mut news)?,
            };
            let mark = if about.synced || own_sync {
                &mut local.synced
            } else {
                &mut local.stored
            };
            *mark = (*mark).max(logged);
        }
        self.is_caught_up |= about.caught_up;
        let acknowledgement = (Service::Changes, wire::acknowledgement(end, &news));
        let taken = Taken {
            from: from.clone(),
            actor,
            end,
            local,
            acknowledgement,
        };
        self.source.took(taken).await;
        Ok(())
    }
}

impl Follower {
    /// Takes in that the leader has changed databases over. Returns the end of the record in the own log.
    async fn change_over(
        &mut self,
        actor: Actor,
        change: (LogOffset, Version),
        partition: PartitionId,
        body: &[u8],
        news: &mut Vec<News>,
    ) -> Result<Option<LogOffset>, Malformed> {
        let engine = self.source.replication.engine.clone();
        if partition.0 >= engine.store().layout().count() {
            return Err(Malformed);
        }
        if self.filled.remove(&partition).is_some() {
            // What was filled lacks the databases that have changed over: the leader begins again.
            self.source.disconnect();
            return Ok(None);
        }
        let body = body.to_vec();
        // It walks over all their keys.
        let followed = tokio::task::spawn_blocking(move || {
            let logged = engine.follow_modes(actor, change, partition, &body);
            (logged, news_of(partition, &engine.copy_of(partition)))
        });
        let (logged, told) = followed.await.map_err(|_| Malformed)?;
        news.push(told);
        self.source.replication.modes_changed();
        logged.map_err(|_| Malformed)
    }

    /// Takes in part of a batch. Returns the end of its record in the own log.
    fn take_item(
        &mut self,
        (actor, epoch): (Actor, Epoch),
        item: Item<'_>,
        news: &mut Vec<News>,
    ) -> Result<Option<LogOffset>, Malformed> {
        let replication = &self.source.replication;
        let engine = &replication.engine;
        let count = engine.store().layout().count();
        let partition = match item {
            Item::Change { partition, .. }
            | Item::Start { partition, .. }
            | Item::Fill(partition, _)
            | Item::Piece { partition, .. }
            | Item::Filled(partition, _)
            | Item::Modes { partition, .. } => partition,
        };
        if partition.0 >= count {
            return Err(Malformed);
        }
        let mut tell = |partition| news.push(news_of(partition, &engine.copy_of(partition)));
        // Sent for an earlier move of the partition to this node. It must not bring the copy in step, since the stream goes on
        // without the changes between the two moves.
        let is_outdated = || {
            crate::seams::plant!(TakesEarlierMove, return false);
            engine.store().lock(partition).joined_since() > epoch
        };
        match item {
            Item::Start { end, body, .. } => {
                let start = StartBody::decode(body).ok_or(Malformed)?;
                if is_outdated() {
                    // Its leader hears that the copy is apart in this term, or of a later one.
                    let _ = engine.promise(partition, start.term);
                    tell(partition);
                    return Ok(None);
                }
                let joined = engine.join_term(partition, &start, end);
                if let Err(NotJoined::Malformed(_)) = joined {
                    return Err(Malformed);
                }
                if is_outdated() {
                    // The new move has begun just now.
                    engine.forget(partition, Epoch(u64::MAX));
                }
                if joined.is_ok() {
                    replication.ordered.leaders.heard(partition, start.term);
                }
                if self.is_caught_up {
                    engine.caught_up(partition, start.term);
                }
                if joined != Ok(crate::order::Joined::Known) {
                    self.filled.remove(&partition);
                    tell(partition);
                }
                Ok(Some(engine.log().appended()))
            }
            Item::Change {
                end,
                version,
                database,
                effects,
                ..
            } => {
                let change = (version, partition, database);
                if let Some(&(term, filled)) = self.filled.get(&partition) {
                    let is_there = |place| place < filled;
                    let logged = engine.follow(
                        actor,
                        (end, self.everywhere),
                        change,
                        effects,
                        Some((term, &is_there)),
                    );
                    let logged = logged.map_err(|_| Malformed)?;
                    if logged.is_none() {
                        // Another leader fills it by now.
                        self.filled.remove(&partition);
                        tell(partition);
                    }
                    return Ok(logged);
                }
                let logged = engine.follow(actor, (end, self.everywhere), change, effects, None);
                let logged = logged.map_err(|_| Malformed)?;
                // An earlier leader must know that the copy goes on without its changes.
                let follows =
                    |copy: PartitionCopy| copy.is_in_step() && copy.promised().leader() == actor;
                if logged.is_none() && !follows(engine.copy_of(partition)) {
                    tell(partition);
                }
                Ok(logged)
            }
            Item::Fill(..) if is_outdated() || !replication.holds(partition) => {
                self.filled.remove(&partition);
                Ok(None)
            }
            Item::Fill(_, term) => {
                match engine.begin_filling(partition, term) {
                    // The new move has begun just now.
                    Ok(()) if is_outdated() => self.source.disconnect(),
                    Ok(()) => {
                        self.filled.insert(partition, (term, (DatabaseId(0), 0)));
                    }
                    Err(_) => tell(partition),
                }
                Ok(None)
            }
            Item::Piece {
                term,
                database,
                range,
                block,
                ..
            } => {
                let Some((filling, filled)) = self.filled.get_mut(&partition) else {
                    return Ok(None);
                };
                let logged = match *filling == term {
                    true => engine.take_piece(partition, term, range, block),
                    false => Ok(None),
                };
                let Some(logged) = logged.map_err(|_| Malformed)? else {
                    self.filled.remove(&partition);
                    return Ok(None);
                };
                *filled = match range.1 {
                    u64::MAX => (DatabaseId(database.0 + 1), 0),
                    to => (database, to),
                };
                Ok(Some(logged))
            }
            Item::Modes { body, .. } => {
                let is_filled = self.filled.contains_key(&partition);
                let logged = is_filled.then(|| engine.copy_modes(partition, body));
                replication.modes_changed();
                logged.transpose().map_err(|_| Malformed)
            }
            Item::Filled(_, position) => {
                engine.caught_up(partition, position.term);
                if self.filled.remove(&partition).is_some()
                    && !engine.end_filling(partition, position)
                    && engine.copy_of(partition).promised() == position.term
                {
                    // It was emptied meanwhile. The leader finds that out when it connects again.
                    self.source.disconnect();
                }
                tell(partition);
                Ok(Some(engine.log().appended()))
            }
        }
    }
}
