//! `coterie-ctl cluster recover`: continues with the surviving nodes when a majority is lost for good.

use std::io::{self, Write};
use std::process::ExitCode;
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use clap::Args;
use coterie_protocol::Frame;

use super::progress::Progress;
use super::topology::{Topology, field, list, text};
use super::{SLOTS, short};
use crate::Error;
use crate::client::{Client, ClientError, Target};
use crate::output::escaped;

/// Time limit for the node that coordinates. It waits for each of the others up to three times.
const COORDINATE_WITHIN: Duration = Duration::from_secs(60);
/// Time limit for a node that is believed to be lost.
const PROBE_WITHIN: Duration = Duration::from_secs(3);
/// Interval at which the restart is polled.
const INTERVAL: Duration = Duration::from_millis(100);

/// The states of partitions in a plan, and what each means for the data.
const STATES: [(&str, &str); 4] = [
    ("intact", "have every write that a majority acknowledged"),
    (
        "stale",
        "may lack acknowledged writes that had not reached a survivor yet",
    ),
    (
        "incomplete",
        "have NO COMPLETE REPLICA: any of their keys may be missing or outdated",
    ),
    ("lost", "have NO REPLICA: all their keys are lost"),
];

#[derive(Args)]
pub struct Arguments {
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
    /// Only show which nodes and data would be lost
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
    /// Stop waiting if the survivors take longer than this to restart
    #[arg(long, value_name = "SECONDS", default_value_t = 600)]
    timeout: u64,
    #[command(flatten)]
    target: Target,
}

/// Why a recovery was not begun, or not seen to its end.
#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    #[error("nothing was changed. To recover the cluster, answer yes or pass --yes")]
    Declined,
    #[error(
        "nothing was changed: the node at {0} is running, although the survivors can't reach it. Repair the network, or stop that node"
    )]
    Running(String),
    #[error(
        "the cluster is not back after {0} s. Check the logs of the survivors, and start any that has stopped: it completes the recovery by itself. If the lost nodes are still members then, run this command again"
    )]
    NotBack(u64),
}

struct Plan {
    /// Also the id of the recovered cluster.
    id: String,
    survivors: Vec<Node>,
    lost: Vec<Node>,
    /// The state of each partition.
    partitions: Vec<String>,
}

struct Node {
    id: String,
    address: String,
}

pub fn run(arguments: &Arguments, output: &mut dyn Write) -> Result<ExitCode, Error> {
    let target = &arguments.target;
    let mut client = Client::connect_within(target, COORDINATE_WITHIN)?;
    let answer = client.call(&["COTERIE.NODE", "RECOVER"])?;
    let plan = Plan::read(&answer).ok_or_else(|| client.unexpected())?;
    check_lost(target, &plan.lost)?;
    plan.write(output)?;
    output.flush()?;
    if arguments.dry_run {
        return Ok(ExitCode::SUCCESS);
    }
    if !arguments.yes {
        confirm()?;
        check_lost(target, &plan.lost)?;
    }
    // The first connection may have timed out during the question.
    let mut client = Client::connect_within(target, COORDINATE_WITHIN)?;
    match client.call(&["COTERIE.NODE", "RECOVER", &plan.id]) {
        // The node may close its connections before it has sent the answer.
        Ok(_) | Err(ClientError::Connection { .. }) => wait_until_back(arguments, &plan)?,
        Err(error) => return Err(error.into()),
    }
    writeln!(
        output,
        "\nThe cluster is recovered. Take a full backup, and start new nodes with an empty data directory and --join {}",
        target.address
    )?;
    Ok(ExitCode::SUCCESS)
}

