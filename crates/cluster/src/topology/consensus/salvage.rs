//! Reads what is sound in the topology's files, and replaces damaged ones with a copy of another node's.
//!
//! A node must not just go on without its log: it could vote twice, or for a candidate that lacks what it has helped to
//! commit. Each vote and each entry that it had is also at the node that asked for it. So it takes the latest log and
//! a higher term than any from so many others that no majority is left without one of them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::{fs, io};

use coterie_protocol::NodeId;
use openraft::vote::RaftLeaderId;
use openraft::{EmptyNode, EntryPayload, Membership};
use serde::{Deserialize, Serialize};

use super::log::{self, Soundness, State};
use super::snapshots::{self, Image};
use super::types::{LeaderId, LogId, SnapshotMeta, StoredMembership, Vote};
use super::voters::choose_voters;
use super::{files, standing};
use crate::topology::Topology;

/// The sound part of the log and the snapshot of a node.
#[derive(Clone, Serialize, Deserialize)]
pub struct Salvage {
    snapshot: Option<Image>,
    log: State,
    of_snapshot: Soundness,
    of_log: Soundness,
}

/// Turns the error of a damaged file into `None`.
fn unless_damaged<T>(read: io::Result<T>) -> io::Result<Option<T>> {
    match read {
        Err(error) if error.kind() == io::ErrorKind::InvalidData => Ok(None),
        read => read.map(Some),
    }
}

impl Salvage {
    /// Reads the files of a member, which may be running.
    pub fn read(directory: &Path) -> io::Result<Salvage> {
        // The log comes first: a later snapshot still covers what was purged from it.
        let (mut log, of_log) = log::salvage(directory)?;
        let snapshot = unless_damaged(snapshots::load(directory))?;
        let covered = snapshot
            .iter()
            .flatten()
            .find_map(|image| image.meta.last_log_id);
        let has_gap = log.purged > covered;
        if has_gap {
            (log.purged, log.committed) = (None, None);
            log.entries.clear();
        }
        let of_snapshot = match has_gap || snapshot.is_none() {
            true => Soundness::Damaged,
            false => Soundness::Whole,
        };
        Ok(Salvage {
            snapshot: snapshot.flatten(),
            log,
            of_snapshot,
            of_log,
        })
    }

    /// Returns the files of a new consensus group. They are the same for all members of the topology, except for the vote.
    pub(super) fn starting_from(topology: &Topology, own: NodeId) -> Salvage {
        let members: BTreeSet<NodeId> = topology.members.keys().copied().collect();
        let nobody = NodeId::default();
        let voters = choose_voters(topology, &members, nobody, |_| true, |_| true);
        let first = Some(LogId::new(LeaderId::new(1, nobody), 1));
        let meta = SnapshotMeta {
            last_log_id: first,
            last_membership: StoredMembership::new(
                first,
                Membership::new_with_defaults(vec![voters], members),
            ),
        };
        let mut log = State::default();
        (log.vote, log.committed, log.purged) = (Some(Vote::new(2, own)), first, first);
        Salvage {
            snapshot: Some(Image {
                meta,
                topology: topology.clone(),
            }),
            log,
            of_snapshot: Soundness::Whole,
            of_log: Soundness::Whole,
        }
    }

