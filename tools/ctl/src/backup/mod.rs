//! `coterie-ctl backup` and `coterie-ctl restore`: copies of a running cluster, and clusters made from them.

mod bridge;
mod bucket;
mod chain;
mod choice;
pub mod destination;
mod encryption;
mod error;
mod files;
mod generation;
mod headroom;
pub mod indexes;
pub mod leaders;
mod location;
mod log;
mod make;
mod memory;
mod metadata;
pub mod nodes;
mod outcome;
mod oversized;
mod pending;
mod policies;
mod report;
mod restore;
mod retention;
mod settings;
mod source;
mod splice;
mod subset;
mod temporary;
mod times;
mod users;
mod writer;

use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use serde_json::json;

use crate::Error;
use crate::client::{Client, ClientError, Target};
use crate::output::{Question, exit_code, write_json};
use bucket::Problem;
use chain::{Chain, Resources};
pub use error::BackupError;
use generation::Generation;
use nodes::Cluster;
use report::Summary;
use restore::{Restored, Scope};
use retention::Retention;
use writer::Writer;

/// Options of `coterie-ctl backup`.
#[derive(Args)]
pub struct Backup {
    /// Directory or s3://bucket/prefix of the backup; each run adds a generation to it
    ///
    /// A bucket is configured by AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT_URL.
    #[arg(value_name = "DIR|URL")]
    location: PathBuf,
    /// Take a full backup, so that earlier generations can be deleted
    #[arg(long, group = "mode")]
    full: bool,
    /// Only list the generations, with the times that restore --until can take
    #[arg(long, group = "mode")]
    list: bool,
    /// Only check all files, and replay the last generation
    #[arg(long, group = "mode")]
    verify: bool,
    #[command(flatten)]
    retention: Retention,
    #[command(flatten)]
    resources: Resources,
    #[command(flatten)]
    question: Question,
}

/// Options of `coterie-ctl restore`.
#[derive(Args)]
pub struct Restore {
    /// Directory or s3://bucket/prefix of the backup
    #[arg(value_name = "DIR|URL")]
    location: PathBuf,
    /// Restore the data as it was at this time: 2026-03-01T14:30:00Z, or Unix milliseconds
    #[arg(long, value_name = "TIME", value_parser = times::parse)]
    until: Option<u64>,
    /// Restore this generation instead of the last one
    #[arg(long, value_name = "NUMBER", conflicts_with = "until")]
    generation: Option<u32>,
    /// Which users of the backup to restore; missing by default
    #[arg(long, value_name = "WHICH")]
    users: Option<users::Selection>,
    /// Don't restore the policies of databases
    #[arg(long)]
    no_policies: bool,
    /// Don't restore the cluster-wide settings
    #[arg(long)]
    no_settings: bool,
    /// Also restore the cluster-wide settings that the target has changed, if need be to their defaults
    #[arg(long, conflicts_with = "no_settings")]
    replace_settings: bool,
    #[command(flatten)]
    subset: subset::Subset,
    #[command(flatten)]
    resources: Resources,
    #[command(flatten)]
    question: Question,
}

pub fn backup(arguments: &Backup, output: &mut dyn Write) -> Result<ExitCode, Error> {
    let (resources, Question { target, json }) = (&arguments.resources, &arguments.question);
    let backup = resources.locate(&arguments.location)?;
    if arguments.list || arguments.verify {
        return report::list(&backup, resources, arguments.verify, *json, output);
    }
    let cluster = Cluster::find(target)?;
    let writer = Writer::open(&backup)?;
    let added = add_generations(cluster, &writer, arguments);
    // This follows a failure too, so that a shorter --keep makes room in a full bucket.
    let expired = arguments.retention.expire(&writer);
    match &expired {
        Ok(None) => {}
        Ok(Some(kept)) => eprintln!("The generations before {kept} have expired, and are deleted."),
        Err(error) => eprintln!("Expired generations can't be deleted: {error}"),
    }
    let added = added?;
    let summary = Summary::of(&added);
    let unheard = summary.unheard;
    match json {
        true => write_json(output, &summary.as_json())?,
        false => report::write_table(&[summary], output)?,
    }
    if unheard > 0 {
        eprintln!(
            "A replica of {unheard} partitions is unreachable. Eventually consistent databases lack any writes that \
             only it has."
        );
    }
    let unshared = choice::check_unshared(&backup, &added);
    if let Err(error) = &unshared {
        eprintln!("The backup is written, but {error}.");
    }
    let is_whole = unheard == 0 && added.manifest.users.is_some() && !added.manifest.has_oversized;
    Ok(exit_code(is_whole && expired.is_ok() && unshared.is_ok()))
}

