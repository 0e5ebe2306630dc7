//! Chooses the pages of long lists, streams and module values that go to disk, and limits those that reads bring back.

use std::borrow::Cow;
use std::sync::Arc;

use coterie_base::test_hooks::has_threads;
use coterie_disk::tier::Address;
use coterie_protocol::DatabaseId;
use coterie_store::cold::ValueCopy;
use coterie_store::value::cold::Wait;
use coterie_store::{ColdPage, Entry, PageCopy, Partition, Store};

use super::Tiering;
use super::sweep::{Found, Lock};

/// With `disk-tier-spill always`, lists and streams of this length go by page, so that trials meet both ways.
const TRIAL_LEN: usize = 4;

/// Whether the pages at the ends may go, which pushes and pops change.
#[derive(Clone, Copy)]
pub(super) enum Ends {
    Stay,
    /// Only large ones, or each element of a slow producer would get a stub.
    GoIfLarge,
    Go,
}

impl Ends {
    fn bytes_min(self) -> usize {
        match self {
            Ends::Stay => usize::MAX,
            Ends::GoIfLarge => 16 << 10,
            Ends::Go => 0,
        }
    }

    /// Returns the memory of an entry's pages that may go; `None` if there are none.
    pub(crate) fn spillable(self, entry: &Entry) -> Option<u64> {
        Some(
            entry
                .page_copies(self.bytes_min())
                .map(|it| it.bytes as u64)
                .sum::<u64>(),
        )
        .filter(|it| *it > 0)
    }
}

/// A value or a page on its way to disk.
pub(super) enum Outgoing<'f> {
    Value(ValueCopy),
    Page(&'f Found, PageCopy),
}

impl Outgoing<'_> {
    pub fn database(&self) -> DatabaseId {
        match self {
            Outgoing::Value(copy) => copy.database,
            Outgoing::Page(found, _) => found.database,
        }
    }

    /// Returns the key and the value of its record.
    pub fn record(&self) -> (&[u8], Cow<'_, [u8]>) {
        match self {
            Outgoing::Value(copy) => (&copy.key[..], Cow::Borrowed(&copy.bytes[..])),
            Outgoing::Page(found, copy) => (&found.key[..], Cow::Owned(copy.encode())),
        }
    }

    /// Replaces the original with an address, unless it has changed. Returns whether it did.
    pub fn install(&self, partition: &mut Partition, address: Address) -> bool {
        match self {
            Outgoing::Value(copy) => partition.install_stub(copy, address),
            Outgoing::Page(found, copy) => {
                partition.install_page(found.database, &found.key, copy, address)
            }
        }
    }
}

/// Visits the keys that have cold pages, each under its lock.
pub(super) fn for_each_paged(
    (store, lock): (&Store, Lock<'_, '_>),
    visit: &mut dyn FnMut(&mut Partition, Found),
) {
    for key in store.page_source().map_or_else(Vec::new, |it| it.keys()) {
        let id = store.partition_of(&key);
        let Some(mut partition) = lock(id) else {
            continue;
        };
        for database in partition.databases() {
            if partition.find_paged(database, &key).is_some() {
                visit(
                    &mut partition,
                    Found {
                        partition: id,
                        database,
                        key: key[..].into(),
                    },
                );
            }
        }
    }
}

/// Frees the pages that reads have loaded.
pub(super) fn unload_all(data: (&Store, Lock<'_, '_>)) {
    for_each_paged(data, &mut |partition, found| {
        partition.unload_pages(found.database, &found.key)
    });
}

impl Tiering {
    /// Copies about `bytes` of a key's pages. Returns `None` if the key goes as a whole.
    pub(super) fn copy_pages<'f>(
        &self,
        partition: &mut Partition,
        found: &'f Found,
        ends: Ends,
        bytes: u64,
    ) -> Option<Vec<Outgoing<'f>>> {
        let entry = partition
            .find(found.database, &found.key, 0)
            .filter(|it| !it.is_stub() && !partition.is_eventually_consistent())?;
        if !entry.goes_by_page() {
            let len = entry
                .list()
                .map(|it| it.len())
                .or_else(|| Some(entry.stream()?.len()))?;
            if !self.spills_always() || len < TRIAL_LEN {
                return None;
            }
            partition.unpack_list(found.database, &found.key);
        }
        let entry = partition.find(found.database, &found.key, 0)?;
        let ends = match ends {
            Ends::GoIfLarge if Ends::Stay.spillable(entry).is_some() => Ends::Stay,
            ends => ends,
        };
        let mut copied = 0;
        let copies = entry.page_copies(ends.bytes_min()).take_while(|copy| {
            let has_room = copied < bytes;
            copied += copy.bytes as u64;
            has_room
        });
        Some(copies.map(|copy| Outgoing::Page(found, copy)).collect())
    }

    /// Returns whether the pages that reads have loaded take more than their share of memory.
    pub fn has_loaded_too_much(&self, store: &Store) -> bool {
        let most = (self.pressure.limit() / 32).clamp(2 << 20, 256 << 20);
        store
            .page_source()
            .is_some_and(|it| it.loaded_bytes() as u64 > most)
    }

    /// Begins to load a page in the background. The cache of values may be too small to keep it.
    pub fn read_ahead(&self, page: &Arc<ColdPage>) {
        if !self.spills_always()
            && has_threads()
            && page.begin_read_ahead()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let (read, page) = (self.preload(vec![page.address()]), page.clone());
            runtime.spawn(async move {
                let _pin = read.await;
                // The command that needs the page meets any error again.
                let _ = page.load(Wait::No);
            });
        }
    }
}
