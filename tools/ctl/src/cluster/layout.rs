//! `coterie-ctl cluster layout`: shows the layout, or changes it and follows the change.

use std::fmt;
use std::io::Write;
use std::process::ExitCode;
use std::thread::sleep;
use std::time::Instant;

use clap::Args;
use serde::Serialize;
use serde_json::json;

use super::capacity::check_single;
use super::info::Info;
use super::node::{INTERVAL, PATIENCE};
use super::progress::Progress;
use super::survey::{survey, target_of};
use super::topology::{Topology, field, text};
use crate::Error;
use crate::client::{Client, ClientError, Target};
use crate::output::{Question, write_json};

#[derive(Args)]
pub struct Arguments {
    /// The new layout: one leader (single), leaders on all nodes (sharded), or the default (auto), which does not shard as the data grows
    #[arg(value_parser = ["single", "sharded", "auto"])]
    layout: Option<String>,
    /// Return once the cluster has agreed on the change, without waiting for partitions and leaders to move
    #[arg(long, requires = "layout")]
    no_wait: bool,
    /// Choose single even if a node seems to lack the memory for all data
    #[arg(long, requires = "layout")]
    force: bool,
    #[command(flatten)]
    question: Question,
}

/// The layout, as one node reports it.
#[derive(Serialize)]
pub struct Layout {
    configured: String,
    effective: String,
    state: String,
    leader: Option<String>,
}

impl Layout {
    fn ask(client: &mut Client) -> Result<Layout, ClientError> {
        let answer = client.call(&["COTERIE.LAYOUT", "GET"])?;
        let word = |name| field(&answer, name).and_then(text);
        let needed = |name| word(name).ok_or_else(|| client.unexpected());
        Ok(Layout {
            configured: needed("configured")?,
            effective: needed("effective")?,
            state: needed("state")?,
            leader: word("leader"),
        })
    }

    /// Reads `CLUSTER INFO`; `None` for a standalone server or a version without layouts.
    pub fn of(info: &Info, topology: &Topology) -> Option<Layout> {
        let word = |name| {
            info.get(name)
                .filter(|it| !it.is_empty())
                .map(str::to_owned)
        };
        let id = word("cluster_layout_leader").unwrap_or_default();
        let leader = topology.members.iter().find(|it| it.id == id);
        Some(Layout {
            configured: word("cluster_layout_configured")?,
            effective: word("cluster_layout")?,
            state: word("cluster_layout_state")?,
            leader: leader.map(|it| it.address.clone()),
        })
    }
}

impl fmt::Display for Layout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.effective)?;
        if self.configured != self.effective {
            write!(f, " (set to {})", self.configured)?;
        }
        match (self.state.as_str(), &self.leader) {
            ("moving", _) => f.write_str(", partitions are migrating"),
            ("electing", _) => f.write_str(", an election is in progress"),
            (_, Some(leader)) => write!(f, ", led by {leader}"),
            (_, None) => Ok(()),
        }
    }
}

pub fn run(arguments: &Arguments, output: &mut dyn Write) -> Result<ExitCode, Error> {
    let target = &arguments.question.target;
    if let Some(wanted) = &arguments.layout {
        let mut client = Client::connect(target)?;
        if wanted == "single" && !arguments.force {
            check_single(target, &mut client)?;
        }
        client.call(&["COTERIE.LAYOUT", "SET", wanted])?;
        if !arguments.no_wait {
            let mut progress = Progress::new();
            let followed = follow(target, wanted, &mut progress);
            progress.end();
            followed?;
        }
    }
    let layout = Layout::ask(&mut Client::connect(target)?)?;
    match arguments.question.json {
        true => write_json(output, &json!(layout))?,
        false => writeln!(output, "{layout}")?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Shows the progress of a change until it is complete. Gives up when the node is silent, or the change is blocked, for
/// [`PATIENCE`].
fn follow(target: &Target, wanted: &str, progress: &mut Progress) -> Result<(), ClientError> {
    let mut advanced = Instant::now();
    loop {
        match look(target, wanted, progress) {
            Ok(Step::Complete) => return Ok(()),
            Ok(Step::Running) => advanced = Instant::now(),
            Ok(Step::Blocked(reason)) if advanced.elapsed() >= PATIENCE => {
                let text =
                    format!("the change is accepted and will continue, but waits for: {reason}");
                return Err(ClientError::Refused(text));
            }
            Ok(Step::Blocked(_)) => {}
            Err(error) if error.is_passing() && advanced.elapsed() < PATIENCE => {}
            Err(error) => return Err(error),
        }
        sleep(INTERVAL);
    }
}

enum Step {
    Running,
    Blocked(String),
    Complete,
}

fn look(target: &Target, wanted: &str, progress: &mut Progress) -> Result<Step, ClientError> {
    let mut client = Client::connect(target)?;
    let own = Layout::ask(&mut client)?;
    if own.configured != wanted {
        let text = format!("the layout was changed to {} meanwhile", own.configured);
        return Err(ClientError::Refused(text));
    }
    let topology = Topology::ask(&mut client)?;
    let (total, moves) = (topology.partitions.len(), &topology.moves);
    if !moves.is_empty() {
        progress.show(
            total - moves.len() + copied_in_lockstep(target, &topology),
            total,
        );
        let waits: Option<Vec<_>> = moves.iter().map(|it| it.waits_for.as_ref()).collect();
        return Ok(waits.map_or(Step::Running, |it| Step::Blocked(it[0].clone())));
    }
    let answers = survey(target, &mut client, &topology, Layout::ask)?;
    let mut layouts = answers.iter().flatten().flatten();
    if layouts.any(|it| it.configured != wanted || it.state != "stable") {
        return Ok(Step::Blocked(
            "an election, or a node with a stale topology".to_owned(),
        ));
    }
    progress.show(total, total);
    Ok(Step::Complete)
}

/// Returns how many partitions are copied, if they all move together; otherwise 0. Only their leader knows.
pub fn copied_in_lockstep(target: &Target, topology: &Topology) -> usize {
    let ask_leader = || {
        let leader = topology.member(*topology.partitions.first()?.first()?)?;
        let mut client = Client::connect_within(&target_of(target, leader), INTERVAL * 4).ok()?;
        Some(
            Info::ask(&mut client)
                .ok()?
                .number("coterie_partitions_copied"),
        )
    };
    let are_all_moving = topology.is_single && topology.moves.len() == topology.partitions.len();
    are_all_moving.then(ask_leader).flatten().unwrap_or(0)
}
