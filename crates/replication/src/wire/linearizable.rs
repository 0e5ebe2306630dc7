//! The log stream of linearizable partitions, and its acknowledgements. No I/O.
//!
//! The stream (`Service::Changes`) consists of batches; its integers are little-endian:
//!
//! | part | content |
//! | --- | --- |
//! | head | epoch `u64`, incarnation `u16`, offset `u64` up to which the batch brings the receiver, flags `u8` (1 synced, 2 gap, 4 caught up, 8 the answer may be delayed), tag 6, offset `u64` that all nodes have |
//! | change, tag 0 | end `u64`, version `u64`, partition `u16`, database `u16`, effects as `u32` and bytes |
//! | start, tag 1 | end `u64`, partition `u16`, body as `u32` and bytes |
//! | snapshot transfer begins, tag 2 | partition `u16`, term `u64` |
//! | snapshot chunk, tag 3 | partition `u16`, term `u64`, database `u16`, from `u64`, to `u64`, block as `u32` and bytes |
//! | partial resynchronization, tag 17 | see `linearizable/resync/wire.rs` |
//! | read index, tag 18, alone in a batch that gets no acknowledgement | see `linearizable/read_index/mod.rs` |
//! | early replies, tag 19, likewise | see `linearizable/early_replies/mod.rs` |
//! | snapshot transfer ends, tag 4 | partition `u16`, term `u64`, end `u64` |
//! | consistency modes, tag 5 | end `u64` (0 in a snapshot transfer), version `u64`, partition `u16`, body as `u32` and bytes |
//!
//! A change or start of partition 65,535 is one of a group. Its effects or body are sections: see `crates/engine/src/records/sections.rs`.
//!
//! An acknowledgement is an offset `u64`, then for each partition that has changed: partition `u16`, voted term `u64`, whether
//! the replica is in sync `u8`.

use coterie_consensus::{Position, Term};
use coterie_disk::wal::{LogOffset, Record};
use coterie_protocol::{DatabaseId, Epoch, Incarnation, PartitionId, Version};

use crate::wire::{Malformed, Reader, put_bytes};

/// Part of a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Item<'a> {
    /// A change of the leader.
    Change {
        /// Where it ends in the leader's log.
        end: LogOffset,
        /// Its version there.
        version: Version,
        /// The partition.
        partition: PartitionId,
        /// Database of its first effect.
        database: DatabaseId,
        /// Its effects.
        effects: &'a [u8],
    },
    /// The start of a term.
    Start {
        /// Where it ends in the leader's log.
        end: LogOffset,
        /// The partition.
        partition: PartitionId,
        /// See `StartBody`.
        body: &'a [u8],
    },
    /// A snapshot transfer to the receiver's replica begins, in this term.
    SnapshotBegin(PartitionId, Term),
    /// A range of keys from the leader's replica.
    SnapshotChunk {
        /// The partition.
        partition: PartitionId,
        /// The leader's term.
        term: Term,
        /// Database of the keys.
        database: DatabaseId,
        /// First position that it covers, and the first after it.
        range: (u64, u64),
        /// The keys.
        block: &'a [u8],
    },
    /// The receiver's replica has everything up to this position. That ends a snapshot transfer. It is also sent when a stream
    /// has caught up, and ends possible log loss.
    SnapshotEnd(PartitionId, Position),
    /// Which databases are eventually consistent.
    Modes {
        /// Where the change ends in the leader's log; 0 if it is no change, but part of a snapshot transfer.
        end: LogOffset,
        /// Its version there.
        version: Version,
        /// The partition.
        partition: PartitionId,
        /// See `Modes`.
        body: &'a [u8],
    },
}

impl Item<'_> {
    /// Returns the partition that it concerns.
    pub(crate) fn partition(&self) -> PartitionId {
        match *self {
            Item::Change { partition, .. }
            | Item::Start { partition, .. }
            | Item::SnapshotBegin(partition, _)
            | Item::SnapshotChunk { partition, .. }
            | Item::SnapshotEnd(partition, _)
            | Item::Modes { partition, .. } => partition,
        }
    }
}

