//! Checks the items of a primary's feed, and turns them into changes of this cluster.

use std::collections::BTreeMap;

use coterie_base::databases::Databases;
use coterie_protocol::{DatabaseId, PartitionId, Partitions};
use coterie_store::ConsistencyMode;
use coterie_store::effect::{Effect, Effects, encode_database};
use coterie_store::linearizable::intents::Intent;
use coterie_store::linearizable::intents::phase::Phase;
use coterie_store::linearizable::region::Name;
use smallvec::SmallVec;

use super::ApplyError;
use super::message::Reset;
use crate::changes::{Cursor, Item, Progress};
use crate::staged_copy::PACKED_FRACTION;

/// The state of a distributed transaction in a partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Stage {
    /// With its home.
    Prepared(PartitionId),
    Applied(PartitionId),
    /// With its other participants.
    HomePrepared(Vec<PartitionId>),
    HomeApplied(Vec<PartitionId>),
    /// With its other participants, or with the home alone.
    Decided(Vec<PartitionId>),
    /// A participant has finished it, or its home has forgotten it.
    Ended,
    Aborted,
}

impl Stage {
    pub fn of(phase: &Phase, layout: Partitions) -> Stage {
        let one = |key: &Vec<u8>| layout.partition_of_key(key);
        let all = |keys: &[Vec<u8>]| keys.iter().map(one).collect();
        match phase {
            Phase::Prepared { home } => Stage::Prepared(one(home)),
            Phase::Applied { home } => Stage::Applied(one(home)),
            Phase::HomePrepared { participants } => Stage::HomePrepared(all(participants)),
            Phase::HomeApplied { participants } => Stage::HomeApplied(all(participants)),
            Phase::Decided { participants } => Stage::Decided(all(participants)),
            Phase::Active { .. } => Stage::Aborted,
        }
    }
}

/// The share of one partition in a change.
#[derive(Default, Debug)]
pub(super) struct Piece {
    pub partition: PartitionId,
    /// The partition's entry of the cursor after it.
    pub progress: Progress,
    pub reset: Option<Reset>,
    /// They name their databases, so that those of several pieces can be joined.
    pub effects: Vec<u8>,
    /// Effects for the databases that are eventually consistent here.
    pub eventual: BTreeMap<DatabaseId, Vec<u8>>,
    /// The intents that it stores or ends.
    pub intents: Vec<(u64, Stage)>,
    /// Whether it flushes or swaps a database, which takes a record of its own.
    pub is_wide: bool,
    /// Whether it depends on values, which may be cold.
    pub edits: bool,
    /// The least memory of the keys that it creates, if it is a chunk of a snapshot.
    pub least_bytes: u64,
}

/// Pieces that take effect together.
#[derive(Default, Debug)]
pub(super) struct Change {
    pub pieces: SmallVec<Piece, 1>,
    /// When the primary sent it, in Unix milliseconds by its clock.
    pub sent_ms: u64,
}

impl Change {
    /// Returns about how much memory it takes.
    pub fn bytes(&self) -> usize {
        let bytes = |it: &Piece| {
            size_of::<Piece>()
                + it.effects.len()
                + it.eventual.values().map(Vec::len).sum::<usize>()
        };
        self.pieces.iter().map(bytes).sum()
    }

    /// Returns whether its order against the changes of other partitions matters.
    pub fn is_linked(&self) -> bool {
        self.pieces.len() > 1 || self.pieces.iter().any(|it| !it.intents.is_empty())
    }
}

fn least_bytes(database: DatabaseId, effects: &[u8]) -> u64 {
    let strings = Effects::new(database, effects)
        .of(ConsistencyMode::Linearizable)
        .map_while(Result::ok)
        .map(|it| match it.1 {
            Effect::Put { key, value, .. } => (key.len() + value.len()) as u64,
            _ => 0,
        });
    strings
        .sum::<u64>()
        .max(effects.len() as u64 / PACKED_FRACTION)
}

/// The properties of the standby that changes depend on.
pub(super) struct Target<'a> {
    pub layout: Partitions,
    pub databases: u32,
    pub eventual: Databases,
    /// A key of each partition.
    pub keys: &'a [Vec<u8>],
}

