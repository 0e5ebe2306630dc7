//! `coterie-ctl wal check`: verifies everything that the node needs to start.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use coterie_cluster::topology::{self, Salvage};
use coterie_disk::wal::checkpoint::{Checkpoint, CheckpointError};
use coterie_disk::wal::{Inspection, LogOffset, inspect};
use coterie_engine::MANY;
use coterie_engine::recovery::value_files;
use serde_json::json;

use crate::Error;
use crate::output::write_json;

#[derive(clap::Args)]
pub struct Arguments {
    /// The data directory of the node, which may be running
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// Also read all value files of the disk tier; otherwise only their lengths are checked
    #[arg(long)]
    values: bool,
    /// Print the result as one JSON object
    #[arg(long)]
    json: bool,
}

pub fn run(arguments: &Arguments, output: &mut dyn Write) -> Result<ExitCode, Error> {
    let topology = topology::directory(&arguments.directory);
    let damaged = Salvage::damaged_files(&topology)?;
    let damaged = damaged.into_iter().map(|name| topology.join(name));
    let damaged: Vec<String> = damaged.map(|path| path.display().to_string()).collect();
    let is_sound = if arguments.json {
        report_as_json(&arguments.directory, arguments.values, &damaged, output)?
    } else {
        let is_log_sound = report(&arguments.directory, arguments.values, output)?;
        for path in &damaged {
            writeln!(
                output,
                "DAMAGED outside the log: {path}, which the node restores from the others when it starts"
            )?;
        }
        is_log_sound && damaged.is_empty()
    };
    Ok(if is_sound {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// Prints the verdict on a directory for programs. Returns whether all of it is sound.
fn report_as_json(
    directory: &Path,
    reads_values: bool,
    damaged_topology: &[String],
    output: &mut dyn Write,
) -> Result<bool, Error> {
    let (mut start, mut damage) = (LogOffset::ZERO, Vec::new());
    for path in Checkpoint::list(directory)? {
        match verify(&path) {
            Ok((checkpoint, _)) => {
                start = checkpoint.log_start();
                let files = value_files::check(directory, &checkpoint, reads_values)
                    .map_err(Error::Values)?;
                damage.extend(files.iter().filter_map(damage_of));
            }
            Err(error) => damage.push(error.to_string()),
        }
    }
    let inspection = inspect(directory, start)?;
    damage.extend(inspection.end.as_ref().err().map(ToString::to_string));
    let is_sound = damage.is_empty() && damaged_topology.is_empty();
    let segments = inspection.segments.iter();
    let report = json!({
        "sound": is_sound,
        "damage": damage,
        "damaged_topology_files": damaged_topology,
        "in_use": inspection.in_use,
        "records": segments.map(|it| it.record_count()).sum::<u64>(),
        "start": start.to_string(),
        "end": inspection.end.as_ref().ok().map(ToString::to_string),
        "torn_tail": inspection.torn_tail.as_ref().map(ToString::to_string),
    });
    write_json(output, &report)?;
    Ok(is_sound)
}

/// Prints what a directory has. Returns whether all of it is sound.
pub fn report(directory: &Path, reads_values: bool, output: &mut dyn Write) -> Result<bool, Error> {
    let mut problems = 0;
    let start = checkpoints(directory, reads_values, output, &mut problems)?;
    let inspection = inspect(directory, start)?;
    log(&inspection, start, output, &mut problems)?;
    if problems == 0 {
        writeln!(output, "no damage found")?;
        return Ok(true);
    }
    if inspection.in_use {
        writeln!(
            output,
            "the log is in use and changes while it is read: check again to be sure"
        )?;
    }
    writeln!(output, "damaged: {problems}")?;
    Ok(false)
}

/// Verifies the checkpoints. Returns the offset where replay starts after the newest undamaged one.
fn checkpoints(
    directory: &Path,
    reads_values: bool,
    output: &mut dyn Write,
    problems: &mut u32,
) -> Result<LogOffset, Error> {
    let mut start = LogOffset::ZERO;
    for path in Checkpoint::list(directory)? {
        match verify(&path) {
            Ok((checkpoint, blocks)) => {
                start = checkpoint.log_start();
                writeln!(
                    output,
                    "{}: {} bytes, {} partitions, {blocks} blocks, log from {start}",
                    path.display(),
                    checkpoint.size(),
                    checkpoint.partitions().filter(|id| *id != MANY).count(),
                )?;
                let files = value_files::check(directory, &checkpoint, reads_values)
                    .map_err(Error::Values)?;
                if !files.is_empty() {
                    let bytes: u64 = files.iter().map(|file| u64::from(file.bytes)).sum();
                    writeln!(
                        output,
                        "it needs {} value files with {bytes} bytes",
                        files.len()
                    )?;
                }
                for damage in files.iter().filter_map(damage_of) {
                    *problems += 1;
                    writeln!(output, "DAMAGED {damage}")?;
                }
            }
            Err(error) => {
                *problems += 1;
                writeln!(output, "DAMAGED {error}")?;
            }
        }
    }
    Ok(start)
}

fn damage_of(file: &value_files::ValueFile) -> Option<String> {
    Some(format!(
        "{}: {}",
        file.path.display(),
        file.damage.as_ref()?
    ))
}

fn verify(path: &Path) -> Result<(Checkpoint, u64), CheckpointError> {
    let checkpoint = Checkpoint::open(path)?;
    let blocks = checkpoint.verify()?;
    Ok((checkpoint, blocks))
}

fn log(
    inspection: &Inspection,
    start: LogOffset,
    output: &mut dyn Write,
    problems: &mut u32,
) -> Result<(), Error> {
    let in_use = if inspection.in_use { ", in use" } else { "" };
    writeln!(
        output,
        "log {:032x}{in_use}, replay from {start}",
        inspection.log_id
    )?;
    for path in &inspection.older {
        writeln!(output, "{}: no longer needed, not read", path.display())?;
    }
    for segment in &inspection.segments {
        writeln!(
            output,
            "{}: {} records, {} payload bytes, up to {}{}",
            segment.path().display(),
            segment.record_count(),
            segment.payload_bytes(),
            segment.end(),
            if segment.is_sealed() { ", sealed" } else { "" },
        )?;
    }
    for path in &inspection.prepared {
        writeln!(output, "{}: prepared for use", path.display())?;
    }
    if let Some(torn) = &inspection.torn_tail {
        writeln!(
            output,
            "torn tail, to be truncated at the next start: {torn}"
        )?;
    }
    match &inspection.end {
        Ok(end) => {
            let segments = inspection.segments.iter();
            let records: u64 = segments.map(|segment| segment.record_count()).sum();
            writeln!(output, "{records} records, the log ends at {end}")?;
        }
        Err(error) => {
            *problems += 1;
            writeln!(output, "DAMAGED {error}")?;
        }
    }
    Ok(())
}
