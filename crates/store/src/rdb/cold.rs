//! Writes the keys that a snapshot has pinned to its RDB file, in short steps and without a lock.

use coterie_protocol::DatabaseId;

use super::export::{Tally, put_database};
use super::long::{Encoded, Pass};
use super::tap::FileEncoder;
use super::write::put_string;
use super::{Backlen, kinds, put_number};
use crate::store::cold::{ColdError, PinnedQueue, UnreadableKey};
use crate::store::tap::KeyEncoder;
use crate::store::{Entry, Kind, Store};

/// A piece of a file.
#[derive(Default)]
pub struct Output {
    pub bytes: Vec<u8>,
    pub tally: Tally,
    /// The keys that must be sent as commands: streams that were written without their entries, and arrays.
    pub emptied: Vec<Vec<u8>>,
}

/// A list or stream with cold shelves.
struct LongKey {
    database: DatabaseId,
    entry: Entry,
    pass: Pass,
    /// Whether the file has its first bytes. Before that, the listpacks of a stream are counted.
    is_begun: bool,
}

/// The pinned keys that are yet to be written.
#[derive(Default)]
pub struct ColdKeys {
    pub pinned: PinnedQueue,
    long: Option<LongKey>,
}

impl ColdKeys {
    pub fn is_empty(&self) -> bool {
        self.pinned.is_empty() && self.long.is_none()
    }

    /// Whether the bytes so far end inside a key.
    pub fn is_split(&self) -> bool {
        self.long.as_ref().is_some_and(|it| it.is_begun)
    }

    /// Reads one value or one shelf. Redis' encoding of a module value needs all its chunks in memory. Blocks.
    pub fn advance(
        &mut self,
        (store, machine_bytes): (&Store, usize),
        encoder: &FileEncoder,
        out: &mut Output,
    ) -> Result<(), UnreadableKey> {
        if let Some(long) = &mut self.long {
            let has_more = long.advance(encoder, out);
            if !has_more
                .map_err(|error| UnreadableKey::new(long.database, long.entry.key(), error))?
            {
                self.long = None;
            }
        } else if let Some((database, entry)) = self.pinned.read(store)? {
            let shelved = Some(&entry).filter(|it| it.has_cold_shelves());
            if let Some(pass) = shelved.and_then(|it| Pass::over(it, Backlen::Padded)) {
                self.long = Some(LongKey {
                    database,
                    entry,
                    pass,
                    is_begun: false,
                });
                return Ok(());
            }
            store.check_encoding(database, &entry, machine_bytes)?;
            // A value is in memory several times while it is encoded.
            let loaded = match entry.cold_shelf_bytes() <= machine_bytes / 8 {
                true => entry.load_shelves(),
                false => Err(ColdError::Unavailable("it is too large for memory".into())),
            };
            loaded.map_err(|error| UnreadableKey::new(database, entry.key(), error))?;
            put_database(database, &mut out.bytes);
            if !encoder.put_key(&entry, &mut out.tally, &mut out.bytes) {
                match entry.module_tag() {
                    Some(_) => out.emptied.push(entry.key().to_vec()),
                    None => put_emptied(encoder, &entry, out),
                }
            }
        }
        Ok(())
    }
}

impl LongKey {
    /// Returns whether there is more to do.
    fn advance(&mut self, encoder: &FileEncoder, out: &mut Output) -> Result<bool, ColdError> {
        if self.is_begun {
            let has_more = self.pass.advance(Some(&mut out.bytes))?;
            if !has_more {
                self.pass.encoded.put_end(&self.entry, 2, &mut out.bytes);
            }
            return Ok(has_more);
        }
        // Repeating this also keeps the reader from timing out while a stream is counted.
        put_database(self.database, &mut out.bytes);
        let mut head = (kinds::LIST, self.pass.unread as u64);
        if self.entry.kind() == Kind::Stream {
            if self.pass.advance(None)? {
                return Ok(true);
            }
            head = (kinds::STREAM_LISTPACKS_2, self.pass.encoded.strings);
            let Some(backlen) = encoder.backlen(self.pass.encoded.is_ambiguous) else {
                put_emptied(encoder, &self.entry, out);
                return Ok(false);
            };
            self.pass = Pass::over(&self.entry, backlen).expect("it had a first pass");
        }
        self.is_begun = begin_key(encoder, &self.entry, head, out);
        Ok(self.is_begun)
    }
}

/// Appends a key up to the number of strings in its value. Returns `false` if it is left out.
fn begin_key(
    encoder: &FileEncoder,
    entry: &Entry,
    (kind, strings): (u8, u64),
    out: &mut Output,
) -> bool {
    let is_kept = encoder
        .style
        .put_head(entry, &mut out.tally, &mut out.bytes);
    if is_kept {
        out.bytes.push(kind);
        put_string(entry.key(), &mut out.bytes);
        put_number(strings, &mut out.bytes);
    }
    is_kept
}

/// Appends a stream without its entries. Changes since it was pinned come before those, and need its groups.
fn put_emptied(encoder: &FileEncoder, entry: &Entry, out: &mut Output) {
    if begin_key(encoder, entry, (kinds::STREAM_LISTPACKS_2, 0), out) {
        Encoded::default().put_end(entry, 2, &mut out.bytes);
        out.emptied.push(entry.key().to_vec());
    }
}
