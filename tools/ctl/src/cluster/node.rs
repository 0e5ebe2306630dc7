//! `coterie-ctl node`: drains, removes and replaces nodes, and follows the moves of their partitions.

use std::io::Write;
use std::net::ToSocketAddrs;
use std::process::ExitCode;
use std::thread::sleep;
use std::time::{Duration, Instant};

use clap::{Args, Subcommand};

use super::layout::copied_in_lockstep;
use super::progress::Progress;
use super::topology::{Member, Topology};
use super::{USE_AGAIN, restart, short};
use crate::Error;
use crate::client::{Client, ClientError, Target};

/// Interval at which the topology is polled.
pub(super) const INTERVAL: Duration = Duration::from_millis(250);
/// How long requests may fail before the command gives up.
pub(super) const PATIENCE: Duration = Duration::from_secs(30);

#[derive(Subcommand)]
pub enum Command {
    /// Performs a rolling restart, waiting for a healthy cluster before each node
    Restart(restart::Arguments),
    /// Moves all partitions of a node to other nodes, so that it can be stopped
    Drain {
        /// The node's id, its first digits, or its HOST:PORT
        node: String,
        #[command(flatten)]
        options: Options,
    },
    /// Cancels an unfinished drain or replacement: the node stays a member and gets partitions again
    Resume {
        /// The node's id, its first digits, or its HOST:PORT
        node: String,
        #[command(flatten)]
        target: Target,
    },
    /// Removes a drained or permanently lost node from the cluster
    Remove {
        /// The node's id, its first digits, or its HOST:PORT
        node: String,
        #[command(flatten)]
        options: Options,
    },
    /// Moves all partitions of a node to another member, then removes the node, unless --no-wait is given
    Replace {
        /// The node to replace: its id, its first digits, or its HOST:PORT
        old: String,
        /// The member that takes its place, named in the same way
        new: String,
        #[command(flatten)]
        options: Options,
    },
}

#[derive(Args)]
pub struct Options {
    #[command(flatten)]
    target: Target,
    /// Return once the cluster has agreed on the change, without waiting for the partitions to move
    #[arg(long)]
    no_wait: bool,
}

/// State of the leaving node at which a command is finished.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Aim {
    /// The node holds no partitions.
    Empty,
    /// The node holds no partitions and is not a member any more.
    Gone,
}

pub fn run(command: Command, output: &mut dyn Write) -> Result<ExitCode, Error> {
    match command {
        Command::Restart(arguments) => restart::run(&arguments, output),
        Command::Drain { node, options } => {
            change(&options, "DRAIN", &node, None, Aim::Empty, output)
        }
        Command::Resume { node, target } => resume(&target, &node, output),
        Command::Remove { node, options } => {
            if is_lost_with_partitions(&options.target, &node)? {
                let drained = change(&options, "DRAIN", &node, None, Aim::Empty, output)?;
                if options.no_wait {
                    writeln!(
                        output,
                        "run this again when its partitions have migrated to other nodes"
                    )?;
                    return Ok(drained);
                }
                return remove_drained(&options, &node, output);
            }
            change(&options, "REMOVE", &node, None, Aim::Gone, output)
        }
        Command::Replace { old, new, options } => {
            let replaced = change(&options, "REPLACE", &old, Some(&new), Aim::Empty, output)?;
            if options.no_wait || replaced != ExitCode::SUCCESS {
                return Ok(replaced);
            }
            remove_drained(&options, &old, output)
        }
    }
}

/// Removes a node that was just seen without partitions. Moves to it that were planned before it began to leave may
/// still be agreed on after that, and count until the next plan.
fn remove_drained(
    options: &Options,
    node: &str,
    output: &mut dyn Write,
) -> Result<ExitCode, Error> {
    let began = Instant::now();
    loop {
        match change(options, "REMOVE", node, None, Aim::Gone, output) {
            Err(error)
                if error.to_string().contains("still holds") && began.elapsed() < PATIENCE =>
            {
                sleep(INTERVAL)
            }
            outcome => return outcome,
        }
    }
}

/// Returns the id of the only member that a word names: by the start of its id, its address, or its hostname and port.
pub(super) fn member(topology: &Topology, word: &str) -> Result<String, ClientError> {
    if !word.contains(':') {
        let unknown = || {
            ClientError::Refused(format!(
                "'{word}' is not the prefix of exactly one member's id"
            ))
        };
        return Ok(topology.members[topology.find(word).ok_or_else(unknown)?]
            .id
            .clone());
    }
    let having = |has: &dyn Fn(&Member) -> bool| {
        Vec::from_iter(topology.members.iter().filter(|it| has(it)))
    };
    let mut found = having(&|it| it.address == word || it.name.eq_ignore_ascii_case(word));
    if found.is_empty() {
        let addresses = Vec::from_iter(
            word.to_socket_addrs()
                .into_iter()
                .flatten()
                .map(|it| it.to_string()),
        );
        // The address of a member that is down may be another node's by now.
        found = having(&|it| addresses.contains(&it.address) && it.name == it.address);
    }
    match found[..] {
        [member] => Ok(member.id.clone()),
        [] => Err(ClientError::Refused(format!("no member is at {word}"))),
        _ => {
            let each = found
                .iter()
                .map(|it| format!("{} ({})", short(&it.id), it.liveness));
            let ids = Vec::from_iter(each).join(", ");
            Err(ClientError::Refused(format!(
                "several members are at {word}, so name one by its id: {ids}"
            )))
        }
    }
}

