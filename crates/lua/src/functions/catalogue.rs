//! The latest change of every library, including deleted ones. Changes merge by last-write-wins, so that nodes
//! converge to the same libraries after a partition, in whatever order they receive the changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coterie_protocol::{HybridClock, Version};
use serde::{Deserialize, Serialize};

use super::libraries::{Libraries, Library};

/// Maximum number of deleted libraries that are remembered.
const GONE_MAX: usize = 10_000;

/// Timestamp of a change of a library.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Changed {
    version: Version,
    /// Breaks ties between changes that different nodes made at the same time.
    random: u64,
}

/// A change of a library, as it is replicated and stored.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Change {
    /// Timestamp of the change.
    pub changed: Changed,
    /// Name of the library.
    pub name: Vec<u8>,
    /// Source code including the line that names the library; `None` if it was deleted.
    pub code: Option<Vec<u8>>,
}

#[derive(Clone, Debug)]
struct NotedChange {
    changed: Changed,
    library: Option<Arc<Library>>,
}

/// The latest change of each library, by name.
#[derive(Clone, Default, Debug)]
pub(super) struct Catalogue(BTreeMap<Vec<u8>, NotedChange>);

impl Catalogue {
    /// Whether a change is later than the known one of the same library.
    pub fn is_newer(&self, change: &Change) -> bool {
        let known = self.0.get(&change.name);
        known.is_none_or(|known| known.changed < change.changed)
    }

    /// Whether a library was deleted and is still remembered.
    pub fn is_gone(&self, name: &[u8]) -> bool {
        let known = self.0.get(name);
        known.is_some_and(|entry| entry.library.is_none())
    }

    /// Merges changes, each with the result of loading its code.
    pub fn merge(&mut self, changes: impl IntoIterator<Item = (Change, Option<Library>)>) {
        for (change, library) in changes {
            debug_assert_eq!(change.code.is_some(), library.is_some());
            if self.is_newer(&change) {
                let entry = NotedChange {
                    changed: change.changed,
                    library: library.map(Arc::new),
                };
                self.0.insert(change.name, entry);
            }
        }
        self.forget();
    }

    /// Records the differences between the known libraries and those `after` a change, and returns them. A
    /// library that was hidden by a conflict with another is deleted for good.
    pub fn note(&mut self, after: &Libraries, now_ms: u64) -> Vec<Change> {
        let last = self.0.values().map(|entry| entry.changed.version).max();
        let version = HybridClock::after(last.unwrap_or_default()).next(now_ms);
        let is_there = |entry: &NotedChange| entry.library.is_some();
        let known = self.0.iter().filter(|(_, entry)| is_there(entry));
        let known = known.map(|(name, _)| name);
        let mut names: BTreeSet<Vec<u8>> = known.cloned().collect();
        names.extend(after.iter().map(|library| library.name.clone()));
        let mut changes = Vec::new();
        for name in names {
            let library = after.get(&name).cloned();
            let before = self.0.get(&name).and_then(|entry| entry.library.as_ref());
            if before.map(Arc::as_ptr) == library.as_ref().map(Arc::as_ptr) {
                continue;
            }
            let changed = Changed {
                version,
                random: rand::random(),
            };
            changes.push(Change {
                changed,
                name: name.clone(),
                code: library.as_ref().map(|library| library.code.to_vec()),
            });
            self.0.insert(name, NotedChange { changed, library });
        }
        self.forget();
        changes
    }

    /// Returns all present libraries. If two have a function of the same name, which is possible only after a
    /// partition, the later one wins.
    pub fn libraries(&self) -> Libraries {
        let there = |entry: &'_ NotedChange| Some((entry.changed, entry.library.clone()?));
        let mut latest: Vec<(Changed, Arc<Library>)> = self.0.values().filter_map(there).collect();
        latest.sort_by_key(|(changed, _)| std::cmp::Reverse(*changed));
        let mut libraries = Libraries::default();
        for (_, library) in latest {
            // The library that loses stays in the catalogue, but cannot be called.
            let _ = libraries.add(library, false);
        }
        libraries
    }

