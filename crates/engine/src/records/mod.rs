//! The kinds of records in the write-ahead log, and their decoder. Numbers in payloads are little-endian.
//!
//! The number of a kind never changes and is never reused, because every version reads all older data. A reader that
//! only selects records may compare kinds; one that looks into a payload uses [`Payload::decode`].

pub(crate) mod cluster_version;
pub mod effect_text;
pub mod explain;
pub(crate) mod modes;
pub mod payloads;
pub mod sections;

use coterie_consensus::{Position, ReplicaState};
use coterie_disk::wal::{LogOffset, RecordHeader};
use coterie_protocol::{DatabaseId, Epoch, Incarnation, Version};
use coterie_store::effect::{MalformedEffect, split_incarnation};

use crate::MANY;
use modes::Modes;
use payloads::{LoggedChange, REPLICA_BYTES, StartBody, decode_replica, numbers};

/// Kind of a record with a change of a single node or a leader: a sequence of effects.
pub const EFFECTS: u8 = 1;
/// Kind of the first record of a log: the number of partitions and [`FORMAT`](crate::FORMAT), as `u16`s. Later ones add
/// the state of the retained history.
pub const LAYOUT: u8 = 2;
/// Kind of a record that this node made as coordinator: its incarnation as a varint, then stamped effects.
pub const COORDINATED: u8 = 3;
/// Kind of a record that another node coordinated: its incarnation as a varint, the end of the record in its log `u64`, then
/// stamped effects.
pub const RECEIVED: u8 = 4;
/// Kind of a record that empties a partition, or its eventually consistent databases. It is empty if the partition has moved
/// away, and has the epoch `u64` since when it is moving here otherwise.
pub const FORGET: u8 = 5;
/// Kind of a record with a change of another leader, laid out like [`RECEIVED`]. A zero byte and the leader's version
/// `u64` come first if that has another time here.
pub const FOLLOWED: u8 = 6;
/// Kind of the record with which this node begins to lead a partition: a [`StartBody`].
pub const START: u8 = 7;
/// Kind of a record with the state of a replica: the term of its vote, and the term and end of its position, `u64` each; its
/// state `u8` (0 out of sync, 1 in sync, 2 receiving a snapshot); the term of that snapshot `u64`; and whether it may have lost
/// part of its log `u8`. It is empty if the node is alone again.
pub const REPLICA_STATE: u8 = 8;
/// Kind of a record that replaces part of a replica: positions from and to `u64`, then a block like those of a checkpoint.
pub const SNAPSHOT_CHUNK: u8 = 9;
/// Kind of a record that lists the eventually consistent databases: [`Modes`].
pub const MODES: u8 = 10;
/// Kind of a record with which the leader of a partition switches the consistency mode of databases. The payload is that of
/// [`MODES`].
pub const CHANGED_OVER: u8 = 11;
/// Kind of a record like [`REPLICA_STATE`], followed by the changes before the term that the replica lacked
/// (`linearizable/past.rs`).
pub const JOINED: u8 = 12;
/// Kind of a record that consists of others (`sections.rs`).
pub const SECTIONS: u8 = 13;
/// Kind of a record with a change from the leader's history: the term and end of a position and the version at the
/// leader, `u64` each, then effects. It lets the replica pass the same history on to others.
pub const REPLAYED: u8 = 18;
/// Kind of a record that abandons the changes after a position, and deletes their keys. It is laid out like [`REPLAYED`].
pub const REWOUND: u8 = 19;
/// Kind of a record with the votes of a group's replica from before a term (`linearizable/prior_votes.rs`).
pub const PRIOR_VOTES: u8 = 20;
/// Kind of a record with several transactions of another leader, as sections of kind [`FOLLOWED`] (`sections.rs`).
pub const BATCH: u8 = 21;

/// Returns the header of a record that concerns no single partition.
pub(crate) fn node_header(kind: u8) -> RecordHeader {
    RecordHeader {
        version: Version::ZERO,
        partition: MANY,
        database: DatabaseId::DEFAULT,
        kind,
    }
}

