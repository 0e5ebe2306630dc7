//! The checksum of a key as `DUMP` and `RESTORE` carry it. Backups store it, so it must not change.

use std::io;

use coterie_protocol::DatabaseId;
use coterie_store::partition::pinned::UnreadableKey;
use coterie_store::partition::reader::Origin;
use coterie_store::value::checksum::{Checksum, hash_of_name};
use coterie_store::value::snapshot::ReadError;
use coterie_store::{Entry, Kind};
use xxhash_rust::xxh3::Xxh3;

use crate::long::Pass;
use crate::{Backlen, CHECKSUM, StreamFormat, VERSION, put_number, sign, stream};

/// Returns a checksum that a key keeps when it is restored elsewhere; `None` if the key has expired by `now_ms`.
/// Blocks for a list or stream that is partly on disk.
///
/// # Errors
/// That part can't be read.
pub fn checksum_of_copy(
    database: DatabaseId,
    entry: &Entry,
    now_ms: u64,
) -> io::Result<Option<Checksum>> {
    if entry.is_expired(now_ms) || entry.is_lapsed(now_ms) {
        return Ok(None);
    }
    let checksum = match entry.kind() {
        // An eventually consistent stream can have attributes that no client sees, such as those of a deleted group.
        Kind::Stream => {
            let mut hash = hash_of_name(database, entry);
            hash.update(&entry.expire_at().unwrap_or(u64::MAX).to_le_bytes());
            add_stream(&mut hash, entry).map(|()| Checksum::of(&hash))
        }
        _ => Checksum::try_of_entry(database, entry, now_ms).map_err(ReadError::Cold),
    };
    checksum
        .map(Some)
        .map_err(|error| io::Error::other(UnreadableKey::of_reader(database, entry.key(), error)))
}

/// Hashes the payload of a stream, without holding all of it.
fn add_stream(hash: &mut Xxh3, entry: &Entry) -> Result<(), ReadError> {
    const FORMAT: StreamFormat = StreamFormat::Checksummed;
    let begin = || entry.is_large().then(|| Pass::over(entry))?;
    let (Some((mut counting, mut counter)), Some((mut pass, mut reader))) = (begin(), begin())
    else {
        let mut bytes = Vec::new();
        if let Some(view) = entry.stream() {
            stream::encode(view, FORMAT, Backlen::Padded, &mut bytes);
        }
        hash.update(&sign(bytes));
        return Ok(());
    };
    while counting.advance(&mut counter, Origin::Entry(entry), None)? {}
    let (mut crc, mut bytes) = (CHECKSUM.digest(), vec![FORMAT.kind()]);
    put_number(counting.encoded.strings, &mut bytes);
    while pass.advance(&mut reader, Origin::Entry(entry), Some(&mut bytes))? {
        crc.update(&bytes);
        hash.update(&bytes);
        bytes.clear();
    }
    pass.encoded.put_end(entry, FORMAT, &mut bytes);
    bytes.extend(VERSION.to_le_bytes());
    crc.update(&bytes);
    bytes.extend(crc.finalize().to_le_bytes());
    hash.update(&bytes);
    Ok(())
}
