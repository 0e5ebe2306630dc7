//! Runs of a cluster whose nodes are far apart.

use super::{CLIENTS_MAX, Call, Fault, KEYS, Ms, World, one_in, one_of, random_range};

type Verdict = Result<Vec<Call>, String>;

impl World {
    /// Adds a delay to each packet, and gives all nodes a `cluster-round-trip-ms`.
    pub fn stretched(mut self, delay: Ms, setting: Ms) -> World {
        self.network.delay = delay;
        (0..self.machines.len()).for_each(|it| self.set_round_trip(it, setting));
        self
    }

    fn set_round_trip(&mut self, number: usize, setting: Ms) {
        tracing::info!(ms = self.now, node = number + 1, setting, "ROUND TRIP");
        let machine = &mut self.machines[number];
        machine.config.cluster_round_trip_ms = setting as u32;
        if let Some(process) = &machine.process {
            let _inside = process.runtime.enter();
            process.replication.configure(&machine.config);
        }
    }

    /// Waits until the leaders have settled and the clients are gone. Returns the leader of the first key.
    fn settle(&mut self) -> Result<usize, String> {
        self.warm_up()?;
        self.rest(1500)?;
        self.heal()?;
        let id = self.partition_of(KEYS[0]);
        let mut processes = self.machines.iter().flat_map(|it| &it.process);
        Ok(processes
            .position(|it| it.node.engine.replica_of(id).leads())
            .expect("a leader"))
    }

    fn send_single(&mut self, machine: usize, writes: bool) {
        self.send_client(machine, |it| async move {
            it.pipeline(vec![(KEYS[0], writes)]).await
        });
    }

    /// No read at the leader may wait, even after a rest or beside a write to its partition. Writes must take at most
    /// `write_limit` on average.
    pub fn run_distant_requests(mut self, write_limit: Ms) -> Verdict {
        const COUNT: Ms = 20;
        let (leader, mut total) = (self.settle()?, 0);
        self.rest(2500)?;
        for _ in 0..COUNT {
            self.request_alone(leader, false, 0)?;
            self.request_alone(leader, true, 2 * write_limit)?;
            total += self
                .history
                .lock()
                .times
                .last()
                .map_or(0, |(_, it)| it.end - it.start);
        }
        for _ in 0..2 {
            self.send_client(leader, |it| async move {
                it.pipeline(vec![(KEYS[1], true)]).await
            });
            self.rest(10)?;
            self.request_alone(leader, false, 0)?;
        }
        tracing::info!(mean_ms = total / COUNT, "MEASURED writes");
        if total > COUNT * write_limit {
            return Err(format!("disturbed: writes take {} ms", total / COUNT));
        }
        self.finish()
    }

    /// Lets clients work without faults. No leader may change, and no request fail.
    pub fn run_undisturbed(mut self, length: Ms) -> Verdict {
        self.settle()?;
        let (terms, first) = (self.terms(), self.history.lock().calls.len());
        (0..length).try_for_each(|_| self.work(64))?;
        self.faults.over_at = self.now;
        self.heal()?;
        if self.terms() != terms {
            return Err("hasty: jitter has caused a failover".to_owned());
        }
        self.check_served(first, None, Ms::MAX)
            .map_err(|call| format!("disturbed: jitter, {call}"))?;
        self.finish()
    }

    /// Lets a busy leader fail. No write at another node may fail, and one must be acknowledged within `limit`.
    pub fn run_distant_failover(mut self, fault: Fault, limit: Ms) -> Verdict {
        let leader = self.settle()?;
        for _ in 0..4 {
            self.send_single(leader, true);
            self.rest(random_range(1..8))?;
        }
        let (first, time) = (
            self.history.lock().calls.len(),
            self.now..self.now + 2 * limit,
        );
        self.faults
            .begin(fault, leader, time, &mut self.machines, &mut self.network);
        (0..self.machines.len())
            .filter(|it| *it != leader)
            .for_each(|it| self.send_single(it, true));
        self.rest(2 * limit)?;
        self.check_served(first, Some(leader), 2 * limit)
            .map_err(|call| format!("disturbed: {fault:?}, {call}"))?;
        let times = self.history.lock().times[first..].to_vec();
        let waits = Vec::from_iter(
            times
                .iter()
                .filter(|it| it.0 != leader)
                .map(|(_, it)| it.end - it.start),
        );
        tracing::info!(?fault, ?waits, "MEASURED failover");
        if waits.iter().all(|wait| *wait > limit) {
            return Err(format!(
                "disturbed: {fault:?}, writes wait for {waits:?} ms"
            ));
        }
        self.finish()
    }