/// Whether a node is down and not drained. The cluster only removes it once others hold its partitions.
fn is_lost_with_partitions(target: &Target, node: &str) -> Result<bool, ClientError> {
    let topology = Topology::ask(&mut Client::connect(target)?)?;
    let id = member(&topology, node).unwrap_or_default();
    let member = topology.members.iter().find(|it| it.id == id);
    Ok(member.is_some_and(|it| {
        it.liveness == "down" && (it.state == "normal" || topology.held_by(&it.id) > 0)
    }))
}

fn resume(target: &Target, node: &str, output: &mut dyn Write) -> Result<ExitCode, Error> {
    let mut client = Client::connect(target)?;
    let id = member(&Topology::ask(&mut client)?, node)?;
    client.call(&["COTERIE.NODE", "RESUME", &id])?;
    writeln!(output, "{id} stays a member and gets partitions again")?;
    Ok(ExitCode::SUCCESS)
}

fn change(
    options: &Options,
    subcommand: &str,
    node: &str,
    other: Option<&str>,
    aim: Aim,
    output: &mut dyn Write,
) -> Result<ExitCode, Error> {
    let mut client = Client::connect(&options.target)?;
    let before = Topology::ask(&mut client)?;
    let id = match member(&before, node) {
        // The cluster accepts this for a node that healing has removed already.
        Err(_) if client.call(&["COTERIE.NODE", "REMOVE", node]).is_ok() => {
            writeln!(
                output,
                "{node} is no longer a member: it was replaced automatically"
            )?;
            return Ok(ExitCode::SUCCESS);
        }
        id => id?,
    };
    let other = other.map(|it| member(&before, it)).transpose()?;
    let mut words = vec!["COTERIE.NODE", subcommand, &id];
    words.extend(other.as_deref());
    client.call(&words)?;
    if options.no_wait {
        writeln!(
            output,
            "accepted; coterie-ctl cluster status shows the progress"
        )?;
        return Ok(ExitCode::SUCCESS);
    }
    follow(&options.target, client, &id, before.held_by(&id), aim)?;
    match aim {
        Aim::Empty => writeln!(output, "{id} holds no partitions any more")?,
        Aim::Gone => writeln!(output, "{id} is no longer a member. {USE_AGAIN}")?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Shows the progress of moving a node's partitions until the aim is reached. Retries while the asked node does not
/// answer, for up to [`PATIENCE`].
fn follow(
    target: &Target,
    client: Client,
    id: &str,
    total: usize,
    aim: Aim,
) -> Result<(), ClientError> {
    let mut progress = Progress::new();
    let mut client = Some(client);
    let mut answered = Instant::now();
    loop {
        let asked = match client.take() {
            Some(client) => Ok(client),
            None => Client::connect(target),
        };
        let asked = asked.and_then(|mut asked| {
            let topology = Topology::ask(&mut asked)?;
            client = Some(asked);
            Ok(topology)
        });
        match asked {
            Ok(topology) => {
                answered = Instant::now();
                let copied = copied_in_lockstep(target, &topology);
                let left = topology.held_by(id).saturating_sub(copied);
                progress.show(total.saturating_sub(left), total);
                if is_reached(&topology, id, aim) {
                    progress.end();
                    return Ok(());
                }
                if stays(&topology, id) {
                    progress.end();
                    let resumed = format!("the change was cancelled: node {id} stays a member");
                    return Err(ClientError::Refused(resumed));
                }
            }
            Err(error) if error.is_passing() && answered.elapsed() < PATIENCE => {}
            Err(error) => {
                progress.end();
                return Err(error);
            }
        }
        sleep(INTERVAL);
    }
}

fn is_reached(topology: &Topology, id: &str, aim: Aim) -> bool {
    let is_member = topology.members.iter().any(|member| member.id == id);
    topology.held_by(id) == 0 && (aim == Aim::Empty || !is_member)
}

/// Whether a node that was leaving is an ordinary member again.
fn stays(topology: &Topology, id: &str) -> bool {
    let mut members = topology.members.iter();
    members.any(|member| member.id == id && member.state == "normal")
}

#[cfg(test)]
mod tests {
    use super::super::topology::tests::topology;
    use super::*;

    #[test]
    fn a_node_is_drained_when_it_holds_nothing_and_removed_when_it_is_gone() {
        let id = "a".repeat(40);
        let mut now = topology();
        assert!(!is_reached(&now, &id, Aim::Empty));
        assert!(stays(&now, &id), "it was never asked to go");
        now.members[0].state = "draining".into();
        assert!(!stays(&now, &id));
        now.moves.clear();
        now.partitions = vec![vec![1, 2]; 4];
        assert!(is_reached(&now, &id, Aim::Empty));
        assert!(!is_reached(&now, &id, Aim::Gone));
        now.members.remove(0);
        now.partitions = vec![vec![0, 1]; 4];
        assert!(is_reached(&now, &id, Aim::Gone));
    }
}
