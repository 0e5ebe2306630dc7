//! Judges whether a log still has all that its last run acknowledged. Unsynced records count as kept only on proof.

use std::path::Path;

use coterie_base::system::calls;

use super::directory::{self, Listing};
use super::error::OpenError;
use super::files::Files;
use super::loss::Loss;
use super::offset::LogOffset;
use super::reached::Note;
use super::witness::Witness;

/// An empty file, so that it needs no block. Unlike data, a new name is not dropped silently when the disk fails.
const SYNC_FAILED_NAME: &str = "SYNC-FAILED";
/// In place of a witness' run, which is odd.
const SYNC_FAILED: u64 = 2;

/// The evidence of how the last run of a log ended.
pub(crate) struct LastRun {
    noted: Note,
    /// `None` if the log is kept without a witness, so that only its boot counts.
    witnessed: Option<Note>,
    /// Why the page cache is known to have been lost.
    lost_by: Option<&'static str>,
    /// Whether a run has got as far as to acknowledge anything.
    has_run: bool,
    /// Whether the machine is known to have kept running.
    is_same_boot: bool,
    /// Whether the file system is known to have stayed mounted.
    is_same_mount: bool,
}

impl LastRun {
    /// Collects the evidence, and changes nothing.
    pub(crate) fn of(
        directory: &Path,
        boot: Option<&str>,
        witness: Option<&Witness>,
    ) -> Result<LastRun, OpenError> {
        // The witness first, since a log in use grows.
        let witnessed = witness.map(Witness::read);
        let noted = Note::read(directory)?;
        let last_boot = directory::read_boot(directory);
        let same_boot = last_boot
            .as_deref()
            .zip(boot)
            .map(|(last, now)| last == now);
        let mount = witness.and_then(|_| calls().mount_id(directory));
        let same_mount = mount.filter(|_| noted.mount != 0);
        let same_mount = same_mount.map(|now| now == noted.mount);
        let lost_by = if same_boot == Some(false) {
            Some("the machine has rebooted")
        } else if directory.join(SYNC_FAILED_NAME).exists()
            || witnessed.is_some_and(|it| it.run == SYNC_FAILED)
        {
            Some("a sync has failed")
        } else if same_mount == Some(false) {
            Some("the file system was mounted again")
        } else {
            None
        };
        Ok(LastRun {
            noted,
            witnessed,
            lost_by,
            has_run: last_boot.is_some() || noted.end() > LogOffset::ZERO,
            is_same_boot: same_boot == Some(true),
            is_same_mount: same_boot == Some(true) && same_mount == Some(true),
        })
    }

    /// The same for a tool, which goes by this machine.
    pub(crate) fn here(directory: &Path, log_id: u128) -> Result<LastRun, OpenError> {
        let witness = Witness::of(&coterie_base::system::shared_memory(), directory, log_id);
        let boot = coterie_base::system::boot_id();
        LastRun::of(directory, boot.as_deref(), Some(&witness))
    }

    /// Returns whether unsynced pages may be missing in any combination. Mere doubt does not count, so that damage is never
    /// mistaken for that.
    pub(crate) fn has_lost_cache(&self) -> bool {
        let is_ahead = |it: Note| it.end() > self.noted.end();
        self.lost_by.is_some() || self.witnessed.is_some_and(is_ahead)
    }

    /// Returns whether a witness would have noticed if the directory had gone back to a snapshot.
    pub(crate) fn is_witnessed(&self) -> bool {
        let is_current = |it: Note| it.run != 0 && it.end() >= self.noted.synced;
        self.is_same_boot && self.witnessed.is_some_and(is_current)
    }

    /// Returns how far the log has to go; zero if that is unknown.
    pub(crate) fn reached(&self) -> LogOffset {
        match self.has_lost_cache() {
            true => self.noted.synced,
            false => self.noted.end(),
        }
    }

    /// Syncs the segments, and has their unsynced part read from the disk. A failed write leaves its pages in the cache and marks
    /// them as clean, so no later sync writes them. The last run may have been killed before it could record that.
    pub(crate) fn sync(&self, files: &dyn Files, listing: &Listing) -> Result<(), OpenError> {
        for (number, path) in &listing.segments {
            let file = files.open_for_reading(path);
            let file = file.map_err(OpenError::io("opening", path))?;
            file.sync().map_err(OpenError::io(SYNCING, path))?;
            if *number >= self.noted.synced.segment() && !self.noted.is_closed() {
                file.uncache();
            }
        }
        Ok(())
    }

    /// Returns what a log that goes up to `end` may have lost, and why.
    pub(crate) fn loss(&self, directory: &Path, end: LogOffset) -> Option<(Loss, &'static str)> {
        let witnessed = self.witnessed.unwrap_or_default();
        if end < witnessed.synced {
            return Some((Loss::Repair, "synced records are missing"));
        }
        let reason = if end < witnessed.stored {
            self.lost_by.or(Some("unsynced records are missing"))
        } else if self.noted.is_clean() || !self.has_run {
            None
        } else if self.lost_by.is_some() || self.has_kept_cache(directory) {
            self.lost_by
        } else {
            Some("nothing shows that the page cache has outlasted the last process")
        };
        reason.map(|reason| (Loss::Reboot, reason))
    }

    fn has_kept_cache(&self, directory: &Path) -> bool {
        let is_proof = |it: Note| it.run == self.noted.run && it.run != 0;
        // A container may get new shared memory at each start. Its file system then has to report that no write has failed.
        self.witnessed.is_none_or(is_proof)
            || self.is_same_mount && calls().sync_file_system(directory).is_ok()
    }
}

/// The action of an [`OpenError::Io`] that is a failed sync.
pub(crate) const SYNCING: &str = "syncing";

/// Tells the next start that a sync has failed, in two places, since the disk may take nothing any more.
pub(crate) fn note_failed_sync(files: &dyn Files, directory: &Path, witness: Option<&Witness>) {
    if let Some(witness) = witness {
        let _ = witness.write(Note {
            run: SYNC_FAILED,
            ..witness.read()
        });
    }
    let _ = files.create(&directory.join(SYNC_FAILED_NAME));
}

/// Removes that note, once [`Loss`] has taken its place.
pub(crate) fn forget_failed_sync(files: &dyn Files, directory: &Path) -> Result<(), OpenError> {
    match directory.join(SYNC_FAILED_NAME).exists() {
        true => directory::remove(files, directory, SYNC_FAILED_NAME),
        false => Ok(()),
    }
}
