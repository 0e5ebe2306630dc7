//! The history of one partition as a backup keeps it: a base like that of a checkpoint, then records of the log.
//!
//! A history is a sequence of items: kind `u8`, database `u16`, time in Unix milliseconds `u64`, version `u64`, length `u32`,
//! payload. A base consists of items of kind `BLOCK`, and one of kind `WALKED` with the version at which its walk began.
//! Other kinds are those of the log. A record of several partitions becomes an item for each effect, all of one time.
//!
//! On their way from a node, items of the log are [`Change`]s: partition `u16`, end of the record in the log `u64`, length
//! `u32`, item. All numbers are little-endian.

mod base;
mod consistent_cut;
pub(crate) mod rebuilt;
mod replicas;
mod scratch;
mod times;

use coterie_consensus::State;
use coterie_disk::wal::checkpoint::CheckpointError;
use coterie_disk::wal::{LogOffset, TailError};
use coterie_protocol::{DatabaseId, Incarnation, PartitionId, Stamp, Version};
use coterie_store::ConsistencyMode;
use coterie_store::effect::{Stamped, Timing, encode_incarnation};

use crate::records::sections::{self, Section};
use crate::records::{BATCH, COORDINATED, EFFECTS, LAYOUT, PRIOR_VOTES, Payload, effects_of};
use crate::{Engine, MANY};

pub use base::Base;
pub use base::BasePart;
pub use consistent_cut::{ConsistentCut, Trace, TransactionRecord};
pub use rebuilt::Rebuilt;
pub use replicas::{EventualWrite, Position};
pub use scratch::Directory;
pub(crate) use scratch::Scratch;
pub use times::{Unaligned, align_times};

/// Key in database 0 that exists while a restore is not finished.
pub const UNFINISHED_RESTORE: &str = "coterie:unfinished-restore";
/// Precedes the reason in the error for a base, and at the end of an export that is cut short.
pub const SNAPSHOT_FAILED: &str = "The snapshot failed: ";

/// Kind of an item with a block of a base.
pub(crate) const BLOCK: u8 = 254;
/// Kind of the item that ends a base.
pub(crate) const WALKED: u8 = 255;

/// Bytes of the log that are read for one [`Stretch`], unless its last record is large.
const STRETCH_BYTES: usize = 1 << 20;
/// Size of an item without its payload, in bytes.
const HEADER_BYTES: usize = 23;

/// Why a history can't be handed out or read.
#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    /// The log can't be read.
    #[error(transparent)]
    Log(#[from] TailError),
    /// A partition can't be walked.
    #[error(transparent)]
    Walk(#[from] CheckpointError),
    /// The bytes are no history that this version knows.
    #[error("malformed, or written by a newer version")]
    Malformed,
}

/// One step of a history.
pub(crate) struct Item<'a> {
    pub kind: u8,
    pub database: DatabaseId,
    pub time_ms: u64,
    pub version: Version,
    pub payload: &'a [u8],
}

impl<'a> Item<'a> {
    pub(crate) fn of_base(kind: u8, version: Version, payload: &'a [u8]) -> Self {
        Item {
            kind,
            database: DatabaseId::DEFAULT,
            time_ms: 0,
            version,
            payload,
        }
    }

    fn of_record(record: &Section<'a>) -> Self {
        Item {
            kind: record.kind,
            database: record.database,
            time_ms: record.version.millis(),
            version: record.version,
            payload: record.payload,
        }
    }

    /// Decodes the payload of an item that was made from a record.
    pub fn decoded(&self) -> Option<Payload<'a>> {
        Payload::decode(self.kind, self.database, self.payload).ok()
    }

    pub fn encode(&self, out: &mut Vec<u8>) {
        out.push(self.kind);
        out.extend_from_slice(&self.database.0.to_le_bytes());
        out.extend_from_slice(&self.time_ms.to_le_bytes());
        out.extend_from_slice(&self.version.to_bits().to_le_bytes());
        out.extend_from_slice(&(self.payload.len() as u32).to_le_bytes());
        out.extend_from_slice(self.payload);
    }

    /// Reads the first item. Returns it and the bytes after it.
    pub fn split(bytes: &'a [u8]) -> Option<(Self, &'a [u8])> {
        let (&kind, rest) = bytes.split_first()?;
        let (database, rest) = rest.split_first_chunk()?;
        let (time_ms, rest) = rest.split_first_chunk()?;
        let (version, rest) = rest.split_first_chunk()?;
        let (payload, rest) = split_counted(rest)?;
        let item = Item {
            kind,
            database: DatabaseId(u16::from_le_bytes(*database)),
            time_ms: u64::from_le_bytes(*time_ms),
            version: Version::from_bits(u64::from_le_bytes(*version)),
            payload,
        };
        Some((item, rest))
    }
}

/// Returns the start of some bytes of a history up to the end of their last whole item.
pub fn whole_items(bytes: &[u8]) -> &[u8] {
    let mut unread = bytes;
    while let Some((_, rest)) = Item::split(unread) {
        unread = rest;
    }
    &bytes[..bytes.len() - unread.len()]
}

fn split_counted(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    rest.split_at_checked(u32::from_le_bytes(*length) as usize)
}

