//! Decides when a full backup is due, and which generations have expired.

use clap::Args;

use super::error::BackupError;
use super::generation::Generation;
use super::location::Location;
use super::times;
use super::writer::Writer;

/// Options that limit the growth of a backup. Durations are in milliseconds.
#[derive(Args)]
pub struct Retention {
    /// Delete the generations that no restore to this recent period needs: 12h, 7d or 4w
    #[arg(long, value_name = "DURATION", value_parser = times::parse_duration, conflicts_with_all = ["list", "verify"])]
    keep: Option<u64>,
    /// Add a full backup once the last one is this old; by default as old as --keep
    #[arg(long, value_name = "DURATION", value_parser = times::parse_duration, conflicts_with = "mode")]
    full_every: Option<u64>,
}

impl Retention {
    /// Whether a full backup should follow this generation.
    pub fn is_full_due(&self, last: &Generation) -> bool {
        let origins = last.manifest.parts.iter().map(|it| it.origin().from_ms);
        let (from_ms, until_ms) = (origins.min().unwrap_or_default(), *last.times().end());
        let is_old = |every_ms| until_ms.saturating_sub(from_ms) >= every_ms;
        last.needs() < last.number() && self.full_every.or(self.keep).is_some_and(is_old)
    }

    /// Removes the expired generations. If there were any, returns the first that is kept.
    pub fn expire(&self, writer: &Writer<'_>) -> Result<Option<u32>, BackupError> {
        let Some(keep_ms) = self.keep else {
            return Ok(None);
        };
        let Some(last) = Generation::numbers(writer.backup)?.pop() else {
            return Ok(None);
        };
        let last = Generation::open(writer.backup, last)?;
        let needed = oldest_needed(writer.backup, &last, keep_ms)?;
        Ok(remove_before(writer, &last, needed)?.then_some(needed))
    }
}

/// Removes the generations before one that are of the same cluster as the last. Returns whether there were any.
fn remove_before(
    writer: &Writer<'_>,
    last: &Generation,
    mut needed: u32,
) -> Result<bool, BackupError> {
    let (mut has_removed, mut foreign, mut refusal) = (false, 0, None);
    // The newest goes first, so that all others can still be restored after an interruption.
    for number in Generation::folders(writer.backup)?.into_iter().rev() {
        if number >= needed {
            continue;
        }
        let removed = match Generation::open(writer.backup, number) {
            Ok(it) if it.manifest.cluster == last.manifest.cluster => {
                has_removed = true;
                writer.remove(number).inspect_err(|_| needed = it.needs())
            }
            // This cluster may be the empty replacement of one that was lost.
            Ok(_) => {
                foreign += 1;
                continue;
            }
            // Any folder can have a number for its name.
            Err(BackupError::Damaged { .. }) => writer.remove_uploads(number),
            Err(error) => return Err(error),
        };
        match removed {
            // The locks of older ones may have ended.
            Err(error) if error.is_refusal() => refusal = Some(error),
            removed => removed?,
        }
    }
    if foreign > 0 {
        eprintln!(
            "{foreign} old generations are kept, because they are of another cluster. Delete them once you don't need them."
        );
    }
    refusal.map_or(Ok(has_removed), |it| {
        Err(BackupError::NotDeleted(it.into()))
    })
}

/// Returns the oldest generation that a restore to the period needs. The period ends with the last generation, and not at the
/// present, so nothing expires while backups fail.
fn oldest_needed(backup: &Location, last: &Generation, keep_ms: u64) -> Result<u32, BackupError> {
    let start_ms = last.times().end().saturating_sub(keep_ms);
    for number in Generation::numbers(backup)? {
        match Generation::open(backup, number) {
            Ok(mut it) if *it.times().end() >= start_ms => {
                let (mut needed, begins_later) = (it.needs(), start_ms < *it.times().start());
                // The times before a full generation are restored from the one before it.
                it.use_bridges();
                if begins_later && it.manifest.gaps().next().is_none() {
                    needed = it.needs();
                }
                return Ok(needed.min(last.needs()));
            }
            Ok(_) | Err(BackupError::Damaged { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(last.needs())
}
