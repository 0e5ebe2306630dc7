//! The file system of a simulated machine, which must not depend on that of the real one.

use std::io;
use std::path::Path;

use coterie_disk::wal::{File, Files, SystemFiles};

/// Real files that count as overwritten in place. On a copy-on-write file system, every reply would wait for the disk.
pub struct InPlace;

impl Files for InPlace {
    fn create_directory(&self, path: &Path) -> io::Result<()> {
        SystemFiles.create_directory(path)
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn File>> {
        SystemFiles.create(path)
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn File>> {
        SystemFiles.open(path)
    }

    fn open_for_reading(&self, path: &Path) -> io::Result<Box<dyn File>> {
        SystemFiles.open_for_reading(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        SystemFiles.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        SystemFiles.remove(path)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<String>> {
        SystemFiles.list(directory)
    }

    fn sync_directory(&self, directory: &Path) -> io::Result<()> {
        SystemFiles.sync_directory(directory)
    }

    fn takes_space_again(&self, _: &Path, _: &Path) -> bool {
        false
    }
}
