//! Models the rules for `checks`, which runs them in every order of events.
//!
//! The model is one partition with its replicas. Their decisions are those of the production code, [`ReplicaState`] and
//! [`choose`]; what is made up here is the world around it: logs that others follow at any pace, messages that are lost,
//! delayed or repeated, leases that run out, nodes that restart, reboot or lose power. A fault breaks one rule, and the search has to
//! find what goes wrong.

mod actions;
mod changes;
mod checks;
mod early_replies;
mod group;
mod reads;

use std::collections::{BTreeMap, BTreeSet};

use coterie_disk::wal::LogOffset;
use coterie_protocol::Incarnation;

use super::{
    Choice, Joined, NodeSet, Position, RecentVotes, ReplicaState, Sets, Standing, Start, State,
    Term, Vote, choose, vouch,
};

const NODES_MAX: usize = 5;

/// A rule that is broken on purpose.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fault {
    None,
    /// A candidate leads although another voter is more up to date (R3).
    AnyReplica,
    /// Reads are answered before the start is committed (R4).
    NoStart,
    /// An out-of-sync replica counts toward commits (R5).
    CountOutOfSync,
    /// A power loss erases a vote (R2).
    ForgetVote,
    /// The vote of a replica that is receiving a snapshot counts like that of a complete one (R7).
    CountSnapshotTransfer,
    /// The vote of a replica with possible log loss counts like any other (R11).
    CountLogLoss,
    /// Such replicas count if they are a majority (R11).
    CountLogLossMajority,
    /// A leader vouches for such a replica although there may have been a later term (R11).
    VouchAfterVote,
    /// A node votes while another leader has its lease (R9).
    IgnoreLease,
    /// A follower does not wait until it has followed its leader up to the read index (F1).
    ReadsBeforeIndex,
    /// A leader gives a read index without a lease, although it has no majority with the follower (F1).
    IndexWithoutLease,
    /// A follower shows changes beyond the commit offset (F2).
    ShowsUncommitted,
    /// A follower answers although it has voted since (F4).
    ReadsAfterVote,
    /// A leader replies early although it has no majority with the origin (E1).
    RepliesWithoutQuorum,
    /// An early reply arrives before its change (E2).
    ReplyOvertakesLog,
    /// An origin releases an early reply although it has voted since (E3).
    ReleasesOutOfSync,
}

/// One entry of a partition's history: the start of a term, or a change.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Entry {
    at: Position,
    change: Option<u8>,
}

/// One record of a leader's log.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum Record {
    /// The first of a term, with the leader's history before it.
    Start(Vec<Entry>),
    Change(u8),
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct Node {
    replica: ReplicaState,
    /// Changes that the replica has. None while it is receiving a snapshot: that is the worst case.
    history: Vec<Entry>,
    /// The last term in which it has synced a vote. A start record implies a vote, but may be unsynced.
    voted_durably: Term,
    recent_votes: RecentVotes,
    /// Its own log. A record ends at its index plus one.
    log: Vec<(Term, Record)>,
    /// How far it has followed the logs of the others.
    followed: [usize; NODES_MAX],
    /// As a candidate: the term, and the votes in it.
    candidate: Option<(Term, Vec<Vote>)>,
    /// As a leader: up to where others have acknowledged its log while in sync.
    acknowledged: [usize; NODES_MAX],
    /// As a leader: whether it counts on the lease of others.
    leases: [bool; NODES_MAX],
    /// The leader to whom it has given a lease that is not over.
    lease: Option<usize>,
}

impl Node {
    fn end(&self) -> LogOffset {
        LogOffset::from_u64(self.log.len() as u64)
    }

    fn restart(&mut self) {
        let replica = &self.replica;
        self.replica = ReplicaState::restored(
            replica.voted_term(),
            replica.position(),
            replica.state(),
            replica.may_have_lost_log(),
        );
        (self.candidate, self.recent_votes) = Default::default();
        self.leases = [false; NODES_MAX];
    }

