//! Function libraries of a node, the file that stores them, and the functions that are running.
//!
//! Every change rewrites the whole file: it is written under another name and renamed once it is on disk.
//! Libraries rarely change, and belong to no partition of the log.

mod catalogue;
mod libraries;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use coterie_base::lock::{Mutex, place};
use coterie_disk::wal::durable::{self, Readers};
use coterie_protocol::{OwnedRequest, Request};

use catalogue::Catalogue;

pub use catalogue::{Change, Changed};
pub use libraries::{Conflict, FLAGS, Function, FunctionFlags, Libraries, Library};

/// Name of the file in the data directory.
const FILE: &str = "functions";

/// Function libraries of a node, and the functions that are running.
#[derive(Default)]
pub struct Functions {
    catalogue: Mutex<Catalogue>,
    /// Libraries of the catalogue that can be called.
    libraries: ArcSwap<Libraries>,
    /// Serializes writes of the file.
    writing: Mutex<(), { place::TURN }>,
    directory: OnceLock<PathBuf>,
    running: Mutex<Vec<Running>>,
    next: AtomicU64,
}

/// A running function.
#[derive(Clone)]
pub struct Running {
    number: u64,
    began: Instant,
    /// Name of the function.
    pub name: Vec<u8>,
    /// Request that called the function.
    pub command: OwnedRequest,
}

impl Running {
    /// Time since the function was called.
    pub fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }
}

/// Registers a running function until it is dropped.
pub struct Noted<'f> {
    functions: &'f Functions,
    number: u64,
}

impl Drop for Noted<'_> {
    fn drop(&mut self) {
        let mut running = self.functions.running.lock();
        running.retain(|one| one.number != self.number);
    }
}

impl Functions {
    /// The present libraries.
    pub fn libraries(&self) -> Arc<Libraries> {
        self.libraries.load_full()
    }

    /// Changes the libraries. Concurrent changes are serialized. Returns the changes to send to other nodes.
    pub fn change<E>(
        &self,
        now_ms: u64,
        change: impl FnOnce(&mut Libraries) -> Result<(), E>,
    ) -> Result<Vec<Change>, E> {
        let mut catalogue = self.catalogue.lock();
        let mut libraries = Libraries::clone(&self.libraries.load());
        change(&mut libraries)?;
        let changes = catalogue.note(&libraries, now_ms);
        self.libraries.store(libraries.into());
        Ok(changes)
    }

    /// Returns the changes that [`Functions::change`] would make, without making them.
    pub fn draft<E>(
        &self,
        now_ms: u64,
        change: impl FnOnce(&mut Libraries) -> Result<(), E>,
    ) -> Result<Vec<Change>, E> {
        let mut catalogue = self.catalogue.lock().clone();
        let mut libraries = catalogue.libraries();
        change(&mut libraries)?;
        Ok(catalogue.note(&libraries, now_ms))
    }

    /// Whether a library of this name was deleted.
    pub fn is_gone(&self, name: &[u8]) -> bool {
        self.catalogue.lock().is_gone(name)
    }

    /// Whether a change from another node is later than the known one of the same library.
    pub fn is_newer(&self, change: &Change) -> bool {
        self.catalogue.lock().is_newer(change)
    }

    /// Merges changes from another node or the file, each with the result of loading its code. This rebuilds the index
    /// of all libraries, so pass many changes at once.
    pub fn merge(&self, changes: Vec<(Change, Option<Library>)>) {
        let mut catalogue = self.catalogue.lock();
        catalogue.merge(changes);
        self.libraries.store(catalogue.libraries().into());
    }

    /// The latest change of each library, including deleted ones.
    pub fn changes(&self) -> Vec<Change> {
        self.catalogue.lock().changes().collect()
    }

    /// Registers a running function.
    pub fn note(&self, name: &[u8], request: Request<'_>) -> Noted<'_> {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        self.running.lock().push(Running {
            number,
            began: Instant::now(),
            name: name.to_vec(),
            command: request.into(),
        });
        let functions = self;
        Noted { functions, number }
    }

    /// The running function that was called first.
    pub fn running(&self) -> Option<Running> {
        self.running.lock().first().cloned()
    }

    /// Reads the stored libraries of a data directory. From then on [`Functions::keep`] stores changes there.
    pub fn open(&self, directory: &Path) -> io::Result<Vec<Change>> {
        // There is only one data directory, so a second call could only set the same.
        let _ = self.directory.set(directory.to_owned());
        match std::fs::read(directory.join(FILE)) {
            Ok(file) => read(&file),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            Err(error) => Err(error),
        }
    }

    /// Stores the libraries, and blocks until they are on disk. After a crash, the file contains either the old
    /// ones or the new ones.
    pub fn keep(&self) -> io::Result<()> {
        let Some(directory) = self.directory.get() else {
            return Ok(());
        };
        // Writes are serialized, so the last one stores the latest changes.
        let _writing = self.writing.lock();
        let changes = postcard::to_vec(&self.changes()).map_err(io::Error::other)?;
        let bytes = [&crc32fast::hash(&changes).to_le_bytes(), &changes[..]].concat();
        durable::replace(&directory.join(FILE), &bytes, Readers::Usual).map(drop)
    }
}

/// Parses the file: a checksum followed by the changes.
fn read(file: &[u8]) -> io::Result<Vec<Change>> {
    let damaged = || {
        io::Error::new(
            io::ErrorKind::InvalidData,
            "the file `functions` is damaged",
        )
    };
    let (checksum, changes) = file.split_first_chunk().ok_or_else(damaged)?;
    if crc32fast::hash(changes) != u32::from_le_bytes(*checksum) {
        return Err(damaged());
    }
    postcard::from_bytes(changes).map_err(|_| damaged())
}
