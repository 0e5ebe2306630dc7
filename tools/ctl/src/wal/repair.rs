//! `coterie-ctl wal repair`: gives up the damaged parts of a data directory.

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use coterie_disk::wal::{RepairStep, repair};
use coterie_engine::recovery::value_files;

use super::check::report;
use crate::Error;

/// The fate of data that a repair gives up.
const AFTERWARDS: &str = "a node of a cluster gets its data from the other replicas when it starts. Data without \
                          other replicas is lost: restore a backup if there is one";

#[derive(clap::Args)]
pub struct Arguments {
    /// The data directory of the node, which must not be running
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// Repair the WAL; without this option, only report the damage
    #[arg(long)]
    yes: bool,
}

pub fn run(arguments: &Arguments, output: &mut dyn Write) -> Result<ExitCode, Error> {
    let directory = &arguments.directory;
    if arguments.yes {
        let steps = repair(directory)?;
        for step in &steps {
            writeln!(output, "{step}")?;
        }
        // A missing checkpoint shows only in the segments that are moved away.
        let has_moved = steps
            .iter()
            .any(|it| matches!(it, RepairStep::Moved { .. }));
        let replaced = value_files::repair(directory, has_moved).map_err(Error::Values)?;
        for step in &replaced {
            writeln!(output, "{step}")?;
        }
        match steps.last() {
            None if !replaced.is_empty() => writeln!(output, "{AFTERWARDS}")?,
            None => writeln!(output, "the log needs no repair")?,
            Some(RepairStep::Ended(_)) => writeln!(output, "{AFTERWARDS}")?,
            Some(_) => {}
        }
        return Ok(ExitCode::SUCCESS);
    }
    if report(directory, false, output)? {
        writeln!(output, "the log needs no repair")?;
        return Ok(ExitCode::SUCCESS);
    }
    writeln!(
        output,
        "with --yes, a damaged checkpoint and the log from its first bad or missing record on are moved to \
         files that end in .removed. Without the checkpoint, that may be ALL data of this node. A missing value \
         file is replaced by an empty one\n{AFTERWARDS}"
    )?;
    Ok(ExitCode::FAILURE)
}
