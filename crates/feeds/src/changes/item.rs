//! The items of the change feed, and their encoding between nodes and clusters.
//!
//! Each is a tag `u8`, a partition `u16`, the fields below, a length `u32` and that many bytes of effects. Numbers are
//! little-endian. A position is two `u64`s, and a mark three.
//!
//! | tag | item | fields |
//! | --- | --- | --- |
//! | 1 | first section of a transaction | previous position, position, version `u64`, database `u16` |
//! | 2 | further section | the same |
//! | 3 | `Reset` | position, mark, whether it keeps keys `u8` |
//! | 4 | `Snapshot` | version `u64`, database `u16`, next database `u16` and place `u64`, whether it needs its reader `u8` |
//! | 5 | `SnapshotEnd` | |
//! | 6 | `Eventual` | mark |

use bytes::Bytes;
use coterie_consensus::Position;
use coterie_protocol::{DatabaseId, PartitionId, Version};

use super::{ChangesError, Copied, Mark};

const SECTION: u8 = 1;
const FURTHER_SECTION: u8 = 2;
const RESET: u8 = 3;
const SNAPSHOT: u8 = 4;
const SNAPSHOT_END: u8 = 5;
const EVENTUAL: u8 = 6;

/// Consecutive items of a subscription.
#[derive(Clone, Default, Debug)]
pub struct Batch {
    pub items: Bytes,
    /// With this batch, all changes are delivered that were committed before this time, in Unix milliseconds.
    pub heartbeat_ms: Option<u64>,
}

impl Batch {
    pub fn items(&self) -> Items<'_> {
        Items::new(&self.items)
    }
}

/// A step of the feed. Applying all in their order yields the data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Item<'a> {
    /// A committed record.
    Transaction(Sections<'a>),
    /// A snapshot of the partition begins. The consumer drops its keys, unless only named ones are copied.
    Reset {
        partition: PartitionId,
        position: Position,
        mark: Mark,
        keeps_keys: bool,
        /// For a replica, the table of requests and intents as effects, unless it keeps its keys.
        requests: &'a [u8],
    },
    /// Effects that create keys. A large key spans several items.
    Snapshot {
        partition: PartitionId,
        version: Version,
        database: DatabaseId,
        copied: Copied,
        effects: &'a [u8],
    },
    /// The partition is complete. A replica that has kept its keys gets the table of requests now.
    SnapshotEnd {
        partition: PartitionId,
        requests: &'a [u8],
    },
    /// Effects that replace keys of eventually consistent databases. They begin in database 0.
    Eventual {
        partition: PartitionId,
        mark: Mark,
        effects: &'a [u8],
    },
}

/// The part of a transaction in one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Section<'a> {
    pub partition: PartitionId,
    /// The position of the consumer before it.
    pub previous: Position,
    pub position: Position,
    /// Zero for the start of a term.
    pub version: Version,
    /// Database of its first effect.
    pub database: DatabaseId,
    pub effects: &'a [u8],
}

/// The encoded sections of a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Sections<'a>(&'a [u8]);

impl<'a> Sections<'a> {
    pub(super) fn bytes(&self) -> usize {
        self.0.len()
    }

    pub fn iter(&self) -> impl Iterator<Item = Section<'a>> + Clone + use<'a> {
        let mut rest = Items(self.0);
        std::iter::from_fn(move || rest.section())
    }
}

#[inline]
fn put(tag: u8, partition: PartitionId, fields: &[&[u8]], effects: &[u8], out: &mut Vec<u8>) {
    out.push(tag);
    out.extend_from_slice(&partition.0.to_le_bytes());
    fields.iter().for_each(|field| out.extend_from_slice(field));
    out.extend_from_slice(&(effects.len() as u32).to_le_bytes());
    out.extend_from_slice(effects);
}

fn bytes_of(position: Position) -> [u8; 16] {
    let (term, end) = position.to_bits();
    (u128::from(term) | (u128::from(end) << 64)).to_le_bytes()
}

fn bytes_of_mark(mark: Mark) -> [u8; 24] {
    let words = mark.to_bits().map(u64::to_le_bytes);
    std::array::from_fn(|at| words.as_flattened()[at])
}

impl Section<'_> {
    /// Appends it as a transaction, or as part of the one that `out` ends with.
    pub fn encode(&self, continues_transaction: bool, out: &mut Vec<u8>) {
        let tag = if continues_transaction {
            FURTHER_SECTION
        } else {
            SECTION
        };
        let fields: [&[u8]; 4] = [
            &bytes_of(self.previous),
            &bytes_of(self.position),
            &self.version.0.to_le_bytes(),
            &self.database.0.to_le_bytes(),
        ];
        put(tag, self.partition, &fields, self.effects, out);
    }
}

