//! The record that says which databases of a partition are eventually consistent.

use coterie_base::databases::Databases;
use coterie_disk::wal::Record;
use coterie_protocol::{DatabaseId, Version};
use coterie_store::{Carry, PartitionGuard};

use super::MODES;

const IS_GOOD: u8 = 1;

const HAS_TIME: u8 = 2;

const KEEPS_KEYS: u8 = 4;

/// Payload of a `MODES` record: flags `u8`, the leader's version `u64`, the time `u64` if that has its flag, the eventually
/// consistent databases and those of them that are closed as sets, then for each database that becomes linearizable: its number
/// `u16`, and a digest of what the leader has of it `u64`. Numbers are little-endian.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Modes {
    /// Whether the keys of databases that change over are those of the leader.
    pub is_good: bool,
    /// Whether a full resynchronization leaves this replica the eventually consistent keys that it had.
    pub keeps_keys: bool,
    /// When they change over. Their keys are older than that.
    pub at: Version,
    /// The time by which their keys expire, in Unix milliseconds; `None` if it is that of the version.
    pub time_ms: Option<u64>,
    /// The eventually consistent databases.
    pub eventual_databases: Databases,
    /// Those of them that take no more writes.
    pub closed: Databases,
    /// The leader's digests of the databases that become linearizable.
    pub digests: Vec<(DatabaseId, u64)>,
}

impl Modes {
    /// Appends it.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let flag = |is_set, flag| if is_set { flag } else { 0 };
        out.push(
            flag(self.is_good, IS_GOOD)
                | flag(self.time_ms.is_some(), HAS_TIME)
                | flag(self.keeps_keys, KEEPS_KEYS),
        );
        out.extend_from_slice(&self.at.to_bits().to_le_bytes());
        out.extend(self.time_ms.into_iter().flat_map(u64::to_le_bytes));
        self.eventual_databases.encode(out);
        self.closed.encode(out);
        for (database, digest) in &self.digests {
            out.extend_from_slice(&database.0.to_le_bytes());
            out.extend_from_slice(&digest.to_le_bytes());
        }
    }

    /// Reads it; `None` if these bytes are none.
    pub fn decode(bytes: &[u8]) -> Option<Modes> {
        let (flags, rest) = bytes.split_first()?;
        let (at, rest) = rest.split_first_chunk()?;
        let (time_ms, rest) = match flags & HAS_TIME {
            0 => (None, rest),
            _ => rest
                .split_first_chunk()
                .map(|(time, rest)| (Some(u64::from_le_bytes(*time)), rest))?,
        };
        let (eventual_databases, rest) = Databases::decode(rest)?;
        let (closed, rest) = Databases::decode(rest)?;
        let digests = rest.chunks(10).map(|digest| {
            let (database, digest) = digest.split_first_chunk()?;
            let database = DatabaseId(u16::from_le_bytes(*database));
            Some((database, u64::from_le_bytes(digest.try_into().ok()?)))
        });
        Some(Modes {
            is_good: flags & IS_GOOD != 0,
            keeps_keys: flags & KEEPS_KEYS != 0,
            time_ms,
            at: Version::from_bits(u64::from_le_bytes(*at)),
            eventual_databases,
            closed,
            digests: digests.collect::<Option<_>>()?,
        })
    }

    /// Returns whether a replica begins with a record to copy the eventually consistent databases of a partition from others.
    pub fn are_copied_by(record: &Record<'_>) -> bool {
        let are_copied =
            |it: Modes| !it.is_good && !it.keeps_keys && !it.eventual_databases.is_empty();
        record.kind == MODES && Modes::decode(record.payload).is_some_and(are_copied)
    }

    pub(crate) fn time(&self) -> u64 {
        self.time_ms.unwrap_or(self.at.millis())
    }

    fn carry(&self) -> Carry {
        match self.is_good {
            true => Carry::As(self.at, self.time()),
            false => Carry::Nothing(self.at),
        }
    }
}

/// Applies the payload of a [`MODES`] record.
pub(crate) fn replay_modes(partition: &mut PartitionGuard<'_>, modes: Modes) {
    if !modes.is_good {
        partition.set_progress(None);
    }
    let carry = modes.carry();
    partition.change_over(modes.eventual_databases, carry);
    partition.close(modes.closed);
}