/// The decoded payload of a record or a section.
pub(crate) enum Payload<'a> {
    Effects(&'a [u8]),
    Coordinated(Incarnation, &'a [u8]),
    Received(Shipped<'a>),
    /// With the leader's version, if that has another time than the record's.
    Followed(Shipped<'a>, Option<Version>),
    MovedAway,
    MovingHere(Epoch),
    Start(StartBody),
    Replica(ReplicaState),
    Alone,
    /// With the encoded changes.
    Joined(ReplicaState, &'a [u8]),
    SnapshotChunk(&'a [u8]),
    Modes(Modes),
    ChangedOver(Modes),
    Replayed(LoggedChange<'a>),
    Rewound(LoggedChange<'a>),
}

/// Effects that another node has logged first.
#[derive(Clone, Copy)]
pub(crate) struct Shipped<'a> {
    pub origin: Incarnation,
    /// Where their record ends in the origin's log.
    pub end: LogOffset,
    pub effects: &'a [u8],
}

impl<'a> Payload<'a> {
    /// Decodes the payload of a record whose header has this kind and database. The caller deals with [`LAYOUT`],
    /// [`PRIOR_VOTES`], [`SECTIONS`] and [`BATCH`] first, which concern no single partition.
    #[inline]
    pub fn decode(kind: u8, database: DatabaseId, bytes: &'a [u8]) -> Result<Self, Problem> {
        let decoded = match kind {
            EFFECTS => Some(Self::Effects(bytes)),
            COORDINATED => split_incarnation(bytes)
                .map(|(incarnation, rest)| Self::Coordinated(incarnation, rest)),
            RECEIVED => Shipped::decode(bytes).map(Self::Received),
            FOLLOWED => decode_followed(bytes),
            FORGET if bytes.is_empty() => Some(Self::MovedAway),
            FORGET => numbers(bytes).map(|[since]| Self::MovingHere(Epoch(since))),
            START => StartBody::decode(bytes).map(Self::Start),
            REPLICA_STATE if bytes.is_empty() => Some(Self::Alone),
            REPLICA_STATE => decode_replica(bytes).map(Self::Replica),
            JOINED => {
                decode_replica(bytes).map(|replica| Self::Joined(replica, &bytes[REPLICA_BYTES..]))
            }
            SNAPSHOT_CHUNK => Some(Self::SnapshotChunk(bytes)),
            MODES => Modes::decode(bytes).map(Self::Modes),
            CHANGED_OVER => Modes::decode(bytes).map(Self::ChangedOver),
            REPLAYED => decode_replayed(database, bytes).map(Self::Replayed),
            REWOUND => decode_replayed(database, bytes).map(Self::Rewound),
            _ => return Err(Problem::Kind(kind)),
        };
        decoded.ok_or_else(|| match kind {
            COORDINATED | RECEIVED | FOLLOWED => MalformedEffect { at: 0 }.into(),
            _ => Problem::Block,
        })
    }
}

impl<'a> Shipped<'a> {
    fn decode(bytes: &'a [u8]) -> Option<Self> {
        let (origin, rest) = split_incarnation(bytes)?;
        let (end, effects) = rest.split_first_chunk()?;
        let end = LogOffset::from_u64(u64::from_le_bytes(*end));
        Some(Shipped {
            origin,
            end,
            effects,
        })
    }
}

fn decode_followed(bytes: &[u8]) -> Option<Payload<'_>> {
    let (version, rest) = match bytes.strip_prefix(&[0]).and_then(<[u8]>::split_first_chunk) {
        Some((bits, rest)) => (Some(Version::from_bits(u64::from_le_bytes(*bits))), rest),
        None => (None, bytes),
    };
    Some(Payload::Followed(Shipped::decode(rest)?, version))
}

fn decode_replayed(database: DatabaseId, bytes: &[u8]) -> Option<LoggedChange<'_>> {
    let [term, end, version] = numbers(bytes)?;
    Some(LoggedChange {
        position: Position::from_bits((term, end)),
        version: Version::from_bits(version),
        database,
        effects: &bytes[24..],
    })
}

/// Returns the incarnation that made a record's effects, and the effects; `None` for a record without effects.
#[inline]
pub fn effects_of(kind: u8, payload: &[u8]) -> Option<(Incarnation, &[u8])> {
    // Every write comes here, and most are of this kind.
    if kind == EFFECTS {
        return Some((Incarnation::default(), payload));
    }
    match Payload::decode(kind, DatabaseId::DEFAULT, payload).ok()? {
        Payload::Coordinated(incarnation, effects) => Some((incarnation, effects)),
        Payload::Received(shipped) => Some((shipped.origin, shipped.effects)),
        _ => None,
    }
}

/// A defect of a record or block whose checksum is correct.
#[derive(Debug, thiserror::Error)]
pub enum Problem {
    /// An effect is malformed.
    #[error(transparent)]
    Effect(#[from] MalformedEffect),
    /// The kind of record is unknown.
    #[error("unknown kind {0}: written by a newer version?")]
    Kind(u8),
    /// The structure of the block is malformed.
    #[error("malformed block")]
    Block,
}