impl Item<'_> {
    pub fn encode(&self, out: &mut Vec<u8>) {
        match *self {
            Item::Transaction(sections) => out.extend_from_slice(sections.0),
            Item::Reset {
                partition,
                position,
                mark,
                keeps_keys,
                requests,
            } => {
                let fields: [&[u8]; 3] = [
                    &bytes_of(position),
                    &bytes_of_mark(mark),
                    &[u8::from(keeps_keys)],
                ];
                put(RESET, partition, &fields, requests, out);
            }
            Item::Snapshot {
                partition,
                version,
                database,
                copied,
                effects,
            } => {
                let fields: [&[u8]; 5] = [
                    &version.0.to_le_bytes(),
                    &database.0.to_le_bytes(),
                    &copied.next.0.0.to_le_bytes(),
                    &copied.next.1.to_le_bytes(),
                    &[u8::from(copied.needs_reader)],
                ];
                put(SNAPSHOT, partition, &fields, effects, out);
            }
            Item::SnapshotEnd {
                partition,
                requests,
            } => put(SNAPSHOT_END, partition, &[], requests, out),
            Item::Eventual {
                partition,
                mark,
                effects,
            } => put(EVENTUAL, partition, &[&bytes_of_mark(mark)], effects, out),
        }
    }
}

/// Decodes items. It checks neither their partitions nor their effects.
#[derive(Clone)]
pub struct Items<'a>(&'a [u8]);

impl<'a> Items<'a> {
    pub fn new(bytes: &'a [u8]) -> Self {
        Items(bytes)
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (array, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*array)
    }

    fn u8(&mut self) -> Option<u8> {
        self.array().map(u8::from_le_bytes)
    }

    fn u16(&mut self) -> Option<u16> {
        self.array().map(u16::from_le_bytes)
    }

    fn u64(&mut self) -> Option<u64> {
        self.array().map(u64::from_le_bytes)
    }

    fn read_position(&mut self) -> Option<Position> {
        Some(Position::from_bits((self.u64()?, self.u64()?)))
    }

    fn mark(&mut self) -> Option<Mark> {
        Some(Mark::from_bits([self.u64()?, self.u64()?, self.u64()?]))
    }

    fn effects(&mut self) -> Option<&'a [u8]> {
        let length = u32::from_le_bytes(self.array()?);
        let (effects, rest) = self.0.split_at_checked(length as usize)?;
        self.0 = rest;
        Some(effects)
    }

    #[inline]
    fn section(&mut self) -> Option<Section<'a>> {
        self.u8()?;
        Some(Section {
            partition: PartitionId(self.u16()?),
            previous: self.read_position()?,
            position: self.read_position()?,
            version: Version(self.u64()?),
            database: DatabaseId(self.u16()?),
            effects: self.effects()?,
        })
    }

    fn transaction(&mut self) -> Option<Item<'a>> {
        let all = self.0;
        self.section()?;
        while self.0.first() == Some(&FURTHER_SECTION) {
            self.section()?;
        }
        Some(Item::Transaction(Sections(
            &all[..all.len() - self.0.len()],
        )))
    }

    fn other(&mut self) -> Option<Item<'a>> {
        let (tag, partition) = (self.u8()?, PartitionId(self.u16()?));
        Some(match tag {
            RESET => Item::Reset {
                partition,
                position: self.read_position()?,
                mark: self.mark()?,
                keeps_keys: self.u8()? != 0,
                requests: self.effects()?,
            },
            SNAPSHOT => Item::Snapshot {
                partition,
                version: Version(self.u64()?),
                database: DatabaseId(self.u16()?),
                copied: Copied {
                    next: (DatabaseId(self.u16()?), self.u64()?),
                    needs_reader: self.u8()? != 0,
                },
                effects: self.effects()?,
            },
            SNAPSHOT_END => Item::SnapshotEnd {
                partition,
                requests: self.effects()?,
            },
            EVENTUAL => Item::Eventual {
                partition,
                mark: self.mark()?,
                effects: self.effects()?,
            },
            _ => return None,
        })
    }
}

impl<'a> Iterator for Items<'a> {
    type Item = Result<Item<'a>, ChangesError>;

    fn next(&mut self) -> Option<Self::Item> {
        let item = match *self.0.first()? {
            SECTION => self.transaction(),
            _ => self.other(),
        };
        if item.is_none() {
            self.0 = &[];
        }
        Some(item.ok_or(ChangesError::Malformed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_are_decoded_as_they_were_encoded_and_truncated_ones_are_refused() {
        let (partition, position) = (PartitionId(300), Position::from_bits((7, 8)));
        let (version, database, effects) = (Version(9), DatabaseId(3), &b"effects"[..]);
        let section = Section {
            partition,
            previous: Position::from_bits((5, 6)),
            position,
            version,
            database,
            effects,
        };
        let mut two = Vec::new();
        section.encode(false, &mut two);
        section.encode(true, &mut two);
        assert!(Sections(&two).iter().eq([section; 2]));
        let copied = Copied {
            next: (DatabaseId(4), 11),
            needs_reader: true,
        };
        let items = [
            Item::Transaction(Sections(&two)),
            Item::Transaction(Sections(&two[..two.len() / 2])),
            Item::Reset {
                partition,
                position,
                mark: Mark::from_bits([1, 2, 3]),
                keeps_keys: true,
                requests: effects,
            },
            Item::Snapshot {
                partition,
                version,
                database,
                copied,
                effects,
            },
            Item::SnapshotEnd {
                partition,
                requests: &[],
            },
            Item::Eventual {
                partition,
                mark: Mark::from_bits([12, 13, 14]),
                effects,
            },
        ];
        let mut bytes = Vec::new();
        for item in items {
            item.encode(&mut bytes);
            let last = Items::new(&bytes[..bytes.len() - 1]).last();
            assert_eq!(last, Some(Err(ChangesError::Malformed)));
        }
        assert!(Items::new(&bytes).eq(items.map(Ok)));
    }
}