    /// Kills the leader, and sends a command to the others again and again. It must never fail.
    pub fn run_command_in_election(mut self, command: &str, length: Ms) -> Verdict {
        let leader = self.settle()?;
        let time = self.now..self.now + 2 * length;
        (self.faults).begin(
            Fault::Kill,
            leader,
            time,
            &mut self.machines,
            &mut self.network,
        );
        let mut answers = Vec::new();
        for _ in 0..CLIENTS_MAX {
            let others = (0..self.machines.len()).filter(|it| *it != leader);
            answers.extend(others.map(|it| self.send_pipeline(it, None, command)));
            self.rest(length / 2 / CLIENTS_MAX as Ms)?;
        }
        self.rest(length)?;
        // Of an error, only its code is kept.
        let is_error = |it: &Vec<String>| it[0].bytes().all(|byte| byte.is_ascii_uppercase());
        match answers.iter().find(|it| it.get().is_none_or(is_error)) {
            Some(answer) => Err(format!("disturbed: {command} gets {:?}", answer.get())),
            None => self.finish(),
        }
    }

    /// Cuts off a leader that has a long lease and is still read from. Its followers lower their setting at that moment.
    pub fn run_shortened_lease(mut self, restarts: bool) -> Verdict {
        let leader = self.settle()?;
        let (followers, until) = ([1, 2].map(|it| (leader + it) % 3), self.now + 1500);
        for follower in followers {
            self.network.path(leader, follower).cut_until = until;
            self.network.path(follower, leader).cut_until = until;
            self.set_round_trip(follower, 0);
        }
        self.rest(20)?;
        if restarts {
            followers.iter().for_each(|it| self.machines[*it].kill());
        }
        while self.now < until {
            self.send_single(leader, false);
            self.send_single(followers[0], true);
            self.rest(40)?;
        }
        self.finish()
    }

    /// Reads a key at a leader whose write of it will be lost.
    pub fn run_read_of_lost_write(mut self) -> Verdict {
        let leader = self.settle()?;
        for follower in [1, 2].map(|it| (leader + it) % 3) {
            self.network.path(leader, follower).cut_until = self.now + 100;
        }
        for writes in [true, false] {
            self.send_single(leader, writes);
            self.rest(15)?;
        }
        let time = self.now..self.now + 1500;
        self.faults.begin(
            Fault::PowerLoss,
            leader,
            time,
            &mut self.machines,
            &mut self.network,
        );
        self.finish()
    }

    /// Names the zone of each machine in turn, which must then lead everything. No request may fail.
    pub fn run_leader_zones(mut self) -> Verdict {
        self.settle()?;
        let first = self.history.lock().calls.len();
        for (machine, zone) in [(2, "zone-0"), (1, "zone-2")] {
            self.consensus.set_leader_zone(zone);
            self.inform_all_but(usize::MAX, 0);
            self.faults.over_at = self.now;
            let engine = self.machines[machine]
                .process
                .as_ref()
                .expect("it runs")
                .node
                .engine
                .clone();
            while !self.ids().all(|id| engine.replica_of(id).leads()) {
                if self.is_overdue() {
                    return Err(format!("misplaced: {zone} does not lead"));
                }
                self.work(64)?;
            }
            self.heal()?;
        }
        self.check_served(first, None, Ms::MAX)
            .map_err(|call| format!("disturbed: a new leader zone, {call}"))?;
        self.finish()
    }

    /// Like [`World::run`], while each node changes its `cluster-round-trip-ms` at random, and the leader zone changes.
    pub fn run_with_changing_settings(mut self) -> Verdict {
        self.heal()?;
        let (end, count) = (self.now + 3000, self.machines.len());
        while self.now < end {
            if one_in(400) {
                self.set_round_trip(random_range(0..count), one_of(&[0, 20, 80, 200]));
            }
            if one_in(1500) {
                self.consensus
                    .set_leader_zone(one_of(&["", "zone-0", "zone-1"]));
            }
            if count > 3 && one_in(1500) {
                self.consensus.plan_move();
            }
            self.faults
                .step(self.now, &mut self.machines, &mut self.network);
            self.work(16)?;
        }
        let delay = self.network.delay;
        self.stretched(delay, 2 * delay).finish()
    }
}
