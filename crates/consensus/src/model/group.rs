//! Models the rules G1 to G5 for two partitions on three replicas, with the decisions of [`group`].
//!
//! The model of one partition covers messages, leases and power loss. So here an election is one step, and a change is
//! committed as soon as a follower has it. Candidates want either layout, as they do with outdated topologies.

mod checks;

use std::rc::Rc;

use coterie_disk::wal::LogOffset;

use super::{bit, incarnation};
use crate::group::{self, Ballot, PriorVotes};
use crate::{Choice, Joined, Position, ReplicaState, Sets, Standing, Start, Term, choose};

const NODES: usize = 3;

fn sets() -> Sets {
    Sets::new((1 << NODES) - 1, None)
}

/// Some of the two partitions.
type Partitions = &'static [usize];
const BOTH: Partitions = &[0, 1];
const SUBSETS: [Partitions; 3] = [&[0], &[1], BOTH];

/// A set of transactions, of which each is a bit.
type Transactions = u32;

/// A rule that is broken on purpose.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Bug {
    /// A crash keeps the first section of a transaction (G1).
    LogsSectionsApart,
    /// Each partition elects its own leader (G2).
    ElectsApart,
    /// A vote stops only its own partition (G2).
    FollowsAfterVote,
    /// A replica with partitions in different terms votes as a complete one (G3).
    PartialLeads,
    /// A partition that has missed changes is not marked when another is resynchronized (G3).
    HidesGap,
    /// A partition that has voted is not marked when the resynchronization of another ends (G3).
    HidesVoteAtResync,
    /// Nor when another accepts the start record (G3).
    HidesVoteAtStart,
    /// A partial replica votes for any candidate (G3).
    DefendsNothing,
    /// A partial replica counts where it is in sync (G4).
    CountsPartial,
    /// A leader dissolves its group with uncommitted changes (G5).
    DissolvesEarly,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Action {
    /// A node begins a term, with the votes of all but an absent one. The term is grouped if it is for both partitions.
    Elect(usize, Option<usize>, Partitions),
    Write(usize, Partitions),
    Dissolve(usize),
    /// A node applies the next record of another's log.
    Follow(usize, usize),
    /// A node begins or ends the resynchronization from a leader, of a partition.
    Resync(usize, usize, usize),
    /// A node votes in one partition, for a term that never begins.
    Vote(usize, usize),
    /// A node misses the rest of another's log.
    Gap(usize, usize),
    Restart(usize),
    /// A node restarts after the first section of the next record of another's log.
    Tear(usize, usize),
}

#[derive(Clone, Copy, Hash, Debug)]
enum Record {
    /// With the leader's position and data in each partition.
    Start(Term, [(Position, Transactions); 2]),
    Change(Transactions),
}

#[derive(Clone, Hash, Debug, Default)]
struct Node {
    replicas: [ReplicaState; 2],
    /// Nothing during a resynchronization: that is the worst case, whether it is partial or full.
    data: [Transactions; 2],
    /// A record ends at its index plus one.
    log: Rc<Vec<(Partitions, Record)>>,
    followed: [usize; NODES],
    prior: PriorVotes,
    memory: Memory,
}

/// What a restart loses.
#[derive(Clone, Hash, Debug, Default)]
struct Memory {
    /// The latest terms that are known to have begun.
    begun: [Term; 2],
    dissolved: Term,
    /// As a leader: up to where its changes are committed.
    committed: [Position; 2],
    is_resyncing: [bool; 2],
}

impl Node {
    fn standings(&self) -> [Standing; 2] {
        self.replicas.each_ref().map(ReplicaState::standing)
    }

    fn append(&mut self, partitions: Partitions, record: Record) -> LogOffset {
        Rc::make_mut(&mut self.log).push((partitions, record));
        LogOffset::from_u64(self.log.len() as u64)
    }

    /// Returns whether it leads a partition in a term whose start is committed.
    fn is_ready(&self, id: usize) -> bool {
        self.replicas[id].leads()
            && self.memory.committed[id].term == self.replicas[id].voted_term()
    }