/// Tag of the last field of a batch's head. Versions without that field refuse it as an unknown item.
const EVERYWHERE: u8 = 6;
/// Size of a change without its effects.
pub(crate) const CHANGE_HEAD_BYTES: usize = 25;

/// Begins a batch. [`end_batch`] completes its head.
pub fn begin_batch(epoch: Epoch, incarnation: Incarnation, out: &mut Vec<u8>) {
    out.extend_from_slice(&epoch.0.to_le_bytes());
    out.extend_from_slice(&incarnation.0.to_le_bytes());
    out.extend_from_slice(&[0; 9]);
    out.push(EVERYWHERE);
    out.extend_from_slice(&[0; 8]);
}

/// Sets up to where a batch brings the receiver, and its properties.
pub fn end_batch(end: LogOffset, about: About, out: &mut [u8]) {
    out[10..18].copy_from_slice(&end.to_u64().to_le_bytes());
    out[18] = u8::from(about.synced) | u8::from(about.gap) << 1 | u8::from(about.caught_up) << 2;
    out[20..28].copy_from_slice(&about.everywhere.to_u64().to_le_bytes());
}

/// Lets the receiver of a complete batch delay its acknowledgement or receipt. Older versions ignore this.
pub(crate) fn allow_delay(out: &mut [u8]) {
    out[18] |= 8;
}

/// Properties of a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct About {
    /// It has to be on the receiver's disk before it is acknowledged.
    pub synced: bool,
    /// The receiver has missed something before it.
    pub gap: bool,
    /// The receiver has everything now that was sent to it over earlier connections.
    pub caught_up: bool,
    /// All nodes have the sender's log up to here.
    pub everywhere: LogOffset,
}

impl Item<'_> {
    /// Appends the item to a batch.
    pub fn put(&self, out: &mut Vec<u8>) {
        match *self {
            Item::Change {
                end,
                version,
                partition,
                database,
                effects,
            } => {
                // In one piece, since each append checks for room.
                let mut head = [0; CHANGE_HEAD_BYTES];
                head[1..9].copy_from_slice(&end.to_u64().to_le_bytes());
                head[9..17].copy_from_slice(&version.0.to_le_bytes());
                head[17..19].copy_from_slice(&partition.0.to_le_bytes());
                head[19..21].copy_from_slice(&database.0.to_le_bytes());
                set_payload_length(&mut head, effects.len());
                out.extend_from_slice(&head);
                out.extend_from_slice(effects);
            }
            Item::Start {
                end,
                partition,
                body,
            } => {
                out.push(1);
                out.extend_from_slice(&end.to_u64().to_le_bytes());
                out.extend_from_slice(&partition.0.to_le_bytes());
                put_bytes(out, body);
            }
            Item::SnapshotBegin(partition, term) => {
                out.push(2);
                out.extend_from_slice(&partition.0.to_le_bytes());
                out.extend_from_slice(&term.to_bits().to_le_bytes());
            }
            Item::SnapshotChunk {
                partition,
                term,
                database,
                range,
                block,
            } => {
                out.push(3);
                out.extend_from_slice(&partition.0.to_le_bytes());
                out.extend_from_slice(&term.to_bits().to_le_bytes());
                out.extend_from_slice(&database.0.to_le_bytes());
                out.extend_from_slice(&range.0.to_le_bytes());
                out.extend_from_slice(&range.1.to_le_bytes());
                put_bytes(out, block);
            }
            Item::SnapshotEnd(partition, position) => {
                out.push(4);
                out.extend_from_slice(&partition.0.to_le_bytes());
                out.extend_from_slice(&position.term.to_bits().to_le_bytes());
                out.extend_from_slice(&position.end.to_u64().to_le_bytes());
            }
            Item::Modes {
                end,
                version,
                partition,
                body,
            } => {
                out.push(5);
                out.extend_from_slice(&end.to_u64().to_le_bytes());
                out.extend_from_slice(&version.0.to_le_bytes());
                out.extend_from_slice(&partition.0.to_le_bytes());
                put_bytes(out, body);
            }
        }
    }
}

