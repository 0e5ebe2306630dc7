//! Format of the blocks of a checkpoint, and how they are restored into a partition.
//!
//! A block consists of its form `u8`, the database `u16`, and entries. An entry consists of the version `u64`, access
//! bits `u32`, length `u32`, and that many bytes of effects that recreate it. In an eventually consistent database, the effects
//! are stamped (form [`STAMPED`]). A large value is split into several entries, of which the last has its version.
//! If its snapshot is lost meanwhile, that one deletes it.
//!
//! Keys whose values are on disk, compressed or damaged have blocks of their own, with a stub in place of the effects. Such
//! a block is usually compressed: the form [`COMPRESSED`] is followed by a Zstandard frame with the whole block.
//!
//! A partition of a cluster begins with a block of form [`REPLICA_STATE`]: the replica's state and, while history is retained,
//! its index of the log. If it has eventually consistent databases, a block of form [`MODES`] follows: their latest version
//! `u64`, then which ones they are. These databases come last. They begin with a block of form [`MARKS`]: the garbage-collection
//! (GC) watermark `u64`, the epoch `u64` in which the partition was joined, then the last `Clear` of each database: database
//! `u16`, version `u64`, incarnation `u16`. All numbers are little-endian.

use coterie_consensus::ReplicaState;
use coterie_disk::tier::compression;
use coterie_protocol::{DatabaseId, Epoch, Incarnation, Stamp, Version};
use coterie_store::effect::{Effect, Effects, MalformedEffect, Stamped};
use coterie_store::linearizable::divergence::Progress;
use coterie_store::linearizable::log_index::LogIndex;
use coterie_store::{AccessClock, ConsistencyMode, Partition, PartitionGuard};

use crate::records::Problem;
use crate::records::modes::{Modes, replay_modes};
use crate::records::payloads::{REPLICA_BYTES, decode_replica, encode_replica, numbers};

/// Size of a block's form and database, in bytes.
pub(super) const HEADER_BYTES: usize = 3;

/// Form of a block with keys of a linearizable database.
const PLAIN: u8 = 1;
/// Form of a block with stamped states of keys, including deleted ones.
const STAMPED: u8 = 2;
/// Form of a block with the [`Marks`] of the eventually consistent subpartition.
const MARKS: u8 = 3;
/// Form of a block with the [`ReplicaState`] of a linearizable partition.
const REPLICA_STATE: u8 = 4;
/// Form of a block that lists the eventually consistent databases.
const MODES: u8 = 5;
/// Forms of blocks with the stubs of the linearizable and of the eventually consistent databases.
const STUBS: u8 = 6;
const STAMPED_STUBS: u8 = 7;
/// Form of a block that contains another one.
const COMPRESSED: u8 = 8;
/// Form of a block whose entries are the stubs of the next pages of a list or stream, or of the chunks of a module value.
const PAGES: u8 = 9;
/// Form of a block with the time of a partition `u64`. Without one, that is the time of the version at which its walk began.
const TIME: u8 = 10;
/// Form of a block with the [`Progress`] of a resynchronization, which follows that of form [`REPLICA_STATE`].
const PROGRESS: u8 = 11;
/// Form of a block with one entry: the requests that were executed during the walk, with their replies.
const REQUESTS: u8 = 12;
/// Size of the largest block that is compressed.
const COMPRESSED_BYTES_MAX: usize = 16 << 20;

/// Returns the database of a block that has keys.
pub(crate) fn database_of(block: &[u8]) -> Option<DatabaseId> {
    let of_plain = |block: &[u8]| match *block {
        [PLAIN | STAMPED | STUBS | STAMPED_STUBS, low, high, _, ..] => {
            Some(DatabaseId(u16::from_le_bytes([low, high])))
        }
        _ => None,
    };
    match block {
        [COMPRESSED, frame @ ..] => {
            of_plain(&compression::decompress(frame, COMPRESSED_BYTES_MAX).ok()?)
        }
        _ => of_plain(block),
    }
}

/// Begins a block for stubs of a database.
pub(super) fn begin_stubs(partition: &Partition, database: DatabaseId, block: &mut Vec<u8>) {
    block.push(if partition.is_eventually_consistent() {
        STAMPED_STUBS
    } else {
        STUBS
    });
    block.extend_from_slice(&database.0.to_le_bytes());
}

/// Begins a block for cold pages.
pub(super) fn begin_pages(database: DatabaseId, block: &mut Vec<u8>) {
    block.push(PAGES);
    block.extend_from_slice(&database.0.to_le_bytes());
}

