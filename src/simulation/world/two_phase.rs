//! Schedules in which a rule of distributed transactions matters. Each returns what clients have seen.

use std::sync::{Arc, OnceLock};

use coterie_config::{Durability, Layout};
use coterie_executor::execute_one;
use coterie_executor::node::distributed::{Breakpoint, Distributed};
use coterie_executor::session::{Origin, Session};
use coterie_protocol::OwnedRequest;

use super::{Fault, Ms, World, machine_of};

/// The machines that lead the keys `{b}` and `{d}`, and the third one.
pub const HOME: usize = 0;
pub const PARTICIPANT: usize = 1;
const COORDINATOR: usize = 2;

const WRITE: &str = "MSET {b} 1 {d} 1";
const READ: &str = "MGET {b} {d}";

/// The values of a reply with spaces between them, once it is there.
type Answer = Arc<OnceLock<String>>;
pub type Seen = Result<String, String>;

/// A cluster in which both keys are 0.
pub struct Schedule(World);

impl Schedule {
    pub fn with(durability: Durability, failure_timeout: Ms) -> Result<Self, String> {
        let mut world = World::of(3, 4, 1, failure_timeout);
        for machine in &mut world.machines {
            machine.config.durability = durability;
        }
        Self::of(world)
    }

    fn of(world: World) -> Result<Self, String> {
        let mut world = world.in_layout(Layout::Sharded);
        world.heal()?;
        world.await_first_replicas()?;
        let leader = |key| {
            machine_of(
                world
                    .consensus
                    .topology
                    .placement(world.partition_of(key))
                    .replicas[0],
            )
        };
        assert_eq!(["b", "d"].map(leader), [HOME, PARTICIPANT]);
        let mut schedule = Schedule(world);
        schedule.ask(HOME, "MSET {b} 0 {d} 0")?;
        Ok(schedule)
    }

    pub fn write_a_locked_key(mut self) -> Seen {
        let paused = self.pause(Breakpoint::Executed, WRITE)?;
        let appended = self.send(HOME, "APPEND {d} x");
        self.pass(300)?;
        self.resume(paused)?;
        self.wait(&appended)?;
        self.ask(HOME, READ)
    }

    /// Returns the reply to a blocking command at a machine, whose list has an element once it is unlocked.
    pub fn pop_a_locked_key(mut self, machine: usize) -> Seen {
        self.ask(HOME, "RPUSH list{b} job")?;
        let paused = self.pause(Breakpoint::Executed, "RENAME list{b} list{d}")?;
        let popped = self.send(machine, "BLPOP list{d} 0");
        self.pass(50)?;
        self.resume(paused)?;
        self.wait(&popped)
    }

    /// Returns the replies of a pipeline whose second key is locked.
    pub fn batch_on_a_locked_key(mut self) -> Seen {
        let paused = self.pause(Breakpoint::Executed, WRITE)?;
        // A read leaves its node with a lease.
        self.ask(PARTICIPANT, "EXISTS other{d}")?;
        let replies = self
            .0
            .send_series(PARTICIPANT, "INCR other{d};INCR {d};GET {d}");
        self.pass(50)?;
        self.resume(paused)?;
        self.wait(&replies)
    }

    pub fn change_a_key_whose_read_lock_is_lost(mut self) -> Seen {
        let paused = self.pause(Breakpoint::Executed, "COPY {d} {b} REPLACE")?;
        self.kill(PARTICIPANT, 300)?;
        self.ask(HOME, "SET {d} 2")?;
        self.resume(paused)?;
        self.ask(HOME, READ)
    }

    /// Returns whether the key was made persistent, and whether it exists.
    pub fn persist_a_key_that_expires(mut self, point: Breakpoint) -> Seen {
        self.ask(HOME, "PEXPIRE {d} 200")?;
        let paused = self.pause(
            point,
            "EVAL redis.call('incr','{b}')return(redis.call('persist','{d}')) 0",
        )?;
        self.pass(400)?;
        Ok(format!(
            "{} {}",
            self.resume(paused)?,
            self.ask(HOME, "EXISTS {d}")?
        ))
    }

    /// The participant's first replica misses the prepare, is resynchronized, and leads again.
    pub fn replace_a_prepared_leader(mut self) -> Seen {
        self.kill(PARTICIPANT, 600)?;
        let paused = self.pause(Breakpoint::Decided, WRITE)?;
        self.0
            .machines
            .iter_mut()
            .for_each(|it| it.make_checkpoint());
        self.pass(500)?;
        self.0.await_first_replicas()?;
        self.resume(paused)?;
        self.ask(HOME, READ)
    }

