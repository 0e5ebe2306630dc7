//! Scenarios in which replicas of three nodes must come back in sync without a full resynchronization.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use coterie_base::events::EventClasses;
use coterie_engine::{ExpiryCycle, Wanted};
use coterie_executor::execute_one;
use coterie_executor::messaging::messages::{deliver, follow_up_expiries};
use coterie_executor::session::{Origin, Session};
use coterie_protocol::{DatabaseId, OwnedRequest};
use coterie_store::value::cold::Wait;

use super::{Call, Fault, Ms, Process, World};

/// All keys here have this tag.
const TAG: &str = "{a}";
/// Time for a failover or a restart.
const SETTLED_AFTER: Ms = 400;

/// The event that follows a broken connection in the middle of a resynchronization.
#[derive(Clone, Copy, Debug)]
pub enum Interruption {
    Reconnection,
    Restart,
    RestartFromCheckpoint,
    Failover,
}

impl World {
    /// Both followers fall behind. One catches up from the leader, restarts, and passes the history on to the other.
    pub fn run_catch_up(mut self) -> Result<Vec<Call>, String> {
        let [leader, near, far] = self.roles()?;
        self.take_down(far)?;
        self.append_much(leader)?;
        self.isolate(leader, 100);
        self.append_much(leader)?;
        self.network.path(leader, near).lose_bytes();
        self.take_down(leader)?;
        self.bring_up(leader)?;
        self.check_partial(leader)?;
        self.append_much(leader)?;
        self.take_down(leader)?;
        self.take_down(near)?;
        self.machines[far].down_until = 0;
        self.bring_up(near)?;
        self.check_partial(near)?;
        self.bring_up(leader)?;
        self.compare()
    }

    /// A leader writes what no other node receives, and returns after they have changed some of the same keys.
    pub fn run_rewind(mut self) -> Result<Vec<Call>, String> {
        let [leader, ..] = self.diverge()?;
        self.bring_up(leader)?;
        self.check_equal()?;
        // Its log must lead to the same data.
        self.take_down(leader)?;
        self.bring_up(leader)?;
        self.compare()
    }

    /// The same, but it has missed much more, and its resynchronization is interrupted halfway.
    pub fn run_resumption(mut self, interruption: Interruption) -> Result<Vec<Call>, String> {
        let [former, one, other] = self.diverge()?;
        let id = self.partition_of(TAG);
        let leads = |it: &usize| self.running(*it).node.engine.replica_of(id).leads();
        let leader = [one, other].into_iter().find(leads).expect("a failover");
        (0..10).try_for_each(|_| self.append_much(leader))?;
        let replication = self.running(leader).replication.clone();
        let sent = || replication.linearizable.resyncs.bytes.load(Relaxed);
        let before = sent();
        self.machines[former].down_until = 0;
        // Otherwise all batches may arrive within the step that sends them.
        self.network.delay = 2;
        self.pass_until(|| sent() > before)?;
        drop(replication);
        // Lets the batches pile up.
        self.network.path(leader, former).cut_until = self.now + 6;
        self.pass(5)?;
        self.network.path(leader, former).break_halfway();
        self.step()?;
        if self
            .running(former)
            .node
            .engine
            .replica_of(id)
            .standing()
            .is_complete()
        {
            return Err("stuck: the resynchronization was not interrupted".to_owned());
        }
        match interruption {
            Interruption::Reconnection => {}
            Interruption::Restart => self.restart(former)?,
            Interruption::RestartFromCheckpoint => {
                self.machines[former].make_checkpoint();
                self.restart(former)?;
            }
            Interruption::Failover => self.restart(leader)?,
        }
        self.compare()
    }

    /// Returns a leader that is down with uncommitted changes, and the other machines.
    fn diverge(&mut self) -> Result<[usize; 3], String> {
        let roles @ [leader, other, _] = self.roles()?;
        let committed = [
            "SET deleted{a} 1",
            "RPUSH retyped{a} a",
            "RPUSH list{a} a b",
        ];
        self.send(leader, &committed)?;
        self.isolate(leader, 100);
        let lost = [
            "DEL deleted{a}",
            "SET retyped{a} x",
            "LPOP list{a}",
            "SET new{a} 1",
        ];
        self.send(leader, &lost)?;
        (0..3).for_each(|to| self.network.path(leader, to).lose_bytes());
        self.take_down(leader)?;
        self.send(other, &["RPUSH retyped{a} b", "RPUSH list{a} c"])?;
        Ok(roles)
    }

