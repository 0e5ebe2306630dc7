//! One run: clients work while things break, then everything heals, and what happened is judged.

mod blocking;
mod clocks;
mod disk_tier;
mod early_replies;
mod follower_reads;
pub mod group;
mod idle;
pub mod layouts;
mod reboots;
mod records;
pub mod regions;
mod renames;
pub mod resync;
pub mod scale;
#[cfg(feature = "search")]
mod search;
mod series;
mod stretch;
mod subscriptions;
mod transactions;
pub mod two_phase;
mod watchers;
pub mod workload;

use std::sync::Arc;

use coterie_base::lock::Mutex;
use coterie_base::test_hooks::random_range;
use coterie_config::{Config, Durability};
use coterie_consensus::{ReplicaState, Term};
use coterie_executor::cluster::made_up;
use coterie_protocol::{NodeId, PartitionId};

use super::clients::{CHANGED, History, KEYS, Visitor};
use super::consensus::Consensus;
use super::faults::{Fault, Faults};
use super::group::Group;
use super::judge::{Call, Outcome, Value, judge, judge_pipelines};
use super::machine::Machine;
use super::majority::Replicas;
use super::network::{Network, address};
use super::process::Process;
use super::{Ms, one_in, one_of};

/// How long the cluster may take to be in sync again after the last fault.
const HEALED_WITHIN: Ms = 10_000;
/// How long a node may take after a pause to answer the requests that have waited.
const CAUGHT_UP_WITHIN: Ms = 100;
/// Number of clients that wait at one node at most.
const CLIENTS_MAX: usize = 6;
/// Size of the largest cluster whose majorities are checked after each step.
const CHECKED_NODES_MAX: usize = 16;

pub struct World {
    now: Ms,
    machines: Vec<Machine>,
    network: Network,
    faults: Faults,
    consensus: Consensus,
    partitions: Vec<Replicas>,
    /// `None` unless each machine has all partitions.
    group: Option<Group>,
    history: Arc<Mutex<History>>,
}

impl World {
    /// Returns a cluster whose shape follows from the seed.
    pub fn new(failure_timeout: Ms) -> World {
        World::of(
            one_of(&[3, 3, 3, 4, 4, 5]),
            one_of(&[1, 2, 2, 4]),
            one_of(&[1, 2, 4, 8]),
            failure_timeout,
        )
    }

    /// Returns a cluster of this many nodes and partitions, whose packets take less than `latency`.
    pub fn of(count: usize, partitions: u16, latency: Ms, failure_timeout: Ms) -> World {
        let durability = one_of(&[Durability::Everysec, Durability::Always]);
        tracing::info!(count, partitions, ?durability, "a cluster");
        let mut config = Config::default();
        (config.partitions, config.databases, config.durability) = (partitions, 2, durability);
        config.failure_timeout_ms = failure_timeout as u32;
        let mut view = made_up::view(count, partitions.into());
        for (number, member) in made_up::topology(&mut view)
            .members
            .values_mut()
            .enumerate()
        {
            member.internal = address(number);
        }
        let partitions = (0..partitions)
            .map(PartitionId)
            .map(|id| Replicas::new(id, &view.topology));
        let machine = |number| Machine::new(number, config.clone(), view.clone());
        World {
            now: 0,
            machines: (0..count).map(machine).collect(),
            network: Network::new(count, latency),
            consensus: Consensus::new(view.topology.clone()),
            faults: Faults::new(durability == Durability::Always),
            partitions: partitions.collect(),
            group: (count == 3).then(Group::default),
            history: Arc::default(),
        }
    }

    /// Returns the history, or what is wrong with it.
    pub fn run(mut self) -> Result<Vec<Call>, String> {
        // Only long runs see partitions go back to a node that was away.
        let (length, pause) = (one_of(&[1500, 1500, 1500, 5000]), one_of(&[4, 8, 16]));
        let has_moves = self.machines.len() > 3 && !one_in(4);
        while self.now < length {
            if has_moves && one_in(200) {
                self.consensus.plan_move();
            }
            self.faults
                .step(self.now, &mut self.machines, &mut self.network);
            self.work(pause)?;
        }
        self.finish()
    }