/// Returns whether a block is one of those.
pub(crate) fn has_pages(block: &[u8]) -> bool {
    block.first() == Some(&PAGES)
}

/// Returns a smaller block with the same content, if there is one.
pub(super) fn compressed(block: &[u8]) -> Option<Vec<u8>> {
    let frame = (block.len() <= COMPRESSED_BYTES_MAX).then(|| compression::compress(block))??;
    Some([&[COMPRESSED], &frame[..]].concat())
}

/// Stands for the access bits of a key whose value the leader could not read for a resynchronization.
pub(crate) const DAMAGED: u32 = u32::MAX;

/// Begins a block for entries of a database.
pub(super) fn begin(partition: &Partition, database: DatabaseId, block: &mut Vec<u8>) {
    begin_plain(database, block);
    if partition.is_eventually_consistent() {
        block[0] = STAMPED;
    }
}

/// Begins a block for a linearizable database.
pub(crate) fn begin_plain(database: DatabaseId, block: &mut Vec<u8>) {
    block.push(PLAIN);
    block.extend_from_slice(&database.0.to_le_bytes());
}

/// Appends an entry with its version and access bits, whose effects `encode` appends.
pub(crate) fn encode_entry<R>(
    (version, access): (Version, u32),
    block: &mut Vec<u8>,
    encode: impl FnOnce(&mut Vec<u8>) -> R,
) -> R {
    block.extend_from_slice(&version.to_bits().to_le_bytes());
    block.extend_from_slice(&access.to_le_bytes());
    let length_at = block.len();
    block.extend_from_slice(&[0; 4]);
    let result = encode(block);
    let length = (block.len() - length_at - 4) as u32;
    block[length_at..length_at + 4].copy_from_slice(&length.to_le_bytes());
    result
}

/// The same for a part of a value, where `encode` returns whether there are more. Appends nothing if that fails.
pub(crate) fn encode_part<E>(
    (version, access): (Version, u32),
    block: &mut Vec<u8>,
    encode: impl FnOnce(&mut Vec<u8>) -> Result<bool, E>,
) -> Result<bool, E> {
    let start = block.len();
    // A receiver must never take an earlier part for the value of that version (R22).
    let has_more = encode_entry((Version::ZERO, access), block, encode);
    match has_more {
        Ok(true) => {}
        Ok(false) => block[start..][..8].copy_from_slice(&version.to_bits().to_le_bytes()),
        Err(_) => block.truncate(start),
    }
    has_more
}

/// Appends the block that begins the eventually consistent subpartition.
pub(super) fn encode_marks(partition: &Partition, block: &mut Vec<u8>) {
    block.push(MARKS);
    block.extend_from_slice(&[0; 2]);
    block.extend_from_slice(&partition.gc_watermark().to_bits().to_le_bytes());
    block.extend_from_slice(&partition.joined().0.to_le_bytes());
    for (database, floor) in partition.floors() {
        block.extend_from_slice(&database.0.to_le_bytes());
        block.extend_from_slice(&floor.version.to_bits().to_le_bytes());
        block.extend_from_slice(&floor.incarnation.0.to_le_bytes());
    }
}

/// Appends the block that lists the eventually consistent databases, and their latest version.
pub(super) fn encode_modes(modes: &Modes, latest: Version, block: &mut Vec<u8>) {
    block.push(MODES);
    block.extend_from_slice(&[0; 2]);
    block.extend_from_slice(&latest.to_bits().to_le_bytes());
    modes.encode(block);
}

/// Appends the block with the replica's state, with which a linearizable partition begins.
pub(super) fn encode_linearizable(replica: &ReplicaState, block: &mut Vec<u8>) {
    block.push(REPLICA_STATE);
    block.extend_from_slice(&[0; 2]);
    encode_replica(replica, block);
}

/// Appends the block with a partition's time, which follows that of [`encode_linearizable`].
pub(super) fn encode_time(time_ms: u64, block: &mut Vec<u8>) {
    block.push(TIME);
    block.extend_from_slice(&[0; 2]);
    block.extend_from_slice(&time_ms.to_le_bytes());
}

/// Appends the block with the progress of a resynchronization.
pub(super) fn encode_progress(progress: &Progress, block: &mut Vec<u8>) {
    block.push(PROGRESS);
    block.extend_from_slice(&[0; 2]);
    progress.encode(block);
}

