//! `coterie-ctl node restart`: restarts nodes one after the other, each when the cluster can spare it.

use std::io::Write;
use std::process::ExitCode;
use std::thread::sleep;
use std::time::{Duration, Instant};

use clap::Args;

use super::info::Info;
use super::node::member;
use super::obstacle::{self, Obstacle};
use super::progress::Progress;
use super::short;
use super::survey::target_of;
use super::topology::Topology;
use crate::Error;
use crate::client::{Client, ClientError, Target};

/// Interval at which nodes are polled.
const INTERVAL: Duration = Duration::from_millis(100);
/// How long a cluster may be unwell before the first restart is refused.
const FIRST_PATIENCE: Duration = Duration::from_secs(15);
/// Time that a node must have been heard before others give it partitions to lead.
const STEADY_AFTER: Duration = Duration::from_secs(2);

#[derive(Args)]
pub struct Arguments {
    /// The ids of the nodes, or their first digits
    #[arg(value_name = "NODE", required_unless_present = "all")]
    nodes: Vec<String>,
    /// Restart all members
    #[arg(long, conflicts_with = "nodes")]
    all: bool,
    /// Give up if a node takes longer than this to come back, or to catch up
    #[arg(long, value_name = "SECONDS", default_value_t = 600)]
    timeout: u64,
    /// Restart nodes even if that makes data unavailable, as with fewer than three replicas
    #[arg(long)]
    allow_downtime: bool,
    #[command(flatten)]
    target: Target,
}

/// Why a restart of nodes has ended early.
#[derive(Debug, thiserror::Error)]
pub enum RestartError {
    #[error(
        "no node was restarted, because the cluster is not healthy: {0}. Run coterie-ctl doctor for advice"
    )]
    Unwell(Obstacle),
    #[error(
        "node {node} was not restarted: {reason}. Pass --allow-downtime to restart it anyway; requests for those \
         partitions fail until it is back"
    )]
    Needed { node: String, reason: String },
    #[error("node {node} was not restarted: {source}")]
    Refused { node: String, source: ClientError },
    #[error(
        "node {node} is not back after {seconds} s ({source}). Check its log; no further node was restarted"
    )]
    NotBack {
        node: String,
        seconds: u64,
        source: ClientError,
    },
    #[error(
        "node {node} is back, but the cluster is not healthy after {seconds} s: {source}. No further node was restarted"
    )]
    NotCaughtUp {
        node: String,
        seconds: u64,
        source: Obstacle,
    },
}

pub fn run(arguments: &Arguments, output: &mut dyn Write) -> Result<ExitCode, Error> {
    let target = &arguments.target;
    let ids = chosen(arguments, &Topology::ask(&mut Client::connect(target)?)?)?;
    let patience = FIRST_PATIENCE.min(Duration::from_secs(arguments.timeout));
    retry(patience, || obstacle::check(target)).map_err(RestartError::Unwell)?;
    let mut progress = Progress::of("nodes");
    progress.show(0, ids.len());
    for (index, id) in ids.iter().enumerate() {
        let restarted = restart(arguments, id);
        progress.end();
        restarted?;
        writeln!(output, "{id} is back and has caught up")?;
        output.flush()?;
        progress.show(index + 1, ids.len());
    }
    progress.end();
    Ok(ExitCode::SUCCESS)
}

/// Returns the ids of the nodes to restart, each once.
fn chosen(arguments: &Arguments, topology: &Topology) -> Result<Vec<String>, ClientError> {
    if arguments.all {
        return Ok(topology.members.iter().map(|it| it.id.clone()).collect());
    }
    let mut ids = Vec::new();
    for prefix in &arguments.nodes {
        let id = member(topology, prefix)?;
        if !ids.contains(&id) {
            ids.push(id);
        }
    }
    Ok(ids)
}

/// Restarts a node, and waits until the cluster is well again.
fn restart(arguments: &Arguments, id: &str) -> Result<(), RestartError> {
    let (target, seconds) = (&arguments.target, arguments.timeout);
    let (node, patience) = (short(id).to_owned(), Duration::from_secs(seconds));
    let earlier_run = match ask_to_restart(arguments, id) {
        Ok(run) => run,
        Err(ClientError::Refused(error)) if error.contains("too few replicas") => {
            let reason = error.trim_start_matches("ERR ").to_owned();
            return Err(RestartError::Needed { node, reason });
        }
        Err(source) => return Err(RestartError::Refused { node, source }),
    };
    let is_back = || match run_id(&mut connect_to(target, id)?)? == earlier_run {
        true => Err(ClientError::Refused("it has not stopped yet".to_owned())),
        false => Ok(()),
    };
    if let Err(source) = retry(patience, is_back) {
        return Err(RestartError::NotBack {
            node,
            seconds,
            source,
        });
    }
    // Right after its start, leaders have not found out yet what the node lacks.
    let caught_up = retry(patience, || obstacle::check(target)).and_then(|()| {
        sleep(STEADY_AFTER);
        retry(patience, || obstacle::check(target))
    });
    caught_up.map_err(|source| RestartError::NotCaughtUp {
        node,
        seconds,
        source,
    })
}

/// Asks a node to restart. Returns the id of the run that ends.
fn ask_to_restart(arguments: &Arguments, id: &str) -> Result<String, ClientError> {
    let mut client = connect_to(&arguments.target, id)?;
    let run = run_id(&mut client)?;
    let mut words = vec!["COTERIE.NODE", "RESTART"];
    words.extend(arguments.allow_downtime.then_some("FORCE"));
    match client.call(&words) {
        // The node may close its connections before it has sent the answer.
        Ok(_) | Err(ClientError::Connection { .. }) => Ok(run),
        Err(error) => Err(error),
    }
}

/// Connects to a member, at the address that it has now.
fn connect_to(target: &Target, id: &str) -> Result<Client, ClientError> {
    let mut client = Client::connect(target)?;
    let topology = Topology::ask(&mut client)?;
    let member = topology.members.iter().find(|it| it.id == id);
    let member = member.ok_or_else(|| ClientError::Refused("it is not a member".to_owned()))?;
    if topology.is_own(member) {
        return Ok(client);
    }
    let mut client = Client::connect(&target_of(target, member))?;
    if !Topology::ask(&mut client)?.is_own(member) {
        let address = &member.address;
        return Err(ClientError::Refused(format!(
            "another node answers at {address}"
        )));
    }
    Ok(client)
}

fn run_id(client: &mut Client) -> Result<String, ClientError> {
    Ok(Info::ask_server(client)?.text("run_id").to_owned())
}

/// Repeats an attempt until it succeeds. Returns its last error when `patience` is over.
fn retry<E>(patience: Duration, attempt: impl Fn() -> Result<(), E>) -> Result<(), E> {
    let began = Instant::now();
    loop {
        match attempt() {
            Err(_) if began.elapsed() < patience => sleep(INTERVAL),
            outcome => return outcome,
        }
    }
}