    fn leads_group(&self) -> bool {
        self.is_ready(0) && self.is_ready(1) && self.replicas[0].voted_term().is_grouped()
    }

    fn step_down(&mut self) {
        self.replicas.iter_mut().for_each(ReplicaState::step_down);
    }

    fn restart(&mut self) {
        self.step_down();
        self.memory = Memory::default();
    }

    fn give_way(&mut self, id: usize, next: Term) {
        let term = self.replicas[id].voted_term();
        if self.replicas[id].leads() && term.is_grouped() && term < next {
            self.step_down();
        }
    }

    fn vote_for(&mut self, id: usize, next: Term, bug: Option<Bug>) {
        self.give_way(id, next);
        let term = self.replicas[id].voted_term();
        if term < next
            && group::follows(&self.replicas[id], term)
            && bug != Some(Bug::FollowsAfterVote)
        {
            let following = self
                .replicas
                .iter_mut()
                .filter(|it| group::follows(it, term));
            following.for_each(ReplicaState::miss);
        }
        let _ = self.replicas[id].vote_for(next);
    }

    fn vote(&self, id: usize, bug: Option<Bug>) -> Standing {
        let all = self.standings();
        match bug {
            Some(Bug::PartialLeads) => Standing {
                position: all[0].position.max(all[1].position),
                ..all[id]
            },
            Some(Bug::DefendsNothing) if group::standing(&all).snapshot_transfer.is_some() => {
                Standing {
                    position: Position::ZERO,
                    snapshot_transfer: Some(Term::ZERO),
                    ..all[id]
                }
            }
            _ => self.prior.clone().vote(id, &all).unwrap_or(all[id]),
        }
    }

    /// Accepts a start record. It carries the missing changes of partition 0, whereas those of partition 1 are too large.
    fn join(&mut self, id: usize, position: Position, (after, data): (Position, Transactions)) {
        let own = self.replicas[id].position();
        let is_carried = id == 0 && own.term == after.term && own < after;
        let history = &[own, after][usize::from(!is_carried)..];
        let Ok(joined) = self.replicas[id].follow(Start { position, history }) else {
            return;
        };
        self.memory.begun[id] = position.term;
        if is_carried && matches!(joined, Joined::InSync(_)) {
            self.data[id] = data;
        }
    }

    fn mark_behind(&mut self, term: Term) {
        let complete = group::standing(&self.standings()).position;
        let behind = self
            .replicas
            .iter_mut()
            .filter(|it| group::is_behind(it, term));
        behind.for_each(|it| it.fall_behind(complete));
    }
}

#[derive(Clone, Hash, Debug, Default)]
struct World {
    bug: Option<Bug>,
    nodes: [Node; NODES],
    /// The transactions that have changed each partition.
    written: [Transactions; 2],
    /// Those that clients may have seen in any partition.
    committed: Transactions,
    /// The latest term of each partition, and the data of its leader.
    latest: [(Term, Transactions); 2],
}

impl World {
    /// Returns whether no committed transaction is lost or torn.
    fn is_right(&self) -> bool {
        (0..2).all(|id| self.committed & self.written[id] & !self.latest[id].1 == 0)
    }

    /// Returns whether a candidate wins partitions, if it asks for votes in these or in both.
    fn wins(&self, node: usize, absent: Option<usize>, partitions: Partitions) -> bool {
        self.wins_asking(BOTH, node, absent, partitions)
            || partitions != BOTH && self.wins_asking(partitions, node, absent, partitions)
    }

    fn wins_asking(
        &self,
        asked: Partitions,
        node: usize,
        absent: Option<usize>,
        partitions: Partitions,
    ) -> bool {
        let ballot = |id: usize| -> Ballot {
            let voters = (0..NODES).filter(|it| Some(*it) != absent && asked.contains(&id));
            // The candidate has the lowest bit, which wins a tie.
            let vote = |it: usize| {
                (
                    bit((it + NODES - node) % NODES),
                    self.nodes[it].vote(id, self.bug),
                )
            };
            (sets(), voters.map(vote).collect())
        };
        let Memory {
            begun, dissolved, ..
        } = self.nodes[node].memory;
        let is_dissolved = |term| {
            dissolved == term
                || begun.iter().any(|it| group::proves_dissolved(*it, term))
                || self.bug == Some(Bug::ElectsApart)
        };
        let common = group::choice(vec![ballot(0), ballot(1)], is_dissolved, choose);
        let choice = |id| common.unwrap_or_else(|| choose(&sets(), &ballot(id).1));
        let has_won = partitions
            .iter()
            .all(|id| matches!(choice(*id), Choice::Best(1, _)));
        has_won && (common.is_none() || partitions == BOTH)
    }

