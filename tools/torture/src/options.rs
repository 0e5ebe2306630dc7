//! The options of a run.

use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum, value_parser};
use serde::{Deserialize, Serialize};

use crate::error::{During, Error, Result};

#[derive(Args, Clone, Debug, Serialize, Deserialize)]
pub struct Options {
    /// Begin rounds for this many minutes [default: until each fault was there once]
    #[arg(long, group = "length")]
    pub minutes: Option<u32>,
    /// Begin rounds for this many hours
    #[arg(long, group = "length")]
    pub hours: Option<u32>,
    /// Run this many rounds
    #[arg(long, group = "length", value_parser = value_parser!(u64).range(1..))]
    pub rounds: Option<u64>,
    /// Faults, one a round, separated by commas [default: all that the other options allow]
    #[arg(long, value_delimiter = ',')]
    pub faults: Vec<Fault>,
    /// Time that a fault lasts [default: from a moment to 8 seconds]
    #[arg(long)]
    pub fault_seconds: Option<u32>,
    /// Decides the faults, their nodes and their lengths
    #[arg(long, default_value_t = rand::random::<u32>().into(), hide_default_value = true)]
    pub seed: u64,
    /// Number of nodes: 1 for a server of its own, or 3 to 9
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u8).range(1..=9))]
    pub nodes: u8,
    /// Retain history, and check that a watcher that applies its events has the cluster's data
    #[arg(long, conflicts_with = "older")]
    #[serde(default)]
    pub watch: bool,
    /// Add a standby with as many nodes, 80 ms away. Faults hit either side or both, and each has a watcher
    #[arg(long, conflicts_with = "older")]
    #[serde(default)]
    pub standby: bool,
    /// Clients at each node
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u8).range(1..=16))]
    pub clients: u8,
    /// Requests or pipelines a second of all clients, except at the moment of a fault; 0 is no limit
    #[arg(long, default_value_t = 1000)]
    pub rate: u64,
    /// Megabytes of values that never change, so that copies and checkpoints take their time
    #[arg(long, default_value_t = 2, value_parser = value_parser!(u16).range(..=64))]
    pub data_mb: u16,
    /// Durability of the nodes
    #[arg(long, default_value = "everysec")]
    pub durability: Durability,
    /// Age of the writes that a power loss of a majority may undo with everysec: a second, and the time of a sync
    #[arg(long, default_value_t = 1500)]
    pub loss_ms: u32,
    /// Seconds after which a cluster that does not recover is a violation
    #[arg(long, default_value_t = 120)]
    pub patience: u32,
    /// A further setting of all nodes
    #[arg(long, value_name = "NAME=VALUE", value_parser = setting)]
    pub set: Vec<(String, String)>,
    /// The server
    #[arg(long, value_name = "FILE", default_value_os_t = beside("coterie"))]
    pub server: PathBuf,
    /// The program that repairs damaged nodes
    #[arg(long, value_name = "FILE", default_value_os_t = beside("coterie-ctl"))]
    pub ctl: PathBuf,
    /// An older server, which each node runs until the fault `upgrade` reaches it
    #[arg(long, value_name = "FILE")]
    pub older: Option<PathBuf>,
    /// Place of the run's directory, which is kept after a violation
    #[arg(long, default_value_os_t = std::env::temp_dir())]
    pub dir: PathBuf,
}

#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Durability {
    Always,
    Everysec,
    Os,
}

