//! Runs of a primary and a standby cluster, which may change their roles.

mod ledgers;
mod prefix;
#[cfg(feature = "search")]
mod search;
mod side;
mod wan;

use std::sync::Arc;

use coterie_base::lock::Mutex;
use coterie_base::test_hooks::random_range;
use coterie_executor::feeds::region::{Fork, Rewind, Role};
use coterie_executor::node::Node;
use coterie_feeds::changes::mirror::{Mirror, contents};
use coterie_feeds::changes::{Cursor, Scope, Start};
use coterie_feeds::regions::apply::{self, ApplyError};
use coterie_feeds::regions::link;
use coterie_protocol::PartitionId;
use futures_util::FutureExt;
use tokio::task::JoinHandle;

use super::HEALED_WITHIN;
use super::layouts::Layouts;
use super::workload::{EXPIRED_AFTER, Workload};
use crate::simulation::clients::Visitor;
use crate::simulation::faults::Fault;
use crate::simulation::judge::Call;
use crate::simulation::process::Process;
use crate::simulation::{Ms, one_in, one_of};
use ledgers::Ledgers;
use prefix::Samples;
use side::Side;
use wan::{PORTS, Wan};

const PRIMARY: usize = 0;
const STANDBY: usize = 1;

/// The findings of the standby's clients.
#[derive(Default)]
struct Findings {
    /// Number of the acknowledged transactions that precede a barrier which the standby has passed.
    confirmed: usize,
    wrong: Option<String>,
}

pub struct Regions {
    sides: [Side; 2],
    wan: Wan,
    writes_until: Ms,
    faults_until: Ms,
    /// The entries of the primary's transactions.
    acknowledged: Arc<Mutex<Vec<String>>>,
    findings: Arc<Mutex<Findings>>,
    samples: Samples,
}

impl Regions {
    pub fn new(primary: Workload, standby: Workload, failure_timeout: Ms) -> Regions {
        let partitions = if primary.layouts == Layouts::OnePartition {
            1
        } else {
            one_of(&[2, 4, 4])
        };
        let mut primary = Side::new(primary, partitions, 0, failure_timeout);
        let mut standby = Side::new(standby, partitions, PORTS as u16 / 2, failure_timeout);
        primary.link_to(&standby);
        standby.link_to(&primary);
        Regions {
            sides: [primary, standby],
            wan: Wan::open(),
            writes_until: 0,
            faults_until: 0,
            acknowledged: Arc::default(),
            findings: Arc::default(),
            samples: Samples::default(),
        }
    }

    /// The standby follows during random faults, and takes over in the middle of them. The old primary then follows it.
    pub fn run(mut self) -> Result<Vec<Call>, String> {
        let snapshot = self.follow()?;
        if one_in(2) {
            self.catch_up()?;
        }
        let length = random_range(300..1200);
        self.disturb_for(length + 300);
        self.pass(length)?;
        self.change_roles(&snapshot, one_in(4))?;
        let snapshot = self.follow()?;
        self.disturb_for(600);
        self.finish(&snapshot)
    }

    /// The standby takes over in the middle of transactions. A switchover finds it behind.
    pub fn run_takeover(mut self, is_planned: bool) -> Result<Vec<Call>, String> {
        let snapshot = self.follow()?;
        self.catch_up()?;
        self.pass(random_range(0..100))?;
        if is_planned {
            let now = self.now();
            self.wan.begin(Fault::Cut, now, now + 600);
            self.pass(150)?;
        }
        self.change_roles(&snapshot, is_planned)
            .map(|()| Vec::new())
    }

    /// A sharded standby is promoted after its runner has failed between the parts of a transaction (S10).
    pub fn run_interrupted_batch(mut self) -> Result<Vec<Call>, String> {
        let snapshot = self.follow()?;
        self.catch_up()?;
        self.writes_until = self.deadline();
        for is_wanted in [false, true] {
            while ledgers::are_all_in(&self.sides[STANDBY].staged()) != is_wanted {
                if self.now() > self.writes_until {
                    return Err("stuck: no transaction is staged".to_owned());
                }
                self.step()?;
            }
        }
        let world = &mut self.sides[STANDBY].world;
        let [runner, other] = [0, 1].map(|id| world.leading_machine(PartitionId(id)));
        world.network.path(runner, other).cut_until = world.now + 100;
        self.pass(60)?;
        self.sides[STANDBY].fail(Fault::PowerLoss, runner);
        self.change_roles(&snapshot, false).map(|()| Vec::new())
    }

