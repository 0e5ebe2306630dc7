//! The hash table of a `GROUPBY`, which reduces rows as they come.

use std::hash::{BuildHasher, Hash, Hasher};
use std::sync::Arc;

use coterie_base::working_memory::{Consumer, MemoryPool, Reservation};
use hashbrown::{DefaultHashBuilder, HashTable};
use smallvec::SmallVec;

use super::{Reducer, Row};
use crate::error::{Error, Result, at_most};
use crate::meter::{Meter, grow, release};
use crate::value::{Value, memory_of};

/// A row whose keys are lists joins a group for each combination. This bounds the work of those further memberships.
const COMBINATIONS_MAX: usize = 10_000_000;
/// The bytes of a group in the table, which may be under half full.
const SLOT_BYTES: usize = 24;

/// A node's share of a `GROUPBY`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    Whole,
    /// Turns its own rows into groups with the states of their reducers.
    Partial,
    /// Merges such groups of all nodes.
    Final,
}

struct Group {
    key: Vec<Option<Value>>,
    /// The version of its first row.
    version: u64,
    reducers: Box<[Reducer]>,
    /// The bytes that are reserved for its key and reducers.
    bytes: usize,
}

pub(super) struct Groups<'q> {
    phase: Phase,
    columns: &'q [usize],
    reducers: &'q [Reducer],
    hasher: DefaultHashBuilder,
    places: HashTable<usize>,
    groups: Vec<Group>,
    rows: u64,
    combinations: usize,
    memory: Reservation,
}

impl<'q> Groups<'q> {
    pub fn new(
        phase: Phase,
        columns: &'q [usize],
        reducers: &'q [Reducer],
        pool: &Arc<MemoryPool>,
    ) -> Self {
        Groups {
            phase,
            columns,
            reducers,
            hasher: DefaultHashBuilder::default(),
            places: HashTable::new(),
            groups: Vec::new(),
            rows: 0,
            combinations: 0,
            memory: pool.reservation(Consumer::Query),
        }
    }

    pub fn count(&self) -> usize {
        self.groups.len()
    }

    /// Returns its only column, if it has no other reducers than `COUNT`.
    pub fn counted_by(&self) -> Option<usize> {
        let counts = (self.reducers.iter()).all(|it| matches!(it, Reducer::Count(_)));
        (counts && self.columns.len() == 1).then(|| self.columns[0])
    }

    /// Adds a row several times to groups that are [only counted](Self::counted_by). Its key must not be a list.
    pub(crate) fn add_count(&mut self, row: &Row, times: u32, meter: &Meter<'_>) -> Result<()> {
        meter.tick(16 + 8 * self.reducers.len())?;
        let key = row.get(self.columns[0]).unwrap_or(&Value::Null);
        let place = self.find_or_insert(&[key], row.version)?;
        for reducer in &mut self.groups[place].reducers {
            if let Reducer::Count(count) = reducer {
                *count += f64::from(times);
            }
        }
        Ok(())
    }

    pub fn add(&mut self, row: &Row, meter: &Meter<'_>) -> Result<()> {
        let (columns, is_final) = (self.columns, self.phase == Phase::Final);
        let choices = columns.iter().enumerate().map(|(at, &column)| {
            let value = row.get(if is_final { at } else { column });
            let items = value.map(Value::items).filter(|it| !it.is_empty());
            items.unwrap_or(&[Value::Null])
        });
        let combinations = (choices.clone().map(<[Value]>::len)).fold(1, usize::saturating_mul);
        let further = combinations.saturating_sub(1).saturating_mul(columns.len());
        self.combinations = self.combinations.saturating_add(further);
        at_most(
            self.combinations,
            COMBINATIONS_MAX,
            "The number of combinations in GROUPBY",
        )?;
        self.rows += 1;
        for mut combination in 0..combinations {
            meter.tick(16 + 4 * columns.len() + 8 * self.reducers.len())?;
            let mut key = SmallVec::<&Value, 8>::new();
            for items in choices.clone() {
                key.push(&items[combination % items.len()]);
                combination /= items.len();
            }
            let place = self.find_or_insert(&key, row.version)?;
            self.reduce(place, row)?;
        }
        Ok(())
    }

    fn find_or_insert(&mut self, key: &[&Value], version: u64) -> Result<usize> {
        let (hasher, groups) = (&self.hasher, &mut self.groups);
        let hash = hash_of(hasher, key.iter().copied());
        let is_it = |&place: &usize| groups[place].key.iter().flatten().eq(key.iter().copied());
        if let Some(&place) = self.places.find(hash, is_it) {
            return Ok(place);
        }
        let key = Vec::from_iter(key.iter().map(|&value| Some(value.clone())));
        let (place, bytes) = (groups.len(), memory_of(&key) + size_of_val(self.reducers));
        self.memory.try_grow(SLOT_BYTES + bytes)?;
        grow(&mut self.memory, groups, 1)?;
        groups.push(Group {
            key,
            version,
            reducers: self.reducers.into(),
            bytes,
        });
        let rehash = |&place: &usize| hash_of(hasher, groups[place].key.iter().flatten());
        self.places.insert_unique(hash, place, rehash);
        Ok(place)
    }

    fn reduce(&mut self, place: usize, row: &Row) -> Result<()> {
        let (group, memory) = (&mut self.groups[place], &mut self.memory);
        let others = memory.bytes() - group.bytes;
        let mut states = row.values.iter().skip(self.columns.len()).flatten();
        for reducer in &mut group.reducers {
            match self.phase {
                Phase::Whole => reducer.add(row, self.rows, memory)?,
                Phase::Partial => reducer.add(row, row.version, memory)?,
                Phase::Final => reducer.merge(|| states.next().ok_or(Error::Malformed), memory)?,
            }
        }
        group.bytes = memory.bytes() - others;
        Ok(())
    }

    /// Passes on a row for each group, in the order in which the groups first appeared.
    pub fn finish(
        mut self,
        meter: &Meter<'_>,
        mut emit: impl FnMut(Row) -> Result<()>,
    ) -> Result<()> {
        for group in self.groups {
            let mut values = group.key;
            values.reserve_exact(group.reducers.len());
            meter.scoped(|| {
                // The results are copies of the states, and no larger.
                meter.allocate(group.bytes)?;
                for reducer in group.reducers {
                    match self.phase {
                        Phase::Partial => reducer.export(&mut |state| values.push(Some(state))),
                        Phase::Whole | Phase::Final => values.push(Some(reducer.finish())),
                    }
                }
                Ok(())
            })?;
            emit(Row {
                version: group.version,
                values,
                ..Row::default()
            })?;
            release(&mut self.memory, group.bytes);
        }
        Ok(())
    }
}

fn hash_of<'v>(hasher: &DefaultHashBuilder, key: impl Iterator<Item = &'v Value>) -> u64 {
    let mut state = hasher.build_hasher();
    key.for_each(|value| value.hash(&mut state));
    state.finish()
}
