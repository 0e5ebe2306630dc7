//! Ties a program's own `ValueStore` to one data directory, since the start of another would delete its files.

use std::io;

use super::address::FileId;
use super::files::Tier;
use super::record::{Batch, Kind, Record};
use super::value_store::{BLOCK_BYTES, is_loss};

/// Holds the id of the directory's WAL, and no values.
pub(super) const OWNER_FILE: FileId = 0;

impl Tier {
    /// Fails if the store belongs to another WAL. A store without an owner gets this one.
    pub fn claim(&self, log_id: u128) -> io::Result<()> {
        let (id, mut batch) = (log_id.to_le_bytes(), Batch::new(OWNER_FILE, 0));
        let address = batch.push(Kind::Padding, &[], &id);
        if self.store.list()?.iter().any(|it| it.0 == OWNER_FILE) {
            let owner = match self.store.read(OWNER_FILE, 0, address.size as usize) {
                Err(error) if is_loss(&error) => None,
                bytes => Record::parse(address, bytes?),
            };
            match owner {
                Some(owner) if owner.payload() == id.as_slice() => {
                    // The start that wrote it may have been killed before its sync.
                    return self.store.sync(OWNER_FILE);
                }
                Some(_) => {
                    return Err(io::Error::other(
                        "the ValueStore belongs to another data directory. Nothing was deleted",
                    ));
                }
                // The first start was interrupted.
                None if self.files().is_empty() => self.store.remove(OWNER_FILE)?,
                None => {
                    return Err(io::Error::other(
                        "file 0 of the ValueStore, which names its data directory, is damaged. Remove that file if this \
                         is the right store",
                    ));
                }
            }
        }
        batch.pad(BLOCK_BYTES);
        self.store.append(OWNER_FILE, 0, &batch.bytes)?;
        self.store.sync(OWNER_FILE)
    }
}
