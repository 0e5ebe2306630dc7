//! What a backup needs to continue a partition's history in the log of another replica, or after a restart.

use coterie_consensus::{ReplicaState, State, Term};
use coterie_disk::wal::LogOffset;
use coterie_protocol::{DatabaseId, Incarnation, PartitionId, Version};
use xxhash_rust::xxh3::{Xxh3, xxh3_128_with_seed};

use super::{Change, HistoryError, Item};
use crate::Engine;
use crate::records::{EFFECTS, Payload, effects_of};

/// A term, and an offset in its leader's log. Replicas at the same position have had the same linearizable changes.
pub type Position = (u64, u64);

/// Identity of a write to an eventually consistent database. It is the same in the logs of all replicas.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct EventualWrite<'a> {
    /// When it was made.
    pub version: Version,
    incarnation: Incarnation,
    database: DatabaseId,
    effects: &'a [u8],
}

impl EventualWrite<'_> {
    /// Returns a hash that tells it from other writes with its version.
    pub fn digest(&self) -> [u8; 16] {
        let seed = u64::from(self.incarnation.0) << 16 | u64::from(self.database.0);
        xxh3_128_with_seed(self.effects, seed).to_le_bytes()
    }
}

/// Returns `None` before the first term and during a full resynchronization, when no other replica is known to be equal.
fn position_of(replica: &ReplicaState) -> Option<Position> {
    let position = replica.position();
    let is_shared =
        position.term != Term::ZERO && !matches!(replica.state(), State::SnapshotTransfer(_));
    is_shared.then_some((position.term.to_bits(), position.end.to_u64()))
}

impl<'a> Change<'a> {
    /// Returns the position of the replica after this change; `None` if it has none, or that is unknown.
    pub fn position_after(&self, before: Option<Position>) -> Option<Position> {
        let (item, _) = Item::split(self.item)?;
        let end = self.end.to_u64();
        match item.decoded()? {
            Payload::Effects(_) | Payload::ChangedOver(_) => Some((before?.0, end)),
            Payload::Followed(shipped, _) => Some((before?.0, shipped.end.to_u64())),
            Payload::Start(start) => Some((start.term.to_bits(), end)),
            Payload::Replica(replica) | Payload::Joined(replica, _) => position_of(&replica),
            Payload::Alone => None,
            _ => before,
        }
    }

    /// Returns the write to an eventually consistent database, if the change is one.
    pub fn eventual_write(&self) -> Option<EventualWrite<'a>> {
        let (item, _) = Item::split(self.item).filter(|(item, _)| item.kind != EFFECTS)?;
        let (incarnation, effects) = effects_of(item.kind, item.payload)?;
        Some(EventualWrite {
            version: item.version,
            incarnation,
            database: item.database,
            effects,
        })
    }

    /// If the change switches the consistency of databases: the version below which merged writes precede it.
    pub fn switches_at(&self) -> Option<Version> {
        let (item, _) = Item::split(self.item)?;
        match item.decoded()? {
            Payload::Modes(modes) | Payload::ChangedOver(modes) => Some(modes.at),
            Payload::Alone => Some(Version::from_bits(u64::MAX)),
            _ => None,
        }
    }
}

impl Engine {
    /// Returns the end of the log, and the position that a partition has there. Blocks.
    pub fn cursor_of(&self, id: PartitionId) -> (LogOffset, Option<Position>) {
        let partition = self.store.lock(id);
        (
            self.log.appended(),
            partition.replica().and_then(position_of),
        )
    }

    /// Hashes the headers of a segment's records up to an offset. The result changes if a power loss, a repair or an older
    /// copy of the data directory has put other records there, since headers have the time. Blocks.
    pub fn fingerprint(&self, until: LogOffset) -> Result<u128, HistoryError> {
        let mut hash = Xxh3::new();
        hash.update(&self.log.id().to_le_bytes());
        let mut reader = self.log.tail(LogOffset::new(until.segment(), 0))?;
        reader.read_up_to(until, |record| {
            hash.update(&record.version.to_bits().to_le_bytes());
            hash.update(&record.end().to_u64().to_le_bytes());
            true
        })?;
        Ok(hash.digest128())
    }
}