    fn begin(&mut self, node: usize, absent: Option<usize>, partitions: Partitions) {
        let voters = (0..NODES).filter(|it| Some(*it) != absent);
        let votes = voters.flat_map(|it| partitions.iter().map(move |id| (it, *id)));
        let voted_term = votes
            .clone()
            .map(|(it, id)| self.nodes[it].replicas[id].voted_term());
        let next = if partitions == BOTH {
            Term::next_grouped
        } else {
            Term::next
        };
        let term = next(voted_term.max().unwrap_or_default(), incarnation(node));
        votes.for_each(|(it, id)| self.nodes[it].vote_for(id, term, self.bug));
        let node = &mut self.nodes[node];
        let before = [0, 1].map(|id| (node.replicas[id].position(), node.data[id]));
        let end = node.append(partitions, Record::Start(term, before));
        for &id in partitions {
            node.replicas[id].lead(Position::new(term, end));
            node.memory.begun[id] = term;
            self.latest[id] = (term, node.data[id]);
        }
    }

    fn write(&mut self, node: usize, partitions: Partitions) {
        let (node, transaction) = (
            &mut self.nodes[node],
            (self.written[0] | self.written[1]) + 1,
        );
        let end = node.append(partitions, Record::Change(transaction));
        for &id in partitions {
            node.replicas[id].wrote(end);
            node.data[id] |= transaction;
            self.written[id] |= transaction;
            if self.latest[id].0 == node.replicas[id].voted_term() {
                self.latest[id].1 = node.data[id];
            }
        }
    }

    fn next_record(&self, node: usize, from: usize) -> Option<(Partitions, Record)> {
        self.nodes[from]
            .log
            .get(self.nodes[node].followed[from])
            .copied()
    }

    /// Applies sections of the next record.
    fn take(&mut self, node: usize, from: usize, (partitions, record): (Partitions, Record)) {
        let node = &mut self.nodes[node];
        let end = LogOffset::from_u64(node.followed[from] as u64 + 1);
        match record {
            Record::Start(term, before) => {
                partitions
                    .iter()
                    .for_each(|id| node.vote_for(*id, term, self.bug));
                if term.is_grouped() {
                    node.prior.note(term, &node.standings());
                }
                if node.replicas.iter().any(|it| group::awaits_start(it, term))
                    && self.bug != Some(Bug::HidesVoteAtStart)
                {
                    node.mark_behind(term);
                }
                for &id in partitions {
                    node.join(id, Position::new(term, end), before[id]);
                }
            }
            Record::Change(transaction) => {
                for &id in partitions {
                    if node.replicas[id].take(incarnation(from), end) {
                        node.data[id] |= transaction;
                    }
                }
            }
        }
    }

    fn resync(&mut self, node: usize, leader: usize, id: usize) -> Option<()> {
        let (position, data) = (
            self.nodes[leader].replicas[id].position(),
            self.nodes[leader].data[id],
        );
        let (node, term) = (&mut self.nodes[node], position.term);
        if node.memory.is_resyncing[id] && node.replicas[id].is_receiving_snapshot_in(term) {
            if !matches!(self.bug, Some(Bug::HidesGap | Bug::HidesVoteAtResync)) {
                node.mark_behind(term);
            }
            (node.data[id], node.memory.is_resyncing[id]) = (data, false);
            return node.replicas[id]
                .end_snapshot_transfer(position)
                .then_some(());
        }
        // The leader hears that a vote has stopped this partition only together with that vote, and steps down.
        if group::is_behind(&node.replicas[id], term) && node.replicas[1 - id].voted_term() > term {
            return None;
        }
        node.give_way(id, term);
        if term.is_grouped() && node.replicas.iter().all(|it| it.voted_term() >= term) {
            node.prior.note(term, &node.standings());
        }
        if self.bug != Some(Bug::HidesGap) {
            node.mark_behind(term);
        }
        (node.data[id], node.memory.is_resyncing[id]) = (0, true);
        node.replicas[id].begin_snapshot_transfer(term).ok()
    }

