//! Saves the intact values that a full resynchronization is about to replace with damaged ones, as files of commands.
//!
//! Such a value may be the last copy. It may also be outdated or uncommitted, so only an operator can put it back.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use coterie_protocol::{DatabaseId, PartitionId, ReplyWriter, RespVersion};

use super::Engine;
use super::checkpoint::damaged_keys_in;
use crate::rdb::Payloads;
use crate::store::Entry;
use crate::store::cold::PinnedQueue;

/// The folder of the files, in the data directory.
const FOLDER: &str = "salvaged";
/// Size of the commands for a long list or stream.
const PART_BYTES: usize = 1 << 20;

/// The keys that a leader has sent as damaged.
pub struct Salvage(Vec<(DatabaseId, Vec<u8>)>);

impl Salvage {
    /// Returns `None` if the block of a piece has no such key.
    pub fn of(block: &[u8]) -> Option<Self> {
        let keys = damaged_keys_in(block);
        (!keys.is_empty()).then_some(Salvage(keys))
    }

    /// Saves this replica's values durably. A failure is only logged, since the majority may need the replica. Blocks.
    pub fn save(self, engine: &Engine, id: PartitionId) {
        let values = self.pin(engine, id);
        if values.is_empty() {
            return;
        }
        let folder = engine.checkpoints.directory.join(FOLDER);
        let name = format!("{:020}-{}.resp", engine.log.appended().to_u64(), id.0);
        let path = folder.join(name);
        let (unfinished, file) = (path.with_extension("unfinished"), path.display());
        let saved = fs::create_dir_all(&folder).and_then(|()| {
            let keys = write_file(engine, values, &unfinished)?;
            if keys > 0 {
                fs::rename(&unfinished, &path)?;
                File::open(&folder)?.sync_all()?;
                File::open(&engine.checkpoints.directory)?.sync_all()?;
                tracing::warn!(keys, %file, "salvaged values that are damaged at the leader");
            }
            Ok(())
        });
        if let Err(error) = saved {
            tracing::error!(%file, %error, "can't salvage values that are damaged at the leader");
        }
        let _ = fs::remove_file(unfinished);
    }

    fn pin(self, engine: &Engine, id: PartitionId) -> PinnedQueue {
        let (guard, mut values) = (engine.store.lock(id), PinnedQueue::default());
        for (database, key) in self.0 {
            if let Some(entry) = guard.find(database, &key, 0).filter(|it| !it.is_damaged()) {
                values.push(guard.pin(database, entry));
            }
        }
        values
    }
}

/// Writes those values that are readable and fit. Returns their number.
fn write_file(engine: &Engine, mut values: PinnedQueue, path: &Path) -> io::Result<usize> {
    let mut file = File::options().create(true).append(true).open(path)?;
    file.set_len(0)?;
    // The resynchronization needs disk space too.
    let (bytes_max, mut keys) = (engine.log.headroom()? / 2, 0);
    while let Some(read) = values.read(&engine.store).transpose() {
        let before = file.metadata()?.len();
        let written = read
            .map_err(io::Error::other)
            .and_then(|(database, entry)| {
                write_key(&mut file, database, &entry, bytes_max - before)
            });
        match written {
            Ok(()) => keys += 1,
            Err(error) => {
                tracing::error!(%error, "can't salvage a value that is damaged at the leader");
                file.set_len(before)?;
            }
        }
    }
    file.sync_all()?;
    Ok(keys)
}

fn write_key(
    file: &mut File,
    database: DatabaseId,
    entry: &Entry,
    mut room: u64,
) -> io::Result<()> {
    let mut write = |words: &[&[u8]]| -> io::Result<()> {
        let mut command = Vec::new();
        let mut writer = ReplyWriter::new(&mut command, RespVersion::Resp2);
        writer.array(words.len());
        words.iter().for_each(|word| writer.bulk(word));
        room = room
            .checked_sub(command.len() as u64)
            .ok_or(io::ErrorKind::StorageFull)?;
        file.write_all(&command)
    };
    let (key, expiry) = (entry.key(), entry.expire_at().unwrap_or(0).to_string());
    write(&[b"SELECT", database.0.to_string().as_bytes()])?;
    for part in Payloads::of(entry, PART_BYTES) {
        match part? {
            (0, payload) => write(&[b"RESTORE", key, expiry.as_bytes(), &payload, b"ABSTTL"])?,
            (index, payload) => {
                let index = index.to_string();
                write(&[
                    b"COTERIE.BACKUP",
                    b"APPEND",
                    key,
                    index.as_bytes(),
                    &payload,
                ])?;
            }
        }
    }
    Ok(())
}