    /// Returns the names of the damaged files of a node.
    pub fn damaged_files(directory: &Path) -> io::Result<Vec<&'static str>> {
        if !standing::is_known(directory) {
            return Ok(Vec::new());
        }
        let salvage = Salvage::read(directory)?;
        let all = [
            (
                standing::KNOWN,
                unless_damaged(standing::load_known(directory))?.is_none(),
            ),
            (snapshots::NAME, salvage.of_snapshot != Soundness::Whole),
            (log::NAME, salvage.of_log != Soundness::Whole),
        ];
        Ok(all
            .into_iter()
            .filter_map(|(name, is_damaged)| is_damaged.then_some(name))
            .collect())
    }

    /// Returns the state of the worse file.
    pub fn soundness(&self) -> Soundness {
        self.of_log.max(self.of_snapshot)
    }

    fn covered(&self) -> Option<LogId> {
        self.snapshot.as_ref()?.meta.last_log_id
    }

    fn last(&self) -> Option<LogId> {
        let last = self.log.entries.values().next_back();
        self.covered().max(last.map(|entry| entry.log_id))
    }

    /// Returns the topology after the changes that are known to be committed.
    pub fn topology(&self) -> Topology {
        let mut topology = self
            .snapshot
            .as_ref()
            .map_or_else(Topology::empty, |it| it.topology.clone());
        for entry in self.log.entries.values() {
            if self.covered() < Some(entry.log_id)
                && Some(entry.log_id) <= self.log.committed
                && let EntryPayload::Normal(change) = &entry.payload
                && let Ok(next) = topology.apply(change)
            {
                topology = next;
            }
        }
        topology
    }

    fn group(&self) -> Option<&Membership<NodeId, EmptyNode>> {
        let entries = self.log.entries.values().rev();
        let mut later = entries.filter(|entry| self.covered() < Some(entry.log_id));
        let logged = later.find_map(|entry| match &entry.payload {
            EntryPayload::Membership(group) => Some(group),
            _ => None,
        });
        logged.or_else(|| Some(self.snapshot.as_ref()?.meta.last_membership.membership()))
    }

    /// Returns the content with which node `own` may go on, given what it and others have; `None` if more nodes have to
    /// be heard. If a majority is damaged, those are all members, and the best of what is left goes on.
    pub fn choose(own: NodeId, all: &BTreeMap<NodeId, Salvage>) -> Option<Salvage> {
        let best = all.values().max_by_key(|it| it.last())?;
        let is_whole = |node: &NodeId| {
            all.get(node)
                .is_some_and(|it| it.soundness() == Soundness::Whole)
        };
        let mut sets = best.group()?.get_joint_config().iter();
        let meets_majorities =
            sets.all(|voters| 2 * voters.iter().filter(|it| is_whole(it)).count() >= voters.len());
        let members = best.topology().members;
        let has_heard_all =
            members.keys().all(|it| all.contains_key(it)) && members.keys().any(is_whole);
        if !meets_majorities && !has_heard_all {
            return None;
        }
        let term = all
            .values()
            .filter_map(|it| Some(it.log.vote?.leader_id.term))
            .max();
        let mut chosen = best.clone();
        // This also deposes a leader that counts on what this node had.
        chosen.log.vote = Some(Vote::new(term.unwrap_or(0) + 1, own));
        chosen.log.committed = all.values().filter_map(|it| it.log.committed).max();
        Some(chosen)
    }

    /// Replaces the files of a node, and keeps the old ones under names that end in `.removed`.
    pub fn write(&self, directory: &Path) -> io::Result<()> {
        // Without a log the directory counts as damaged, so an interrupted replacement is begun again.
        for name in [log::NAME, snapshots::NAME] {
            let path = directory.join(name);
            if path.try_exists()? {
                fs::rename(&path, path.with_extension("removed"))?;
            }
        }
        if let Some(image) = &self.snapshot {
            snapshots::save(directory, image)?;
        }
        files::replace(&directory.join(log::NAME), &self.log.encode()).map(drop)
    }

    /// Returns the topology that a node began with, or a later one if its file is damaged; `None` if it is no member.
    pub fn known(directory: &Path) -> io::Result<Option<Topology>> {
        match standing::load_known(directory) {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                let topology = Salvage::read(directory)?.topology();
                topology.is_founded().then_some(Some(topology)).ok_or(error)
            }
            known => known,
        }
    }

    /// Writes the file of [`Salvage::known`] again if it is damaged.
    pub fn rewrite_known(directory: &Path) -> io::Result<()> {
        if let Err(error) = standing::load_known(directory)
            && let Some(topology) = Salvage::known(directory)?
        {
            tracing::warn!(%error, "rebuilt a topology file from the topology's log");
            standing::save_known(directory, &topology)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::types::RaftEntry;
    use super::*;
    use Soundness::{Damaged, Whole};

    fn node(number: u8) -> NodeId {
        NodeId([number; 20])
    }

    /// Returns the files of one of five voters, whose log ends with an entry of this term and index.
    fn files((term, index): (u64, u64), voted: u64, of_log: Soundness) -> Salvage {
        let mut log = State::default();
        let log_id = LogId::new(LeaderId::new(term, node(1)), index);
        let payload = EntryPayload::Membership(Membership::new_with_defaults(
            vec![(0..5).map(node).collect()],
            [],
        ));
        log.entries.insert(index, RaftEntry { log_id, payload });
        log.vote = Some(Vote::new_committed(voted, node(0)));
        Salvage {
            snapshot: None,
            log,
            of_snapshot: Whole,
            of_log,
        }
    }

    #[test]
    fn the_latest_log_is_taken_once_no_majority_is_unheard() {
        let mut all = BTreeMap::new();
        for (number, files) in (0..).zip([
            files((1, 2), 1, Damaged),
            files((2, 9), 7, Whole),
            files((3, 5), 3, Whole),
            files((1, 1), 1, Damaged),
            files((3, 4), 3, Whole),
        ]) {
            assert!(Salvage::choose(node(0), &all).is_none(), "{number} nodes");
            all.insert(node(number), files);
        }
        let chosen = Salvage::choose(node(0), &all).unwrap();
        assert_eq!(chosen.last(), all[&node(2)].last());
        assert_eq!(chosen.log.vote, Some(Vote::new(8, node(0))));
    }
}
