//! The states that a node's metadata has had. This is a stored format, in data directories and in backups. No I/O.

use std::collections::{BTreeMap, VecDeque};

use coterie_protocol::{ClusterId, DatabaseId};
use serde::{Deserialize, Serialize};

use crate::metadata::indexes::IndexName;

/// Names a piece of metadata. Each variant says what its value is.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Item {
    /// Its line of `ACL LIST`.
    User(Vec<u8>),
    /// Its code.
    Library(Vec<u8>),
    /// A `StoredIndex`, in postcard.
    Index(IndexName),
    /// The name of its index.
    Alias(IndexName),
    /// The text of a cluster-wide setting that is not at its default.
    Setting(String),
    /// The policy of a database or the default one, and whether it keeps siblings, in postcard.
    Policy(Option<DatabaseId>),
    /// The words of the group with an id among an index's synonyms, in postcard.
    Synonyms(IndexName, Vec<u8>),
    /// The words of a dictionary that have one hash, in postcard. A change thus repeats few of the others.
    Dictionary(IndexName, u8),
}

/// A period in which the metadata stayed the same.
#[derive(Clone, Serialize, Deserialize)]
pub struct Period {
    pub from_ms: u64,
    /// What happened between this time and the next period is unknown.
    pub until_ms: u64,
    /// The revision and epoch of the topology at its start. They tell which of two nodes was behind.
    pub version: (u64, u64),
    /// Number of the cluster's nodes.
    pub members: usize,
    /// Differences from the period before, with `None` for a deleted item.
    pub(super) changes: BTreeMap<Item, Option<Vec<u8>>>,
}

impl Period {
    fn bytes(&self) -> usize {
        let sizes = self
            .changes
            .values()
            .map(|it| size_of::<Item>() + it.as_ref().map_or(0, Vec::len));
        size_of::<Period>() + sizes.sum::<usize>()
    }
}

/// Periods in their order.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct History {
    pub(super) cluster: ClusterId,
    pub(super) periods: VecDeque<Period>,
}

impl History {
    /// Returns the last period that has begun by a time.
    pub fn period_at(&self, time_ms: u64) -> Option<&Period> {
        self.periods.iter().rfind(|it| it.from_ms <= time_ms)
    }

    /// Returns the items of that period.
    pub fn items_at(&self, time_ms: u64) -> BTreeMap<&Item, &[u8]> {
        let begun = self.periods.iter().take_while(|it| it.from_ms <= time_ms);
        let mut items = BTreeMap::new();
        for (item, value) in begun.flat_map(|it| &it.changes) {
            match value {
                Some(value) => items.insert(item, &value[..]),
                None => items.remove(item),
            };
        }
        items
    }

    /// Returns what leads from the last period to these items.
    pub(super) fn changes_to(
        &self,
        items: BTreeMap<Item, Vec<u8>>,
    ) -> BTreeMap<Item, Option<Vec<u8>>> {
        let before = self.items_at(u64::MAX);
        let deleted = before.keys().filter(|item| !items.contains_key(**item));
        let mut changes = BTreeMap::from_iter(deleted.map(|item| (Item::clone(item), None)));
        for (item, value) in items {
            if before.get(&item).copied() != Some(&value[..]) {
                changes.insert(item, Some(value));
            }
        }
        changes
    }

    /// Notes that the last period has lasted until a time.
    pub(super) fn extend_to(&mut self, time_ms: u64) {
        if let Some(last) = self.periods.back_mut() {
            last.until_ms = time_ms;
        }
    }

    /// Adds a period, unless it only continues the last one. Returns whether it was added.
    pub(super) fn push(&mut self, next: Period) -> bool {
        // The clock may have been set back.
        for period in self
            .periods
            .iter_mut()
            .rev()
            .take_while(|it| it.from_ms > next.from_ms)
        {
            period.from_ms = next.from_ms;
        }
        let goes_on = |last: &Period| last.until_ms >= next.from_ms && last.members == next.members;
        let is_new = !next.changes.is_empty() || !self.periods.back().is_some_and(goes_on);
        self.periods.extend(is_new.then_some(next));
        is_new
    }

    /// Forgets the periods before the one at a time, and more until the changes after the first fit a size.
    pub fn trim(&mut self, time_ms: u64, bytes_max: usize) {
        let mut bytes: usize = self.periods.iter().skip(1).map(Period::bytes).sum();
        while (self.periods.get(1)).is_some_and(|it| it.from_ms <= time_ms || bytes > bytes_max)
            && let Some(oldest) = self.periods.pop_front()
        {
            let first = &mut self.periods[0];
            bytes -= first.bytes();
            for (item, value) in std::mem::replace(&mut first.changes, oldest.changes) {
                match value {
                    Some(_) => first.changes.insert(item, value),
                    None => first.changes.remove(&item),
                };
            }
        }
    }

    /// Removes the users from all periods.
    pub fn hide_users(&mut self) {
        for period in &mut self.periods {
            period
                .changes
                .retain(|item, _| !matches!(item, Item::User(_)));
        }
    }
}
