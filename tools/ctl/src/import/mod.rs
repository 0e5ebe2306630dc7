//! `coterie-ctl import`: loads the files of Redis or Valkey into an empty cluster. All is read and checked before anything
//! is written.

mod contents;
mod failure;
mod indexes;
mod pieces;

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;
use coterie_commands::import::{Accepted, Source};
use coterie_executor::metadata::indexes::{Catalog, SearchMetadata};
use coterie_feeds::redis_replication::definitions::{DICTIONARIES, is_of_search};
use serde_json::{Map, Value, json};

use crate::Error;
use crate::backup::BackupError;
use crate::backup::destination::Destination;
use crate::backup::indexes::restore;
use crate::backup::nodes::ask;
use crate::output::{Question, write_json};
use crate::source_login::SourceLogin;
use contents::{Contents, Reading};
pub use failure::Failure;

/// Options of `coterie-ctl import`.
#[derive(Args)]
pub struct Arguments {
    /// An RDB file, an append-only file, or an appendonlydir; without it, only indexes are imported
    #[arg(value_name = "PATH", required_unless_present = "indexes_from")]
    path: Option<PathBuf>,
    /// Skip unsupported keys, commands and indexes, such as those of modules
    #[arg(long)]
    skip: bool,
    /// Load a truncated append-only file up to its last complete command or transaction
    #[arg(long)]
    truncated: bool,
    /// Memory for the replay of an append-only file, in MiB; values that don't fit go to temporary files
    #[arg(long, value_name = "MIB", default_value_t = 1024, value_parser = clap::value_parser!(u32).range(1..))]
    memory: u32,
    /// Directory for those files; by default the system's
    #[arg(long, value_name = "DIR")]
    temp_dir: Option<PathBuf>,
    /// Copy the definitions, aliases and synonyms of indexes from this running server, in place of any with their names
    #[arg(long, value_name = "HOST:PORT", value_parser = crate::client::address)]
    indexes_from: Option<String>,
    /// Also copy this spelling dictionary from database 0 of that server; may be repeated
    #[arg(long, value_name = "NAME", requires = "indexes_from")]
    dictionary: Vec<String>,
    #[command(flatten)]
    login: SourceLogin,
    #[command(flatten)]
    question: Question,
}

