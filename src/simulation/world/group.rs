//! Scenarios in which a replica of a group of four partitions could end up with half of a transaction.

use coterie_base::test_hooks::{FastPath, simulated};
use coterie_config::Layout;
use coterie_protocol::DatabaseId;

use super::{Call, Fault, Ms, Process, World};

/// A transaction with a key in each partition.
const MSET: &str = "MSET x{a} 1 x{b} 1 x{c} 1 x{d} 1";

/// The fate of a partial replica before the complete one returns.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Partial {
    /// It no longer knows how it voted before the term, as after a possible log loss.
    Forgets,
    Runs,
    /// It restarts from its log, and then from a checkpoint.
    Restarts,
}

impl World {
    /// A leader fails with a transaction that only it has. It returns when its successor has failed too, and has left the
    /// third replica partial. Unless that one forgets its votes, the two must elect a leader.
    pub fn run_partial_replica(mut self, fate: Partial) -> Result<Vec<Call>, String> {
        let [first, second, _] = self.leave_partial(fate)?;
        self.bring_up(first)?;
        let engine = &self.running(first).node.engine;
        if fate != Partial::Forgets && !self.ids().all(|id| engine.replica_of(id).leads()) {
            return Err("stuck: the complete replica does not lead".to_owned());
        }
        self.finish_with(second)
    }

    /// The same, but the layout becomes sharded while the group has no leader.
    pub fn run_leaderless_layout_change(mut self) -> Result<Vec<Call>, String> {
        let [first, second, _] = self.leave_partial(Partial::Forgets)?;
        self.consensus.set_layout(Layout::Sharded);
        self.bring_up(first)?;
        self.finish_with(second)
    }

    /// The two that run can't elect a leader. Both must notice that, until the third returns.
    pub fn run_stalled_election(mut self) -> Result<Vec<Call>, String> {
        let [first, second, partial] = self.leave_partial(Partial::Forgets)?;
        let stalled = |world: &World| {
            [first, partial].map(|it| {
                let replication = &world.running(it).replication;
                let ids = replication.engine.store().ids();
                ids.filter(|id| replication.is_stalled(*id)).count()
            })
        };
        self.bring_up(first)?;
        self.pass(4000)?;
        let during = stalled(&self);
        self.bring_up(second)?;
        self.pass(1000)?;
        match (during, stalled(&self)) {
            ([4, 4], [0, 0]) => self.finish(),
            counts => Err(format!("unnoticed: {counts:?} stalled partitions")),
        }
    }

    /// A leader returns with uncommitted changes, is elected again, and is lost for good after a time. The follower that has all
    /// committed changes must be able to lead, whenever that happens (G6).
    pub fn run_second_failure(mut self, after: Ms) -> Result<Vec<Call>, String> {
        let [leader, near, far] = self.roles()?;
        self.take_down(far)?;
        self.send(leader, &["SET committed{b} 1"])?;
        self.isolate(leader, 100);
        // Without the transaction, the follower has all of some partitions.
        if after % 2 == 1 {
            self.send(leader, &[MSET])?;
        }
        self.append_much(leader)?;
        self.network.path(leader, near).lose_bytes();
        self.take_down(leader)?;
        self.machines[leader].down_until = 0;
        self.network.delay = 2;
        let id = self.partition_of(MSET);
        let leads = |it: &Process| it.node.engine.replica_of(id).leads();
        self.faults.over_at = self.now;
        while !self.machines[leader].process.as_ref().is_some_and(leads) && !self.is_overdue() {
            self.step()?;
        }
        self.pass(after)?;
        self.network.path(leader, near).lose_bytes();
        self.take_down(leader)?;
        self.bring_up(far)?;
        self.pass(1000)?;
        if !leads(self.running(near)) {
            return Err("stuck: two of three nodes have no leader".to_owned());
        }
        self.check_atomic(near)?;
        self.finish_with(leader)
    }

    /// Returns the two leaders that have failed, and the partial replica.
    fn leave_partial(&mut self, fate: Partial) -> Result<[usize; 3], String> {
        // It would otherwise take a lag of many megabytes.
        simulated::close(FastPath::WholeReplay);
        let [first, second, partial] = self.roles()?;
        self.take_down(partial)?;
        self.append_much(first)?;
        self.isolate(first, 100);
        self.send(first, &[MSET])?;
        self.network.path(first, second).lose_bytes();
        self.take_down(first)?;
        (self.machines[partial].down_until, self.faults.over_at) = (0, self.now);
        while !self.has_mixed_terms(partial) {
            self.step()?;
            if self.is_overdue() {
                return Err("stuck: no replica becomes partial".to_owned());
            }
        }
        self.isolate(second, 100);
        self.pass(20)?;
        self.network.path(second, partial).lose_bytes();
        self.take_down(second)?;
        if fate == Partial::Forgets {
            self.running(partial).node.engine.forget_prior_votes();
        }
        if fate != Partial::Runs {
            self.restart(partial)?;
        }
        if fate == Partial::Restarts {
            self.machines[partial].make_checkpoint();
            self.restart(partial)?;
        }
        Ok([first, second, partial])
    }

    fn finish_with(mut self, returning: usize) -> Result<Vec<Call>, String> {
        self.bring_up(returning)?;
        self.heal()?;
        self.check_atomic(returning)?;
        self.finish()
    }

    /// A follower loses power while a transaction is all that it has not synced.
    pub fn run_torn_tail(mut self) -> Result<Vec<Call>, String> {
        let [leader, follower, _] = self.roles()?;
        self.machines[follower]
            .process
            .iter_mut()
            .for_each(Process::sync);
        self.machines[follower].slow_disk_until = self.now + 100;
        self.send(leader, &[MSET])?;
        let time = self.now..self.now + 10;
        self.faults.begin(
            Fault::PowerLoss,
            follower,
            time,
            &mut self.machines,
            &mut self.network,
        );
        while self.machines[follower].process.is_none() {
            self.step()?;
        }
        self.check_atomic(follower)?;
        self.finish()
    }

    fn has_mixed_terms(&self, machine: usize) -> bool {
        self.machines[machine].process.as_ref().is_some_and(|it| {
            let terms = || {
                self.ids()
                    .map(|id| it.node.engine.replica_of(id).position().term)
            };
            terms().min() != terms().max()
        })
    }

    fn check_atomic(&self, machine: usize) -> Result<(), String> {
        let store = self.running(machine).node.engine.store();
        let keys = MSET.split(' ').skip(1).step_by(2).map(str::as_bytes);
        let has = |key: &&[u8]| {
            store
                .lock(store.partition_of(key))
                .version_of(DatabaseId::DEFAULT, key)
                .is_some()
        };
        match keys.filter(has).count() {
            0 | 4 => Ok(()),
            count => Err(format!(
                "torn: {count} of the 4 keys of a transaction exist"
            )),
        }
    }
}
