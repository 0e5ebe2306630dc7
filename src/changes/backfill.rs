//! Decides which node is asked for history that a leader lacks, and when to give up. No I/O.

use coterie_protocol::PartitionId;

use super::Cursor;
use super::client::Host;
use super::message::{Gap, Targets};
use crate::order::Position;

/// A search for the changes between a cursor and some targets.
pub(super) struct Backfill {
    pub targets: Targets,
    hosts: Vec<Host>,
    /// Number of the hosts that have yet to be asked for these targets.
    untried: usize,
}

impl Backfill {
    /// A target in a grouped term holds for all partitions, so that records stay whole.
    pub fn new(mut targets: Targets, cursor: &Cursor, hosts: Vec<Host>) -> Backfill {
        if let Some(last) = targets
            .values()
            .copied()
            .filter(|it| it.term.is_grouped())
            .max()
        {
            let behind = cursor.iter().filter(|(_, it)| it.position < last);
            targets = behind.map(|(partition, _)| (partition, last)).collect();
        }
        Backfill {
            targets,
            untried: hosts.len(),
            hosts,
        }
    }

    pub fn is_grouped(&self) -> bool {
        self.targets.values().any(|it| it.term.is_grouped())
    }

    /// Returns the next node to ask. `None` means that the remaining targets can't be reached.
    pub fn next_host(&mut self) -> Option<Host> {
        self.untried = self
            .untried
            .checked_sub(1)
            .filter(|_| !self.targets.is_empty())?;
        Some(self.hosts[self.untried])
    }

    /// Has the node that was asked last follow the remaining ones.
    pub fn ask_again(&mut self) {
        if let Some(hosts) = self.hosts.get_mut(..=self.untried) {
            hosts.rotate_right(1);
            self.untried += 1;
        }
    }

    /// Notes how a node's source has ended.
    pub fn ended(&mut self, gap: &Gap, cursor: &Cursor) {
        let lacks = |id: &PartitionId| gap.elsewhere.contains_key(id) || gap.lost.contains(id);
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
    use super::*;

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
