//! `coterie-ctl wal dump`: prints the records of a log as text.

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use coterie_disk::wal::{LogOffset, Record, inspect};
use coterie_engine::records::effect_text::{Text, print_effects};
use coterie_engine::records::explain;
use coterie_protocol::{Incarnation, Stamp};

use super::replay_start;
use crate::Error;

#[derive(clap::Args)]
pub struct Arguments {
    /// The data directory of the node, which may be running
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// Offset of the first record to print, as segment:byte [default: where replay would start]
    #[arg(long, value_name = "OFFSET")]
    from: Option<LogOffset>,
    /// Print at most this many records
    #[arg(long, value_name = "N", default_value_t = u64::MAX, hide_default_value = true)]
    limit: u64,
    /// Print at most this many bytes of each payload
    #[arg(long, value_name = "BYTES", default_value_t = 64)]
    payload: usize,
}

pub fn run(arguments: &Arguments, output: &mut dyn Write) -> Result<ExitCode, Error> {
    let start = match arguments.from {
        Some(offset) => offset,
        None => replay_start(&arguments.directory)?,
    };
    let inspection = inspect(&arguments.directory, start)?;
    let records = inspection
        .segments
        .iter()
        .flat_map(|segment| segment.records());
    let limit = usize::try_from(arguments.limit).unwrap_or(usize::MAX);
    let mut printed = 0;
    for record in records.take(limit) {
        write!(output, "{} ", record.offset)?;
        print(&record, arguments.payload, output)?;
        printed += 1;
    }
    match inspection.end {
        Err(error) if printed < arguments.limit => Err(error.into()),
        _ => Ok(ExitCode::SUCCESS),
    }
}

/// Prints a line for a record, and an indented one for each of its sections.
fn print(record: &Record<'_>, limit: usize, output: &mut dyn Write) -> Result<(), Error> {
    write!(
        output,
        "version={} partition={} database={} kind={} bytes={}",
        record.version,
        record.partition.0,
        record.database.0,
        record.kind,
        record.payload.len(),
    )?;
    let Some(contents) = explain::contents(record) else {
        writeln!(output, " {}", Text(record.payload, limit))?;
        return Ok(());
    };
    if !contents.summary.is_empty() {
        write!(output, " {}", contents.summary)?;
    }
    let incarnation = contents.incarnation;
    if incarnation != Incarnation::default() {
        write!(output, " actor={incarnation}")?;
    }
    let first = (record.database, Stamp::new(record.version, incarnation));
    print_effects(first, contents.effects, limit, output)?;
    writeln!(output)?;
    for section in &contents.sections {
        write!(output, "  ")?;
        print(section, limit, output)?;
    }
    Ok(())
}