    /// A frozen leader wakes up and lets a key expire, which the next leader has made persistent meanwhile.
    pub fn run_early_expiry(mut self) -> Result<Vec<Call>, String> {
        let [leader, other, _] = self.roles()?;
        self.expire_early(leader, other)?;
        self.compare()
    }

    /// The same while `expired` events are wanted. In the single layout, the former leader stays a follower.
    pub fn run_early_expiry_event(mut self) -> Result<Vec<Call>, String> {
        let [leader, other, _] = self.roles()?;
        let Process { node, runtime, .. } = self.running(leader);
        node.engine
            .set_wanted(Wanted::new(EventClasses::EXPIRED, false));
        runtime.spawn(deliver(node.clone()));
        runtime.spawn(follow_up_expiries(node.clone()));
        self.expire_early(leader, other)?;
        self.check_equal()?;
        self.pass(SETTLED_AFTER)?;
        if self.running(leader).node.retained_expiry_bytes() > 0 {
            return Err("surplus: an expired event of a key that exists".to_owned());
        }
        self.finish()
    }

    fn expire_early(&mut self, leader: usize, other: usize) -> Result<(), String> {
        const FROZEN: Ms = 1500;
        self.send(leader, &["SET volatile{a} 1 PX 1000"])?;
        let time = self.now..self.now + FROZEN;
        self.faults.begin(
            Fault::Freeze,
            leader,
            time,
            &mut self.machines,
            &mut self.network,
        );
        self.pass(SETTLED_AFTER)?;
        self.send(other, &["PERSIST volatile{a}"])?;
        let Process { node, runtime, .. } = self.running(leader);
        let _inside = runtime.enter();
        ExpiryCycle::default().step(&node.engine, 64, node.now_ms() + FROZEN);
        Ok(())
    }

    /// The leader fails. By the time that a follower votes, its earlier records must be synced.
    pub fn run_early_sync(mut self, fault: Fault) -> Result<Vec<Call>, String> {
        let [leader, other, _] = self.roles()?;
        self.send(leader, &["SET unsynced{a} 1"])?;
        let (engine, id) = (
            self.running(other).node.engine.clone(),
            self.partition_of(TAG),
        );
        let (end, voted) = (engine.log().appended(), engine.store().voted_term(id));
        let time = self.now..self.now + 2 * SETTLED_AFTER;
        self.faults
            .begin(fault, leader, time, &mut self.machines, &mut self.network);
        self.pass_until(|| engine.store().voted_term(id) != voted)?;
        if engine.log().durable() < end {
            return Err("slow: a vote waits for the sync of earlier records".to_owned());
        }
        drop(engine);
        self.finish()
    }

    /// A leader is asked to stop while a follower needs a resynchronization.
    pub fn run_stop_during_catch_up(mut self) -> Result<Vec<Call>, String> {
        let [first, near, far] = self.roles()?;
        self.take_down(far)?;
        self.append_much(first)?;
        self.take_down(first)?;
        self.bring_up(first)?;
        let id = self.partition_of(TAG);
        let leader = if self.running(first).node.engine.replica_of(id).leads() {
            first
        } else {
            near
        };
        let replication = self.running(leader).replication.clone();
        self.machines[far].down_until = 0;
        self.pass_until(|| replication.peers.all().iter().any(|it| it.lacks.has(id)))?;
        self.isolate(far, 50);
        let prepare = async move { replication.prepare_stop(Duration::from_secs(1)).await };
        let prepared = self.running(leader).runtime.spawn(prepare);
        self.pass_until(|| prepared.is_finished())?;
        if !self.running(far).node.engine.replica_of(id).is_in_sync() {
            return Err("hasty: the leader stops before its follower is in sync".to_owned());
        }
        self.compare()
    }

    pub(super) fn pass_until(&mut self, is_reached: impl Fn() -> bool) -> Result<(), String> {
        for _ in 0..5 * SETTLED_AFTER {
            if is_reached() {
                return Ok(());
            }
            self.step()?;
        }
        Err("stuck: the scenario does not reach its next step".to_owned())
    }

