//! The file `LOSS`, which says that the log may lack records, until its owner has written down what follows from that.

use std::path::Path;

use super::directory::{read_text, remove, replace};
use super::error::OpenError;
use super::files::Files;
use super::log::Log;
use super::shared::Shared;

const LOSS_NAME: &str = "LOSS";

/// Why a log may lack records that were acknowledged.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Loss {
    /// The machine was rebooted while acknowledged records may have been unsynced. Everything that was synced is there.
    Reboot,
    /// A repair has given up records or a checkpoint, synced or not.
    Repair,
}

impl Loss {
    fn text(self) -> &'static str {
        match self {
            Loss::Reboot => "reboot\n",
            Loss::Repair => "repair\n",
        }
    }

    /// Returns the loss that is noted in a directory. A note that can't be understood counts as the worse one.
    pub(crate) fn read(directory: &Path) -> Result<Option<Loss>, OpenError> {
        let path = directory.join(LOSS_NAME);
        let text = read_text(&path).map_err(OpenError::io("reading", &path))?;
        Ok(text.map(|text| match text == Loss::Reboot.text() {
            true => Loss::Reboot,
            false => Loss::Repair,
        }))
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
        let settled = self
            .loss_settled_at
            .lock()
            .take_if(|at| *at <= self.marks.durable());
        if settled.is_some()
            && let Err(error) = remove(&*self.files, &self.directory, LOSS_NAME)
        {
            tracing::warn!(%error, "the next start will assume again that records were lost");
        }
    }
}
