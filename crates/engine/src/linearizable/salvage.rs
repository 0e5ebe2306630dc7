//! Protects the intact values that a full resynchronization is about to replace with damaged ones (R22).
//!
//! Such a value may be the last copy. If it has the leader's version, it stays, and the leader is repaired from it. Any other
//! is outdated or uncommitted, so it is saved in a file of commands, and only an operator can put it back.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use coterie_protocol::{DatabaseId, PartitionId, ReplyWriter, RespVersion, Version};
use coterie_rdb::Payloads;
use coterie_store::cold::encode_damaged;
use coterie_store::partition::pinned::PinnedQueue;
use coterie_store::{Entry, Partition};

use crate::Engine;
use crate::checkpoint::{DAMAGED, Saved, begin_plain, encode_entry, entries_of};

/// The folder of the files, in the data directory.
const FOLDER: &str = "salvaged";
/// Size of the commands for a long list or stream.
const PART_BYTES: usize = 1 << 20;

/// A range of places in a database, and the block that replaces its keys.
pub type Replacement = ((u64, u64), Vec<u8>);

/// Returns whether the block of a snapshot chunk has a key that is damaged at the leader.
pub fn has_damage(block: &[u8]) -> bool {
    entries_of(block).iter().any(|it| it.access == DAMAGED)
}

impl Engine {
    /// Splits a snapshot chunk with damaged keys into chunks that leave this replica's intact copies of the same values in place.
    /// Saves its other values of these keys. `latest` is the version of the replica's last change before the snapshot transfer.
    /// Blocks.
    pub fn salvage(
        &self,
        (id, latest): (PartitionId, Version),
        database: DatabaseId,
        ((mut from, to), block): ((u64, u64), &[u8]),
    ) -> Vec<Replacement> {
        let (guard, entries) = (self.store.lock(id), entries_of(block));
        let (mut kept, mut others, mut rest) = (Vec::new(), PinnedQueue::default(), Vec::new());
        begin_plain(database, &mut rest);
        let empty = rest.clone();
        for sent in &entries {
            let own = (sent.access == DAMAGED).then(|| guard.find(database, key_of(sent)?, 0));
            if let Some(own) = own.flatten().filter(|it| !it.is_damaged()) {
                if is_unique(own.version(), latest)
                    && let Some(place) = place_to_keep(&guard, own, sent, &entries)
                {
                    kept.push(place);
                    continue;
                }
                others.push(guard.pin(database, own));
            }
            encode_entry((sent.version, sent.access), &mut rest, |block| {
                block.extend_from_slice(sent.effects)
            });
        }
        drop(guard);
        self.save(id, others);
        kept.sort_unstable();
        let mut around = |place: u64| (std::mem::replace(&mut from, place + 1), place);
        let mut chunks = Vec::from_iter(kept.into_iter().map(|it| (around(it), empty.clone())));
        chunks.push(((from, to), empty));
        chunks.push(((to, to), rest));
        chunks
    }

    /// Saves values durably. A failure is only logged, since the majority may need the replica.
    fn save(&self, id: PartitionId, values: PinnedQueue) {
        if values.is_empty() {
            return;
        }
        let folder = self.checkpoints.directory.join(FOLDER);
        let name = format!("{:020}-{}.resp", self.log.appended().to_u64(), id.0);
        let path = folder.join(name);
        let (unfinished, file) = (path.with_extension("unfinished"), path.display());
        let saved = fs::create_dir_all(&folder).and_then(|()| {
            let keys = write_file(self, values, &unfinished)?;
            if keys > 0 {
                fs::rename(&unfinished, &path)?;
                File::open(&folder)?.sync_all()?;
                File::open(&self.checkpoints.directory)?.sync_all()?;
                tracing::warn!(keys, %file, "salvaged values that are damaged at the leader");
            }
            Ok(())
        });
        if let Err(error) = saved {
            tracing::error!(%file, %error, "can't salvage values that are damaged at the leader");
        }
        let _ = fs::remove_file(unfinished);
    }
}

fn key_of<'a>(sent: &Saved<'a>) -> Option<&'a [u8]> {
    sent.first_effect()?.key()
}

/// Returns whether a version names the same change on all replicas.
///
/// While versions are ahead of the clock, they only count. Two leaders then use the same ones, and a follower that has made
/// changes of its own renumbers its leader's. A version is not of such a run if it came from the clock, or if the replica has
/// a change of a later millisecond.
fn is_unique(version: Version, latest: Version) -> bool {
    version.counter() == 0 || version.millis() < latest.millis()
}

/// Returns the place of an entry that has the version, type and expiry of a damaged one. A range can only spare it if no
/// other key has that place, here or in the block.
fn place_to_keep(
    partition: &Partition,
    own: &Entry,
    damaged: &Saved<'_>,
    block: &[Saved<'_>],
) -> Option<u64> {
    let mut outline = Vec::new();
    encode_damaged(own.key(), own.stored_type(), own.expire_at(), &mut outline);
    let place_of = |key: &[u8]| partition.place_of(damaged.database, key).1;
    let (place, mut here) = (place_of(own.key()), 0);
    partition.scan_entries(damaged.database, place, |entry| {
        here += usize::from(place_of(entry.key()) == place);
        place_of(entry.key()) > place
    });
    let sent = (block.iter().filter_map(key_of)).filter(|key| place_of(key) == place);
    let is_same = (own.version(), &outline[..]) == (damaged.version, damaged.effects);
    (is_same && here == 1 && sent.count() == 1).then_some(place)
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
