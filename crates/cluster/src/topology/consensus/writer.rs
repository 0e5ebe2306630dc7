//! Writes the topology's log to disk, on a separate thread.

use std::fs::File;
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::JoinHandle;

use coterie_base::lock::Mutex;
use coterie_base::supervision::vital_thread;
use tokio::sync::{mpsc, oneshot};

use super::files;
use super::log::State;
use super::patience::Patience;

/// Maximum number of batches that wait to be written.
const QUEUE: usize = 256;

/// A change of the log's [`State`], to be written.
pub(super) struct Job {
    /// Value of [`State::changes`] after the change.
    pub(super) number: u64,
    /// Frame to append to the file; `None` to rewrite the whole file.
    pub(super) frame: Option<Vec<u8>>,
    /// Is told when the change is on disk, or could not be written.
    pub(super) done: oneshot::Sender<io::Result<()>>,
}

/// Thread of the writer. Ends when the last sender is gone and everything is written.
pub(super) type WriterThread = JoinHandle<()>;

/// Writer of the log file.
pub(super) struct Writer {
    pub(super) path: PathBuf,
    /// Positioned at its end.
    pub(super) file: File,
    /// Whether the content of the file is uncertain, as it is after an error. The file is then
    /// rewritten.
    pub(super) is_doubtful: bool,
    /// Number of the last change that is in the file.
    pub(super) written: u64,
    pub(super) state: Arc<Mutex<State>>,
    pub(super) patience: Arc<Patience>,
}

impl Writer {
    pub(super) fn start(self) -> io::Result<(mpsc::Sender<Job>, WriterThread)> {
        let (sender, jobs) = mpsc::channel(QUEUE);
        let thread = vital_thread("topology-log", move || self.run(jobs))?;
        Ok((sender, thread))
    }

    fn run(mut self, mut jobs: mpsc::Receiver<Job>) {
        let patience = Arc::clone(&self.patience);
        let mut waiting = Vec::with_capacity(QUEUE);
        while jobs.blocking_recv_many(&mut waiting, QUEUE) > 0 {
            let written = patience.until_done("the topology's log", || self.write(&waiting));
            let error = written.err().map(|error| error.kind());
            for job in waiting.drain(..) {
                // Sending fails only if the caller was cancelled, and then nobody needs the result.
                let _ = job.done.send(error.map_or(Ok(()), |kind| Err(kind.into())));
            }
        }
    }

    fn write(&mut self, jobs: &[Job]) -> io::Result<()> {
        let is_whole = jobs.iter().any(|job| job.frame.is_none());
        if std::mem::replace(&mut self.is_doubtful, true) || is_whole {
            let (bytes, number) = {
                let state = self.state.lock();
                (state.encode(), state.changes())
            };
            self.file = files::replace(&self.path, &bytes)?;
            self.written = number;
        } else {
            // A rewritten file contains all changes up to that time, also those whose jobs arrive
            // later.
            let unwritten = jobs.iter().filter(|job| job.number > self.written);
            for frame in unwritten.filter_map(|job| job.frame.as_ref()) {
                self.file.write_all(frame)?;
            }
            self.file.sync_data()?;
            let last = jobs.last().map_or(0, |job| job.number);
            self.written = self.written.max(last);
        }
        self.is_doubtful = false;
        Ok(())
    }
}
