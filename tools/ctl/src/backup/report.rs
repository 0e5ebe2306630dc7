//! Lists and verifies the generations of a backup.

use std::io::{self, Write};
use std::process::ExitCode;

use serde_json::{Value, json};

use super::chain::{Chain, Resources, each_partition};
use super::error::BackupError;
use super::files::Stored;
use super::generation::Generation;
use super::location::Location;
use super::times;
use crate::Error;
use crate::cluster::table::Table;
use crate::output::{size, write_json};

/// The figures of a generation.
pub struct Summary {
    generation: u32,
    needs: u32,
    bases: usize,
    keys: u64,
    bytes: u64,
    /// Number of partitions whose eventually consistent databases may lack writes.
    pub unheard: usize,
    has_users: bool,
    times: Option<(u64, u64)>,
}

impl Summary {
    pub fn of(generation: &Generation) -> Summary {
        let parts = || generation.manifest.parts.iter();
        let files = parts()
            .flat_map(|it| it.file.iter().chain(&it.bridge))
            .chain(&generation.manifest.users)
            .chain(&generation.manifest.metadata)
            .chain(&generation.manifest.indexes)
            .chain(&generation.manifest.functions);
        let times = generation.times();
        Summary {
            generation: generation.number(),
            needs: generation.needs(),
            bases: parts().filter(|it| it.base == generation.number()).count(),
            keys: generation.keys(),
            bytes: files.map(|it| it.bytes).fold(0, u64::saturating_add),
            unheard: parts().filter(|it| it.unheard).count(),
            has_users: generation.manifest.users.is_some(),
            times: (!times.is_empty()).then(|| times.into_inner()),
        }
    }

    pub fn as_json(&self) -> Value {
        json!({
            "generation": self.generation,
            "needs": self.needs,
            "bases": self.bases,
            "keys": self.keys,
            "bytes": self.bytes,
            "unheard": self.unheard,
            "has_users": self.has_users,
            "from_ms": self.times.map(|it| it.0),
            "until_ms": self.times.map(|it| it.1),
        })
    }
}

pub fn write_table(summaries: &[Summary], output: &mut dyn Write) -> io::Result<()> {
    let mut table = Table::default();
    table.row(
        [
            "GENERATION",
            "NEEDS",
            "BASES",
            "KEYS",
            "SIZE",
            "FROM",
            "UNTIL",
        ]
        .map(String::from),
    );
    for it in summaries {
        let time = |time_ms: Option<u64>| time_ms.map_or("-".to_owned(), times::show);
        table.row([
            it.generation.to_string(),
            it.needs.to_string(),
            it.bases.to_string(),
            it.keys.to_string(),
            size(it.bytes),
            time(it.times.map(|it| it.0)),
            time(it.times.map(|it| it.1)),
        ]);
    }
    table.write(output)
}

/// Lists the generations that can be restored as far as their manifests tell, or as all their files tell if it `verifies`.
pub fn list(
    backup: &Location,
    resources: &Resources,
    verifies: bool,
    json: bool,
    output: &mut dyn Write,
) -> Result<ExitCode, Error> {
    let numbers = Generation::numbers(backup)?;
    let last = *numbers
        .last()
        .ok_or_else(|| BackupError::Empty(backup.path.clone()))?;
    let (mut sound, mut problems) = (Vec::new(), Vec::new());
    let mut run = None;
    for number in numbers {
        let examined = Generation::open(backup, number).and_then(|generation| {
            let next = Unbroken::up_to(&generation, run.take());
            let summary = Summary::of(&generation);
            if verifies {
                verify(
                    backup,
                    resources,
                    generation,
                    number == last && next.first <= summary.needs,
                )?;
            }
            Ok((next, summary))
        });
        match examined {
            Ok((next, summary)) => {
                match next.first <= summary.needs {
                    true => sound.push(summary),
                    false => problems.push(format!(
                        "generation {number}: it needs generation {}, which is missing, damaged or from another backup",
                        next.first - 1
                    )),
                }
                run = Some(next);
            }
            Err(error) => problems.push(format!("generation {number}: {error}")),
        }
    }
    if json {
        let generations: Value = sound.iter().map(Summary::as_json).collect();
        write_json(
            output,
            &json!({"generations": generations, "problems": problems}),
        )?;
    } else {
        write_table(&sound, output)?;
        problems
            .iter()
            .try_for_each(|problem| writeln!(output, "{problem}"))?;
        if verifies && problems.is_empty() {
            writeln!(output, "The backup is intact.")?;
        }
    }
    Ok(if problems.is_empty() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// Sound generations of which each goes on from the one before.
struct Unbroken {
    first: u32,
    last: u32,
    /// Checksum of the manifest of the last one.
    checksum: String,
}

impl Unbroken {
    /// Adds a generation to those before it, or begins anew if it does not go on from them.
    fn up_to(generation: &Generation, before: Option<Unbroken>) -> Unbroken {
        let (last, previous) = (generation.number(), generation.manifest.previous.as_ref());
        let before = before.filter(|it| it.last + 1 == last && previous == Some(&it.checksum));
        Unbroken {
            first: before.map_or(last, |it| it.first),
            last,
            checksum: generation.checksum.clone(),
        }
    }
}

/// Reads the files of a generation. Only one of them `is_replayed`, since a replay reads the earlier ones again.
fn verify(
    backup: &Location,
    resources: &Resources,
    generation: Generation,
    is_replayed: bool,
) -> Result<(), BackupError> {
    generation.users()?;
    generation.metadata()?;
    let count = generation.manifest.parts.len();
    check_files((0..count).filter_map(|it| generation.bridge(it)))?;
    if is_replayed {
        return Chain::of(backup, generation, resources)?
            .check(None)
            .map(drop);
    }
    generation.functions()?;
    generation.indexes()?;
    check_files((0..count).filter_map(|it| generation.items(it)))
}

fn check_files<'a>(files: impl Iterator<Item = (&'a Stored, Location)>) -> Result<(), BackupError> {
    let (files, locations): (Vec<_>, Vec<_>) = files.unzip();
    if files.is_empty() {
        return Ok(());
    }
    let mut opened = Location::open_all(&locations);
    each_partition("partitions read", files.len(), |index, _| {
        let mut file = opened.next().expect("each location is opened")?;
        files[index].check(&locations[index].path, &mut file)
    })
}