    fn acknowledge(&mut self, node: usize, leader: usize) {
        let is_in_sync = [0, 1].map(|id| {
            let (replica, led) = (
                &self.nodes[node].replicas[id],
                &self.nodes[leader].replicas[id],
            );
            led.leads() && replica.is_in_sync() && replica.voted_term() == led.voted_term()
        });
        for id in (0..2).filter(|id| is_in_sync[*id]) {
            let position = self.nodes[node].replicas[id].position();
            if !position.term.is_grouped()
                || is_in_sync[1 - id]
                || self.bug == Some(Bug::CountsPartial)
            {
                self.committed |= self.nodes[node].data[id];
                let committed = &mut self.nodes[leader].memory.committed[id];
                *committed = position.max(*committed);
            }
        }
    }

    fn skip_log(&mut self, node: usize, from: usize) {
        self.nodes[node].followed[from] = self.nodes[from].log.len();
        let Node {
            replicas, memory, ..
        } = &mut self.nodes[node];
        let following = replicas
            .iter_mut()
            .filter(|it| it.voted_term().leader() == incarnation(from));
        following.for_each(ReplicaState::miss);
        memory.is_resyncing = [false; 2];
    }

    fn allows(&self, action: Action) -> bool {
        match action {
            Action::Elect(node, absent, partitions) => self.wins(node, absent, partitions),
            Action::Write(node, &[id]) => self.nodes[node].is_ready(id),
            Action::Write(node, _) => self.nodes[node].leads_group(),
            Action::Dissolve(node) => {
                let node = &self.nodes[node];
                let is_committed = node.memory.committed == node.standings().map(|it| it.position);
                node.leads_group() && (is_committed || self.bug == Some(Bug::DissolvesEarly))
            }
            Action::Follow(node, from) | Action::Gap(node, from) => {
                self.next_record(node, from).is_some()
            }
            Action::Resync(node, leader, id) => {
                self.nodes[leader].replicas[id].leads() && self.next_record(node, leader).is_none()
            }
            Action::Vote(..) | Action::Restart(_) => true,
            Action::Tear(node, from) => match self.next_record(node, from) {
                Some((BOTH, Record::Start(..))) => true,
                Some((BOTH, Record::Change(_))) => self.bug == Some(Bug::LogsSectionsApart),
                _ => false,
            },
        }
    }

    /// Returns the world after an action; `None` if that is impossible.
    fn after(&self, action: Action) -> Option<World> {
        let mut world = self.allows(action).then(|| self.clone())?;
        match action {
            Action::Elect(node, absent, partitions) => world.begin(node, absent, partitions),
            Action::Write(node, partitions) => world.write(node, partitions),
            Action::Dissolve(node) => {
                let node = &mut world.nodes[node];
                node.step_down();
                node.memory.dissolved = node.replicas[0].voted_term();
            }
            Action::Follow(node, from) => {
                world.take(node, from, self.next_record(node, from)?);
                world.nodes[node].followed[from] += 1;
                world.acknowledge(node, from);
            }
            Action::Resync(node, leader, id) => {
                world.resync(node, leader, id)?;
                world.acknowledge(node, leader);
            }
            Action::Vote(node, id) => {
                let term = self.nodes[node].replicas[id]
                    .voted_term()
                    .next(incarnation(node));
                world.nodes[node].vote_for(id, term, self.bug);
            }
            Action::Gap(node, from) => world.skip_log(node, from),
            Action::Restart(node) => world.nodes[node].restart(),
            Action::Tear(node, from) => {
                world.take(node, from, (&[0], self.next_record(node, from)?.1));
                world.nodes[node].restart();
            }
        }
        Some(world)
    }
}
