//! `coterie-ctl wal`: works on the log and the checkpoints in a local data directory.

mod check;
mod dump;
mod repair;

use std::io::Write;
use std::path::Path;
use std::process::ExitCode;

use clap::Subcommand;
use coterie_disk::wal::LogOffset;
use coterie_disk::wal::checkpoint::{Checkpoint, CheckpointError};

use crate::Error;

#[derive(Subcommand)]
pub enum Command {
    /// Verifies all segments and checkpoints; exit code 1 if something is damaged
    Check(check::Arguments),
    /// Prints the WAL's records, one per line
    Dump(dump::Arguments),
    /// Moves damaged data to .removed files; a cluster node then resynchronizes from the others
    Repair(repair::Arguments),
}

pub fn run(command: Command, output: &mut dyn Write) -> Result<ExitCode, Error> {
    match command {
        Command::Check(arguments) => check::run(&arguments, output),
        Command::Dump(arguments) => dump::run(&arguments, output),
        Command::Repair(arguments) => repair::run(&arguments, output),
    }
}

/// Returns the offset where replay would start: that of the newest checkpoint, or the start of the log.
fn replay_start(directory: &Path) -> Result<LogOffset, CheckpointError> {
    match Checkpoint::list(directory)?.last() {
        Some(path) => Ok(Checkpoint::open(path)?.log_start()),
        None => Ok(LogOffset::ZERO),
    }
}
