//! The users, libraries and settings that all nodes have in common, as values that the consensus does not look into.
//!
//! A node drafts an amendment from the revision that it has in force, and the amendment is refused if another came
//! first. So nodes of different versions never have to agree on the meaning of a rule or on whether a library compiles.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use serde::{Deserialize, Serialize};

use super::change::Refusal;

/// Largest amendment, in bytes: changes of the topology wait behind it.
pub(super) const AMENDMENT_BYTES_MAX: usize = 2 << 20;
/// Largest size of all entries, in bytes: a snapshot is one message.
pub(super) const COMMON_BYTES_MAX: usize = 16 << 20;
/// Number of amendments that are recognized when they are proposed again.
const REMEMBERED: usize = 256;

/// Kind of thing that an entry describes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Topic {
    /// A user.
    User,
    /// A library of functions.
    Library,
    /// A cluster-wide setting.
    Setting,
}

/// Values by topic and name. None is ever removed: a deletion is a value too, because it overrides a node's files.
pub type Entries = BTreeMap<(Topic, Vec<u8>), Vec<u8>>;

/// The agreed entries.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Common {
    /// Number of amendments so far.
    pub revision: u64,
    #[serde(with = "whole_values")]
    entries: Entries,
    /// Ids of the latest amendments.
    latest: VecDeque<u64>,
}

/// New values for some entries.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Amendment {
    /// A random number, so that an amendment whose answer was lost is not made twice.
    pub id: u64,
    /// The revision that it was drafted from.
    pub base: u64,
    /// The new values.
    #[serde(with = "whole_values")]
    pub entries: Entries,
}

impl Common {
    /// Whether there was an amendment. From then on, all members are known to understand them.
    pub fn is_begun(&self) -> bool {
        self.revision > 0
    }

    /// Returns the value of an entry.
    pub fn get(&self, topic: Topic, name: &[u8]) -> Option<&[u8]> {
        self.entries.get(&(topic, name.to_vec())).map(Vec::as_slice)
    }

    /// Returns the names and values of a topic that are not the same in `earlier`.
    pub fn since<'c>(
        &'c self,
        earlier: &'c Common,
        topic: Topic,
    ) -> impl Iterator<Item = (&'c [u8], &'c [u8])> {
        let all = self.entries.iter();
        all.filter(move |(key, value)| key.0 == topic && earlier.entries.get(key) != Some(value))
            .map(|((_, name), value)| (name.as_slice(), value.as_slice()))
    }

    pub(super) fn amend(&mut self, amendment: &Amendment) -> Result<(), Refusal> {
        if self.latest.contains(&amendment.id) {
            return Ok(());
        }
        if amendment.base != self.revision {
            return Err(Refusal::Outdated);
        }
        self.entries.extend(amendment.entries.clone());
        self.revision += 1;
        self.latest.push_front(amendment.id);
        self.latest.truncate(REMEMBERED);
        Ok(())
    }

    /// Checks the limits. Called before an amendment is proposed, so that one that is too large never enters the log.
    pub fn check_room(&self, amendment: &Amendment) -> Result<(), Refusal> {
        let size = |((_, name), value): (&(Topic, Vec<u8>), &Vec<u8>)| name.len() + value.len();
        let added: usize = amendment.entries.iter().map(size).sum();
        let all = self.entries.iter();
        let kept = all.filter(|(key, _)| !amendment.entries.contains_key(key));
        let kept: usize = kept.map(size).sum();
        match added <= AMENDMENT_BYTES_MAX && kept + added <= COMMON_BYTES_MAX {
            true => Ok(()),
            false => Err(Refusal::TooLarge),
        }
    }
}

/// Leaves the values out, since they contain hashes of passwords.
impl fmt::Debug for Common {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Common(revision {})", self.revision)
    }
}

/// Leaves the values out, since they contain hashes of passwords.
impl fmt::Debug for Amendment {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Amendment(of revision {})", self.base)
    }
}

/// Copies each value at once. Serde would go through it byte by byte, on the thread that answers other nodes.
mod whole_values {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::{Entries, Topic};

    struct Whole<'v>(&'v [u8]);

    impl Serialize for Whole<'_> {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            serializer.serialize_bytes(self.0)
        }
    }

    pub fn serialize<S: Serializer>(entries: &Entries, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(entries.iter().map(|(key, value)| (key, Whole(value))))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Entries, D::Error> {
        let entries = Vec::<((Topic, Vec<u8>), &[u8])>::deserialize(deserializer)?;
        Ok((entries
            .into_iter()
            .map(|(key, value)| (key, value.to_vec())))
        .collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn amendment(id: u64, base: u64, name: &[u8], value: &[u8]) -> Amendment {
        let entries = Entries::from([((Topic::User, name.to_vec()), value.to_vec())]);
        Amendment { id, base, entries }
    }

    #[test]
    fn of_two_drafts_from_one_revision_only_the_first_is_made_and_only_once() {
        let mut common = Common::default();
        let first = amendment(1, 0, b"a", b"first");
        assert_eq!(common.amend(&first), Ok(()));
        let rival = amendment(2, 0, b"a", b"rival");
        assert_eq!(common.amend(&rival), Err(Refusal::Outdated));
        let earlier = common.clone();
        assert_eq!(common.amend(&amendment(3, 1, b"a", b"later")), Ok(()));
        assert_eq!(common.amend(&first), Ok(()));
        assert_eq!(common.revision, 2);
        let news: Vec<_> = common.since(&earlier, Topic::User).collect();
        assert_eq!(news, [(&b"a"[..], &b"later"[..])]);
        assert_eq!(common.since(&earlier, Topic::Library).count(), 0);
    }

    #[test]
    fn a_full_store_still_lets_values_shrink() {
        let large = vec![0; AMENDMENT_BYTES_MAX - 1];
        let mut common = Common::default();
        let oversized = amendment(0, 0, b"ab", &large);
        assert_eq!(common.check_room(&oversized), Err(Refusal::TooLarge));
        for number in 0..(COMMON_BYTES_MAX / AMENDMENT_BYTES_MAX) as u64 {
            let next = amendment(number, number, &[number as u8], &large);
            assert_eq!(common.check_room(&next), Ok(()));
            common.amend(&next).unwrap();
        }
        let more = amendment(99, 0, b"new", b"");
        assert_eq!(common.check_room(&more), Err(Refusal::TooLarge));
        assert_eq!(common.check_room(&amendment(99, 0, &[0], b"")), Ok(()));
    }
}
