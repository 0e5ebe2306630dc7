//! The file `LOSS`, which says that the log may lack records, until its owner has written down what follows from that.

use std::path::Path;

use super::directory::{read_text, remove, replace};
use super::error::OpenError;
use super::files::Files;
use super::log::Log;
use super::shared::Shared;

const LOSS_NAME: &str = "LOSS";

/// Why a log may lack records that were acknowledged. The later reason is the worse one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Loss {
    /// The page cache may have been lost, as in a reboot, while acknowledged records were unsynced. Everything that was synced is there.
    Reboot,
    /// The directory is a copy, and so perhaps an earlier state. What it has is as it was written.
    Copy,
    /// A repair has given up records or a checkpoint, synced or not, or the directory has gone back to an earlier state.
    Repair,
}

impl Loss {
    /// Returns whether even synced records may be missing.
    pub fn includes_synced(self) -> bool {
        self > Loss::Reboot
    }

    fn text(self) -> &'static str {
        match self {
            Loss::Reboot => "reboot\n",
            Loss::Copy => "copy\n",
            Loss::Repair => "repair\n",
        }
    }

    /// Returns the loss that is noted in a directory. A note that can't be understood counts as the worst one.
    pub(crate) fn read(directory: &Path) -> Result<Option<Loss>, OpenError> {
        let path = directory.join(LOSS_NAME);
        let text = read_text(&path).map_err(OpenError::io("reading", &path))?;
        let named = |text: String| {
            [Loss::Reboot, Loss::Copy]
                .into_iter()
                .find(|it| it.text() == text)
        };
        Ok(text.map(|text| named(text).unwrap_or(Loss::Repair)))
    }

    /// Notes it durably.
    pub(crate) fn write(self, files: &dyn Files, directory: &Path) -> Result<(), OpenError> {
        replace(files, directory, LOSS_NAME, self.text())
    }
}

impl Log {
    /// Returns why records may have been missing when the log was opened. Every later start is told the same, until
    /// [`Log::settle_loss`].
    pub fn loss(&self) -> Option<Loss> {
        self.shared().loss
    }

    /// Returns whether [`Log::loss`] also covers a return to an older snapshot of the disk. After a reboot or on another machine,
    /// only other nodes can know of that.
    pub fn is_witnessed(&self) -> bool {
        self.shared().is_witnessed
    }

    /// Has the next start take the log for repaired, because it has turned out to lack synced records. Does I/O.
    pub fn note_rollback(&self) -> Result<(), OpenError> {
        let shared = self.shared();
        // The note of an earlier loss must not be removed in place of this one.
        let mut settled_at = shared.loss_settled_at.lock();
        *settled_at = None;
        Loss::Repair.write(&*shared.files, &shared.directory)
    }

    /// Has the note of a loss removed as soon as the records that the caller has appended about it are durable. Does not
    /// wait for that, since the disk may be full. Does I/O.
    pub fn settle_loss(&self) {
        *self.shared().loss_settled_at.lock() = Some(self.appended());
        self.request_sync();
        self.shared().drop_settled_loss();
    }
}

impl Shared {
    /// Removes the note of a loss if the log is durable up to where it was settled.
    pub(crate) fn drop_settled_loss(&self) {
        let mut settled_at = self.loss_settled_at.lock();
        let settled = settled_at.take_if(|at| *at <= self.marks.durable());
        if settled.is_some()
            && let Err(error) = remove(&*self.files, &self.directory, LOSS_NAME)
        {
            tracing::warn!(%error, "the next start will assume again that records were lost");
        }
    }
}