    /// The latest change of each library.
    pub fn changes(&self) -> impl Iterator<Item = Change> {
        self.0.iter().map(|(name, entry)| Change {
            changed: entry.changed,
            name: name.clone(),
            code: (entry.library.as_ref()).map(|library| library.code.to_vec()),
        })
    }

    fn forget(&mut self) {
        let gone = self.0.iter().filter(|(_, entry)| entry.library.is_none());
        let mut gone: Vec<_> = gone.map(|(name, entry)| (entry.changed, name)).collect();
        let Some(surplus @ 1..) = gone.len().checked_sub(GONE_MAX) else {
            return;
        };
        gone.sort();
        let oldest: Vec<Vec<u8>> = gone.iter().take(surplus).map(|it| it.1.clone()).collect();
        for name in oldest {
            self.0.remove(&name);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::functions::{Function, FunctionFlags};

    fn loaded(change: Change) -> (Change, Option<Library>) {
        let library = change.code.as_ref().map(|code| {
            let function = Function {
                name: code.clone(),
                description: None,
                flags: FunctionFlags::default(),
            };
            Library::new(&change.name, code, vec![function])
        });
        (change, library)
    }

    fn names(catalogue: &Catalogue) -> Vec<(Vec<u8>, Vec<u8>)> {
        let libraries = catalogue.libraries();
        let all = libraries.iter();
        all.map(|it| (it.name.clone(), it.code.to_vec())).collect()
    }

    /// Changes of a few libraries with the same few functions, so that they conflict.
    fn changes() -> impl Strategy<Value = Vec<Change>> {
        let change = (0..9u64, 0..4u8, prop::option::of(0..3u8));
        let change = change.prop_map(|(millis, name, code)| Change {
            changed: Changed {
                version: Version::new(millis, 0),
                random: u64::from(name) << 8 | code.map_or(255, u64::from),
            },
            name: vec![b'a' + name],
            code: code.map(|code| vec![b'x' + code]),
        });
        prop::collection::vec(change, 0..12)
    }

    proptest! {
        #[test]
        fn in_whatever_order_changes_come_the_libraries_are_the_same(
            (changes, shuffled) in changes().prop_flat_map(|changes| {
                (Just(changes.clone()), Just(changes).prop_shuffle())
            }),
        ) {
            let [one, other] = [changes, shuffled].map(|changes| {
                let mut catalogue = Catalogue::default();
                catalogue.merge(changes.into_iter().map(loaded));
                catalogue
            });
            prop_assert_eq!(names(&one), names(&other));
            // A node that receives all changes later ends in the same state.
            let mut late = Catalogue::default();
            for change in one.changes() {
                prop_assert!(late.is_newer(&change));
                late.merge([loaded(change.clone())]);
                prop_assert!(!late.is_newer(&change));
            }
            prop_assert_eq!(names(&late), names(&one));
        }

        /// A client's change is later than any change it has seen, and therefore wins.
        #[test]
        fn a_change_stays_where_it_was_made(changes in changes(), name in 0..4u8, deletes in any::<bool>()) {
            let mut catalogue = Catalogue::default();
            catalogue.merge(changes.into_iter().map(loaded));
            let mut after = catalogue.libraries();
            let name = vec![b'a' + name];
            if deletes {
                let _ = after.remove(&name);
            } else {
                let new = Library::new(&name, b"new", Vec::new());
                prop_assert_eq!(after.add(new.into(), true), Ok(()));
            }
            let expected: Vec<_> = after.iter().map(|it| it.name.clone()).collect();
            let told = catalogue.note(&after, 0);
            let all: Vec<_> = names(&catalogue).into_iter().map(|(name, _)| name).collect();
            prop_assert_eq!(all, expected);
            prop_assert!(told.iter().all(|change| !catalogue.is_newer(change)));
        }
    }
}