    /// Lets one fault last for seconds. Clients of the other nodes must see no error, and wait no longer than `limit`;
    /// afterwards, the partitions must be led where they were.
    pub fn run_one(mut self, fault: Fault, limit: Ms) -> Result<Vec<Call>, String> {
        let first = self.warm_up()?;
        let victim = self.inflict(fault, 3000)?;
        self.await_first_replicas()?;
        self.heal()?;
        self.check_served(first, Some(victim), limit)
            .map_err(|call| format!("disturbed: {fault:?}, {call}"))?;
        self.finish()
    }

    /// Keeps a new topology from one node for seconds. The others must take its partitions, serve their clients within
    /// `limit`, and give the partitions back afterwards.
    pub fn run_stale_topology(mut self, limit: Ms) -> Result<Vec<Call>, String> {
        const LENGTH: Ms = 2000;
        let (first, victim) = (self.warm_up()?, random_range(0..self.machines.len()));
        self.consensus.change_unused_policy();
        self.faults.over_at = self.now + LENGTH;
        self.inform_all_but(victim, self.faults.over_at);
        (1..LENGTH).try_for_each(|_| self.work(8))?;
        let stale = self.machines[victim].process.as_ref().expect("it runs");
        if self
            .ids()
            .any(|id| stale.node.engine.replica_of(id).leads())
        {
            return Err("misplaced: a node with a stale topology leads".to_owned());
        }
        self.await_first_replicas()?;
        self.heal()?;
        self.check_served(first, Some(victim), limit)
            .map_err(|call| format!("disturbed: a stale topology, {call}"))?;
        self.finish()
    }

    /// Moves a partition to a node twice. The node learns of the first move, which is rolled back, only together with
    /// the second, so it still has the batches of the first to apply (R12).
    pub fn run_repeated_move(mut self) -> Result<Vec<Call>, String> {
        self.warm_up()?;
        let (id, topology) = (self.partition_of(KEYS[0]), self.consensus.topology.clone());
        let mut to = topology.placement(id).replicas.to_vec();
        let spare = topology.members.keys().find(|it| !to.contains(it));
        to[2] = *spare.expect("a node without a replica");
        let (target, length) = (machine_of(to[2]), random_range(30..120));
        self.consensus.begin_move(id, to.clone());
        self.inform_all_but(target, self.now + length);
        (1..length).try_for_each(|_| self.work(4))?;
        to.rotate_right(random_range(0..2));
        self.consensus.begin_move(id, to);
        (0..200).try_for_each(|_| self.work(8))?;
        self.finish()
    }

    /// Forwards pipelines whose first write is refused, and breaks the connection at each stage of their retries (R16).
    pub fn run_broken_pipeline(mut self) -> Result<Vec<Call>, String> {
        self.warm_up()?;
        let placement = self
            .consensus
            .topology
            .placement(self.partition_of(KEYS[1]));
        let [leader, origin] = [0, 1].map(|at| machine_of(placement.replicas[at]));
        for broken_after in 1..12 {
            self.send_client(
                origin,
                |it| async move { it.refused_pipeline(KEYS[1]).await },
            );
            (0..broken_after).try_for_each(|_| self.step())?;
            self.network.path(origin, leader).reset();
            (0..100).try_for_each(|_| self.step())?;
        }
        self.finish()
    }

    /// Gives the topology to all machines at once, but keeps it from one until a time.
    fn inform_all_but(&mut self, victim: usize, until: Ms) {
        for (number, machine) in self.machines.iter_mut().enumerate() {
            if number == victim {
                machine.uninformed_until = until;
            } else {
                machine.next_topology = Some(self.consensus.topology.clone());
            }
        }
    }