    /// Each side loses a node. The standby must catch up without those, and without a new copy.
    pub fn run_lost_nodes(mut self) -> Result<Vec<Call>, String> {
        let snapshot = self.follow()?;
        self.catch_up()?;
        self.sides[STANDBY].resets = 0;
        for side in one_of(&[[PRIMARY, STANDBY], [STANDBY, PRIMARY]]) {
            self.pass(random_range(0..200))?;
            let side = &mut self.sides[side];
            // The first node is the most likely to have the link.
            let victim = one_of(&[0, random_range(0..side.world.machines.len())]);
            side.fail(
                one_of(&[Fault::Kill, Fault::Stop, Fault::PowerLoss]),
                victim,
            );
            side.world.machines[victim].down_until = Ms::MAX;
        }
        self.pass(200)?;
        self.catch_up()?;
        for machine in self.sides.iter_mut().flat_map(|it| &mut it.world.machines) {
            machine.down_until = 0;
        }
        self.writes_until = self.now() + 200;
        let calls = self.finish(&snapshot)?;
        match self.sides[STANDBY].resets {
            0 => Ok(calls),
            _ => Err("wasteful: the loss of a node has caused a new copy".to_owned()),
        }
    }

    /// Starts the writes, and then the link. Returns the primary's data from before both.
    fn follow(&mut self) -> Result<Mirror, String> {
        self.heal()?;
        let snapshot = self.perform(PRIMARY, "a snapshot", prefix::snapshot)?;
        self.writes_until = self.now() + 2000;
        self.pass(random_range(0..300))?;
        self.sides[STANDBY].take_role(Role::Standby);
        Ok(snapshot)
    }

    /// Takes the steps of `crates/feeds/src/regions/control/` for a switchover or a promotion, and prepares the old primary to follow.
    fn change_roles(&mut self, snapshot: &Mirror, is_planned: bool) -> Result<(), String> {
        if is_planned {
            self.seal(Role::Sealed)?;
            self.catch_up()?;
        }
        let (applied, origin) = self.promote()?;
        let promoted = self.perform(STANDBY, "a read", Ledgers::read)?;
        let confirmed = self.findings.lock().confirmed;
        promoted.check(&self.acknowledged.lock()[..confirmed])?;
        if !is_planned {
            self.seal(Role::Fenced)?;
        }
        self.writes_until = 0;
        self.heal()?;
        let old = self.perform(PRIMARY, "a read", Ledgers::read)?;
        promoted.check_prefix_of(&old)?;
        if is_planned && promoted != old {
            return Err("lost: a transaction, in a switchover".to_owned());
        }
        self.check_samples(snapshot)?;

        self.sides.reverse();
        (self.acknowledged, self.findings) = Default::default();
        self.sides[PRIMARY].take_role(Role::Primary);
        let [applied, origin] =
            [applied, origin].map(|it| postcard::to_vec(&it).expect("plain data"));
        let region = &mut self.sides[STANDBY].region;
        region.generation += 1;
        if is_planned {
            region.start = Some(origin);
        } else {
            let fork = Fork {
                applied,
                origin,
                ..Fork::default()
            };
            region.rewind = Some(Rewind {
                fork,
                saved: Some(String::new()),
            });
        }
        Ok(())
    }

    fn seal(&mut self, role: Role) -> Result<(), String> {
        let epoch = self.sides[PRIMARY].take_role(role);
        self.perform(PRIMARY, "a seal", |node| async move {
            apply::seal(&node, epoch).await.map_err(|it| it.to_string())
        })
    }

    /// Returns the cursors of the fork. A standby without a complete copy goes on following first.
    fn promote(&mut self) -> Result<(Cursor, Cursor), String> {
        loop {
            let epoch = self.sides[STANDBY].take_role(Role::Promoting);
            let fork = self.perform(STANDBY, "a promotion", |node| async move {
                match apply::fence(&node, epoch).await {
                    Err(ApplyError::Incomplete) => Ok(None),
                    fenced => fenced.map(Some).map_err(|it| it.to_string()),
                }
            })?;
            if let Some(fork) = fork {
                self.sides[STANDBY].region.generation += 1;
                let epoch = self.sides[STANDBY].take_role(Role::Opening);
                let open = |node: Arc<Node>| async move {
                    apply::open(&node, epoch).await.map_err(|it| it.to_string())
                };
                return self.perform(STANDBY, "an opening", open).map(|()| fork);
            }
            self.sides[STANDBY].take_role(Role::Standby);
            self.writes_until = self.now() + 1000;
            self.catch_up()?;
        }
    }

    /// Lets everything heal, and compares all replicas of the standby with the primary.
    fn finish(&mut self, snapshot: &Mirror) -> Result<Vec<Call>, String> {
        self.heal()?;
        self.pass(EXPIRED_AFTER)?;
        self.catch_up()?;
        self.heal()?;
        self.check_samples(snapshot)?;
        let [primary, standby] = self.sides.each_ref().map(|it| &it.world);
        for id in primary.ids() {
            let data = |it: &Process| contents(it.node.engine.store(), id, &Scope::default());
            let expected = data(primary.running(primary.leading_machine(id)));
            for replica in standby.holders(id) {
                prefix::check_equal(&data(replica), &expected)
                    .map_err(|keys| format!("unequal: {keys}"))?;
            }
        }
        Ok(std::mem::take(&mut primary.history.lock().calls))
    }