#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Fault {
    /// SIGKILL
    Kill,
    /// SIGTERM
    Stop,
    /// SIGSTOP
    Freeze,
    /// A node is killed and started several times in a row
    Restarts,
    /// A node runs a tenth of the time
    Starve,
    /// Scripts block a worker of a leader, again and again
    Script,
    /// All nodes are killed at once
    KillAll,
    /// All nodes are stopped at once
    StopAll,
    /// A node loses all its links
    Isolate,
    /// A node hears nobody, or nobody hears it
    IsolateOneWay,
    /// One link is cut
    Link,
    /// One link is cut in one direction
    LinkOneWay,
    /// Any paths are cut, others every moment
    Flap,
    /// The links of a node lose, delay and throttle packets
    Lossy,
    /// Each sync of a node takes up to 2 seconds
    SlowDisk,
    /// Another file takes all space on the disk of a node, which may then restart
    FullDisk,
    /// A node can open no file and no socket
    NoDescriptors,
    /// The clock of a node jumps by seconds or an hour, and back
    Clock,
    /// A node joins
    Join,
    /// A node is drained and removed
    Drain,
    /// A node is killed and removed, and later starts again
    Remove,
    /// A new node replaces a live or dead one
    Replace,
    /// A node comes back with an empty disk, and the cluster refills it
    LoseDisk,
    /// A node is killed or cut off until the cluster has moved its partitions to others, and then returns
    LongOutage,
    /// All nodes come back at other addresses
    Readdress,
    /// A machine loses power, and may again while it recovers
    Power,
    /// All machines reboot in turn, after a clean shutdown or a power loss
    Reboots,
    /// One machine reboots, a second loses power later, and a third node returns long after both
    PowerAfterReboot,
    /// The same, but the second only has its volume detached, and keeps running
    Detach,
    /// The same, but a sync of the second node fails
    FailedSync,
    /// The same, but the second disk goes back to a snapshot
    Snapshot,
    /// A majority of the machines lose power at once
    PowerMajority,
    /// All machines lose power at once
    PowerAll,
    /// A bit flips or a sector is lost in the log of a node
    DamageLog,
    /// The same in its checkpoint
    DamageCheckpoint,
    /// The same in a file of its topology
    DamageTopology,
    /// Two nodes are damaged, each in any of these places
    DamageTwo,
    /// The log of a running node is damaged in a part that an absent node has yet to get
    Rot,
    /// A node that runs the older server is stopped, and starts with the newer one
    Upgrade,
    /// A node catches up from the only other one that runs, which then loses power or is killed
    CatchUp,
    /// Several faults overlap
    Mixed,
    /// The link to the standby is cut in one direction or both, or loses packets
    RegionLink,
    /// The primary and the standby swap their roles
    Switchover,
    /// Nodes are killed or the link fails during a switchover, which is then repeated
    InterruptedSwitchover,
    /// The primary is lost and the standby promoted, which the old primary then follows
    Promote,
    /// After a promotion, machines of either side lose power while the old primary fails back
    InterruptedFailback,
}

impl Fault {
    pub(crate) fn needs_standby(self) -> bool {
        use Fault::*;
        matches!(
            self,
            RegionLink | Switchover | InterruptedSwitchover | Promote | InterruptedFailback
        )
    }

    fn needs_cluster(self) -> bool {
        use Fault::*;
        !matches!(
            self,
            Kill | Stop
                | Freeze
                | Restarts
                | Starve
                | Script
                | SlowDisk
                | FullDisk
                | NoDescriptors
                | PowerAll
                | Upgrade
        )
    }
}

/// Returns a value as the command line spells it.
pub(crate) fn name(value: &impl ValueEnum) -> String {
    value
        .to_possible_value()
        .map(|value| value.get_name().to_owned())
        .unwrap_or_default()
}

fn setting(text: &str) -> std::result::Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

fn beside(program: &str) -> PathBuf {
    std::env::current_exe()
        .unwrap_or_default()
        .with_file_name(program)
}

impl Options {
    /// Checks the options, fills in the faults, and makes paths absolute.
    pub(crate) fn complete(mut self) -> Result<Self> {
        if self.nodes == 2 {
            return Err(Error::Usage(
                "two nodes survive no fault: use 1, or 3 and more".to_owned(),
            ));
        }
        self.watch |= self.standby;
        let lacks = |fault: &Fault| match fault {
            Fault::Upgrade if self.older.is_none() => Some("--older"),
            Fault::LoseDisk
            | Fault::LongOutage
            | Fault::PowerAfterReboot
            | Fault::Detach
            | Fault::FailedSync
            | Fault::Snapshot
                if self.older.is_some() =>
            {
                Some("a run without --older")
            }
            _ if fault.needs_standby() => (!self.standby).then_some("--standby"),
            _ if self.nodes == 1 && fault.needs_cluster() => Some("3 nodes or more"),
            _ => None,
        };
        if let Some((fault, need)) = self
            .faults
            .iter()
            .find_map(|fault| Some((name(fault), lacks(fault)?)))
        {
            return Err(Error::Usage(format!("the fault {fault} needs {need}")));
        }
        if self.faults.is_empty() {
            self.faults = Fault::value_variants()
                .iter()
                .copied()
                .filter(|it| lacks(it).is_none())
                .collect();
        }
        let find = |path: &Path| path.canonicalize().during(path.display());
        for path in [&mut self.server, &mut self.ctl, &mut self.dir]
            .into_iter()
            .chain(&mut self.older)
        {
            *path = find(path)?;
        }
        Ok(self)
    }

    /// Returns how long a fault lasts, given the time that the seed has chosen.
    pub(crate) fn fault_ms(&self, chosen: u64) -> u64 {
        self.fault_seconds
            .map_or(chosen, |seconds| u64::from(seconds) * 1000)
    }

    /// Whether a run ends after this many rounds and seconds.
    pub(crate) fn is_over(&self, rounds: u64, seconds: u64) -> bool {
        match (self.minutes, self.hours) {
            (Some(minutes), _) => seconds >= u64::from(minutes) * 60,
            (_, Some(hours)) => seconds >= u64::from(hours) * 3600,
            _ => rounds >= self.rounds.unwrap_or(self.faults.len() as u64),
        }
    }
}