    /// Freezes a node for a time, just after a value of some size. No leader may change, and no client of any node may see
    /// an error.
    pub fn run_pause(mut self, length: Ms, value_bytes: usize) -> Result<Vec<Call>, String> {
        let (first, terms) = (self.warm_up()?, self.terms());
        self.announce(value_bytes)?;
        self.inflict(Fault::Freeze, length)?;
        self.heal()?;
        if self.terms() != terms {
            return Err("hasty: a pause has caused a failover".to_owned());
        }
        self.check_served(first, None, length + CAUGHT_UP_WITHIN)
            .map_err(|call| format!("disturbed: a pause, {call}"))?;
        self.finish()
    }

    /// Freezes all followers of a key for a time, just after a value of some size. A read at its leader must succeed.
    pub fn run_read_without_lease(
        mut self,
        length: Ms,
        value_bytes: usize,
    ) -> Result<Vec<Call>, String> {
        self.warm_up()?;
        self.announce(value_bytes)?;
        let placement = self
            .consensus
            .topology
            .placement(self.partition_of(KEYS[0]));
        let leader = machine_of(placement.replicas[0]);
        for follower in &placement.replicas[1..] {
            self.machines[machine_of(*follower)].frozen_until = self.now + length;
        }
        // Longer than a lease.
        (0..100).try_for_each(|_| self.step())?;
        let first = self.history.lock().calls.len();
        self.send_client(leader, |it| async move {
            it.pipeline(vec![(KEYS[0], false)]).await
        });
        (0..length).try_for_each(|_| self.step())?;
        self.check_served(first, None, length)
            .map_err(|call| format!("disturbed: no lease, {call}"))?;
        self.finish()
    }

    /// Has a node tell the others that a value of this size is about to be copied, and lets the requests under way end.
    fn announce(&mut self, bytes: usize) -> Result<(), String> {
        let process = self.machines[0].process.as_ref().expect("it runs");
        process
            .runtime
            .block_on(async { process.replication.announce(bytes) });
        (0..CAUGHT_UP_WITHIN).try_for_each(|_| self.step())
    }

    /// Lets clients work on a settled cluster. Returns the number of calls that came before it had settled.
    fn warm_up(&mut self) -> Result<usize, String> {
        self.heal()?;
        self.await_first_replicas()?;
        let first = self.history.lock().calls.len();
        (0..random_range(200..300)).try_for_each(|_| self.work(8))?;
        Ok(first)
    }

    /// Lets clients work during a fault and for two seconds after it. Returns the machine that has suffered it.
    fn inflict(&mut self, fault: Fault, length: Ms) -> Result<usize, String> {
        let (victim, time) = (
            random_range(0..self.machines.len()),
            self.now..self.now + length,
        );
        self.faults
            .begin(fault, victim, time, &mut self.machines, &mut self.network);
        (0..length + 2000).try_for_each(|_| self.work(8))?;
        Ok(victim)
    }

    /// Checks that the calls from `first` on have succeeded within `limit`, except at the `victim`.
    fn check_served(&self, first: usize, victim: Option<usize>, limit: Ms) -> Result<(), String> {
        let history = self.history.lock();
        for (call, (machine, time)) in history.calls.iter().zip(&history.times).skip(first) {
            let is_served = matches!(call.outcome, Outcome::Done(..))
                || call.outcome == Outcome::Refused(CHANGED.to_owned());
            if Some(*machine) != victim && (!is_served || time.end - time.start > limit) {
                return Err(format!("{call:?} at {time:?} ms"));
            }
        }
        Ok(())
    }

    /// Returns the term of each replica of each partition.
    fn terms(&self) -> Vec<Term> {
        let copies = self.ids().flat_map(|id| self.copies(id));
        copies.map(|copy| copy.voted_term()).collect()
    }

    /// Lets a millisecond pass. Clients come about every `pause` of them.
    fn work(&mut self, pause: u32) -> Result<(), String> {
        if one_in(pause) {
            self.send_client(random_range(0..self.machines.len()), Visitor::visit);
        }
        self.step()
    }