/// Appends a change without its effects, which the receiver has.
pub(crate) fn put_change_front(record: &Record<'_>, out: &mut Vec<u8>) {
    let change = Item::Change {
        end: record.end(),
        version: record.version,
        partition: record.partition,
        database: record.database,
        effects: &[],
    };
    change.put(out);
    set_payload_length(out, record.payload.len());
}

/// Changes a batch that ends with an empty change or start, so that a payload of this many bytes has to follow.
pub(crate) fn set_payload_length(front: &mut [u8], bytes: usize) {
    *front.last_chunk_mut().expect("it ends with a length") = (bytes as u32).to_le_bytes();
}

/// A batch, read from its start.
#[derive(Clone)]
pub struct Batch<'a> {
    /// Epoch of the sender.
    pub epoch: Epoch,
    /// The sender.
    pub incarnation: Incarnation,
    /// Up to where it brings the receiver.
    pub end: LogOffset,
    /// Its properties.
    pub about: About,
    /// See [`allow_delay`].
    pub(crate) may_delay: bool,
    items: Reader<'a>,
}

impl<'a> Batch<'a> {
    /// Takes the steps of a partial resynchronization, if it consists of those.
    pub(crate) fn take_steps(&mut self) -> Option<&'a [u8]> {
        self.items.rest_after(STEPS)
    }

    /// Takes the read index, if it consists of that.
    pub(crate) fn take_read_index(&mut self) -> Option<&'a [u8]> {
        self.items.rest_after(ANSWER)
    }

    /// Takes the early replies, if it consists of those.
    pub(crate) fn take_early_replies(&mut self) -> Option<&'a [u8]> {
        self.items.rest_after(EARLY_REPLIES)
    }

    /// Passes over items of this size.
    pub(crate) fn skip_bytes(&mut self, bytes: usize) -> Result<(), Malformed> {
        self.items.take(bytes).map(drop)
    }

    /// Reads the head of a batch.
    pub fn new(body: &'a [u8]) -> Result<Self, Malformed> {
        let mut items = Reader::new(body);
        let (epoch, incarnation, end) = (
            Epoch(items.u64()?),
            Incarnation(items.u16()?),
            items.offset()?,
        );
        let flags = items.u8()?;
        if items.u8()? != EVERYWHERE {
            return Err(Malformed);
        }
        Ok(Batch {
            epoch,
            incarnation,
            end,
            about: About {
                synced: flags & 1 != 0,
                gap: flags & 2 != 0,
                caught_up: flags & 4 != 0,
                everywhere: items.offset()?,
            },
            may_delay: flags & 8 != 0,
            items,
        })
    }

    fn read(&mut self) -> Result<Item<'a>, Malformed> {
        let from = &mut self.items;
        let term = |bits| Term::from_bits(bits);
        Ok(match from.u8()? {
            0 => Item::Change {
                end: from.offset()?,
                version: Version(from.u64()?),
                partition: PartitionId(from.u16()?),
                database: DatabaseId(from.u16()?),
                effects: from.bytes()?,
            },
            1 => Item::Start {
                end: from.offset()?,
                partition: PartitionId(from.u16()?),
                body: from.bytes()?,
            },
            2 => Item::SnapshotBegin(PartitionId(from.u16()?), term(from.u64()?)),
            3 => Item::SnapshotChunk {
                partition: PartitionId(from.u16()?),
                term: term(from.u64()?),
                database: DatabaseId(from.u16()?),
                range: (from.u64()?, from.u64()?),
                block: from.bytes()?,
            },
            4 => {
                let partition = PartitionId(from.u16()?);
                let position = Position::new(term(from.u64()?), from.offset()?);
                Item::SnapshotEnd(partition, position)
            }
            5 => Item::Modes {
                end: from.offset()?,
                version: Version(from.u64()?),
                partition: PartitionId(from.u16()?),
                body: from.bytes()?,
            },
            _ => return Err(Malformed),
        })
    }
}

impl<'a> Iterator for Batch<'a> {
    type Item = Result<Item<'a>, Malformed>;

