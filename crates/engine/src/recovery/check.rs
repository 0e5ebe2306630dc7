//! Predicts whether recovery would succeed, without loading data or changing the directory, in which a node may be running.

use std::io;

use coterie_disk::wal::checkpoint::Checkpoint;
use coterie_disk::wal::{self, LogOffset, Record};
use coterie_protocol::{DatabaseId, Stamp};
use coterie_store::effect::{Effect, Stamped};

use super::{RecoveryError, check_layout, values};
use crate::EngineOptions;
use crate::checkpoint::{Manifest, database_of};
use crate::records::{LAYOUT, PRIOR_VOTES, Payload, Problem, sections};
use crate::recovery::value_files::local_files;

/// The findings about an intact data directory.
#[derive(Default)]
pub struct Checked {
    pub is_in_use: bool,
    /// The highest database that has had keys since the latest checkpoint began.
    pub last_database: Option<DatabaseId>,
}

/// Checks the format, the partitions, the checkpoint, the presence of its value files, and the WAL. Blocks on the disk.
pub fn check_stored(options: &EngineOptions) -> Result<Checked, RecoveryError> {
    let (directory, mut last_database) = (&options.directory, None);
    if wal::is_unused(directory) {
        return Ok(Checked::default());
    }
    let latest = Checkpoint::list(directory)?.pop();
    let checkpoint = latest.map(|it| Checkpoint::open(&it)).transpose()?;
    let start = (checkpoint.as_ref()).map_or(LogOffset::ZERO, Checkpoint::log_start);
    let log = wal::inspect(directory, start)?;
    if let Some(checkpoint) = &checkpoint {
        check_layout(options.partitions, checkpoint.metadata())?;
        check_value_files(options, &Manifest::of(checkpoint)?)
            .map_err(|error| values::failure(directory, error))?;
        for partition in checkpoint.partitions() {
            checkpoint.visit(partition, |block| {
                last_database = last_database.max(database_of(block));
                Ok::<(), RecoveryError>(())
            })?;
        }
    }
    for record in log.segments.iter().flat_map(|it| it.records()) {
        let offset = record.offset;
        match record.kind {
            LAYOUT => check_layout(options.partitions, record.payload)?,
            PRIOR_VOTES => {}
            _ => {
                let last = last_written(&record)
                    .map_err(|problem| RecoveryError::Record { offset, problem });
                last_database = last_database.max(last?);
            }
        }
    }
    // The end of a WAL that is being written may look damaged.
    if !log.in_use {
        log.end?;
    }
    Ok(Checked {
        is_in_use: log.in_use,
        last_database,
    })
}

fn check_value_files(options: &EngineOptions, manifest: &Manifest) -> io::Result<()> {
    let files = local_files(&options.directory);
    values::check_present(&options.directory, manifest, |file| {
        files.path(file).exists()
    })
}

/// Returns the highest database in which a record may create a key.
fn last_written(record: &Record<'_>) -> Result<Option<DatabaseId>, Problem> {
    let mut last = None;
    for section in sections::of(record) {
        let section = section?;
        let effects = match section.decoded()? {
            Payload::Effects(effects) | Payload::Coordinated(_, effects) => effects,
            Payload::Followed(shipped, _) | Payload::Received(shipped) => shipped.effects,
            _ => continue,
        };
        for effect in Stamped::new(section.database, Stamp::ZERO, effects) {
            last = last.max(match effect? {
                (_, Effect::Clear | Effect::Delete { .. } | Effect::Operation { .. }, _) => None,
                (database, Effect::Swap { with }, _) => Some(database.max(with)),
                (database, ..) => Some(database),
            });
        }
    }
    Ok(last)
}