    fn check_samples(&mut self, snapshot: &Mirror) -> Result<(), String> {
        let samples = std::mem::take(&mut self.samples);
        if self.sides[PRIMARY].workload.is_short {
            return Ok(());
        }
        let read = |node| prefix::read_feed(node, Start::After(snapshot.cursor.clone()));
        samples.check(
            snapshot,
            &self.perform(PRIMARY, "a read of the history", read)?.0,
        )
    }

    fn catch_up(&mut self) -> Result<(), String> {
        self.perform(STANDBY, "catching up", |node| async move {
            link::reached(&node).await;
            Ok(())
        })
    }

    /// Has random nodes try an operation until one succeeds. Some try at once, and the slower ones go on afterwards.
    fn perform<T, F>(
        &mut self,
        side: usize,
        name: &str,
        operation: impl Fn(Arc<Node>) -> F,
    ) -> Result<T, String>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, String>> + Send + 'static,
    {
        let (deadline, mut error) = (self.deadline(), String::new());
        let mut attempts = Vec::<JoinHandle<Result<T, String>>>::new();
        tracing::info!(ms = self.now(), "OPERATION {name}");
        while self.now() < deadline {
            if attempts.is_empty() && one_in(4) || attempts.len() == 1 && one_in(100) {
                attempts.extend(
                    self.sides[side]
                        .any()
                        .map(|it| it.runtime.spawn(operation(it.node.clone()))),
                );
            }
            self.step()?;
            for ended in attempts.extract_if(.., |it| it.is_finished()) {
                match ended.now_or_never().and_then(Result::ok) {
                    Some(Ok(result)) => return Ok(result),
                    Some(Err(line)) => error = line,
                    None => {}
                }
            }
        }
        let link = self.sides[STANDBY]
            .any()
            .and_then(|it| it.node.region_link.status().error);
        Err(format!(
            "stuck: {name} ({error}), with the link's error {link:?}"
        ))
    }

    fn heal(&mut self) -> Result<(), String> {
        self.pass(
            self.writes_until
                .max(self.faults_until)
                .saturating_sub(self.now()),
        )?;
        let deadline = self.deadline();
        while !self.sides.iter().all(Side::is_healthy) {
            if self.now() > deadline {
                return Err("stuck: a region does not heal".to_owned());
            }
            self.pass(10)?;
        }
        Ok(())
    }

    fn now(&self) -> Ms {
        self.sides[PRIMARY].world.now
    }

    fn deadline(&self) -> Ms {
        self.now().max(self.faults_until) + 2 * HEALED_WITHIN
    }

    fn disturb_for(&mut self, time: Ms) {
        self.faults_until = self.now() + time;
        self.writes_until = self.faults_until;
    }

    fn pass(&mut self, time: Ms) -> Result<(), String> {
        (0..time).try_for_each(|_| self.step())
    }

    fn step(&mut self) -> Result<(), String> {
        let (now, has_faults) = (self.now(), self.now() < self.faults_until);
        if now < self.writes_until {
            self.write();
        }
        if has_faults && one_in(500) {
            self.wan.fail(now);
        }
        for side in &mut self.sides {
            self.wan.deliver(now, &side.world.machines);
            side.step(has_faults)?;
        }
        if matches!(
            self.sides[STANDBY].region.role,
            Role::Standby | Role::Promoting
        ) {
            self.observe();
        }
        self.findings.lock().wrong.take().map_or(Ok(()), Err)
    }

    fn write(&mut self) {
        let Side {
            world, workload, ..
        } = &mut self.sides[PRIMARY];
        let (machine, now) = (random_range(0..world.machines.len()), world.now);
        match random_range(0..100) {
            0 => world.send_client(machine, Visitor::visit),
            1..6 => world.send_client(machine, |it| {
                ledgers::append(it.node, now, self.acknowledged.clone())
            }),
            6..16 => world.send_write(*workload),
            _ => {}
        }
    }

    /// Now and then samples a replica of the standby, sends it a barrier, or reads there.
    fn observe(&mut self) {
        let standby = &self.sides[STANDBY];
        let Some(process) = standby.any() else {
            return;
        };
        let (node, findings) = (process.node.clone(), self.findings.clone());
        let id = PartitionId(random_range(0..standby.world.partitions.len() as u16));
        if one_in(2) && process.replication.holds(id) && node.engine.replica_of(id).is_in_sync() {
            self.samples.take(&node, id);
        }
        if self.now() >= self.writes_until {
            return;
        }
        if one_in(150) {
            let count = self.acknowledged.lock().len();
            process.runtime.spawn(async move {
                link::reached(&node).await;
                let mut findings = findings.lock();
                findings.confirmed = findings.confirmed.max(count);
            });
        } else if one_in(20)
            && self
                .sides
                .iter()
                .all(|it| it.workload.layouts == Layouts::Single)
        {
            process.runtime.spawn(async move {
                if let Ok(Err(wrong)) = Ledgers::read(node).await.map(|it| it.check(&[])) {
                    findings.lock().wrong = Some(format!("{wrong}, for a reader"));
                }
            });
        }
    }
}
