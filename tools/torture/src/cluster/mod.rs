//! The nodes of a run, each on a host of its own. A node is named by the number of its host.

mod disk;
mod health;
mod lan;
mod layout;
mod node;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Instant;

use rustix::process::Signal;

use crate::connection::{Connection, PORT, text};
use crate::error::{During, Error, Result};
use crate::history::{Micros, time_of_day};
use crate::network::{Host, Remote};
use crate::options::{Options, name};
use crate::system::{now, pause};
use disk::Disk;
use lan::Lan;
use node::Node;

/// Hosts for nodes that join. A new node may get the address of a removed one.
const SPARE_HOSTS: u8 = 2;
/// Settings that differ from the defaults. Small files let faults meet new segments and checkpoints.
const SETTINGS: [(&str, &str); 8] = [
    // The checks read the slot map, but clients send their commands to any node.
    ("cluster-enabled", "yes"),
    ("redirect", "proxy"),
    ("cluster-secret", "torture"),
    ("protected-mode", "no"),
    ("enable-debug-command", "yes"),
    ("threads", "2"),
    ("log-segment-size", "1mb"),
    ("checkpoint-log-size", "4mb"),
];

/// The shortest timeout lets faults cause more failovers.
const TIMEOUT: (&str, &str) = ("failure-timeout-ms", "160");

/// Further settings with `COTERIE_TEST_COLD=1`.
const COLD: [(&str, &str); 2] = [("disk-tier", "yes"), ("disk-tier-spill", "always")];

/// Enough for the writes during a fault, and little enough that a long run discards some.
const HISTORY: (&str, &str) = ("change-log-size", "64mb");

pub struct Cluster<'r> {
    // Dropped in this order: nodes end before their hosts.
    pub nodes: BTreeMap<usize, Node>,
    pub network: Lan,
    pub options: &'r Options,
    directory: PathBuf,
    /// Start of its violations, which tells two clusters apart.
    label: &'static str,
    journal: File,
    disks_made: usize,
    /// All disks were synced at this time.
    pub synced: Micros,
    /// A key in each partition.
    probes: Vec<String>,
}

impl<'r> Cluster<'r> {
    /// Makes the hosts, without nodes.
    pub fn new(options: &'r Options, directory: &Path) -> Result<Self> {
        disk::keep_mounts_private()?;
        let spare = if options.nodes > 1 { SPARE_HOSTS } else { 0 };
        let network = Lan::new(options.seed, (options.nodes + spare).into())?;
        Self::on(network, options, directory.to_owned(), "")
    }

    /// Makes the hosts of a second cluster, whose files are in a subdirectory.
    pub fn neighbour(&self) -> Result<Self> {
        let directory = self.directory.join("second");
        std::fs::create_dir(&directory).during(directory.display())?;
        Self::on(
            self.network.neighbour()?,
            self.options,
            directory,
            "second cluster: ",
        )
    }

    fn on(
        network: Lan,
        options: &'r Options,
        directory: PathBuf,
        label: &'static str,
    ) -> Result<Self> {
        Ok(Cluster {
            nodes: BTreeMap::new(),
            network,
            label,
            options,
            journal: File::create(directory.join("faults.log")).during("creating faults.log")?,
            directory,
            disks_made: 0,
            synced: 0,
            probes: health::probes(options),
        })
    }

    pub fn hosts(&self) -> Vec<Remote> {
        self.network.hosts.iter().map(Host::remote).collect()
    }

    pub fn members(&self) -> Vec<usize> {
        self.nodes.keys().copied().collect()
    }

    pub fn node(&mut self, node: usize) -> &mut Node {
        self.nodes.get_mut(&node).expect("the host has a node")
    }

    /// Writes a line to `faults.log`.
    pub fn note(&self, line: impl Display) {
        // The verdict does not depend on it.
        let _ = writeln!(&self.journal, "{} {line}", time_of_day(now()));
    }

    pub fn free_host(&self) -> Option<usize> {
        (0..self.network.hosts.len()).find(|host| !self.nodes.contains_key(host))
    }

    /// Starts a node with an empty disk on a free host, and waits until it is a member.
    pub fn add(&mut self, program: &Path) -> Result<usize> {
        self.add_on(self.free_host().expect("a host is free"), program)
    }

    /// As [`add`](Self::add), on a host that has no node, or one that was killed.
    pub fn add_on(&mut self, new: usize, program: &Path) -> Result<usize> {
        self.disks_made += 1;
        let disk = Disk::new(self.directory.join(format!("disk{}", self.disks_made)))?;
        self.nodes.insert(new, Node::new(disk, program.to_owned()));
        self.start(new)?;
        self.wait_for("a new node to serve", |cluster| {
            cluster.ask(new, "GET probe")
        })?;
        Ok(new)
    }

