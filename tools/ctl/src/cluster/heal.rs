//! `coterie-ctl cluster heal`: pauses and resumes the automatic replacement of lost nodes.

use std::io::Write;
use std::process::ExitCode;

use clap::Subcommand;

use crate::Error;
use crate::client::{Client, Target};

#[derive(Subcommand)]
pub enum Command {
    /// Stops the cluster from replacing nodes, as for planned maintenance; a migration under way goes on
    Pause(Target),
    /// Lets the cluster replace lost nodes again
    Resume(Target),
}

pub fn run(command: &Command, output: &mut dyn Write) -> Result<ExitCode, Error> {
    let (target, value, state) = match command {
        Command::Pause(target) => (target, "no", "paused"),
        Command::Resume(target) => (target, "yes", "on"),
    };
    Client::connect(target)?.call(&["CONFIG", "SET", "auto-heal", value])?;
    writeln!(output, "healing is {state}")?;
    Ok(ExitCode::SUCCESS)
}