pub fn run(arguments: &Arguments, output: &mut dyn Write) -> Result<ExitCode, Error> {
    let Some(path) = &arguments.path else {
        let catalog = import_indexes(arguments)?.catalog;
        match arguments.question.json {
            true => write_json(
                output,
                &json!({"indexes": catalog.indexes.len(), "aliases": catalog.aliases.len()}),
            )?,
            false => writeln!(output, "{}", created(&catalog))?,
        }
        return Ok(ExitCode::SUCCESS);
    };
    let (contents, keys) = import(path, arguments)?;
    let catalog = &contents.search.catalog;
    let (report, libraries) = (&contents.report, contents.libraries.len());
    for warning in report.warnings() {
        eprintln!("{warning}");
    }
    if arguments.question.json {
        let left_out = report.left_out.iter();
        let left_out: Map<String, Value> = left_out
            .map(|(kind, (count, _))| (kind.clone(), json!(count)))
            .collect();
        let cut_off_at = report.cut_off.as_ref().map(|(_, offset)| offset);
        let summary = json!({"keys": keys, "libraries": libraries, "commands": report.commands,
            "left_out": left_out, "modules": report.modules, "cut_off_at": cut_off_at,
            "indexes": catalog.indexes.len(), "aliases": catalog.aliases.len()});
        write_json(output, &summary)?;
    } else {
        writeln!(output, "Imported {keys} keys and {libraries} libraries.")?;
        if catalog.has_any(None) || arguments.indexes_from.is_some() {
            writeln!(output, "{}", created(catalog))?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn created(catalog: &Catalog) -> String {
    let (indexes, aliases) = (catalog.indexes.len(), catalog.aliases.len());
    format!("Created {indexes} indexes and {aliases} aliases.")
}

/// Returns the indexes of `--indexes-from`, if that is given.
fn source_indexes(
    arguments: &Arguments,
    databases: u32,
) -> Result<Option<SearchMetadata>, Failure> {
    let read = |address| {
        indexes::read(
            &arguments.login.at(address),
            databases,
            &arguments.dictionary,
            arguments.skip,
        )
    };
    arguments.indexes_from.as_deref().map(read).transpose()
}

/// Creates only the indexes, in a target that may have keys.
fn import_indexes(arguments: &Arguments) -> Result<SearchMetadata, Failure> {
    let mut destination =
        Destination::find(&arguments.question.target).map_err(BackupError::from)?;
    let metadata = source_indexes(arguments, destination.databases())?.unwrap_or_default();
    restore(&mut destination, &metadata)?;
    Ok(metadata)
}

/// Returns what the files have, and the number of keys in the target.
fn import(path: &Path, arguments: &Arguments) -> Result<(Contents, u64), Failure> {
    let source = Source::at(path)?;
    let mut destination =
        Destination::find(&arguments.question.target).map_err(BackupError::from)?;
    let mark = mark_of(&source);
    let for_import = |error| match error {
        BackupError::NotEmpty(what) => Failure::NotEmpty(what),
        other => other.into(),
    };
    let is_begun = destination.check_target(&mark).map_err(for_import)?;
    let accepted = Accepted {
        unsupported: arguments.skip,
        cut_off: arguments.truncated,
    };
    let reading = Reading {
        databases: destination.databases(),
        accepted,
        is_in_parts: has_disk_tier(&mut destination)?,
        memory_bytes: u64::from(arguments.memory) << 20,
        temp_dir: arguments
            .temp_dir
            .clone()
            .unwrap_or_else(std::env::temp_dir),
    };
    let search = source_indexes(arguments, reading.databases)?;
    let mut contents = Contents::read(&source, &reading)?;
    if let Some(search) = search {
        // The dictionaries from the commands of an append-only file stay.
        let replayed = std::mem::replace(&mut contents.search, search);
        for (name, words) in replayed.lexicon.dictionaries.clone() {
            (contents.search.lexicon_mut().dictionaries.entry(name)).or_insert(words);
        }
        let is_copied =
            |it: &str| is_of_search(it) || it == DICTIONARIES && !arguments.dictionary.is_empty();
        contents.report.modules.retain(|it| !is_copied(it));
    }
    if is_begun {
        eprintln!("Resuming an unfinished import.");
    }
    destination.begin(&mark, is_begun).map_err(for_import)?;
    let keys = fill(&mut destination, &mut contents, arguments);
    Ok((contents, keys.map_err(|it| Failure::GivenUp(it.into()))?))
}

/// Returns whether a list or stream may be larger than the target's memory.
fn has_disk_tier(destination: &mut Destination) -> Result<bool, BackupError> {
    let tiered =
        destination.attempt(|client| ask(client, &["STATE"], |it| Some(it.number("tiered"))))?;
    Ok(tiered == Ok(Some(1)))
}

/// Returns a text that tells this import from that of other files, or of the same ones at another time.
fn mark_of(source: &Source) -> String {
    let changes = source.files.iter().filter_map(|(path, _)| {
        let changed = path.metadata().ok()?.modified().ok()?;
        changed.duration_since(std::time::UNIX_EPOCH).ok()
    });
    let changed = changes.max().unwrap_or_default().as_nanos();
    format!("import of {} bytes, written at {changed}", source.bytes())
}

/// Writes everything, and removes the mark if no key is missing. Returns the number of keys.
fn fill(
    destination: &mut Destination,
    contents: &mut Contents,
    arguments: &Arguments,
) -> Result<u64, Failure> {
    for code in std::mem::take(&mut contents.libraries) {
        match destination.load_library(&code) {
            Ok(()) => contents.libraries.push(code),
            Err(error @ BackupError::Library { .. }) if arguments.skip => {
                eprintln!("Skipped: {error}")
            }
            Err(error) => return Err(error.into()),
        }
    }
    let (found, time_ms) = match contents.write_in_pieces(&arguments.question.target)? {
        // One key is the mark.
        Some(mut server) => server
            .count()
            .map(|(keys, at)| (keys.saturating_sub(1), at))?,
        None => {
            contents.write(destination)?;
            destination.flush()?;
            count(destination)?
        }
    };
    let expected = contents.keys_after(time_ms);
    if found < expected {
        return Err(Failure::Missing { found, expected });
    }
    restore(destination, &contents.search)?;
    destination.finish()?;
    Ok(found)
}

/// Returns the number of keys in all partitions, and the latest time at which they were counted.
fn count(destination: &mut Destination) -> Result<(u64, u64), BackupError> {
    let (mut found, mut time_ms) = (0, 0);
    for id in destination.layout().iter() {
        let part = destination.look_at(id)?;
        found += part.keys;
        time_ms = part.time_ms.max(time_ms);
    }
    Ok((found, time_ms))
}