    /// Starts a node unless it runs, without waiting for it.
    pub fn start(&mut self, node: usize) -> Result {
        if self.node(node).pid().is_some() {
            return Ok(());
        }
        let host = self.network.hosts[node].remote();
        let (address, durability) = (host.address().to_string(), name(&self.options.durability));
        let mut settings = BTreeMap::from(SETTINGS);
        settings.extend([TIMEOUT]);
        if std::env::var_os("COTERIE_TEST_COLD").is_some_and(|it| it == "1") {
            settings.extend(COLD);
        }
        settings.extend(self.options.watch.then_some(HISTORY));
        settings.extend([("bind", &*address), ("durability", &*durability)]);
        settings.extend(
            self.options
                .set
                .iter()
                .map(|(name, value)| (&**name, &**value)),
        );
        let flag = |(name, value): (&str, &str)| [format!("--{name}"), value.to_owned()];
        let mut flags: Vec<String> = settings.into_iter().flat_map(flag).collect();
        if self.nodes.len() > 1 {
            flags.push("--join".to_owned());
            let others = self.nodes.keys().filter(|other| **other != node);
            flags.extend(
                others.map(|other| format!("{}:{PORT}", self.network.hosts[*other].address())),
            );
        }
        self.note(format_args!("node {node} starts"));
        let log = self.directory.join(format!("node{node}.log"));
        self.node(node).spawn(&host, &flags, log)
    }

    pub fn start_all(&mut self) -> Result {
        self.members()
            .into_iter()
            .try_for_each(|node| self.start(node))
    }

    /// Syncs all disks, so that no power loss undoes an earlier round.
    pub fn sync(&mut self) -> Result {
        self.nodes.values().try_for_each(|node| node.disk.sync())?;
        self.synced = now();
        Ok(())
    }

    /// Kills nodes at the same moment.
    pub fn kill(&mut self, nodes: &[usize]) -> Result {
        self.check_processes()?;
        self.signal(nodes, Signal::KILL)?;
        nodes.iter().try_for_each(|node| self.node(*node).kill())
    }

    /// Stops nodes in order at the same moment, and waits for their end.
    pub fn stop(&mut self, nodes: &[usize]) -> Result {
        self.check_processes()?;
        self.signal(nodes, Signal::TERM)?;
        self.signal(nodes, Signal::CONT)?;
        let began = Instant::now();
        for &node in nodes {
            while self.node(node).pid().is_some() && self.node(node).reap().is_none() {
                self.be_patient(began, format_args!("node {node} to stop"))?;
            }
        }
        Ok(())
    }

    pub fn signal(&self, nodes: &[usize], signal: Signal) -> Result {
        self.note(format_args!("{signal:?} to {nodes:?}"));
        nodes
            .iter()
            .try_for_each(|node| self.nodes[node].signal(signal))
    }

    pub fn connect(&self, node: usize) -> io::Result<Connection> {
        Connection::open(&self.network.hosts[node].remote())
    }

    /// Executes a command at a node, and returns its reply as text.
    pub fn ask(&self, node: usize, line: &str) -> io::Result<String> {
        Ok(text(&self.connect(node)?.call(&[line])?[0]))
    }

    /// Fails if a node has panicked, or has ended without being told to.
    pub fn check_processes(&mut self) -> Result {
        let label = self.label;
        for (number, node) in &mut self.nodes {
            let (ended, said) = (node.reap(), node.said());
            if let Some(at) = said.find("panicked") {
                return Err(Error::Violation(format!(
                    "{label}node {number} {:.300}",
                    &said[at..]
                )));
            }
            if let Some(status) = ended {
                let last = said.lines().last().unwrap_or_default();
                return Err(Error::Violation(format!(
                    "{label}node {number} has ended ({status}): {last}"
                )));
            }
        }
        Ok(())
    }

    /// Pauses between two attempts, or fails if the first was too long ago.
    pub fn be_patient(&self, began: Instant, aim: impl Display) -> Result {
        let (waited, patience) = (began.elapsed(), self.options.patience);
        if waited.as_secs() >= patience.into() {
            return Err(Error::Violation(format!(
                "{}waited {patience} s for {aim}",
                self.label
            )));
        }
        // From here on, attempts are a second apart at least.
        if waited.as_secs() >= 10 && waited.as_secs().is_multiple_of(5) {
            eprintln!("has waited {} of {patience} s for {aim}", waited.as_secs());
        }
        pause((waited.as_millis() as u64 / 4).clamp(20, 1000))
    }

    /// Repeats an attempt until it succeeds.
    pub fn wait_for<T>(
        &mut self,
        aim: &str,
        mut attempt: impl FnMut(&Self) -> io::Result<T>,
    ) -> Result<T> {
        let began = Instant::now();
        loop {
            self.check_processes()?;
            match attempt(self) {
                Ok(result) => return Ok(result),
                Err(error) => self.be_patient(began, format_args!("{aim}: {error}"))?,
            }
        }
    }

    /// Ends all nodes, and keeps their state and their data in the directory of the run.
    pub fn keep_evidence(&mut self) -> Result {
        for node in self.members() {
            self.node(node).relieve()?;
            let ask = |line| {
                self.ask(node, line)
                    .unwrap_or_else(|error| error.to_string())
            };
            let state = ["CLUSTER NODES", "CLUSTER INFO", "COTERIE.TOPOLOGY", "INFO"]
                .map(ask)
                .join("\n");
            std::fs::write(self.directory.join(format!("node{node}.txt")), state)
                .during("keeping a node's state")?;
        }
        self.signal(&self.members(), Signal::KILL)?;
        for (number, node) in &mut self.nodes {
            node.kill()?;
            node.disk
                .copy_data(&self.directory.join(format!("node{number}")))?;
        }
        Ok(())
    }
}