    /// Waits until each partition is led by its first replica (R13).
    fn await_first_replicas(&mut self) -> Result<(), String> {
        // The leader of a group keeps its role.
        while !self.consensus.topology.wants_group()
            && !self.ids().all(|id| self.copies(id)[0].leads())
        {
            if self.is_overdue() {
                return Err("misplaced: a first replica does not lead".to_owned());
            }
            self.work(8)?;
        }
        Ok(())
    }

    /// Lets everything heal, and judges the history.
    fn finish(mut self) -> Result<Vec<Call>, String> {
        self.faults.over_at = self.faults.over_at.max(self.now);
        self.heal()?;
        // A read of a replica may wait for the disk.
        self.machines
            .iter_mut()
            .flat_map(|it| &mut it.process)
            .for_each(Process::sync);
        let calls = std::mem::take(&mut self.history.lock().calls);
        for key in KEYS {
            let calls: Vec<&Call> = calls.iter().filter(|call| call.key == key).collect();
            let last = self.last_value(key)?;
            judge(&calls, &last)?;
            judge_pipelines(&calls, &self.history.lock().pipelines, &last)?;
        }
        let persisted = std::mem::take(&mut self.history.lock().persisted);
        for key in persisted {
            if self.last_value(&key)?.length == 0 {
                return Err(format!("lost: {key} has expired after PERSIST"));
            }
        }
        Ok(calls)
    }

    fn step(&mut self) -> Result<(), String> {
        self.now += 1;
        self.history.lock().now = self.now;
        self.consensus.step(self.now, &mut self.machines);
        self.network.collect(self.now);
        for (number, machine) in self.machines.iter_mut().enumerate() {
            if machine.step(self.now, &mut self.network)
                && let Some(process) = &machine.process
            {
                if let Some(group) = &mut self.group {
                    group.check(number, &process.replication)?;
                }
                // This takes time in proportion to the nodes times the partitions.
                let is_checked = self.consensus.topology.members.len() <= CHECKED_NODES_MAX;
                for replicas in self.partitions.iter_mut().filter(|_| is_checked) {
                    if replicas.check(number, &process.replication)? {
                        self.faults.note_vote(self.now);
                    }
                }
            }
        }
        Ok(())
    }

    fn visitor(&self, process: &Process) -> Visitor {
        Visitor {
            machine: machine_of(process.replication.peers.own().id),
            node: process.node.clone(),
            history: self.history.clone(),
        }
    }

    fn send_client<F>(&mut self, number: usize, work: impl FnOnce(Visitor) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let machine = &self.machines[number];
        if let Some(process) = &machine.process
            && machine.clients.len() < CLIENTS_MAX
        {
            let (work, runtime) = (
                work(self.visitor(process)),
                process.runtime.handle().clone(),
            );
            self.machines[number].clients.spawn_on(work, &runtime);
        }
    }

    /// Waits until each node takes writes of each key, and all replicas are in sync.
    fn heal(&mut self) -> Result<(), String> {
        while self.now <= self.faults.over_at {
            self.step()?;
        }
        loop {
            let takes_writes = self.write_everywhere()?;
            (0..40).try_for_each(|_| self.step())?;
            if takes_writes && self.is_in_sync() && self.counts_all_peers() {
                return Ok(());
            }
            if self.is_overdue() {
                let copies = |id| self.copies(id);
                tracing::info!("{:?}", self.ids().map(copies).collect::<Vec<_>>());
                let what = if !self.consensus.is_settled(&self.machines) {
                    "a move does not end"
                } else if !takes_writes {
                    "a node takes no writes"
                } else if !self.is_in_sync() {
                    "a replica is out of sync"
                } else {
                    "a node takes a peer for incomplete"
                };
                return Err(format!("stuck: {what}"));
            }
        }
    }

