//! One run: clients work while things break, then everything heals, and what happened is judged.

use std::sync::Arc;

use coterie_protocol::PartitionId;

use super::clients::{History, KEYS, Visitor};
use super::faults::Faults;
use super::judge::{Call, Outcome, Value, judge};
use super::machine::Machine;
use super::majority::Replicas;
use super::network::{Network, address};
use super::process::Process;
use super::{Ms, one_in, one_of};
use crate::config::{Config, Durability};
use crate::lock::Mutex;
use crate::node::cluster_view::made_up;
use crate::order::PartitionCopy;
use crate::seams::random_range;

/// How long the cluster may take to be whole again after the last fault.
const HEALED_WITHIN: Ms = 10_000;
/// Number of clients that wait at one node at most.
const CLIENTS_MAX: usize = 6;

pub struct World {
    now: Ms,
    machines: Vec<Machine>,
    network: Network,
    faults: Faults,
    partitions: Vec<Replicas>,
    history: Arc<Mutex<History>>,
}

impl World {
    /// Returns a cluster whose shape follows from the seed.
    pub fn new() -> World {
        let (count, partitions) = (one_of(&[3, 3, 3, 4]), one_of(&[1, 2, 2, 4]));
        let durability = one_of(&[Durability::Everysec, Durability::Always]);
        tracing::info!(count, partitions, ?durability, "a cluster");
        let mut config = Config::default();
        (config.partitions, config.databases, config.durability) = (partitions, 2, durability);
        let mut view = made_up::view(count, partitions.into());
        for (number, member) in made_up::topology(&mut view)
            .members
            .values_mut()
            .enumerate()
        {
            member.internal = address(number);
        }
        let partitions = (0..partitions).map(PartitionId).map(|id| {
            let holds = |number: &usize| {
                view.topology
                    .placement(id)
                    .involves(made_up::id(number + 1))
            };
            Replicas::new(id, (0..count).filter(holds))
        });
        let machine = |number| Machine::new(number, config.clone(), view.clone());
        World {
            now: 0,
            machines: (0..count).map(machine).collect(),
            network: Network::new(count, one_of(&[1, 2, 4, 8])),
            faults: Faults::new(durability == Durability::Always),
            partitions: partitions.collect(),
            history: Arc::default(),
        }
    }

    /// Returns the history, or what is wrong with it.
    pub fn run(mut self) -> Result<Vec<Call>, String> {
        // Only long runs see partitions go back to a node that was away.
        let (length, pause) = (one_of(&[1500, 1500, 1500, 5000]), one_of(&[4, 8, 16]));
        while self.now < length {
            self.faults
                .step(self.now, &mut self.machines, &mut self.network);
            if one_in(pause) {
                self.send_client(random_range(0..self.machines.len()), Visitor::visit);
            }
            self.step()?;
        }
        self.faults.over_at = self.faults.over_at.max(self.now);
        self.heal()?;
        // A read of a copy may wait for the disk.
        self.machines
            .iter_mut()
            .flat_map(|it| &mut it.process)
            .for_each(Process::sync);
        let calls = std::mem::take(&mut self.history.lock().calls);
        for key in KEYS {
            let calls: Vec<&Call> = calls.iter().filter(|call| call.key == key).collect();
            judge(&calls, &self.last_value(key)?)?;
        }
        Ok(calls)
    }

    fn step(&mut self) -> Result<(), String> {
        self.now += 1;
        self.network.collect(self.now);
        for (number, machine) in self.machines.iter_mut().enumerate() {
            if machine.step(self.now, &mut self.network)
                && let Some(process) = &machine.process
            {
                for replicas in &mut self.partitions {
                    if replicas.check(number, &process.replication)? {
                        self.faults.note_promise(self.now);
                    }
                }
            }
        }
        Ok(())
    }

    fn visitor(&self, process: &Process) -> Visitor {
        Visitor {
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

    /// Waits until each node takes writes of each key, and all copies are in step.
    fn heal(&mut self) -> Result<(), String> {
        while self.now <= self.faults.over_at {
            self.step()?;
        }
        loop {
            let takes_writes = self.write_everywhere()?;
            (0..40).try_for_each(|_| self.step())?;
            if takes_writes && self.is_in_step() {
                return Ok(());
            }
            if self.is_overdue() {
                let copies = |id| self.copies(id);
                tracing::info!("{:?}", self.ids().map(copies).collect::<Vec<_>>());
                let what = if takes_writes {
                    "a copy is not in step"
                } else {
                    "a node takes no writes"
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

    fn copies(&self, id: PartitionId) -> Vec<PartitionCopy> {
        self.holders(id)
            .map(|it| it.node.engine.copy_of(id))
            .collect()
    }

    /// Returns the processes that have a copy of a partition.
    fn holders(&self, id: PartitionId) -> impl Iterator<Item = &Process> {
        let holders = self.partitions[id.index()].machines();
        holders.filter_map(|number| self.machines[number].process.as_ref())
    }

    /// Returns whether all partitions have a leader, and all their copies.
    fn is_in_step(&self) -> bool {
        let is_in_step = |id| {
            let copies = self.copies(id);
            copies.iter().all(|copy| {
                copy.is_in_step() && !copy.is_short() && copy.position() == copies[0].position()
            })
        };
        self.machines.iter().all(|it| it.process.is_some())
            && self
                .ids()
                .all(|id| self.copies(id).iter().any(PartitionCopy::leads))
            && self.ids().all(is_in_step)
    }

    /// Returns what all copies of a key hold.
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
                "unequal: the copies of {key}, of {lengths:?} writes"
            ));
        }
        Ok(values.remove(0))
    }
}
