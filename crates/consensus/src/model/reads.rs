//! Adds reads at followers to the model, one at a time. [`Permit`] decides about them.
//!
//! A read must see all that was told before it began. What it sees counts as told, so the model finds it if that is undone.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use coterie_disk::wal::LogOffset;

use super::{Fault, Partition, World, bit};
use crate::{Permit, commit_offset};

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Reads {
    begun: u8,
    pub answered: u8,
    open: Option<Read>,
    pub was_stale: bool,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Read {
    follower: usize,
    leader: usize,
    must_see: BTreeSet<u8>,
    /// The length of the leader's log when it answered, and its permit.
    index: Option<(usize, Permit)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Step {
    /// A client sends a read to a follower, which asks a node that may still take itself for the leader.
    Begin {
        follower: usize,
        leader: usize,
    },
    GiveIndex,
    Answer,
    Forward,
}

impl Partition {
    pub(super) fn read_steps(&self, world: &World) -> Vec<Step> {
        match &world.reads.open {
            None if world.reads.begun == self.follower_reads => Vec::new(),
            None => {
                let leaders = (0..self.nodes).filter(|it| world.nodes[*it].replica.leads());
                let begin = |leader| {
                    (0..self.nodes)
                        .filter(move |it| *it != leader)
                        .map(move |follower| Step::Begin { follower, leader })
                };
                leaders.flat_map(begin).collect()
            }
            Some(read) if read.index.is_some() => vec![Step::Answer, Step::Forward],
            Some(read) if world.nodes[read.leader].replica.leads() => vec![Step::GiveIndex],
            Some(_) => vec![Step::Forward],
        }
    }

    pub(super) fn read(&self, world: &mut World, step: Step) -> Option<()> {
        match step {
            Step::Begin { follower, leader } => {
                let must_see = world.told.clone();
                world.reads.begun += 1;
                world.reads.open = Some(Read {
                    follower,
                    leader,
                    must_see,
                    index: None,
                });
            }
            Step::GiveIndex => {
                let mut read = world.reads.open.take()?;
                let permit = self.permit(world, read.leader, read.follower)?;
                read.index = Some((world.nodes[read.leader].log.len(), permit));
                world.reads.open = Some(read);
            }
            Step::Answer => self.answer(world)?,
            Step::Forward => world.reads.open = None,
        }
        Some(())
    }

    pub(super) fn permit(&self, world: &World, from: usize, follower: usize) -> Option<Permit> {
        let (leader, sets) = (&world.nodes[from], self.sets());
        let others = (0..self.nodes).filter(|it| *it != from);
        let offset = |node: usize| LogOffset::from_u64(leader.acknowledged[node] as u64);
        let mut acknowledged = Vec::from_iter(others.map(|it| (bit(it), offset(it))));
        acknowledged.sort_by_key(|(_, offset)| Reverse(*offset));
        let committed = commit_offset(&sets, bit(from), &acknowledged);
        if (committed.to_u64() as usize) < leader.start() {
            return None;
        }
        let pair = bit(from) | bit(follower);
        let is_leased = self.answers_reads(world, from) || self.fault == Fault::IndexWithoutLease;
        Permit::of(leader.replica.voted_term(), (&sets, pair), || {
            is_leased.then_some(committed)
        })
    }

    fn answer(&self, world: &mut World) -> Option<()> {
        let read = world.reads.open.take()?;
        let ((sent, permit), follower) = (read.index?, &world.nodes[read.follower]);
        let replica = &follower.replica;
        let is_allowed = match self.fault {
            Fault::ReadsAfterVote => true,
            Fault::ShowsUncommitted => permit.is_current(replica),
            _ => permit.is_current(replica) && permit.is_committed(replica, true),
        };
        let has_index =
            follower.followed[read.leader] >= sent || self.fault == Fault::ReadsBeforeIndex;
        (is_allowed && has_index).then_some(())?;
        let seen = BTreeSet::from_iter(follower.history.iter().filter_map(|it| it.change));
        world.reads.answered += 1;
        world.reads.was_stale |= !read.must_see.is_subset(&seen);
        world.told.extend(seen);
        Some(())
    }
}