    /// Lets the cluster settle. Returns the leader of the keys, and the other machines.
    pub(super) fn roles(&mut self) -> Result<[usize; 3], String> {
        self.heal()?;
        let id = self.partition_of(TAG);
        let leader = (0..3).find(|it| self.running(*it).node.engine.replica_of(id).leads());
        Ok([0, 1, 2].map(|next| (leader.expect("it has healed") + next) % 3))
    }

    pub(super) fn running(&self, machine: usize) -> &Process {
        self.machines[machine].process.as_ref().expect("it runs")
    }

    pub(super) fn pass(&mut self, time: Ms) -> Result<(), String> {
        (0..time).try_for_each(|_| self.step())
    }

    /// Holds up all that a machine sends.
    pub(super) fn isolate(&mut self, machine: usize, time: Ms) {
        (0..3).for_each(|to| self.network.path(machine, to).cut_until = self.now + time);
    }

    pub(super) fn take_down(&mut self, machine: usize) -> Result<(), String> {
        self.machines[machine].kill();
        self.machines[machine].down_until = Ms::MAX;
        self.pass(SETTLED_AFTER)
    }

    pub(super) fn bring_up(&mut self, machine: usize) -> Result<(), String> {
        self.machines[machine].down_until = 0;
        self.faults.over_at = self.now;
        self.pass(2 * SETTLED_AFTER)
    }

    pub(super) fn restart(&mut self, machine: usize) -> Result<(), String> {
        self.take_down(machine)?;
        self.bring_up(machine)
    }

    /// Sends each command from a client of its own, and leaves time for their commits.
    pub(super) fn send(&mut self, machine: usize, commands: &[&str]) -> Result<(), String> {
        for command in commands {
            self.send_command(machine, command);
        }
        self.pass(30)
    }

    pub(super) fn send_command(&mut self, machine: usize, command: &str) {
        let request = OwnedRequest::new(&Vec::from_iter(command.split(' ').map(str::as_bytes)));
        self.send_client(machine, |it| async move {
            let mut session = Session::of(Origin::of_caller(&it.node, ""));
            execute_one(&it.node, &mut session, &request).await;
        });
    }

    /// Writes more than the start of a term brings.
    pub(super) fn append_much(&mut self, machine: usize) -> Result<(), String> {
        let command = format!("APPEND long{TAG} {}", "x".repeat(20_000));
        self.send(machine, &[command.as_str(); 4])
    }

    fn check_partial(&self, machine: usize) -> Result<(), String> {
        let sent = &self.running(machine).replication.linearizable.resyncs;
        match (sent.partial.load(Relaxed), sent.full.load(Relaxed)) {
            (1.., 0) => Ok(()),
            counts => Err(format!(
                "wasteful: {counts:?} partial and full resynchronizations"
            )),
        }
    }

    /// Checks that all replicas have the same keys, and none has needed a full resynchronization.
    fn check_equal(&mut self) -> Result<(), String> {
        self.heal()?;
        let id = self.partition_of(TAG);
        let stores = [0, 1, 2].map(|machine| self.running(machine).node.engine.store());
        // Each replica frees expired keys in its own time.
        let times = stores.map(|store| store.lock(id).time());
        let contents = stores.map(|store| {
            let (guard, mut all) = (store.lock(id), Vec::new());
            guard.scan_entries(DatabaseId::DEFAULT, 0, |entry| {
                let is_live = |time| guard.find(DatabaseId::DEFAULT, entry.key(), time).is_some();
                if times.into_iter().any(is_live) {
                    guard
                        .resident(entry, Wait::Block)
                        .expect("a sound value")
                        .encode(&mut all);
                }
                false
            });
            all
        });
        let full = |it| {
            self.running(it)
                .replication
                .linearizable
                .resyncs
                .full
                .load(Relaxed)
        };
        if contents.iter().any(|it| *it != contents[0]) {
            Err("unequal: after a resynchronization".to_owned())
        } else if (0..3).any(|it| full(it) > 0) {
            Err("wasteful: a full resynchronization".to_owned())
        } else {
            Ok(())
        }
    }

    pub(super) fn compare(mut self) -> Result<Vec<Call>, String> {
        self.check_equal()?;
        self.finish()
    }
}
