//! `coterie-ctl upgrade`: holds an upgrade, so that it can be rolled back, and finalizes it.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::Subcommand;
use coterie_config::config::replace_file;
use coterie_disk::wal::Format;
use coterie_executor::executor::upgrade::HOLD_FILE;
use serde_json::json;

use crate::Error;
use crate::client::{Client, Target};
use crate::cluster::info::Info;
use crate::cluster::topology::{field, text};
use crate::output::{Question, escaped, write_json};

/// Time limit for a command, which may wait for all members and the standby.
const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Subcommand)]
pub enum Command {
    /// Keeps the next upgrade from being finalized by itself, so that it can be rolled back
    Hold {
        /// Write the hold into this data directory of any member instead, which also works for 0.1.11 and stopped nodes
        #[arg(long, value_name = "DIR")]
        dir: Option<PathBuf>,
        #[command(flatten)]
        target: Target,
    },
    /// Shows whether the last upgrade can still be rolled back
    Status(Question),
    /// Makes the upgrade permanent, and ends the hold
    Finalize(Target),
}

#[derive(Debug, thiserror::Error)]
pub enum UpgradeError {
    #[error(
        "this node runs 0.1.11 or earlier. To hold its upgrade, run 'coterie-ctl upgrade hold --dir DIR' on its machine"
    )]
    OlderNode,
    #[error("{0} is not a data directory")]
    NoData(PathBuf),
    #[error(
        "{0} has data format {1}, to which an upgrade can't be rolled back. Take a backup instead"
    )]
    OlderData(PathBuf, u32),
    #[error("can't write {0}: {1}")]
    Write(PathBuf, io::Error),
}

pub fn run(command: &Command, output: &mut dyn Write) -> Result<ExitCode, Error> {
    match command {
        Command::Hold { dir, target } => {
            match dir {
                Some(directory) => hold_in(directory)?,
                None => drop(connect(target)?.call(&["COTERIE.UPGRADE", "HOLD"])?),
            }
            writeln!(
                output,
                "The upgrade is held until you run coterie-ctl upgrade finalize."
            )?;
        }
        Command::Status(question) => {
            status(&mut connect(&question.target)?, question.json, output)?
        }
        Command::Finalize(target) => {
            let mut client = connect(target)?;
            client.call(&["COTERIE.UPGRADE", "FINALIZE"])?;
            status(&mut client, false, output)?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn connect(target: &Target) -> Result<Client, Error> {
    let mut client = Client::connect_within(target, PATIENCE)?;
    match Info::ask_server(&mut client)?.get("coterie_cluster_version") {
        Some(_) => Ok(client),
        None => Err(UpgradeError::OlderNode.into()),
    }
}

fn hold_in(directory: &Path) -> Result<(), Error> {
    let format = Format::read(directory)?.ok_or_else(|| UpgradeError::NoData(directory.into()))?;
    if format.version < coterie_base::cluster_version::ClusterVersion::OLDEST_WRITTEN {
        return Err(UpgradeError::OlderData(directory.into(), format.version.format()).into());
    }
    let path = directory.join(HOLD_FILE);
    Ok(replace_file(&path, &[]).map_err(|error| UpgradeError::Write(path, error))?)
}

fn status(client: &mut Client, is_json: bool, output: &mut dyn Write) -> Result<(), Error> {
    let reply = client.call(&["COTERIE.UPGRADE", "STATUS"])?;
    let names = ["cluster_version", "server_version", "held", "obstacle"];
    let [Some(cluster), Some(server), Some(held), obstacle] =
        names.map(|name| text(field(&reply, name)?))
    else {
        return Err(client.unexpected().into());
    };
    let is_held = held == "yes";
    if is_json {
        let report = json!({ "cluster_version": cluster, "server_version": server, "held": is_held, "obstacle": obstacle });
        return Ok(write_json(output, &report)?);
    }
    let state = match obstacle {
        Some(obstacle) => {
            format!("The upgrade from {cluster} to {server} is not finalized. {obstacle}.")
        }
        None if cluster != server => {
            format!("The upgrade from {cluster} to {server} is being finalized.")
        }
        None => format!("Version {cluster} is finalized."),
    };
    writeln!(output, "{}", escaped(state.as_bytes()))?;
    Ok(writeln!(
        output,
        "Upgrades are {}.",
        if is_held {
            "held"
        } else {
            "not held by this cluster"
        }
    )?)
}
