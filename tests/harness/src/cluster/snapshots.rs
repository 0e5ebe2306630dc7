//! Removes the traces by which a stopped node can tell what has happened to its files.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;

use super::Cluster;

impl Cluster {
    /// Makes a copy of a node's directory look like a snapshot of its disk.
    pub fn hide_copy_on_disk(&self, index: usize) {
        fs::remove_file(self.dir(index).join("ORIGINAL")).expect("the mark");
    }

    /// Makes it look like a snapshot of its whole machine, memory included.
    pub fn hide_copy(&self, index: usize) {
        self.hide_copy_on_disk(index);
        let reached = fs::read(self.dir(index).join("REACHED")).expect("the offsets");
        for path in self.witnesses(index) {
            let mut witness = File::options().write(true).open(path).expect("a witness");
            witness.write_all(&reached[..16]).expect("the offsets");
        }
    }

    /// Gives a node new shared memory, as a container gets it.
    pub fn lose_shared_memory(&self, index: usize) {
        for path in self.witnesses(index) {
            fs::remove_file(path).expect("a witness");
        }
    }

    fn witnesses(&self, index: usize) -> Vec<PathBuf> {
        let memory = match cfg!(target_os = "linux") {
            true => PathBuf::from("/dev/shm"),
            false => std::env::temp_dir(),
        };
        let folder = memory.join(format!("coterie-{}", rustix::process::geteuid().as_raw()));
        let dir = self.dir(index).canonicalize().expect("the data directory");
        let is_own = |bytes: Vec<u8>| bytes.ends_with(dir.as_os_str().as_bytes());
        let entries = fs::read_dir(folder).into_iter().flatten().flatten();
        let paths = entries.map(|entry| entry.path());
        paths.filter(|it| fs::read(it).is_ok_and(is_own)).collect()
    }
}
