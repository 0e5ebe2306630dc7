//! Inflicts the fault of one round, and ends it.

mod damage;
mod links;
mod members;
mod mixed;
mod power;

use std::collections::BTreeSet;

use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use rustix::process::Signal;

use crate::cluster::Cluster;
use crate::error::Result;
use crate::history::Outage;
use crate::load::Load;
use crate::options::{Fault, name};
use crate::system::pause;

/// Facts about a round that its judgement needs.
#[derive(Default)]
pub struct Harm {
    /// Nodes whose clients have to expect errors and waits.
    pub sick: BTreeSet<usize>,
    pub outage: Option<Outage>,
    /// Whether the outage is the promotion of a standby, which tears no transaction in either layout.
    pub was_promoted: bool,
    /// Whether a node has joined, which can change the layout.
    pub has_joined: bool,
    /// Logs that refused a write for lack of space or descriptors.
    pub stuck_logs: u64,
    pub damaged_files: u64,
    /// Starts that needed a repair, by the node itself or by hand.
    pub repairs: u64,
}

pub struct Round<'a, 'r> {
    cluster: &'a mut Cluster<'r>,
    load: &'a Load,
    /// Draws must not depend on timing, or a seed would not repeat its faults.
    random: StdRng,
    leaving: Option<members::Leaving>,
    pub harm: Harm,
}

impl<'a, 'r> Round<'a, 'r> {
    pub fn new(cluster: &'a mut Cluster<'r>, load: &'a Load, seed: u64) -> Self {
        Round {
            cluster,
            load,
            random: StdRng::seed_from_u64(seed),
            leaving: None,
            harm: Harm::default(),
        }
    }

    /// Has the cluster suffer a fault, and waits until it is well again. The fault may interrupt a change to `layout`.
    pub fn suffer(&mut self, fault: Fault, layout: Option<&str>) -> Result {
        let lasts = self.some_time(8000);
        let lasts = self.cluster.options.fault_ms(lasts);
        pause(self.random.random_range(300..1000))?;
        if let Some(layout) = layout {
            self.load.rush();
            self.cluster.set_layout(layout)?;
        }
        self.inflict(fault, lasts)?;
        self.rush()?;
        self.heal_links();
        for node in self.shuffled() {
            self.cure(node)?;
        }
        self.finish_leaving()?;
        self.cluster.wait_until_well()?;
        self.cluster.note("all are well");
        // A node is given partitions again after 2 seconds. The next fault comes before, during or after that.
        pause(self.random.random_range(200..3000))
    }

