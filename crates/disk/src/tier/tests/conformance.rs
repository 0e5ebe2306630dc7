//! The conformance suite passes the built-in stores, and fails stores with a bug.

use std::io;

use super::*;
use crate::tier::conformance::check;
use crate::tier::{LocalFiles, PendingRead};

#[test]
fn the_built_in_stores_conform() {
    let directory = tempfile::tempdir().unwrap();
    for direct_io in [true, false] {
        let open = || {
            let store = LocalFiles::new(directory.path().join("values"), 2);
            store.configure(direct_io, true);
            store
        };
        check(open(), |_| Ok(open())).unwrap();
    }
    let restart = |store: Arc<MemoryStore>| {
        store.lose_power();
        Ok(store)
    };
    check(Arc::new(MemoryStore::default()), restart).unwrap();
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Bug {
    AlignsReads,
    PadsReads,
    HidesErrorKinds,
    ListsNoLengths,
    StartsWrongReads,
    KeepsFiles,
    TruncatesNumbers,
    SkipsSyncs,
}

struct Buggy(MemoryStore, Bug);

impl ValueStore for Buggy {
    fn append(&self, file: u32, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.0.append(file, offset, bytes)
    }

    fn sync(&self, file: u32) -> io::Result<()> {
        if self.1 == Bug::SkipsSyncs {
            Ok(())
        } else {
            self.0.sync(file)
        }
    }

    fn read(&self, file: u32, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let right = self.0.read(file, offset, length);
        match self.1 {
            Bug::AlignsReads => self.0.read(file, offset / 512 * 512, length),
            Bug::PadsReads => Ok(right.unwrap_or_else(|_| vec![0; length])),
            Bug::HidesErrorKinds => right.map_err(io::Error::other),
            Bug::TruncatesNumbers => self.0.read(file % (1 << 16), offset, length),
            _ => right,
        }
    }

    fn start_read(&self, file: u32, _: u64, length: usize) -> Option<PendingRead> {
        self.0
            .start_read(file, 0, length)
            .filter(|_| self.1 == Bug::StartsWrongReads)
    }

    fn remove(&self, file: u32) -> io::Result<()> {
        if self.1 == Bug::KeepsFiles {
            Ok(())
        } else {
            self.0.remove(file)
        }
    }

    fn list(&self) -> io::Result<Vec<(u32, u64)>> {
        let mut files = self.0.list()?;
        if self.1 == Bug::ListsNoLengths {
            files.iter_mut().for_each(|file| file.1 = 0);
        }
        Ok(files)
    }
}

#[test]
fn each_bug_breaks_its_rule() {
    // The seed decides how much a power loss takes.
    coterie_base::test_hooks::simulated::begin(1, None);
    for (bug, rule) in [
        (Bug::AlignsReads, "any range"),
        (Bug::PadsReads, "beyond the end"),
        (Bug::HidesErrorKinds, "beyond the end"),
        (Bug::ListsNoLengths, "their lengths"),
        (Bug::StartsWrongReads, "started reads"),
        (Bug::KeepsFiles, "removed file"),
        (Bug::TruncatesNumbers, "independent"),
        (Bug::SkipsSyncs, "survive a restart"),
    ] {
        let restart = |store: Buggy| {
            store.0.lose_power();
            Ok(store)
        };
        let violation = check(Buggy(MemoryStore::default(), bug), restart).unwrap_err();
        assert!(violation.rule.contains(rule), "{bug:?}: {violation}");
    }
}
