//! `coterie-ctl upgrade`: tells whether an upgrade can be rolled back, and finalizes it.

use std::io::Write;
use std::process::ExitCode;
use std::time::Duration;

use clap::Subcommand;
use serde_json::json;

use crate::Error;
use crate::client::{Client, Target};
use crate::cluster::topology::{field, text};
use crate::output::{Question, escaped, write_json};

/// Time limit for a command, which may wait for all members and the standby.
const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Subcommand)]
pub enum Command {
    /// Shows whether the last upgrade can still be rolled back
    Status(Question),
    /// Makes the upgrade permanent
    Finalize(Target),
}

pub fn run(command: &Command, output: &mut dyn Write) -> Result<ExitCode, Error> {
    match command {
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
    Ok(Client::connect_within(target, PATIENCE)?)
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
    Ok(writeln!(output, "{}", escaped(state.as_bytes()))?)
}