/// Appends the block with the requests that were executed after a version, if there are any.
pub(super) fn encode_requests(partition: &Partition, after: Version, block: &mut Vec<u8>) {
    let mut requests = Vec::new();
    partition.encode_requests_after(after, &mut requests);
    if !requests.is_empty() {
        block.push(REQUESTS);
        block.extend_from_slice(&[0; 2]);
        encode_entry((partition.version(), 0), block, |it| {
            it.append(&mut requests)
        });
    }
}

/// Unlike a plain block, this leaves the versions of the requests' keys alone.
fn restore_requests(
    partition: &mut Partition,
    saved: &Saved<'_>,
    access: &AccessClock,
) -> Result<(), MalformedEffect> {
    for effect in Effects::new(saved.database, saved.effects).of(ConsistencyMode::Linearizable) {
        let (database, effect) = effect?;
        partition.apply(database, &effect, saved.version, access);
    }
    Ok(())
}

/// The state of an eventually consistent subpartition besides its keys.
struct Marks {
    gc_watermark: Version,
    joined: Epoch,
    /// The last `Clear` of each database.
    floors: Vec<(DatabaseId, Stamp)>,
}

fn decode_marks(bytes: &[u8]) -> Option<Marks> {
    let (gc_watermark, rest) = bytes.split_first_chunk()?;
    let (joined, rest) = rest.split_first_chunk()?;
    let floors = rest.chunks(12).map(|floor| {
        let (database, floor) = floor.split_first_chunk()?;
        let (version, incarnation) = floor.split_first_chunk()?;
        let incarnation = Incarnation(u16::from_le_bytes(incarnation.try_into().ok()?));
        let version = Version::from_bits(u64::from_le_bytes(*version));
        let database = DatabaseId(u16::from_le_bytes(*database));
        Some((database, Stamp::new(version, incarnation)))
    });
    Some(Marks {
        gc_watermark: Version::from_bits(u64::from_le_bytes(*gc_watermark)),
        joined: Epoch(u64::from_le_bytes(*joined)),
        floors: floors.collect::<Option<_>>()?,
    })
}

/// Restores keys of a linearizable database from a block. Returns their number.
pub(crate) fn restore_plain(
    partition: &mut Partition,
    block: &[u8],
    access: &AccessClock,
) -> Result<u64, Problem> {
    let Some((&PLAIN, rest)) = block.split_first() else {
        return Err(Problem::Block);
    };
    decode_block(rest, |saved| {
        let Saved {
            database,
            version,
            effects,
            ..
        } = saved;
        if saved.access == DAMAGED {
            partition.restore(database, effects, version, 0, access)?;
            return partition.restore_damage(database, effects);
        }
        partition.restore(database, effects, version, saved.access, access)
    })
}

/// Returns the entries of a plain block, as far as it is well-formed.
pub(crate) fn entries_of(block: &[u8]) -> Vec<Saved<'_>> {
    let mut entries = Vec::new();
    let _ = decode_block(block.get(1..).unwrap_or_default(), |saved| {
        entries.push(saved);
        Ok(())
    });
    entries
}

/// Returns the effects of a plain block that this node has just encoded. They stay in its memory, since they may be large.
pub(crate) fn into_effects(mut block: Vec<u8>) -> Vec<u8> {
    let (mut ranges, mut length) = (Vec::new(), 0);
    let decoded = decode_block(&block[1..], |saved| {
        let start = saved.effects.as_ptr().addr() - block.as_ptr().addr();
        ranges.push(start..start + saved.effects.len());
        Ok(())
    });
    assert!(decoded.is_ok(), "an own block is well-formed");
    for range in ranges {
        block.copy_within(range.clone(), length);
        length += range.len();
    }
    block.truncate(length);
    block
}