    fn next(&mut self) -> Option<Self::Item> {
        (!self.items.is_empty()).then(|| {
            self.read().inspect_err(|_| {
                self.items = Reader::new(&[]);
            })
        })
    }
}

/// The status of a follower's replica, which it reports to the leader in an acknowledgement.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReplicaStatus {
    /// The partition.
    pub partition: PartitionId,
    /// The highest term that it has voted in.
    pub voted_term: Term,
    /// Whether it has everything of that term.
    pub in_sync: bool,
}

/// Encodes an acknowledgement.
pub fn acknowledgement(offset: LogOffset, statuses: &[ReplicaStatus]) -> Vec<u8> {
    let mut out = Vec::with_capacity(8 + 11 * statuses.len());
    out.extend_from_slice(&offset.to_u64().to_le_bytes());
    for status in statuses {
        out.extend_from_slice(&status.partition.0.to_le_bytes());
        out.extend_from_slice(&status.voted_term.to_bits().to_le_bytes());
        out.push(u8::from(status.in_sync));
    }
    out
}

/// Decodes an acknowledgement.
pub fn read_acknowledgement(body: &[u8]) -> Result<(LogOffset, Vec<ReplicaStatus>), Malformed> {
    let mut reader = Reader::new(body);
    let offset = reader.offset()?;
    let mut statuses = Vec::new();
    while !reader.is_empty() {
        statuses.push(ReplicaStatus {
            partition: PartitionId(reader.u16()?),
            voted_term: Term::from_bits(reader.u64()?),
            in_sync: reader.u8()? != 0,
        });
    }
    Ok((offset, statuses))
}

/// Tag of the item with early replies.
pub(crate) const EARLY_REPLIES: u8 = 19;

/// Tag of the item with steps of a partial resynchronization.
pub const STEPS: u8 = 17;

/// Tag of the item that answers a request for a read index.
pub(crate) const ANSWER: u8 = 18;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn item(tag: u8, number: u64, bytes: &[u8]) -> Item<'_> {
        let (partition, term) = (PartitionId(number as u16), Term::from_bits(number));
        let (end, database) = (LogOffset::from_u64(number), DatabaseId(number as u16));
        match tag {
            0 => Item::Change {
                end,
                version: Version(number),
                partition,
                database,
                effects: bytes,
            },
            1 => Item::Start {
                end,
                partition,
                body: bytes,
            },
            2 => Item::SnapshotBegin(partition, term),
            3 => Item::SnapshotChunk {
                partition,
                term,
                database,
                range: (number, u64::MAX),
                block: bytes,
            },
            4 => Item::SnapshotEnd(partition, Position::new(term, end)),
            _ => Item::Modes {
                end,
                version: Version(number),
                partition,
                body: bytes,
            },
        }
    }

    proptest! {
        #[test]
        fn batches_round_trip(
            end in any::<u64>(),
            (synced, gap, caught_up) in any::<(bool, bool, bool)>(),
            items in prop::collection::vec((0u8..6, any::<u64>(), prop::collection::vec(any::<u8>(), 0..30)), 0..6),
        ) {
            let mut body = Vec::new();
            begin_batch(Epoch(3), Incarnation(7), &mut body);
            let items: Vec<Item<'_>> = items.iter().map(|(tag, number, bytes)| item(*tag, *number, bytes)).collect();
            items.iter().for_each(|item| item.put(&mut body));
            let about = About { synced, gap, caught_up, everywhere: LogOffset::from_u64(end / 2) };
            end_batch(LogOffset::from_u64(end), about, &mut body);
            let batch = Batch::new(&body).unwrap();
            prop_assert_eq!((batch.epoch, batch.incarnation, batch.end.to_u64()), (Epoch(3), Incarnation(7), end));
            prop_assert_eq!(batch.about, about);
            prop_assert_eq!(batch.collect::<Result<Vec<_>, _>>().unwrap(), items);
        }

        #[test]
        fn fuzz_linearizable_bodies(body in prop::collection::vec(any::<u8>(), 0..200)) {
            if let Ok(batch) = Batch::new(&body) {
                let _ = batch.count();
            }
            let _ = read_acknowledgement(&body);
        }
    }
}
