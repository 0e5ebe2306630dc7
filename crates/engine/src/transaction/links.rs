//! Gives a command its *linked keys*: those that a value names, such as the destination of a compaction rule.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Transaction;

/// How much of a linked key's value a command needs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Needed {
    Head,
    Whole,
}

pub type Links = BTreeMap<Vec<u8>, Needed>;

#[derive(Default)]
pub enum Linking {
    /// Its reply waits only for the keys that its request names, so it can use no others.
    #[default]
    Refused,
    /// It can use all keys that it has locked.
    Confined,
    /// It can also lock further partitions.
    Extending,
    Staged(Box<StagedLinks>),
}

/// The linked keys of a command in a distributed transaction.
#[derive(Default)]
pub struct StagedLinks {
    /// The coordinator has locked these, and copied those of other partitions.
    pub provided: Links,
    /// The command has to run again with these.
    pub missing: Links,
}

impl Transaction<'_> {
    /// Returns the former state.
    pub fn set_linking(&mut self, linking: Linking) -> Linking {
        std::mem::replace(&mut self.linking, linking)
    }

    /// Returns whether a command can now use all of these keys. Otherwise it has to start over.
    pub fn try_link(&mut self, links: &Links) -> bool {
        match &mut self.linking {
            Linking::Refused => false,
            Linking::Confined => links.keys().all(|key| self.covers(key)),
            Linking::Extending => links.keys().all(|key| self.try_extend(key)),
            Linking::Staged(staged) => {
                let missing = links
                    .iter()
                    .filter(|it| staged.provided.get(it.0) < Some(it.1));
                staged.missing = missing.map(|it| (it.0.clone(), *it.1)).collect();
                staged.missing.is_empty()
            }
        }
    }
}