    pub fn suspect_a_live_coordinator(mut self) -> Seen {
        let paused = self.pause(Breakpoint::Prepared, WRITE)?;
        self.0.network.path(COORDINATOR, PARTICIPANT).cut_until = self.0.now + 800;
        self.pass(900)?;
        self.resume(paused)?;
        self.ask(HOME, READ)
    }

    /// The coordinator dies once its messages after a point have reached only one of the leaders.
    pub fn lose_the_message_to(mut self, machine: usize, point: Breakpoint) -> Seen {
        let (owner, _) = self.pause(point, WRITE)?;
        self.0.network.path(COORDINATOR, machine).cut_until = self.0.now + 40;
        drop(owner);
        self.pass(30)?;
        self.0.network.path(COORDINATOR, machine).lose_bytes();
        self.kill(COORDINATOR, 10_000)?;
        self.pass(300)?;
        self.ask(HOME, READ)
    }

    /// Returns the number of leaders that have voted before any sync has ended, and whether the client is answered after
    /// those syncs without another.
    pub fn count_rounds_of_syncs(mut self) -> Seen {
        self.pass(200)?;
        self.0.set_disks_stalled(true);
        let (owner, answer) = self.begin(Breakpoint::Decided, WRITE);
        self.pass(40)?;
        let has_voted = |(machine, key): &(usize, &str)| {
            let process = self.0.machines[*machine].process.as_ref().expect("it runs");
            let (store, id) = (process.node.engine.store(), self.0.partition_of(key));
            (store.lock(id).intents_mut()).is_some_and(|it| it.logged().count() > 0)
        };
        let votes = [(HOME, "b"), (PARTICIPANT, "d")]
            .into_iter()
            .filter(has_voted)
            .count();
        self.0.set_disks_stalled(false);
        self.reach_breakpoint(&answer)?;
        self.0.set_disks_stalled(true);
        drop(owner);
        self.pass(60)?;
        Ok(format!("{votes} {:?}", answer.get()))
    }

    /// Returns `shared` if each of six transactions at once takes at most half as many packets as a single one.
    pub fn count_packets(mut self) -> Seen {
        let mut packets_of = |count: usize| -> Result<usize, String> {
            self.pass(200)?;
            let before = self.0.network.packet_count;
            let line = |number| format!("MSET {number}{{b}} 1 {number}{{d}} 1");
            let answers = Vec::from_iter((0..count).map(|it| self.send(COORDINATOR, &line(it))));
            answers.iter().try_for_each(|it| self.wait(it).map(drop))?;
            Ok(self.0.network.packet_count - before)
        };
        let (one, six) = (packets_of(1)?, packets_of(6)?);
        Ok(match six <= 3 * one {
            true => "shared".to_owned(),
            false => format!("{six} packets against {one}"),
        })
    }

    /// Returns the reply of a script with twenty calls, and whether it has taken as few round trips as one with two.
    pub fn count_rounds_of_a_script(mut self) -> Seen {
        const DELAY: Ms = 10;
        self.0.network.delay = DELAY;
        let mut run = |calls: usize| -> Result<(String, Ms), String> {
            self.pass(500)?;
            let body = "redis.call('incr',KEYS[1])redis.call('incr',KEYS[2])".repeat(calls / 2);
            let line = format!("EVAL {body}return(redis.call('get',KEYS[2])) 2 {{b}} {{d}}");
            let began = self.0.now;
            Ok((self.ask(COORDINATOR, &line)?, self.0.now - began))
        };
        let ((_, short), (reply, long)) = (run(2)?, run(20)?);
        let values = self.ask(HOME, READ)?;
        Ok(format!("{reply} {values} {}", long < short + 2 * DELAY))
    }

    /// Returns what a scan finds of a transaction that is committed, but not applied yet.
    pub fn scan_before_the_changes_are_applied(mut self, line: &str) -> Seen {
        let paused = self.pause(Breakpoint::Decided, "MSET {b} 1 new{d} 1")?;
        let found = self.send(HOME, line);
        self.pass(50)?;
        self.resume(paused)?;
        self.wait(&found)
    }

    /// All machines lose power right after the reply, which has had time to overtake their syncs.
    pub fn cut_all_power_after_the_reply(mut self) -> Seen {
        self.0.machines.iter_mut().for_each(|it| it.write_back());
        self.0.set_disks_stalled(true);
        let written = self.send(COORDINATOR, WRITE);
        self.pass(40)?;
        self.0.set_disks_stalled(false);
        self.wait(&written)?;
        self.lose_all_power()
    }

