//! Runs in which machines reboot. No two of them lose the same write, so the guarantees allow no loss.

use coterie_config::{Durability, Layout};
use coterie_protocol::PartitionId;

use super::{Call, Fault, KEYS, Ms, Outcome, ReplicaState, World, machine_of};

impl World {
    /// Sets the durability, before the first step.
    pub fn with_durability(mut self, durability: Durability) -> World {
        for machine in &mut self.machines {
            machine.config.durability = durability;
        }
        self
    }

    /// A run with random faults, most of them reboots.
    pub fn run_reboots(mut self) -> Result<Vec<Call>, String> {
        self.faults.prefer_reboots();
        self.run()
    }

    /// A run with random faults, most of which take unsynced writes from a running machine.
    pub fn run_volume_faults(mut self) -> Result<Vec<Call>, String> {
        self.faults.prefer_volume_faults();
        self.run()
    }

    /// One follower suffers a fault, and the other loses later writes by another. The leader, which has them, returns long
    /// after both.
    pub fn run_late_leader(mut self, first: Fault, loss: Fault) -> Result<Vec<Call>, String> {
        let [leader, second, third] = self.roles()?;
        self.strike(first, third, 500);
        (0..400).try_for_each(|_| self.work(4))?;
        self.strike(loss, second, 100);
        self.strike(Fault::Kill, leader, 8000);
        self.pass(8000)?;
        self.finish()
    }

    /// A follower is dead when another machine suffers a fault. The two must serve again.
    pub fn run_two_of_three(
        mut self,
        fault: Fault,
        hits_leader: bool,
    ) -> Result<Vec<Call>, String> {
        let [leader, follower, dead] = self.roles()?;
        self.take_down(dead)?;
        (0..200).try_for_each(|_| self.work(8))?;
        self.strike(fault, if hits_leader { leader } else { follower }, 1000);
        (0..3500).try_for_each(|_| self.work(64))?;
        let first = self.history.lock().calls.len();
        self.send_client(leader, |it| async move {
            it.pipeline(vec![(KEYS[0], true)]).await
        });
        self.pass(200)?;
        let is_done = |it: &Call| matches!(it.outcome, Outcome::Done(..));
        if !self.history.lock().calls[first..].iter().any(is_done) {
            return Err("stuck: two of three nodes take no write".to_owned());
        }
        self.bring_up(dead)?;
        self.finish()
    }

    /// A candidate loses power when another replica has voted in its first grouped term, which it may not have synced itself.
    /// The third replica fails, and no group is wanted any more. The two must elect a leader for each partition.
    pub fn run_lost_vote(mut self) -> Result<Vec<Call>, String> {
        self.heal()?;
        self.consensus.set_layout(Layout::Single);
        let (voter, candidate) = loop {
            self.consensus.rebalance();
            self.step()?;
            match self.vote_for_group() {
                Some(vote) => break vote,
                None if self.is_overdue() => return Err("stuck: no group forms".to_owned()),
                None => {}
            }
        };
        let third = 3 - voter - candidate;
        self.strike(Fault::PowerLoss, candidate, 200);
        self.consensus.set_layout(Layout::Sharded);
        self.take_down(third)?;
        self.pass(2000)?;
        let is_led = |id| self.copies(id).iter().any(ReplicaState::leads);
        if !self.ids().all(is_led) {
            return Err("stuck: two of three nodes have no leader".to_owned());
        }
        self.bring_up(third)?;
        self.finish()
    }

    /// Only one replica has such a vote, and its answers come too late for every election. The leader that it deposes must get
    /// past that vote.
    pub fn run_vote_of_late_replica(mut self) -> Result<Vec<Call>, String> {
        self.warm_up()?;
        let id = PartitionId(0);
        let replicas = &self.consensus.topology.placement(id).replicas;
        let [leader, voter] = [0, 2].map(|at| machine_of(replicas[at]));
        let replica_at = |world: &World, machine| world.running(machine).node.engine.replica_of(id);
        let earlier = replica_at(&self, voter).voted_term();
        let (vote, process) = (earlier.next_grouped(earlier.leader()), self.running(voter));
        let voting = async { process.node.engine.vote_for(id, vote) };
        process.runtime.block_on(voting).expect("a later term");
        for _ in 0..2000 {
            if !replica_at(&self, leader).leads() {
                self.network.path(voter, leader).cut_until = self.now + 2;
            }
            self.step()?;
        }
        if replica_at(&self, leader).position().term < vote {
            return Err("stuck: the leader stays below a replica's vote".to_owned());
        }
        self.finish()
    }

    /// Returns a machine that has voted for another one in a grouped term, and that other one.
    fn vote_for_group(&self) -> Option<(usize, usize)> {
        let process = |number| self.running(number);
        (0..3).find_map(|voter| {
            let term = process(voter)
                .node
                .engine
                .replica_of(PartitionId(0))
                .voted_term();
            let candidate =
                (0..3).find(|it| process(*it).replication.incarnation() == Some(term.leader()))?;
            (term.is_grouped() && candidate != voter).then_some((voter, candidate))
        })
    }

    fn strike(&mut self, fault: Fault, victim: usize, length: Ms) {
        let time = self.now..self.now + length;
        self.faults
            .begin(fault, victim, time, &mut self.machines, &mut self.network);
    }
}