    /// Where its present term starts in its log.
    fn start(&self) -> usize {
        let is_start = |record: &(Term, Record)| {
            record.0 == self.replica.voted_term() && matches!(record.1, Record::Start(_))
        };
        self.log
            .iter()
            .position(is_start)
            .map_or(usize::MAX, |at| at + 1)
    }
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, PartialOrd, Ord)]
enum Message {
    Prepare {
        term: Term,
        from: usize,
    },
    Vote {
        term: Term,
        from: usize,
        place: usize,
    },
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct World {
    nodes: Vec<Node>,
    /// Messages, which may arrive at any time, any number of times.
    network: BTreeSet<Message>,
    /// The contents of the votes, to which messages refer by index.
    votes: Vec<Vote>,
    /// For each change, the nodes that lost power before they had synced it.
    lost_by: BTreeMap<u8, NodeSet>,
    /// Changes that clients were told of.
    told: BTreeSet<u8>,
    writes: u8,
    takeovers: u8,
    restarts: u8,
    losses: u8,
    reads: reads::Reads,
    replies: early_replies::EarlyReplies,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum Action {
    Campaign(usize),
    Deliver(usize, Message),
    Write(usize),
    /// A client reads what was there when the term began.
    Read(usize),
    /// A node applies the next record of another's log.
    Follow(usize, usize),
    /// A leader begins or ends a snapshot transfer to another node.
    TransferSnapshot(usize, usize),
    /// A leader hears how far another node has followed it.
    Acknowledge(usize, usize),
    /// A node gives a leader a lease.
    Lend(usize, usize),
    /// The lease ends for the leader.
    LeaderLetsGo(usize, usize),
    /// The lease ends for the node that has given it, which is later.
    LenderLetsGo(usize),
    /// The process restarts, or the machine reboots with a clean log.
    Restart(usize),
    PowerLoss(usize),
    /// The machine loses power after a sync, which it can't know.
    IdlePowerLoss(usize),
    FollowerRead(reads::Step),
    EarlyReply(early_replies::Step),
}

/// The model, with its bounds.
#[derive(Clone)]
struct Partition {
    nodes: usize,
    fault: Fault,
    /// Whether leaders answer reads by leases. If not, they ask a majority whether their term still holds.
    leases: bool,
    writes: u8,
    takeovers: u8,
    restarts: u8,
    losses: u8,
    follower_reads: u8,
    early_replies: u8,
}

fn bit(node: usize) -> NodeSet {
    1 << node
}

fn incarnation(node: usize) -> Incarnation {
    Incarnation(node as u16 + 1)
}

impl Partition {
    fn sets(&self) -> Sets {
        Sets::new((1 << self.nodes) - 1, None)
    }

    fn choose(&self, node: usize, mut votes: Vec<Vote>) -> Choice {
        if self.fault == Fault::VouchAfterVote {
            votes.iter_mut().for_each(|it| it.voted = Term::ZERO);
        }
        let standings = &vouch(&self.sets(), &votes);
        let changed = |change: &dyn Fn(&mut Standing)| {
            let mut standings = standings.to_vec();
            standings
                .iter_mut()
                .for_each(|(_, standing)| change(standing));
            choose(&self.sets(), &standings)
        };
        match self.fault {
            Fault::AnyReplica => match choose(&self.sets(), standings) {
                Choice::Best(_, position) => Choice::Best(bit(node), position),
                wait => wait,
            },
            Fault::CountSnapshotTransfer => changed(&|standing| {
                if standing.snapshot_transfer.is_some() {
                    standing.snapshot_transfer = Some(Term::ZERO);
                    standing.position = Position::ZERO;
                }
            }),
            Fault::CountLogLoss => changed(&|standing| standing.may_have_lost_log = false),
            Fault::CountLogLossMajority if votes.iter().all(|it| it.standing.may_have_lost_log) => {
                changed(&|standing| standing.may_have_lost_log = false)
            }
            _ => choose(&self.sets(), standings),
        }
    }

    fn vote_for(&self, world: &mut World, number: usize, term: Term) -> Option<Vote> {
        let lease = world.nodes[number].lease;
        let is_lent = lease.is_some_and(|leader| incarnation(leader) != term.leader());
        if is_lent && self.fault != Fault::IgnoreLease {
            return None;
        }
        let node = &mut world.nodes[number];
        // Without power loss, it would only multiply the states.
        let voted = if self.losses > 0 {
            node.recent_votes.note(node.replica.voted_term(), term)
        } else {
            term
        };
        let mut standing = node.replica.vote_for(term).ok()?;
        // Real records end at even offsets, and an odd one marks a repaired log.
        standing.position.end = LogOffset::from_u64(2 * standing.position.end.to_u64());
        node.voted_durably = term;
        node.candidate = None;
        Some(Vote {
            node: bit(number),
            incarnation: incarnation(number),
            voted,
            standing,
        })
    }

    /// Begins a term, if the votes so far allow it.
    fn begin(&self, world: &mut World, number: usize) {
        let Some((term, votes)) = world.nodes[number].candidate.clone() else {
            return;
        };
        match self.choose(number, votes) {
            Choice::Wait => {}
            Choice::Best(best, _) if best != bit(number) => world.nodes[number].candidate = None,
            Choice::Best(..) => {
                let node = &mut world.nodes[number];
                node.candidate = None;
                let has_no_transfer = !matches!(node.replica.state(), State::SnapshotTransfer(_));
                if node.replica.voted_term() != term || !has_no_transfer {
                    return;
                }
                node.log.push((term, Record::Start(node.history.clone())));
                let at = Position::new(term, node.end());
                node.replica.lead(at);
                node.history.push(Entry { at, change: None });
                node.acknowledged = [0; NODES_MAX];
                node.leases = [false; NODES_MAX];
            }
        }
    }

    fn follow(&self, world: &mut World, number: usize, from: usize) -> Option<()> {
        let next = world.nodes[number].followed[from];
        let (term, record) = world.nodes[from].log.get(next)?.clone();
        let is_caught_up =
            world.nodes[from].replica.leads() && next + 1 == world.nodes[from].log.len();
        let node = &mut world.nodes[number];
        node.followed[from] = next + 1;
        let at = Position::new(term, LogOffset::from_u64(next as u64 + 1));
        match record {
            Record::Start(history) => {
                let positions: Vec<Position> = std::iter::once(Position::ZERO)
                    .chain(history.iter().map(|entry| entry.at))
                    .collect();
                let start = Start {
                    position: at,
                    history: &positions,
                };
                if let Ok(Joined::InSync(known)) = node.replica.follow(start) {
                    // The first position is that of no entry.
                    node.history.extend_from_slice(&history[known - 1..]);
                    node.history.push(Entry { at, change: None });
                }
            }
            Record::Change(change) => {
                if node.replica.take(incarnation(from), at.end) {
                    let change = Some(change);
                    node.history.push(Entry { at, change });
                }
            }
        }
        if is_caught_up && node.replica.voted_term() == term {
            node.replica.caught_up();
        }
        if !node.replica.leads() {
            node.leases = [false; NODES_MAX];
        }
        Some(())
    }

    /// Begins or ends a snapshot transfer to a replica that has followed the leader's log to the end, and is out of sync.
    fn transfer_snapshot(world: &mut World, leader: usize, number: usize) -> Option<()> {
        let (term, history) = {
            let leader = &world.nodes[leader];
            (leader.replica.voted_term(), leader.history.clone())
        };
        let node = &mut world.nodes[number];
        if node.replica.state() == State::SnapshotTransfer(term) {
            let position = history.last()?.at;
            assert!(node.replica.end_snapshot_transfer(position));
            node.history = history;
        } else {
            node.replica.begin_snapshot_transfer(term).ok()?;
            node.history.clear();
        }
        Some(())
    }

    fn acknowledge(&self, world: &mut World, leader: usize, from: usize) -> Option<()> {
        let replica = world.nodes[from].replica.clone();
        let followed = world.nodes[from].followed[leader];
        let node = &mut world.nodes[leader];
        if replica.voted_term() > node.replica.voted_term() {
            node.replica.step_down();
            return Some(());
        }
        let counts = replica.is_in_sync() || self.fault == Fault::CountOutOfSync;
        if !counts || node.acknowledged[from] >= followed {
            return None;
        }
        node.acknowledged[from] = followed;
        self.commit(world, leader);
        Some(())
    }

    /// Tells clients of what is committed.
    fn commit(&self, world: &mut World, leader: usize) {
        let node = &world.nodes[leader];
        let start = node.start();
        let mut told = Vec::new();
        for entry in &node.history {
            let end = match entry.at.term == node.replica.voted_term() {
                true => entry.at.end.to_u64() as usize,
                // Older changes are committed with the start.
                false => start,
            };
            let end = match self.fault {
                Fault::NoStart if end == start => 1,
                _ => end.max(start),
            };
            let holders = (0..self.nodes)
                .filter(|other| *other == leader || node.acknowledged[*other] >= end);
            let holders = holders.fold(0, |set, node| set | bit(node));
            if self.sets().have_majority(holders) {
                told.extend(entry.change);
            }
        }
        world.told.extend(told);
    }

    /// Takes away the last change, and the votes that were only in the page cache. Returns that change.
    fn lose_power(&self, number: usize, node: &mut Node) -> Option<u8> {
        // A vote has synced all changes before it.
        let is_unsynced =
            |it: &&Entry| it.at.term >= node.voted_durably || self.fault == Fault::ForgetVote;
        let last = node.history.last().filter(is_unsynced)?;
        let change = last.change?;
        // The record is sent again.
        let leader = usize::from(last.at.term.leader().0) - 1;
        let before = last.at.end.to_u64() as usize - 1;
        node.followed[leader] = node.followed[leader].min(before);
        node.history.pop();
        // Among three, a follower syncs its vote, but not the start of the term.
        let is_unsynced_start =
            |it: &mut Entry| it.change.is_none() && leader != number && self.nodes <= 3;
        if let Some(start) = node.history.pop_if(is_unsynced_start) {
            node.followed[leader] = node.followed[leader].min(start.at.end.to_u64() as usize - 1);
        }
        let position = node.history.last().map_or(Position::ZERO, |entry| entry.at);
        let durable = match self.fault {
            Fault::ForgetVote => position.term,
            _ => node.voted_durably.max(position.term),
        };
        let state = if durable == position.term {
            State::InSync
        } else {
            State::OutOfSync
        };
        let mut replica = ReplicaState::restored(durable, position, state, false);
        replica.note_possible_log_loss();
        node.replica = replica;
        node.restart();
        Some(change)
    }

    /// Whether a leader may answer reads from its own replica.
    fn answers_reads(&self, world: &World, number: usize) -> bool {
        let node = &world.nodes[number];
        let holders = |holds: &dyn Fn(usize) -> bool| {
            let others = (0..self.nodes).filter(|other| *other == number || holds(*other));
            others.fold(0, |set, node| set | bit(node))
        };
        let start = node.start();
        let started = holders(&|other| node.acknowledged[other] >= start);
        let leased = holders(&|other| match self.leases {
            true => node.leases[other],
            false => world.nodes[other].replica.voted_term() == node.replica.voted_term(),
        });
        let is_started = self.sets().have_majority(started) || self.fault == Fault::NoStart;
        node.replica.leads() && is_started && self.sets().have_majority(leased)
    }

    /// A mistake that a client would notice: a node that may answer reads lacks a change that was told of. The
    /// guarantees allow that only if a majority lost power before syncing it.
    fn is_right(&self, world: &World) -> bool {
        !world.reads.was_stale
            && (0..self.nodes).all(|number| {
                let has = |change: &u8| {
                    let mut history = world.nodes[number].history.iter();
                    history.any(|entry| entry.change == Some(*change))
                        || world
                            .lost_by
                            .get(change)
                            .is_some_and(|it| self.sets().have_majority(*it))
                };
                !self.answers_reads(world, number) || world.told.iter().all(has)
            })
    }

    fn first(&self) -> World {
        World {
            nodes: vec![Node::default(); self.nodes],
            ..World::default()
        }
    }
}