/// Restores the entries of a block into a partition. Returns their number.
pub(crate) fn restore_block(
    partition: &mut PartitionGuard<'_>,
    block: &[u8],
    access: &AccessClock,
) -> Result<u64, Problem> {
    let (&form, rest) = block.split_first().ok_or(Problem::Block)?;
    partition.show(match form {
        STAMPED | STAMPED_STUBS | MARKS => ConsistencyMode::Eventual,
        _ => ConsistencyMode::Linearizable,
    });
    match form {
        PLAIN => restore_plain(partition, block, access),
        STAMPED => decode_block(rest, |saved| {
            for effect in Stamped::new(saved.database, Stamp::ZERO, saved.effects)
                .of(ConsistencyMode::Eventual)
            {
                let (database, effect, stamp) = effect?;
                partition.merge(database, &effect, stamp, access);
                if let Some(key) = effect.key() {
                    partition.set_access(database, key, saved.access);
                }
            }
            partition.clock().observe(saved.version);
            Ok(())
        }),
        STUBS | STAMPED_STUBS => decode_block(rest, |it| {
            partition.restore_stub(it.database, it.effects, it.version, it.access, access)?;
            partition.clock().observe(it.version);
            Ok(())
        }),
        PAGES => decode_block(rest, |it| {
            partition.restore_page(it.database, it.effects, it.version, it.access)
        }),
        COMPRESSED => match compression::decompress(rest, COMPRESSED_BYTES_MAX) {
            Ok(inner) if inner.first() != Some(&COMPRESSED) => {
                restore_block(partition, &inner, access)
            }
            _ => Err(Problem::Block),
        },
        MARKS => {
            let marks = rest.get(2..).and_then(decode_marks).ok_or(Problem::Block)?;
            partition.assume_eventual_if_unrecorded();
            partition.set_joined(marks.joined);
            // Tombstones are held until all blocks are restored, since the blocks have changes from before the GC watermark.
            partition.hold_tombstones(true);
            partition.set_gc_watermark(marks.gc_watermark);
            for (database, floor) in marks.floors {
                partition.merge(database, &Effect::Clear, floor, access);
            }
            Ok(0)
        }
        REPLICA_STATE => {
            let replica = rest
                .get(2..)
                .and_then(decode_replica)
                .ok_or(Problem::Block)?;
            partition.change_replica(|own| *own = replica);
            if let Some(encoded @ [_, ..]) = rest.get(2 + REPLICA_BYTES..)
                && let Some(index) = partition.log_index()
            {
                *index = LogIndex::decode(encoded).ok_or(Problem::Block)?;
            }
            Ok(0)
        }
        PROGRESS => {
            let progress = rest.get(2..).and_then(Progress::decode);
            partition.set_progress(Some(progress.ok_or(Problem::Block)?));
            Ok(0)
        }
        REQUESTS => decode_block(rest, |it| restore_requests(partition, &it, access)).map(|_| 0),
        TIME => {
            let [time_ms] = rest.get(2..).and_then(numbers).ok_or(Problem::Block)?;
            partition.restore_time(time_ms);
            Ok(0)
        }
        MODES => {
            let (latest, modes) = rest
                .get(2..)
                .and_then(<[u8]>::split_first_chunk)
                .ok_or(Problem::Block)?;
            replay_modes(partition, Modes::decode(modes).ok_or(Problem::Block)?);
            partition.show(ConsistencyMode::Eventual);
            let latest = Version::from_bits(u64::from_le_bytes(*latest));
            partition.clock().observe(latest);
            Ok(0)
        }
        _ => Err(Problem::Block),
    }
}

/// State of one key in a block.
pub(crate) struct Saved<'a> {
    pub database: DatabaseId,
    pub version: Version,
    pub access: u32,
    pub effects: &'a [u8],
}

impl<'a> Saved<'a> {
    pub(crate) fn first_effect(&self) -> Option<Effect<'a>> {
        Some(Effects::new(self.database, self.effects).next()?.ok()?.1)
    }
}

/// Reads the entries of a block without its form. Returns their number.
fn decode_block<'a>(
    block: &'a [u8],
    mut restore: impl FnMut(Saved<'a>) -> Result<(), MalformedEffect>,
) -> Result<u64, Problem> {
    let (database, mut rest) = block.split_first_chunk::<2>().ok_or(Problem::Block)?;
    let database = DatabaseId(u16::from_le_bytes(*database));
    let mut entries = 0;
    while !rest.is_empty() {
        let (version, tail) = rest.split_first_chunk::<8>().ok_or(Problem::Block)?;
        let (access, tail) = tail.split_first_chunk::<4>().ok_or(Problem::Block)?;
        let (length, tail) = tail.split_first_chunk::<4>().ok_or(Problem::Block)?;
        let length = u32::from_le_bytes(*length) as usize;
        let (effects, tail) = tail.split_at_checked(length).ok_or(Problem::Block)?;
        restore(Saved {
            database,
            version: Version::from_bits(u64::from_le_bytes(*version)),
            access: u32::from_le_bytes(*access),
            effects,
        })?;
        entries += 1;
        rest = tail;
    }
    Ok(entries)
}
