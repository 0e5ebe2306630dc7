//! Decides which node is asked for history that a leader lacks, and when to give up. No I/O.

use coterie_consensus::Position;
use coterie_executor::forward::leaders::Host;
use coterie_protocol::PartitionId;

use super::Cursor;
use super::message::{Gap, Targets};

/// A search for the changes between a cursor and some targets.
pub(super) struct Backfill {
    pub targets: Targets,
    /// The targets that are positions of their own partitions, so that a cursor shows when they are reached.
    exact: Targets,
    hosts: Vec<Host>,
    /// Number of the hosts that have yet to be asked for these targets.
    untried: usize,
}

impl Backfill {
    /// A target in a grouped term holds for all partitions, so that records stay whole.
    pub fn new(mut targets: Targets, cursor: &Cursor, hosts: Vec<Host>) -> Backfill {
        let mut exact = targets.clone();
        if let Some(last) = targets
            .values()
            .copied()
            .filter(|it| it.term.is_grouped())
            .max()
        {
            exact.retain(|_, it| *it == last);
            let behind = cursor.iter().filter(|(_, it)| it.position < last);
            targets = behind.map(|(partition, _)| (partition, last)).collect();
        }
        Backfill {
            targets,
            exact,
            untried: hosts.len(),
            hosts,
        }
    }

    pub fn is_grouped(&self) -> bool {
        self.targets.values().any(|it| it.term.is_grouped())
    }

    /// Returns the next node to ask. `None` means that the remaining targets can't be reached.
    pub(crate) fn next_host(&mut self) -> Option<Host> {
        self.untried = self
            .untried
            .checked_sub(1)
            .filter(|_| !self.targets.is_empty())?;
        Some(self.hosts[self.untried])
    }

    /// Has the node that was asked last follow the remaining ones.
    pub(crate) fn ask_again(&mut self) {
        if let Some(hosts) = self.hosts.get_mut(..=self.untried) {
            hosts.rotate_right(1);
            self.untried += 1;
        }
    }

    /// Notes how a node's source has ended.
    pub fn ended(&mut self, gap: &Gap, cursor: &Cursor) {
        // A replica that is behind reads to the end of its log, and reports no gap.
        let is_behind = |id: &PartitionId| {
            let both = cursor.get(*id).zip(self.exact.get(id));
            both.is_some_and(|(it, target)| it.position < *target)
        };
        let lacks = |id: &PartitionId| {
            is_behind(id) || gap.elsewhere.contains_key(id) || gap.lost.contains(id)
        };
        if !self.is_grouped() || !self.targets.keys().any(lacks) {
            self.targets.retain(|id, _| lacks(id));
        }
        // After several moves, this node has a later part. The earlier one comes first, and the leader then names the rest again.
        let mut earlier = gap.elsewhere.clone();
        let is_earlier =
            |id: &PartitionId, first: &Position| self.targets.get(id).is_some_and(|it| first < it);
        if self.is_grouped()
            && !(gap.lost.is_empty() && earlier.iter().all(|(id, it)| is_earlier(id, it)))
        {
            return;
        }
        earlier.retain(|id, first| is_earlier(id, first));
        if !earlier.is_empty() {
            *self = Backfill::new(earlier, cursor, std::mem::take(&mut self.hosts));
        }
    }
}

#[cfg(test)]
mod tests {
    use coterie_consensus::Term;
    use coterie_protocol::Incarnation;

    use super::*;

    #[test]
    fn a_replica_that_is_behind_does_not_end_the_search() {
        for term in [
            Term::ZERO.next(Incarnation(1)),
            Term::ZERO.next_grouped(Incarnation(1)),
        ] {
            let at = |end| Position::from_bits((term.to_bits(), end));
            let mut cursor = Cursor::new(0, 2);
            for id in [0, 1].map(PartitionId) {
                cursor.set(id, Some(Default::default()));
            }
            let targets = Targets::from([(PartitionId(1), at(16))]);
            let mut backfill = Backfill::new(targets, &cursor, vec![None; 3]);
            for end in [8, 16] {
                assert!(backfill.next_host().is_some());
                cursor.change(PartitionId(1), |it| it.position = at(end));
                backfill.ended(&Gap::default(), &cursor);
            }
            assert!(backfill.targets.is_empty());
        }
    }

    #[test]
    fn a_silent_node_is_asked_again_after_the_others() {
        let other = Some(coterie_protocol::NodeId([1; 20]));
        let targets = Targets::from([(PartitionId(0), Position::from_bits((1, 8)))]);
        let mut backfill = Backfill::new(targets, &Cursor::new(0, 1), vec![None, other]);
        assert_eq!(backfill.next_host(), Some(other));
        backfill.ask_again();
        assert_eq!(
            [(); 3].map(|()| backfill.next_host()),
            [Some(None), Some(other), None]
        );
    }
}
