//! Brings the value files back to the state of the checkpoint, before anything is loaded.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use coterie_disk::tier::{FileId, ValueStore};
use coterie_disk::wal::checkpoint::Checkpoint;
use coterie_disk::wal::{self, OpenError};

use super::RecoveryError;
use crate::checkpoint::Manifest;
use crate::recovery::value_files::{local_files, move_unlisted};
use crate::tiering::{TierOptions, Tiering};

pub(crate) fn failure(directory: &Path, source: io::Error) -> RecoveryError {
    RecoveryError::Log(OpenError::Io {
        action: "recovering the disk tier of",
        path: directory.to_owned(),
        source,
    })
}

/// Refuses to create a data directory beside value files, all of which it would delete.
pub(crate) fn check_new(directory: &Path, options: &TierOptions) -> io::Result<()> {
    let list = || match &options.values {
        Some(values) => values.list(),
        None => local_files(directory).list(),
    };
    if wal::is_unused(directory) && !list()?.is_empty() {
        return Err(io::Error::other(
            "there are value files, but no write-ahead log. Start with the directory that they belong to, or delete them",
        ));
    }
    Ok(())
}

/// Checks that the files of the latest checkpoint exist, and deletes those that no start will need. If
/// `keeps_unlisted`, they are renamed instead, since a repair may have been interrupted before it did so.
pub(crate) fn recover(
    directory: &Path,
    tiering: &Tiering,
    mut latest: Manifest,
    keeps_unlisted: bool,
) -> io::Result<()> {
    let files = tiering.tier().files();
    let present = BTreeMap::from_iter(files.iter().map(|file| (file.id, file.bytes)));
    check_present(directory, &latest, |file| present.contains_key(&file))?;
    // After a crash at the end of a checkpoint, a power loss or a repair can still lead back to the one before it.
    let mut kept: Vec<(FileId, u32)> = Vec::new();
    for path in Checkpoint::list(directory)?.iter().rev().skip(1) {
        let older = Checkpoint::open(path).and_then(|it| Manifest::of(&it));
        kept.extend(older.map_or_else(|_| present.clone(), |it| it.files));
    }
    for (file, length) in kept
        .into_iter()
        .filter(|(file, _)| present.contains_key(file))
    {
        latest.files.entry(file).or_insert(length);
    }
    let next_file = tiering.numbers.recover(latest.next_file);
    if let Some(newest) = files.last() {
        tiering.numbers.before_deleting(newest.id, tiering.tier());
    }
    if keeps_unlisted {
        for step in move_unlisted(directory, &latest)? {
            tracing::warn!("after a repair, {step}");
        }
    }
    let listed = Vec::from_iter(latest.files);
    tiering.tier().recover(&listed, next_file)?;
    tiering.checkpointed(
        tiering.begin_checkpoint(),
        listed.iter().map(|(file, _)| *file),
    );
    Ok(())
}

/// Checks that all files of a checkpoint exist.
pub(crate) fn check_present(
    directory: &Path,
    manifest: &Manifest,
    exists: impl Fn(FileId) -> bool,
) -> io::Result<()> {
    let mut missing = manifest.files.keys().filter(|file| !exists(**file));
    let Some(&first) = missing.next() else {
        return Ok(());
    };
    let count = missing.count() + 1;
    let message = match manifest.is_local {
        true => format!(
            "the value file {} is missing ({count} in all). Nothing was deleted. Restore the files, or give up their \
             values with `coterie-ctl wal repair DIR`",
            local_files(directory).path(first).display()
        ),
        false => format!(
            "value file {first} is missing ({count} in all). Nothing was deleted. Start with the ValueStore that has \
             the files, or give up their values by creating them there with any content"
        ),
    };
    Err(io::Error::new(io::ErrorKind::NotFound, message))
}