/// Refuses if a lost node answers here: then the survivors may be just the small side of a network partition.
fn check_lost(target: &Target, lost: &[Node]) -> Result<(), RecoverError> {
    let probe = |node: &Node| {
        let target = Target {
            address: node.address.clone(),
            ..target.clone()
        };
        let client = Client::connect_within(&target, PROBE_WITHIN);
        let topology = client.and_then(|mut client| Topology::ask(&mut client));
        if let Err(error @ (ClientError::Refused(_) | ClientError::Tls { .. })) = &topology {
            // It may be another server that has got the address.
            let (address, error) = (&node.address, escaped(error.to_string().as_bytes()));
            eprintln!(
                "Warning: a server answers at {address} ({error}). Make sure that it is not the lost node."
            );
        }
        let topology = topology.ok()?;
        (topology.own.as_ref() == Some(&node.id) && topology.removed().is_none())
            .then_some(target.address)
    };
    let running = scope(|scope| {
        let probes: Vec<_> = lost
            .iter()
            .map(|node| scope.spawn(move || probe(node)))
            .collect();
        probes.into_iter().find_map(|it| it.join().ok()?)
    });
    running.map_or(Ok(()), |address| Err(RecoverError::Running(address)))
}

fn confirm() -> Result<(), RecoverError> {
    eprint!("\nAre these nodes permanently lost? Type yes to continue without them: ");
    let mut answer = String::new();
    match io::stdin().read_line(&mut answer) {
        Ok(_) if answer.trim().eq_ignore_ascii_case("yes") => Ok(()),
        _ => {
            eprintln!();
            Err(RecoverError::Declined)
        }
    }
}

/// Waits until all survivors are in the recovered cluster, and it serves all partitions.
fn wait_until_back(arguments: &Arguments, plan: &Plan) -> Result<(), RecoverError> {
    let (began, mut progress) = (Instant::now(), Progress::of("nodes"));
    loop {
        let topology = Client::connect(&arguments.target).and_then(|mut it| Topology::ask(&mut it));
        let topology = topology.ok().filter(|it| it.cluster == plan.id);
        let members = topology.iter().flat_map(|it| &it.members);
        let up = members
            .filter(|it| it.liveness == "up" && plan.survivors.iter().any(|node| node.id == it.id))
            .count();
        progress.show(up, plan.survivors.len());
        let is_back = up == plan.survivors.len()
            && topology.is_some_and(|it| it.has_quorum && it.unserved.is_empty());
        if is_back || began.elapsed().as_secs() >= arguments.timeout {
            progress.end();
            return is_back
                .then_some(())
                .ok_or(RecoverError::NotBack(arguments.timeout));
        }
        sleep(INTERVAL);
    }
}

impl Plan {
    fn read(frame: &Frame) -> Option<Plan> {
        let node = |frame: &Frame| {
            Some(Node {
                id: text(field(frame, "id")?)?,
                address: text(field(frame, "address")?)?,
            })
        };
        let nodes = |name| {
            list(field(frame, name)?)?
                .iter()
                .map(node)
                .collect::<Option<_>>()
        };
        Some(Plan {
            id: text(field(frame, "id")?)?,
            survivors: nodes("survivors")?,
            lost: nodes("lost")?,
            partitions: list(field(frame, "partitions")?)?
                .iter()
                .map(text)
                .collect::<Option<_>>()?,
        })
    }

    fn write(&self, output: &mut dyn Write) -> io::Result<()> {
        for (title, nodes) in [
            ("Survivors, which will restart:", &self.survivors),
            (
                "Lost nodes, which can never return with their data:",
                &self.lost,
            ),
        ] {
            writeln!(output, "{title}")?;
            for node in nodes {
                writeln!(output, "  {}  {}", short(&node.id), node.address)?;
            }
        }
        writeln!(output)?;
        let total = self.partitions.len();
        for (state, meaning) in STATES {
            let count = self.partitions.iter().filter(|it| *it == state).count();
            if count > 0 {
                writeln!(output, "{count} of {total} partitions {meaning}.")?;
                writeln!(output, "  slots {}", self.slots(state))?;
            }
        }
        writeln!(
            output,
            "Writes that were acknowledged by less than a majority may be missing in any partition.\n\
             Users, cluster-wide settings, policies and function libraries stay as the survivors last knew them."
        )
    }

    /// Returns the ranges of slots whose partitions are in a state.
    fn slots(&self, state: &str) -> String {
        let (mut ranges, mut first) = (Vec::new(), 0);
        for run in self.partitions.chunk_by(|left, right| left == right) {
            let end = first + run.len() * SLOTS / self.partitions.len();
            if run[0] == state {
                ranges.push(format!("{first}-{}", end.saturating_sub(1)));
            }
            first = end;
        }
        ranges.join(" ")
    }
}