    pub fn kill_the_coordinator(mut self, point: Breakpoint, layout: Layout) -> Seen {
        let _paused = self.pause(point, WRITE)?;
        match layout {
            Layout::Single => self.0.form_group()?,
            _ => self.0.consensus.set_layout(layout),
        }
        self.kill(COORDINATOR, 10_000)?;
        self.ask(HOME, READ)
    }

    pub fn cut_all_power(mut self, point: Breakpoint) -> Seen {
        let _paused = self.pause(point, WRITE)?;
        self.lose_all_power()
    }

    fn lose_all_power(mut self) -> Seen {
        for machine in [HOME, PARTICIPANT, COORDINATOR] {
            self.inflict(Fault::PowerLoss, machine, 50);
        }
        self.0.heal()?;
        // A participant that was back before the home is in doubt until it asks again.
        self.pass(400)?;
        self.ask(HOME, READ)
    }

    /// The read reaches the first key before both writes, and the second after them.
    pub fn read_around_two_writes(mut self) -> Seen {
        self.0.network.path(HOME, PARTICIPANT).cut_until = self.0.now + 60;
        let read = self.send(HOME, READ);
        self.pass(8)?;
        self.ask(HOME, "SET {b} 1")?;
        self.ask(PARTICIPANT, "SET {d} 1")?;
        self.wait(&read)
    }

    fn pass(&mut self, length: Ms) -> Result<(), String> {
        (0..length).try_for_each(|_| self.0.step())
    }

    /// Kills a machine, and waits for the failover.
    fn kill(&mut self, machine: usize, length: Ms) -> Result<(), String> {
        self.inflict(Fault::Kill, machine, length);
        self.pass(200)
    }

    fn inflict(&mut self, fault: Fault, machine: usize, length: Ms) {
        let World {
            now,
            faults,
            machines,
            network,
            ..
        } = &mut self.0;
        faults.begin(fault, machine, *now..*now + length, machines, network);
    }

    fn send(&mut self, machine: usize, line: &str) -> Answer {
        let (answer, request) = (
            Answer::default(),
            OwnedRequest::new(&Vec::from_iter(line.split(' '))),
        );
        let place = answer.clone();
        self.0.send_client(machine, |visitor| async move {
            let mut session = Session::of(Origin::of_caller(&visitor.node, ""));
            let reply = execute_one(&visitor.node, &mut session, &request)
                .await
                .bytes;
            let reply = String::from_utf8_lossy(&reply).replace(':', "");
            place.get_or_init(|| {
                Vec::from_iter(reply.lines().filter(|it| !it.starts_with(['*', '$']))).join(" ")
            });
        });
        answer
    }

    fn wait(&mut self, answer: &Answer) -> Seen {
        while answer.get().is_none() && !self.0.is_overdue() {
            self.0.step()?;
        }
        let reply = answer.get().filter(|reply| !reply.starts_with('-'));
        reply.cloned().ok_or_else(|| format!("held: {answer:?}"))
    }

    fn ask(&mut self, machine: usize, line: &str) -> Seen {
        let answer = self.send(machine, line);
        self.wait(&answer)
    }

    /// Begins a transaction that stays at a point while the first result lives.
    fn pause(&mut self, point: Breakpoint, line: &str) -> Result<(Arc<()>, Answer), String> {
        let (owner, answer) = self.begin(point, line);
        self.reach_breakpoint(&answer)?;
        Ok((owner, answer))
    }

    fn begin(&mut self, point: Breakpoint, line: &str) -> (Arc<()>, Answer) {
        let owner = Arc::new(());
        *self.coordinator().breakpoint.lock() = Some((point, Arc::downgrade(&owner) as _));
        (owner, self.send(COORDINATOR, line))
    }

    fn reach_breakpoint(&mut self, answer: &Answer) -> Result<(), String> {
        while self.coordinator().breakpoint.lock().is_some() {
            assert!(!self.0.is_overdue(), "{answer:?}");
            self.0.step()?;
        }
        Ok(())
    }

    fn coordinator(&self) -> &Distributed {
        let process = self.0.machines[COORDINATOR].process.as_ref();
        &process.expect("it runs").node.distributed
    }

    fn resume(&mut self, (owner, answer): (Arc<()>, Answer)) -> Seen {
        drop(owner);
        self.wait(&answer)
    }
}
