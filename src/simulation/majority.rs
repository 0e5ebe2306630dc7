//! Checks after each step that a majority has what a leader relies on. Clients would notice a breach only after several
//! more faults.

use coterie_cluster::topology::{Placement, Topology};
use coterie_consensus::{Position, Term};
use coterie_disk::wal::LogOffset;
use coterie_protocol::{NodeId, PartitionId};
use coterie_replication::{Quorum, Replication};

struct Replica {
    node: NodeId,
    /// The term of its latest vote when it last ran.
    voted_term: Term,
    /// The highest position that it has ever had.
    reached: Position,
}

/// What is known of a partition, whichever machines run.
pub struct Replicas {
    id: PartitionId,
    all: Vec<Replica>,
    /// The highest term that has begun, and the replicas that it began with.
    begun: (Term, Placement),
}

impl Replicas {
    pub fn new(id: PartitionId, topology: &Topology) -> Replicas {
        let replica = |&node| Replica {
            node,
            voted_term: Term::ZERO,
            reached: Position::ZERO,
        };
        Replicas {
            id,
            all: topology.members.keys().map(replica).collect(),
            begun: (Term::ZERO, topology.placement(id).clone()),
        }
    }

    /// Looks at a machine that has run. Returns whether it has voted in another term.
    pub fn check(&mut self, machine: usize, replication: &Replication) -> Result<bool, String> {
        let (replica, routes) = (&mut self.all[machine], replication.routes());
        let placement = routes.topology.placement(self.id);
        let (id, state) = (self.id, replication.engine.replica_of(self.id));
        let (term, position) = (state.voted_term(), state.position());
        let has_voted = std::mem::replace(&mut replica.voted_term, term) != term;
        if has_voted {
            tracing::debug!(node = machine + 1, partition = %id, "{state:?}");
        }
        // A replica that has moved away may have applied changes just before it was emptied.
        let is_gone = !replication.holds(id) && position == Position::ZERO;
        replica.reached = replica.reached.max(if is_gone {
            Position::new(term, LogOffset::MAX)
        } else {
            position
        });
        if state.leads() && term > self.begun.0 {
            self.begun = (term, placement.clone());
        }
        if !self.most(&self.begun.1, |it| it.voted_term >= self.begun.0) {
            return Err(format!(
                "forgotten: the votes of term {} in partition {id} (R2)",
                self.begun.0
            ));
        }
        if replication.linearizable.leaders.is_ready(id) && !state.leads() {
            return Err(format!(
                "deposed: a node answers for partition {id}, whose replica leads no more (R6)"
            ));
        }
        let is_committed = || {
            let is_met =
                |(set, need)| replication.is_committed(Quorum::strict(set, need), position.end, id);
            replication
                .routes()
                .route(id)
                .sets()
                .majorities()
                .all(is_met)
        };
        if state.leads() && !self.most(placement, |it| it.reached >= position) && is_committed() {
            return Err(format!(
                "miscounted: no majority has {position:?} of partition {id} (R5)"
            ));
        }
        Ok(has_voted)
    }

    /// Returns whether something holds for a majority of the replicas, and in the last step of a move of the new ones, too.
    fn most(&self, placement: &Placement, is_so: impl Fn(&Replica) -> bool) -> bool {
        [&placement.replicas, placement.read_set(usize::MAX)]
            .iter()
            .all(|set| {
                2 * self
                    .all
                    .iter()
                    .filter(|it| set.contains(&it.node) && is_so(it))
                    .count()
                    > set.len()
            })
    }
}