impl Target<'_> {
    /// Advances a cursor past an item, and returns its change.
    pub fn change(
        &self,
        cursor: &mut Cursor,
        item: &Item<'_>,
        sent_ms: u64,
    ) -> Result<Change, ApplyError> {
        cursor.advance(item);
        let mut pieces = SmallVec::<Piece, 1>::new();
        let (partition, database, effects) = match *item {
            Item::Transaction(sections) => {
                for it in sections.iter() {
                    if pieces
                        .last()
                        .is_some_and(|last| last.partition >= it.partition)
                    {
                        return Err(ApplyError::Malformed);
                    }
                    // Only whole values may be merged, since they can be applied twice.
                    pieces.push(self.piece(
                        cursor,
                        it.partition,
                        (it.database, it.effects),
                        &Databases::default(),
                    )?);
                }
                return Ok(Change { pieces, sent_ms });
            }
            Item::Reset {
                partition,
                requests,
                ..
            }
            | Item::SnapshotEnd {
                partition,
                requests,
                ..
            } => (partition, DatabaseId::DEFAULT, requests),
            Item::Snapshot {
                partition,
                database,
                effects,
                ..
            } => (partition, database, effects),
            Item::Eventual {
                partition, effects, ..
            } => (partition, DatabaseId::DEFAULT, effects),
        };
        let mut piece = self.piece(cursor, partition, (database, effects), &self.eventual)?;
        match *item {
            Item::Reset {
                keeps_keys: true, ..
            } => piece.reset = Some(Reset::KeepKeys),
            Item::Reset { .. } => {
                piece.reset = Some(Reset::DropKeys);
                for database in self.eventual.iter() {
                    Effect::Clear.encode(piece.eventual.entry(database).or_default());
                }
            }
            Item::Snapshot { .. } => piece.least_bytes = least_bytes(database, effects),
            _ => {}
        }
        pieces.push(piece);
        Ok(Change { pieces, sent_ms })
    }

    fn piece(
        &self,
        cursor: &Cursor,
        partition: PartitionId,
        (database, effects): (DatabaseId, &[u8]),
        eventual: &Databases,
    ) -> Result<Piece, ApplyError> {
        let mut piece = Piece {
            partition,
            progress: cursor.get(partition).ok_or(ApplyError::Malformed)?,
            effects: Vec::with_capacity(effects.len() + size_of::<u32>()),
            ..Piece::default()
        };
        let mut last = None;
        for effect in Effects::new(database, effects).of(ConsistencyMode::Linearizable) {
            let (database, effect) = effect.map_err(|_| ApplyError::Malformed)?;
            match effect {
                Effect::Operation { reply, .. } => {
                    self.add_intent(&mut piece, &effect, reply)?;
                    continue;
                }
                // `FLUSHALL` names all databases of the primary.
                Effect::Clear if self.check(database).is_err() => continue,
                Effect::Swap { with } => self.check(with.max(database))?,
                _ => self.check(database)?,
            }
            if eventual.contains(database) {
                effect.encode(piece.eventual.entry(database).or_default());
                continue;
            }
            if last.replace(database) != Some(database) {
                encode_database(database, &mut piece.effects);
            }
            piece.is_wide |= effect.key().is_none();
            piece.edits |= effect.needs_value();
            effect.encode(&mut piece.effects);
        }
        Ok(piece)
    }

    /// Adds an operation if it is about an intent. Request ids and seals only have a meaning at the primary.
    fn add_intent(
        &self,
        piece: &mut Piece,
        operation: &Effect<'_>,
        state: &[u8],
    ) -> Result<(), ApplyError> {
        let Some((id, logged)) = Intent::logged_by(operation) else {
            return Ok(());
        };
        let stage = match logged {
            Some(intent) => {
                intent.databases().try_for_each(|it| self.check(it))?;
                Stage::of(&intent.phase, self.layout)
            }
            None if !state.is_empty() => return Err(ApplyError::Malformed),
            None if Intent::is_abort(operation) => Stage::Aborted,
            None => Stage::Ended,
        };
        piece.intents.push((id, stage));
        Name::Intent(id)
            .effect(&self.keys[piece.partition.index()], state)
            .encode(&mut piece.effects);
        Ok(())
    }

    fn check(&self, database: DatabaseId) -> Result<(), ApplyError> {
        (u32::from(database.0) < self.databases)
            .then_some(())
            .ok_or(ApplyError::Database(database.0))
    }
}
