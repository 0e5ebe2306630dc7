//! Takes in the log streams of other nodes: merges their records, logs them, acknowledges.

use std::sync::Arc;
use std::time::Duration;

use coterie_protocol::{Epoch, NodeId, PartitionId};

use crate::cluster::replication::intake::{Intake, Message, Source, Taken, wait_for_room};
use crate::cluster::replication::wire::{self, Malformed, ReceivedRecords};
use crate::cluster::replication::{Local, Routes};
use crate::cluster::transport::{Inbound, Service};
use crate::store::Half;
use crate::wal::LogOffset;

/// How long records wait for the epoch that they were routed under.
const LEARNT_WITHIN: Duration = Duration::from_secs(1);

/// Takes in the records of one node.
pub(super) struct Receiver(Source);

impl Intake for Receiver {
    const HALF: Half = Half::Merging;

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

    async fn take_in(&mut self, batch: &Message) -> Result<(), Malformed> {
        let (from, synced, body) = (
            &batch.from,
            batch.service == Service::DurableRecords,
            &batch.body,
        );
        if self.0.replication.engine.log().room(body.len()).is_err() {
            // Room may take as long as the disk is full.
            self.0.acknowledge().await;
        }
        let mut taken = self.merge(from, synced, body).await;
        if let Err(Refused::Unknown(epoch)) = taken {
            self.0.acknowledge().await;
            let reached = self.0.replication.reached(epoch);
            if tokio::time::timeout(LEARNT_WITHIN, reached).await.is_ok() {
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
        let replication = &self.0.replication;
        let batch = ReceivedRecords::new(body)?;
        let (actor, end, epoch) = (batch.actor, batch.end, batch.epoch);
        let engine = &replication.engine;
        let mut routes = replication.routes();
        if epoch > routes.epoch {
            return Err(Refused::Unknown(epoch));
        }
        let mut local = Local::default();
        let own = replication.durability();
        let mut batch = batch.peekable();
        while let Some(record) = batch.next() {
            let record = record?;
            if let Some(Ok(next)) = batch.peek() {
                engine.prefetch(next.database, next.effects);
            }
            if wait_for_room(replication, record.effects.len()).await {
                // That may have taken long.
                routes = replication.routes();
            }
            may_take(&routes, record.partition, epoch)?;
            let stored = engine
                .receive(
                    actor,
                    record.end,
                    record.version,
                    record.partition,
                    record.database,
                    record.effects,
                )
                .map_err(|_| Refused::Malformed)?;
            let synced = synced || routes.wants_sync(own, record.database, record.effects);
            let mark = if synced {
                &mut local.synced
            } else {
                &mut local.stored
            };
            *mark = (*mark).max(Some(stored));
        }
        Ok(Taken {
            from: from.clone(),
            actor,
            end,
            local,
            acknowledgement: (Service::Acknowledge, wire::acknowledgement(end).into()),
        })
    }
}

/// Whether records of a partition that were routed under an epoch are taken in.
fn may_take(routes: &Routes, partition: PartitionId, epoch: Epoch) -> Result<(), Refused> {
    if partition.index() >= routes.topology.placements.len() {
        Err(Refused::Malformed)
    } else if routes.route(partition).changed > epoch {
        Err(Refused::Fenced(routes.epoch))
    } else {
        Ok(())
    }
}

/// Why records are not taken in.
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
