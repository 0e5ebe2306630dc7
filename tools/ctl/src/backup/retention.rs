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
        let (from_ms, until_ms) = last.times().into_inner();
        let is_old = |every_ms| until_ms.saturating_sub(from_ms) >= every_ms;
        last.needs() < last.number() && self.full_every.or(self.keep).is_some_and(is_old)
    }

    /// Removes the expired generations. If there were any, returns the first that is kept.
    pub fn expire(&self, writer: &Writer<'_>) -> Result<Option<u32>, BackupError> {
        let Some(keep_ms) = self.keep else {
            return Ok(None);
        };
        let needed = oldest_needed(writer.backup, keep_ms)?;
        let mut expired = Generation::folders(writer.backup)?;
        expired.retain(|number| *number < needed);
        // The newest goes first, so that all others can still be restored after an interruption.
        expired.iter().rev().try_for_each(|it| writer.remove(*it))?;
        Ok((!expired.is_empty()).then_some(needed))
    }
}

/// Returns the oldest generation that a restore to the period needs. The period ends with the last generation, and not at the
/// present, so nothing expires while backups fail.
fn oldest_needed(backup: &Location, keep_ms: u64) -> Result<u32, BackupError> {
    let mut numbers = Generation::numbers(backup)?;
    let Some(last) = numbers.pop() else {
        return Ok(0);
    };
    let last = Generation::open(backup, last)?;
    let start_ms = last.times().end().saturating_sub(keep_ms);
    for number in numbers {
        match Generation::open(backup, number) {
            Ok(it) if *it.times().end() >= start_ms => return Ok(it.needs().min(last.needs())),
            Ok(_) | Err(BackupError::Damaged { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(last.needs())
}