/// A record of the log as it concerns one partition.
pub struct Change<'a> {
    /// The partition.
    pub partition: PartitionId,
    /// End of the record in the log. It also tells transactions apart, so those of a follower's batch have ascending
    /// offsets within their record instead. No read can begin at those.
    pub end: LogOffset,
    /// The next item of the partition's history. Empty if the history breaks off: the node's replica was emptied or replaced, so
    /// its earlier records may be changes that were never committed.
    pub item: &'a [u8],
}

impl<'a> Change<'a> {
    /// Appends it as [`Change::split`] reads it.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let item = Item::split(self.item).map(|(item, _)| item);
        encode_change(self.partition, self.end, item.as_ref(), out);
    }

    /// Reads the first change. Returns it and the bytes after it; `None` if they are malformed.
    pub fn split(bytes: &'a [u8]) -> Option<(Self, &'a [u8])> {
        let (partition, rest) = bytes.split_first_chunk()?;
        let (end, rest) = rest.split_first_chunk()?;
        let (item, rest) = split_counted(rest)?;
        let partition = PartitionId(u16::from_le_bytes(*partition));
        let end = LogOffset::from_u64(u64::from_le_bytes(*end));
        Some((
            Change {
                partition,
                end,
                item,
            },
            rest,
        ))
    }
}

fn encode_change(
    partition: PartitionId,
    end: LogOffset,
    item: Option<&Item<'_>>,
    out: &mut Vec<u8>,
) {
    let length = item.map_or(0, |item| HEADER_BYTES + item.payload.len());
    out.extend_from_slice(&partition.0.to_le_bytes());
    out.extend_from_slice(&end.to_u64().to_le_bytes());
    out.extend_from_slice(&(length as u32).to_le_bytes());
    item.into_iter().for_each(|item| item.encode(out));
}

/// The changes in a part of the log.
pub struct Stretch {
    /// Where the next one begins.
    pub next: LogOffset,
    /// Whether records before the limit may be left.
    pub has_more: bool,
    /// Encoded [`Change`]s.
    pub changes: Vec<u8>,
}

impl Engine {
    /// Reads the next changes of the partitions that are `wanted`, by their numbers, up to an offset. Blocks.
    pub fn stretch(
        &self,
        (from, until): (LogOffset, LogOffset),
        wanted: &[bool],
    ) -> Result<Stretch, HistoryError> {
        let is_wanted = |id: PartitionId| wanted.get(id.index()) == Some(&true);
        let (mut changes, mut read, mut outcome) = (Vec::new(), 0, Ok(()));
        let next = self.log.tail(from)?.read_up_to(until, |record| {
            outcome = sections::by_transaction(record).try_for_each(|section| {
                let (index, mut section) = section.map_err(|_| HistoryError::Malformed)?;
                if record.kind == BATCH {
                    section.end =
                        LogOffset::from_u64(record.offset.to_u64() + 1 + u64::from(index));
                }
                let record = &section;
                if record.partition == MANY && !matches!(record.kind, LAYOUT | PRIOR_VOTES) {
                    self.share_out(record, &is_wanted, &mut changes)?;
                } else if is_wanted(record.partition) {
                    let item = (!breaks_history(record)).then(|| Item::of_record(record));
                    encode_change(record.partition, record.end, item.as_ref(), &mut changes);
                }
                Ok(())
            });
            read += HEADER_BYTES + record.payload.len();
            outcome.is_ok() && read.max(changes.len()) < STRETCH_BYTES
        })?;
        let has_more = read.max(changes.len()) >= STRETCH_BYTES;
        outcome.map(|()| Stretch {
            next,
            has_more,
            changes,
        })
    }

    /// Appends each effect of a record as a change of its own partition.
    fn share_out(
        &self,
        record: &Section<'_>,
        is_wanted: &dyn Fn(PartitionId) -> bool,
        out: &mut Vec<u8>,
    ) -> Result<(), HistoryError> {
        let (incarnation, effects) =
            effects_of(record.kind, record.payload).ok_or(HistoryError::Malformed)?;
        let (kind, mode, incarnation) = match record.kind {
            EFFECTS => (
                EFFECTS,
                ConsistencyMode::Linearizable,
                Incarnation::default(),
            ),
            _ => (COORDINATED, ConsistencyMode::Eventual, incarnation),
        };
        let mut payload = Vec::new();
        for effect in Stamped::new(
            record.database,
            Stamp::new(record.version, incarnation),
            effects,
        )
        .of(mode)
        {
            let (database, effect, stamp) = effect.map_err(|_| HistoryError::Malformed)?;
            payload.clear();
            match kind {
                COORDINATED => encode_incarnation(stamp.incarnation, &mut payload),
                _ => Timing::of(effects).encode(&mut payload),
            }
            effect.encode(&mut payload);
            let item = Item {
                kind,
                database,
                version: stamp.version,
                payload: &payload,
                ..Item::of_record(record)
            };
            let own = effect.key().map(|key| self.store.partition_of(key).0);
            let concerned = own.map_or(0..self.store.layout().count(), |own| own..own + 1);
            for id in concerned.map(PartitionId).filter(|id| is_wanted(*id)) {
                encode_change(id, record.end, Some(&item), out);
            }
        }
        Ok(())
    }
}

fn breaks_history(record: &Section<'_>) -> bool {
    match record.decoded() {
        Ok(Payload::SnapshotChunk(_) | Payload::MovedAway | Payload::MovingHere(_)) => true,
        Ok(Payload::Replica(replica)) => matches!(replica.state(), State::SnapshotTransfer(_)),
        _ => false,
    }
}