/// Adds a generation, and a full one after it if that is due. Returns the last.
fn add_generations(
    cluster: Cluster,
    writer: &Writer<'_>,
    arguments: &Backup,
) -> Result<Generation, BackupError> {
    let (target, resources) = (&arguments.question.target, &arguments.resources);
    let add = |cluster, is_full| {
        let mut previous_ms = 0;
        let new = writer.add(|draft| {
            let (new, before_ms) = make::make(cluster, writer.backup, draft, resources, is_full)?;
            previous_ms = before_ms.unwrap_or(0);
            Ok(new)
        })?;
        record(target, &new, previous_ms);
        Ok::<_, BackupError>(new)
    };
    // This one comes first, so that the latest changes are safe even if the full one fails.
    let new = match add(cluster, arguments.full) {
        Err(error) if error.problem() == Some(Problem::Archived) => {
            eprintln!("Earlier generations are archived, so a full backup is taken.");
            add(Cluster::find(target)?, true)?
        }
        added => added?,
    };
    if !arguments.retention.is_full_due(&new) {
        return Ok(new);
    }
    let number = new.number();
    eprintln!("Generation {number} was added. A full backup is due, and follows it.");
    add(Cluster::find(target)?, true)
}

/// Tells the cluster of a new generation, for its metric and the retention of its WAL. The backup is good even if that fails.
fn record(target: &Target, new: &Generation, previous_ms: u64) {
    let mut arguments = vec![new.times().end().to_string(), previous_ms.to_string()];
    for (id, bookmark) in &new.manifest.bookmarks {
        arguments.extend([id.clone(), bookmark.start().unwrap_or(0).to_string()]);
    }
    let mut words = vec!["COTERIE.BACKUP", "DONE"];
    words.extend(arguments.iter().map(String::as_str));
    let told = Client::connect(target).and_then(|mut it| match it.call(&words) {
        // 0.1.15 takes only the time, and is backed up before and during its upgrade.
        Err(ClientError::Refused(error)) if error.starts_with("ERR wrong number") => {
            it.call(&words[..3])
        }
        answer => answer,
    });
    if let Err(error) = told {
        eprintln!(
            "The cluster's metrics do not show this backup, and its WAL is not released: {error}"
        );
    }
}

pub fn restore(arguments: &Restore, output: &mut dyn Write) -> Result<ExitCode, Error> {
    let backup = arguments.resources.locate(&arguments.location)?;
    let chosen = choice::choose(&backup, arguments.until, arguments.generation)?;
    let chain = Chain::of(&backup, chosen, &arguments.resources)?;
    let scope = Scope {
        until_ms: arguments.until,
        users: arguments.users,
        has_policies: !arguments.no_policies,
        has_settings: !arguments.no_settings,
        replaces_settings: arguments.replace_settings,
    };
    let target = &arguments.question.target;
    let restored = match arguments.subset.is_chosen() {
        true => arguments.subset.restore(target, &chain, arguments.until)?,
        false => restore::restore(target, &chain, &scope)?,
    };
    let (generation, unheard) = (chain.last.number(), Summary::of(&chain.last).unheard);
    if unheard > 0 {
        eprintln!(
            "A replica of {unheard} partitions was unreachable during the backup. Eventually consistent databases \
             lack any writes that only it had."
        );
    }
    match arguments.question.json {
        true => write_json(
            output,
            &json!({"generation": generation, "until_ms": arguments.until, "keys": restored.keys,
                "evicted": restored.evicted, "unheard": unheard, "users": restored.users,
                "policies": restored.policies, "settings": restored.settings,
                "exceeds_memory": restored.exceeds_memory}),
        )?,
        false => write_restored(arguments, generation, &restored, output)?,
    }
    Ok(exit_code(restored.is_complete() && unheard == 0))
}

fn write_restored(
    arguments: &Restore,
    generation: u32,
    restored: &Restored,
    output: &mut dyn Write,
) -> io::Result<()> {
    for (kind, outcome) in [
        ("users", &restored.users),
        ("policies of databases", &restored.policies),
        ("settings", &restored.settings),
    ] {
        if !outcome.restored.is_empty() {
            writeln!(output, "Restored {kind}: {}.", outcome.restored.join(", "))?;
        }
    }
    write!(
        output,
        "Restored {} keys of generation {generation}",
        restored.keys
    )?;
    if let Some(time_ms) = arguments.until {
        write!(output, " as of {}", times::show(time_ms))?;
    }
    match restored.evicted {
        _ if arguments.subset.is_chosen() => writeln!(output, "."),
        0 if restored.exceeds_memory => writeln!(output, ". They exceed the target's maxmemory."),
        0 => writeln!(output, ". The digests are equal."),
        evicted => writeln!(
            output,
            ". The target has evicted {evicted} others, which its maxmemory has no room for."
        ),
    }
}
