//! Checks after each step that a majority has what a leader relies on. Clients would notice a breach only after several
//! more faults.

use coterie_protocol::PartitionId;

use crate::cluster::replication::{Quorum, Replication};
use crate::order::{Position, Term};

struct Replica {
    machine: usize,
    /// The term that it had promised when it last ran.
    promised: Term,
    /// The furthest that its copy has ever been.
    reached: Position,
}

/// What is known of a partition, whichever machines run.
pub struct Replicas {
    id: PartitionId,
    all: Vec<Replica>,
    /// The highest term that has begun.
    begun: Term,
}

impl Replicas {
    pub fn new(id: PartitionId, machines: impl Iterator<Item = usize>) -> Replicas {
        let replica = |machine| Replica {
            machine,
            promised: Term::ZERO,
            reached: Position::ZERO,
        };
        Replicas {
            id,
            all: machines.map(replica).collect(),
            begun: Term::ZERO,
        }
    }

    pub fn machines(&self) -> impl Iterator<Item = usize> {
        self.all.iter().map(|replica| replica.machine)
    }

    /// Looks at a machine that has run. Returns whether it has promised another term.
    pub fn check(&mut self, machine: usize, replication: &Replication) -> Result<bool, String> {
        let Some(replica) = self.all.iter_mut().find(|it| it.machine == machine) else {
            return Ok(false);
        };
        let (id, copy) = (self.id, replication.engine.copy_of(self.id));
        let (term, position) = (copy.promised(), copy.position());
        let is_news = std::mem::replace(&mut replica.promised, term) != term;
        if is_news {
            tracing::debug!(node = machine + 1, partition = %id, "{copy:?}");
        }
        replica.reached = replica.reached.max(position);
        if copy.leads() {
            self.begun = self.begun.max(term);
        }
        if !self.most(|it| it.promised >= self.begun) {
            return Err(format!(
                "forgotten: the promise of term {} in partition {id} (R2)",
                self.begun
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
        if copy.leads() && !self.most(|it| it.reached >= position) && is_committed() {
            return Err(format!(
                "miscounted: no majority has {position:?} of partition {id} (R5)"
            ));
        }
        Ok(is_news)
    }

    fn most(&self, is_so: impl Fn(&&Replica) -> bool) -> bool {
        2 * self.all.iter().filter(is_so).count() > self.all.len()
    }
}
