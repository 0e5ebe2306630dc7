//! What replies wait for: a write is acknowledged only after its quorum has logged it (I1).
//!
//! A write is one number: the end of its record in the coordinator's log. Every replica reports how far it has followed that
//! log, which is its *mark*. So "W of these nodes have it" is a comparison, and because marks only grow, one condition covers
//! all the writes of a pipeline to the same replicas.

use coterie_disk::wal::{Log, LogOffset};
use coterie_protocol::PartitionId;
use smallvec::SmallVec;

use crate::peers::lacking::Partitions;
use crate::routes::quorum::Quorum;

/// A quorum that must hold this node's log up to an offset.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Condition {
    /// Who.
    pub quorum: Quorum,
    /// Up to where.
    pub offset: LogOffset,
    /// The partitions of linearizable changes, in which a replica must be in sync to count. Empty for eventually consistent ones.
    pub partitions: Partitions,
}

/// A second condition takes a move or several replica sets. Room for it would be copied along with each reply.
pub(crate) type Conditions = SmallVec<Condition, 1>;

/// What of the own log has to be safe.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Local {
    /// As safe as the log is set to make it.
    pub stored: Option<LogOffset>,
    /// On the disk.
    pub synced: Option<LogOffset>,
}

impl Local {
    /// Whether that is nothing.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.stored.is_none() && self.synced.is_none()
    }

    /// Whether it is safe already.
    pub fn is_reached(&self, log: &Log) -> bool {
        self.stored
            .is_none_or(|offset| log.acknowledged_when(offset))
            && self.synced.is_none_or(|offset| log.durable() >= offset)
    }

    /// Waits until it is.
    pub async fn reached(self, log: &Log) {
        if let Some(offset) = self.stored {
            log.wait_until_acknowledged(offset).await;
        }
        if let Some(offset) = self.synced {
            log.wait_until_synced(offset).await;
        }
    }
}

/// What the replies of one connection wait for.
#[derive(Clone, Default, Debug)]
pub struct Barrier {
    /// The own log.
    local: Local,
    /// Replicas.
    conditions: Conditions,
}

impl Barrier {
    /// Whether there is nothing to wait for.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.local.is_empty() && self.conditions.is_empty()
    }

    /// Where the own log must be.
    pub fn local(&self) -> Local {
        self.local
    }

    /// What replicas must have.
    pub fn conditions(&self) -> &[Condition] {
        &self.conditions
    }

    /// Waits also for the own log, and if `synced`, for the disk.
    #[inline]
    pub fn add_local(&mut self, offset: LogOffset, synced: bool) {
        let mark = if synced {
            &mut self.local.synced
        } else {
            &mut self.local.stored
        };
        *mark = (*mark).max(Some(offset));
    }

    /// Waits also for a quorum.
    pub fn add(&mut self, quorum: Quorum, offset: LogOffset) {
        self.add_condition(quorum, offset, Partitions::default());
    }

    /// Waits also for a quorum of in-sync replicas of a linearizable partition.
    pub fn add_linearizable(&mut self, quorum: Quorum, offset: LogOffset, partition: PartitionId) {
        let mut partitions = Partitions::default();
        partitions.add(partition);
        self.add_condition(quorum, offset, partitions);
    }

    /// Waits also for these conditions.
    pub fn add_all(&mut self, conditions: &[Condition]) {
        for it in conditions {
            self.add_condition(it.quorum, it.offset, it.partitions);
        }
    }

    /// Eventually consistent and linearizable records reach a peer by different streams, so they share no condition.
    fn add_condition(&mut self, quorum: Quorum, offset: LogOffset, partitions: Partitions) {
        let same = |condition: &&mut Condition| {
            condition.quorum == quorum && condition.partitions.is_empty() == partitions.is_empty()
        };
        match self.conditions.iter_mut().find(same) {
            Some(condition) => {
                condition.offset = condition.offset.max(offset);
                condition.partitions.add_all(partitions);
            }
            None => self.conditions.push(Condition {
                quorum,
                offset,
                partitions,
            }),
        }
    }
}
