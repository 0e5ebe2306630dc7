//! Receives the log streams of other nodes: merges their records, logs them, acknowledges.

use std::sync::Arc;
use std::time::Duration;

use coterie_cluster::transport::{Inbound, Service};
use coterie_disk::wal::LogOffset;
use coterie_engine::Engine;
use coterie_engine::tiering::preloading::{Missing, Window};
use coterie_protocol::{Epoch, NodeId, PartitionId};
use coterie_store::ConsistencyMode;

use crate::streams::intake::{Intake, Message, Source, Taken};
use crate::wire::{self, Malformed, ReceivedRecords};
use crate::{Local, Routes};

/// How long records wait for the epoch that they were routed under.
const LEARNT_WITHIN: Duration = Duration::from_secs(1);
/// Number of queued records that are searched for cold values at once.
const SEARCHED_RECORDS: usize = 1024;

/// The receiving end of one node's stream.
pub(super) struct Receiver(Source);

impl Intake for Receiver {
    const MODE: ConsistencyMode = ConsistencyMode::Eventual;

    fn new(source: Source) -> Self {
        Receiver(source)
    }

    fn source(&mut self) -> &mut Source {
        &mut self.0
    }

    fn begin(&mut self, from: NodeId, followed: LogOffset) -> Vec<u8> {
        let replication = &self.0.replication;
        if replication.routes().has_unhinted()
            && let Some(peer) = replication.peers.find(from)
        {
            // It may have left out what it wrote before.
            replication.set_behind_with(&peer);
        }
        wire::position(followed).into()
    }

    fn missing_for(&self, batches: &[Message]) -> Missing {
        let all = batches.iter().flat_map(|it| records(&it.body));
        next_window(&self.0.replication.engine, all.take(SEARCHED_RECORDS)).0
    }

    async fn accept(&mut self, batch: &Message) -> Result<(), Malformed> {
        let (from, synced, body) = (
            &batch.from,
            batch.service == Service::DurableRecords,
            &batch.body,
        );
        self.0.wait_for_memory().await;
        let mut taken = self.merge(from, synced, body).await;
        if let Err(Refused::Unknown(epoch)) = taken {
            self.0.acknowledge().await;
            let reached = self.0.replication.reached(epoch);
            let limit = LEARNT_WITHIN + self.0.replication.transport.round_trips(2);
            if tokio::time::timeout(limit, reached).await.is_ok() {
                taken = self.merge(from, synced, body).await;
            }
        }
        match taken {
            Ok(batch) => self.0.took(batch).await,
            Err(Refused::Fenced(epoch)) => {
                self.0.acknowledge().await;
                self.0.end();
                from.push(Service::Records, &epoch.0.to_le_bytes());
            }
            Err(Refused::Unknown(epoch)) => {
                tracing::warn!(peer = %from.node(), %epoch, "rejected writes from a peer that has a newer topology");
                self.0.end();
                // It asks for the position again.
                let own = self.0.replication.routes().epoch;
                from.push(Service::Records, &own.0.to_le_bytes());
            }
            Err(Refused::Malformed) => return Err(Malformed),
        }
        Ok(())
    }
}

impl Receiver {
    /// Merges and logs a batch.
    async fn merge(
        &mut self,
        from: &Arc<Inbound>,
        synced: bool,
        body: &[u8],
    ) -> Result<Taken, Refused> {
        let replication = &self.0.replication.clone();
        let batch = ReceivedRecords::new(body)?;
        let (incarnation, end, epoch) = (batch.incarnation, batch.end, batch.epoch);
        let engine = &replication.engine;
        let mut routes = replication.routes();
        if epoch > routes.epoch {
            return Err(Refused::Unknown(epoch));
        }
        let mut local = Local::default();
        let own = replication.durability();
        let (mut batch, mut window) = (batch.enumerate().peekable(), Window::default());
        while let Some((index, record)) = batch.next() {
            let record = record?;
            if window.advance() {
                self.0.wait_for_memory().await;
                let next = next_window(engine, records(body).skip(index));
                window.load(engine, next).await;
                routes = replication.routes();
            }
            if let Some((_, Ok(next))) = batch.peek() {
                engine.prefetch(next.database, next.effects);
            }
            if self.0.wait_for_room(record.effects.len()).await {
                // That may have taken long.
                routes = replication.routes();
            }
            may_take(&routes, record.partition, epoch)?;
            let stored = engine
                .receive_loaded(
                    (incarnation, record.end),
                    (record.version, record.partition, record.database),
                    record.effects,
                )
                .await
                .map_err(|_| Refused::Malformed)?;
            if engine.store().may_have_stubs() {
                // The epoch may have ended while a value was loaded.
                may_take(&replication.routes(), record.partition, epoch)?;
            }
            let synced = synced || routes.wants_sync(own, record.database, record.effects);
            let mark = if synced {
                &mut local.synced
            } else {
                &mut local.stored
            };
            *mark = (*mark).max(Some(stored));
        }
        Ok(Taken {
            may_delay: false,
            from: from.clone(),
            incarnation,
            end,
            local,
            acknowledgement: (Service::Acknowledge, wire::acknowledgement(end).into()),
        })
    }
}

/// Returns the records of a message, as far as it is a valid batch.
fn records(body: &[u8]) -> impl Iterator<Item = wire::SentRecord<'_>> {
    ReceivedRecords::new(body)
        .into_iter()
        .flatten()
        .map_while(Result::ok)
}

fn next_window<'a>(
    engine: &Engine,
    records: impl Iterator<Item = wire::SentRecord<'a>>,
) -> (Missing, usize) {
    engine.next_window(records, |missing, it| {
        engine.find_missing(missing, it.partition, it.database, it.effects)
    })
}

/// Whether records of a partition that were routed under an epoch are accepted.
fn may_take(routes: &Routes, partition: PartitionId, epoch: Epoch) -> Result<(), Refused> {
    if partition.index() >= routes.topology.placements.len() {
        Err(Refused::Malformed)
    } else if routes.route(partition).changed > epoch {
        Err(Refused::Fenced(routes.epoch))
    } else {
        Ok(())
    }
}

/// Why records are refused.
enum Refused {
    /// They were routed under an epoch that is over; this one is in force.
    Fenced(Epoch),
    /// They were routed under one that is not known here yet. By it a partition may be on its way here, and then begins
    /// with nothing: what is acknowledged before would be forgotten.
    Unknown(Epoch),
    Malformed,
}

impl From<wire::Malformed> for Refused {
    fn from(_: wire::Malformed) -> Self {
        Refused::Malformed
    }
}
