//! Runs in which the cluster becomes idle.

use super::{Call, Fault, KEYS, Ms, World, machine_of, one_in, one_of, random_range};

/// Time after the last request from which all nodes are idle.
pub(super) const IDLE_AFTER: Ms = 2200;

impl World {
    /// Leaves the cluster alone. It must keep its leaders, and send at most `limit` packets a second on each link.
    pub fn run_idle(mut self, limit: usize) -> Result<Vec<Call>, String> {
        const SECONDS: usize = 2;
        self.warm_up()?;
        let terms = self.terms();
        self.rest(IDLE_AFTER)?;
        let before = self.network.packet_count;
        self.rest(SECONDS as Ms * 1000)?;
        let links = self.machines.len() * (self.machines.len() - 1);
        let rate = (self.network.packet_count - before) / SECONDS / links;
        if rate > limit {
            return Err(format!("noisy: {rate} packets a second on each link"));
        }
        // Only the first read waits for a lease.
        for limit in [3, 0, 0, 0] {
            self.request_alone(self.preferred_leader(), false, limit)?;
            self.rest(600)?;
        }
        if self.terms() != terms {
            return Err("hasty: an idle cluster has changed a leader".to_owned());
        }
        self.finish()
    }

    /// Lets the leader of an idle cluster suffer a fault. A single request at another node, `delay` later, must succeed
    /// within `limit`.
    pub fn run_first_request(
        mut self,
        fault: Fault,
        delay: Ms,
        limit: Ms,
    ) -> Result<Vec<Call>, String> {
        self.warm_up()?;
        self.rest(IDLE_AFTER + random_range(0..500))?;
        let (leader, count) = (self.preferred_leader(), self.machines.len());
        let time = self.now..self.now + delay + 2 * limit;
        self.faults
            .begin(fault, leader, time, &mut self.machines, &mut self.network);
        self.rest(delay)?;
        self.request_alone((leader + random_range(1..count)) % count, one_in(2), limit)?;
        self.finish()
    }

    /// Begins random faults while the cluster is idle or about to be, and lets clients return in the middle of them.
    pub fn run_faults_while_idle(mut self) -> Result<Vec<Call>, String> {
        self.heal()?;
        self.rest(random_range(900..2 * IDLE_AFTER))?;
        let clients_at = self.now + one_of(&[0, 50, 300, 1000]);
        while self.now < clients_at + 700 {
            self.faults
                .step(self.now, &mut self.machines, &mut self.network);
            match self.now < clients_at {
                true => self.step()?,
                false => self.work(8)?,
            }
        }
        self.finish()
    }

    pub(super) fn rest(&mut self, length: Ms) -> Result<(), String> {
        (0..length).try_for_each(|_| self.step())
    }

    /// Returns the machine that leads the first key in a healthy cluster.
    fn preferred_leader(&self) -> usize {
        let partition = self.partition_of(KEYS[0]);
        machine_of(self.consensus.topology.placement(partition).replicas[0])
    }

    /// Reads or writes the first key through a machine, which must succeed within `limit`.
    pub(super) fn request_alone(
        &mut self,
        machine: usize,
        writes: bool,
        limit: Ms,
    ) -> Result<(), String> {
        let (first, deadline) = (self.history.lock().calls.len(), self.now + 2000);
        self.send_client(machine, |it| async move {
            it.pipeline(vec![(KEYS[0], writes)]).await
        });
        while !self.machines[machine].clients.is_empty() && self.now < deadline {
            self.step()?;
        }
        assert_eq!(self.history.lock().calls.len(), first + 1);
        self.check_served(first, None, limit)
            .map_err(|call| format!("disturbed: a single request, {call}"))
    }
}