    /// Returns milliseconds from 30 to `most`, with each order of magnitude as likely as the others.
    fn some_time(&mut self, most: u64) -> u64 {
        self.random
            .random_range(30_f64.ln()..(most as f64).ln())
            .exp() as u64
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.random.random_range(0..choices.len())]
    }

    /// Returns the nodes that are not lost for good, in a random order.
    fn shuffled(&mut self) -> Vec<usize> {
        let mut nodes = self.cluster.members();
        nodes.retain(|node| !self.leaving.as_ref().is_some_and(|it| it.is_lost(*node)));
        nodes.shuffle(&mut self.random);
        nodes
    }

    /// Chooses nodes, and counts them as sick.
    fn victims(&mut self, most: usize) -> Vec<usize> {
        let mut nodes = self.shuffled();
        nodes.truncate(most);
        self.cluster.note(format_args!("it hits {nodes:?}"));
        self.harm.sick.extend(&nodes);
        nodes
    }

    fn rush(&self) -> Result {
        self.load.rush();
        pause(60)
    }

    /// Begins a fault, and lets it last for some milliseconds.
    fn inflict(&mut self, fault: Fault, lasts: u64) -> Result {
        use Fault::*;
        self.rush()?;
        self.cluster
            .note(format_args!("{} for {lasts} ms", name(&fault)));
        match fault {
            Mixed => return self.mix(),
            CatchUp => self.interrupt_catching_up()?,
            Flap => return self.flap(lasts),
            Starve => return self.starve(lasts),
            Script => return self.block_workers(lasts),
            Restarts => return self.restart_often(),
            Kill | KillAll | Stop | StopAll => {
                let nodes = self.victims(if matches!(fault, Kill | Stop) {
                    1
                } else {
                    usize::MAX
                });
                self.end(&nodes, matches!(fault, Stop | StopAll))?;
            }
            Freeze | SlowDisk | FullDisk | NoDescriptors | Clock => self.sicken(fault)?,
            Isolate | IsolateOneWay | Lossy => self.spoil_links_of_node(fault),
            Link | LinkOneWay => self.cut_link(fault == Link),
            Join => self.join().map(drop)?,
            Drain | Remove | Replace => self.begin_leaving(fault)?,
            LoseDisk => self.lose_disk()?,
            LongOutage => self.outlast_healing()?,
            Readdress => self.readdress()?,
            Upgrade => self.upgrade()?,
            Power => self.cut_power_of_one()?,
            Reboots => self.reboot_in_turn()?,
            PowerAfterReboot | Detach | FailedSync | Snapshot => {
                self.lose_writes_after_reboot(fault)?
            }
            PowerMajority => self.black_out(self.cluster.nodes.len() - 1)?,
            PowerAll => self.black_out(usize::MAX)?,
            DamageLog | DamageCheckpoint | DamageTopology => self.damage_one(fault)?,
            Rot => self.rot()?,
            DamageTwo => self.damage_two()?,
            RegionLink | Switchover | InterruptedSwitchover | Promote | InterruptedFailback => {
                unreachable!("it takes two clusters")
            }
        }
        pause(lasts)
    }

    fn end(&mut self, nodes: &[usize], in_order: bool) -> Result {
        match in_order {
            true => self.cluster.stop(nodes),
            false => self.cluster.kill(nodes),
        }
    }

    fn sicken(&mut self, fault: Fault) -> Result {
        let node = self.victims(1)[0];
        if fault == Fault::Freeze {
            return self.cluster.signal(&[node], Signal::STOP);
        }
        self.revive(node)?;
        match fault {
            Fault::SlowDisk => {
                let delay = self.some_time(2000);
                self.cluster.node(node).delay_syncs(delay)
            }
            Fault::Clock => {
                let offset = self.pick(&[-3_600_000, -2000, 2000, 3_600_000]);
                self.set_clock(node, offset)
            }
            _ => self.exhaust(node, fault),
        }
    }

    /// Takes the disk space or the descriptors of a node.
    fn exhaust(&mut self, node: usize, fault: Fault) -> Result {
        // It has to be accepted while there are descriptors.
        let connection = self
            .cluster
            .connect(node)
            .and_then(|mut it| it.call(&["PING"]).map(|_| it));
        match fault {
            Fault::FullDisk => self.cluster.node(node).disk.fill()?,
            _ => self.cluster.node(node).limit_descriptors(Some(3))?,
        }
        // Uses up the part of the log that was prepared, until a write fails.
        let ballast = [format!("SET ballast {}", "x".repeat(200_000))];
        let is_refusal = |error: std::io::Error| error.to_string().contains("MISCONF");
        let is_stuck = connection
            .is_ok_and(|mut it| (0..40).any(|_| it.call(&ballast).is_err_and(is_refusal)));
        self.harm.stuck_logs += u64::from(is_stuck);
        if fault == Fault::FullDisk && self.random.random() {
            self.cluster.kill(&[node])?;
            self.cluster.start(node)?;
        }
        Ok(())
    }

    fn set_clock(&mut self, node: usize, offset_ms: i64) -> Result {
        let line = format!("DEBUG CLOCK-OFFSET {offset_ms}");
        self.cluster.note(format_args!("node {node}: {line}"));
        self.cluster.node(node).has_wrong_clock = offset_ms != 0;
        self.cluster.wait_for("a clock to be set", |cluster| {
            cluster.ask(node, &line).map(drop)
        })
    }

    /// Acts like the quota of a container.
    fn starve(&mut self, lasts: u64) -> Result {
        let node = self.victims(1)[0];
        for _ in 0..lasts.div_ceil(100) {
            for (signal, time) in [(Signal::STOP, 90), (Signal::CONT, 10)] {
                self.cluster.node(node).signal(signal)?;
                pause(time)?;
            }
        }
        Ok(())
    }

    /// Has each node in turn take a long script. At the leader of its key, that blocks the worker of its connection.
    fn block_workers(&mut self, lasts: u64) -> Result {
        const SPIN: &str = "local function now() local time = redis.call('TIME') return time[1] * 1000 + time[2] / 1000 end \
            local last = now() + ARGV[1] while now() < last do end";
        let nodes = self.victims(usize::MAX);
        for &node in nodes
            .iter()
            .cycle()
            .take(nodes.len().max(lasts as usize / 150))
        {
            let line = format!("EVAL `{SPIN}` 1 spinning {}", self.some_time(500));
            self.cluster.wait_for("a long script to run", |cluster| {
                cluster.ask(node, &line).map(drop)
            })?;
        }
        Ok(())
    }

    fn restart_often(&mut self) -> Result {
        let node = self.victims(1)[0];
        for _ in 0..self.random.random_range(2..8) {
            self.cluster.kill(&[node])?;
            self.cure(node)?;
            pause(self.some_time(2500))?;
        }
        Ok(())
    }

    /// Ends all that ails a node, except for its links.
    fn cure(&mut self, node: usize) -> Result {
        self.cluster.note(format_args!("node {node} is cured"));
        self.cluster.node(node).relieve()?;
        self.cluster.start(node)?;
        match self.cluster.node(node).has_wrong_clock {
            true => self.set_clock(node, 0),
            false => Ok(()),
        }
    }

    /// Cures a node, and waits until it answers.
    fn revive(&mut self, node: usize) -> Result {
        self.cure(node)?;
        self.cluster
            .wait_for(&format!("node {node} to start"), |cluster| {
                cluster.ask(node, "PING").map(drop)
            })
    }
}
