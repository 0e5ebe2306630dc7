//! The actions that are possible in a state of the model, and the states that they lead to.

use super::{Action, Entry, Message, Partition, Record, World, bit, incarnation};
use crate::Position;

impl Partition {
    /// Checks the preconditions that most actions fail, which saves a copy of the world.
    pub(super) fn is_enabled(&self, world: &World, action: &Action) -> bool {
        let nodes = &world.nodes;
        match *action {
            Action::Deliver(node, Message::Vote { term, from, .. }) => {
                nodes[node].candidate.as_ref().is_some_and(|(own, votes)| {
                    *own == term && votes.iter().all(|it| it.node != bit(from))
                })
            }
            Action::Read(node) => self.answers_reads(world, node),
            Action::Follow(node, from) => nodes[node].followed[from] < nodes[from].log.len(),
            Action::TransferSnapshot(leader, node) => {
                nodes[node].followed[leader] == nodes[leader].log.len()
                    && !nodes[node].replica.is_in_sync()
                    && nodes[node].replica.voted_term() <= nodes[leader].replica.voted_term()
            }
            // A node knows whom it follows, and tells the leader that it does.
            Action::Lend(node, leader) => {
                nodes[node].replica.voted_term() == nodes[leader].replica.voted_term()
            }
            _ => true,
        }
    }

    pub(super) fn next(&self, last: &World, action: &Action) -> Option<World> {
        if !self.is_enabled(last, action) {
            return None;
        }
        let mut world = last.clone();
        match *action {
            Action::Campaign(node) => {
                world.takeovers += 1;
                let term = world.nodes[node]
                    .replica
                    .voted_term()
                    .next(incarnation(node));
                let vote = self.vote_for(&mut world, node, term)?;
                world.nodes[node].candidate = Some((term, vec![vote]));
                world.network.insert(Message::Prepare { term, from: node });
            }
            Action::Deliver(node, Message::Prepare { term, from: _ }) => {
                let vote = self.vote_for(&mut world, node, term)?;
                let place = world.votes.iter().position(|it| *it == vote);
                let place = place.unwrap_or_else(|| {
                    world.votes.push(vote);
                    world.votes.len() - 1
                });
                world.network.insert(Message::Vote {
                    term,
                    from: node,
                    place,
                });
            }
            Action::Deliver(node, Message::Vote { place, .. }) => {
                let vote = world.votes[place];
                let (_, votes) = world.nodes[node].candidate.as_mut()?;
                votes.push(vote);
                self.begin(&mut world, node);
            }
            Action::Write(node) => {
                world.writes += 1;
                let change = world.writes;
                let node = &mut world.nodes[node];
                let term = node.replica.voted_term();
                node.log.push((term, Record::Change(change)));
                let at = Position::new(term, node.end());
                node.replica.wrote(at.end);
                let change = Some(change);
                node.history.push(Entry { at, change });
            }
            Action::Read(node) => {
                let node = &world.nodes[node];
                let term = node.replica.voted_term();
                let before = node.history.iter().filter(|entry| entry.at.term < term);
                world.told.extend(before.filter_map(|entry| entry.change));
            }
            Action::EarlyReply(step) => self.reply(&mut world, step)?,
            Action::FollowerRead(step) => self.read(&mut world, step)?,
            Action::Follow(node, from) => self.follow(&mut world, node, from)?,
            Action::TransferSnapshot(leader, node) => {
                Self::transfer_snapshot(&mut world, leader, node)?
            }
            Action::Acknowledge(leader, from) => self.acknowledge(&mut world, leader, from)?,
            Action::Lend(node, leader) => {
                world.nodes[node].lease = Some(leader);
                world.nodes[leader].leases[node] = true;
            }
            Action::LeaderLetsGo(leader, node) => world.nodes[leader].leases[node] = false,
            Action::LenderLetsGo(node) => world.nodes[node].lease = None,
            Action::Restart(node) => {
                world.restarts += 1;
                world.nodes[node].restart();
            }
            Action::PowerLoss(node) => {
                world.losses += 1;
                let change = self.lose_power(node, &mut world.nodes[node])?;
                *world.lost_by.entry(change).or_default() |= bit(node);
            }
            Action::IdlePowerLoss(node) => {
                world.losses += 1;
                world.nodes[node].replica.note_possible_log_loss();
                world.nodes[node].restart();
            }
        }
        (world != *last).then_some(world)
    }

    pub(super) fn all(&self, world: &World, actions: &mut Vec<Action>) {
        actions.extend(self.read_steps(world).into_iter().map(Action::FollowerRead));
        actions.extend(self.reply_steps(world).into_iter().map(Action::EarlyReply));
        for message in &world.network {
            let to = match message {
                Message::Prepare { from, .. } => (0..self.nodes).filter(|to| to != from).collect(),
                Message::Vote { term, .. } => vec![usize::from(term.leader().0) - 1],
            };
            actions.extend(
                to.into_iter()
                    .map(|to| Action::Deliver(to, message.clone())),
            );
        }
        for (number, node) in world.nodes.iter().enumerate() {
            if world.takeovers < self.takeovers && !node.replica.leads() {
                actions.push(Action::Campaign(number));
            }
            if world.restarts < self.restarts && (node.replica.leads() || node.candidate.is_some())
            {
                actions.push(Action::Restart(number));
            }
            if world.losses < self.losses {
                actions.push(Action::PowerLoss(number));
                // It adds nothing before a change is lost.
                if !world.lost_by.is_empty() {
                    actions.push(Action::IdlePowerLoss(number));
                }
            }
            if let Some(leader) = node.lease
                && !world.nodes[leader].leases[number]
            {
                actions.push(Action::LenderLetsGo(number));
            }
            for other in (0..self.nodes).filter(|other| *other != number) {
                actions.push(Action::Follow(number, other));
                if node.replica.leads() {
                    actions.push(Action::TransferSnapshot(number, other));
                    actions.push(Action::Acknowledge(number, other));
                    if !self.leases {
                        continue;
                    }
                    if node.leases[other] {
                        actions.push(Action::LeaderLetsGo(number, other));
                    } else if world.nodes[other]
                        .lease
                        .is_none_or(|leader| leader == number)
                    {
                        actions.push(Action::Lend(other, number));
                    }
                }
            }
            if node.replica.leads() {
                actions.push(Action::Read(number));
            }
            if node.replica.leads() && world.writes < self.writes {
                actions.push(Action::Write(number));
            }
        }
    }
}