    /// Writes each key through each node. Returns whether all of that succeeds, and no other client waits any more.
    fn write_everywhere(&mut self) -> Result<bool, String> {
        let is_quiet = |world: &World| world.machines.iter().all(|it| it.clients.is_empty());
        let (was_quiet, before) = (is_quiet(self), self.history.lock().calls.len());
        for number in (0..self.machines.len()).filter(|_| was_quiet) {
            let writes = KEYS.map(|key| (key, true)).to_vec();
            self.send_client(
                number,
                |visitor| async move { visitor.pipeline(writes).await },
            );
        }
        while !is_quiet(self) && !self.is_overdue() {
            self.step()?;
        }
        let is_done = |call: &&Call| matches!(call.outcome, Outcome::Done(..));
        let done = self.history.lock().calls[before..]
            .iter()
            .filter(is_done)
            .count();
        Ok(was_quiet && done == KEYS.len() * self.machines.len())
    }

    fn is_overdue(&self) -> bool {
        self.now > self.faults.over_at + HEALED_WITHIN
    }

    fn ids(&self) -> impl Iterator<Item = PartitionId> {
        (0..self.partitions.len() as u16).map(PartitionId)
    }

    fn partition_of(&self, key: &str) -> PartitionId {
        let any = self.holders(PartitionId(0)).next().expect("all run");
        any.node.engine.store().partition_of(key.as_bytes())
    }

    fn copies(&self, id: PartitionId) -> Vec<ReplicaState> {
        self.holders(id)
            .map(|it| it.node.engine.replica_of(id))
            .collect()
    }

    /// Returns the processes that have a replica of a partition.
    fn holders(&self, id: PartitionId) -> impl Iterator<Item = &Process> {
        let holders = self
            .consensus
            .topology
            .placement(id)
            .replicas
            .iter()
            .copied()
            .map(machine_of);
        holders.filter_map(|number| self.machines[number].process.as_ref())
    }

    /// Returns the machine that leads a partition, or that of its first replica during an election.
    fn leading_machine(&self, id: PartitionId) -> usize {
        let leader = self
            .holders(id)
            .find(|it| it.node.engine.replica_of(id).leads());
        let process = leader.or(self.holders(id).next()).expect("a replica runs");
        machine_of(process.replication.peers.own().id)
    }

    /// Returns whether all partitions have a leader, and all their replicas are in sync.
    fn is_in_sync(&self) -> bool {
        let is_in_sync = |id| {
            let copies = self.copies(id);
            copies.iter().all(|copy| {
                copy.is_in_sync()
                    && !copy.may_have_lost_log()
                    && copy.position() == copies[0].position()
            })
        };
        self.machines.iter().all(|it| it.process.is_some())
            && self.consensus.is_settled(&self.machines)
            && self
                .ids()
                .all(|id| self.copies(id).iter().any(ReplicaState::leads))
            && self.ids().all(is_in_sync)
    }

    /// Returns whether no node thinks that another lacks a partition. `WAIT` does not count such a peer.
    fn counts_all_peers(&self) -> bool {
        let mut processes = self.machines.iter().flat_map(|it| &it.process);
        processes.all(|it| (it.replication.peers.all().iter()).all(|peer| peer.lacks.is_empty()))
    }

    /// Returns the value that a key has on all replicas.
    fn last_value(&self, key: &str) -> Result<Value, String> {
        let id = self.partition_of(key);
        let read = |process: &Process| {
            process
                .runtime
                .block_on(self.visitor(process).read_copy(key))
        };
        let mut values: Vec<Value> = self.holders(id).map(read).collect();
        if values.iter().any(|value| *value != values[0]) {
            let lengths: Vec<usize> = values.iter().map(|value| value.length).collect();
            return Err(format!(
                "unequal: the replicas of {key}, of {lengths:?} writes"
            ));
        }
        Ok(values.remove(0))
    }
}

fn machine_of(node: NodeId) -> usize {
    usize::from(node.0[0]) - 1
}
