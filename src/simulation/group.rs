//! Checks after each step that the leader of a group relies only on complete replicas. Clients would notice a breach only
//! after several more faults.

use coterie_consensus::{Position, ReplicaState, State};
use coterie_disk::wal::LogOffset;
use coterie_protocol::PartitionId;
use coterie_replication::{Quorum, Replication};

#[derive(Clone, Copy, Default)]
struct Replica {
    /// Whether some of its partitions were ahead of others when it last ran.
    is_partial: bool,
    /// The furthest that it may have been while it was complete.
    reached: Position,
}

/// What is known of a group with a replica on each of three machines.
#[derive(Default)]
pub struct Group([Replica; 3]);

impl Group {
    /// Looks at a machine that has run.
    pub fn check(&mut self, machine: usize, replication: &Replication) -> Result<(), String> {
        let engine = &replication.engine;
        let replicas = Vec::from_iter(engine.store().ids().map(|id| engine.replica_of(id)));
        let latest = replicas
            .iter()
            .map(ReplicaState::position)
            .max()
            .unwrap_or_default();
        let is_behind = |it: &ReplicaState| {
            it.position().term < latest.term || matches!(it.state(), State::SnapshotTransfer(_))
        };
        let (replica, is_partial) = (
            &mut self.0[machine],
            latest.term.is_grouped() && replicas.iter().any(is_behind),
        );
        let was_partial = std::mem::replace(&mut replica.is_partial, is_partial);
        // Within one step, it may have completed an earlier term, or have followed this one before a gap.
        let reached = if is_partial && (was_partial || replica.reached.term < latest.term) {
            Position::new(latest.term, LogOffset::ZERO)
        } else {
            latest
        };
        replica.reached = replica.reached.max(reached);
        if !latest.term.is_grouped() || !replicas.iter().all(ReplicaState::leads) {
            return Ok(());
        }
        if was_partial {
            return Err(format!("partial: the leader of term {} (G3)", latest.term));
        }
        let all = replication.routes().route(PartitionId(0)).sets().all();
        let mut partitions = engine.store().ids();
        if self.0.iter().filter(|it| it.reached >= latest).count() < 2
            && partitions.any(|id| replication.is_committed(Quorum::strict(all, 2), latest.end, id))
        {
            return Err(format!(
                "miscounted: no complete majority has {latest:?} (G4)"
            ));
        }
        Ok(())
    }
}
