//! Reads all that clients can see of a partition, and checks that the ways to read a value agree.

use std::collections::BTreeMap;
use std::ops::Bound::Included;

use coterie_protocol::DatabaseId;
use coterie_store::{Attribute, Entry, Kind, Partition, Score, Text};

/// A key's value, whatever its form in memory.
#[derive(PartialEq, Debug)]
pub struct Value {
    kind: Kind,
    expire_at: Option<u64>,
    /// A string, or the encoding of a module value.
    string: Vec<u8>,
    elements: BTreeMap<Vec<u8>, (Vec<u8>, Option<u64>)>,
    attributes: BTreeMap<Vec<u8>, Vec<u8>>,
}

pub type Contents = BTreeMap<(DatabaseId, Vec<u8>), Value>;

pub fn entries(partition: &Partition) -> impl Iterator<Item = (DatabaseId, &Entry)> {
    let keyspaces = partition
        .databases()
        .filter_map(|id| Some((id, partition.keyspace(id)?)));
    keyspaces.flat_map(|(id, keyspace)| keyspace.iter().map(move |entry| (id, entry)))
}

/// Returns the keys that have not expired at a time.
pub fn contents(partition: &Partition, now_ms: u64) -> Contents {
    let live = entries(partition)
        .filter(|(_, entry)| !entry.is_expired(now_ms) && !entry.is_lapsed(now_ms));
    live.map(|(id, entry)| ((id, entry.key().into()), value(entry, now_ms)))
        .collect()
}

pub fn value(entry: &Entry, now_ms: u64) -> Value {
    let mut elements = BTreeMap::new();
    entry.for_each_element(|name, value, at| {
        assert_eq!(
            elements.insert(name.to_vec(), (value.to_vec(), at)),
            None,
            "an element is there twice"
        );
    });
    if let Some(list) = entry.list() {
        assert!(
            list.values().rev().eq(elements
                .values()
                .rev()
                .map(|(value, _)| Text::from(&value[..])))
        );
        for (index, name) in elements.keys().enumerate() {
            assert_eq!(list.value_at(index).unwrap().0.as_bytes(), name);
        }
    } else if let Some(stream) = entry.stream() {
        assert_eq!(stream.len(), elements.len());
        let last = stream.mark().last_id;
        for ((index, name), (id, _)) in elements
            .keys()
            .enumerate()
            .rev()
            .zip(stream.entries(0..stream.len()).rev())
        {
            assert!(id.to_bytes() == name[..] && id <= last);
            assert_eq!(stream.indices(Included(id), Included(id)), index..index + 1);
        }
    } else if let Some(set) = entry.sorted_set() {
        assert!(
            set.members()
                .is_sorted_by_key(|(member, score)| (score, member.to_vec()))
        );
        assert!(
            set.members()
                .map(|(member, _)| set.rank(&member))
                .eq((0..elements.len()).map(Some))
        );
    }
    elements.retain(|_, (_, at)| at.is_none_or(|at| at > now_ms));
    let module = (!entry.is_damaged()).then(|| entry.module()).flatten();
    Value {
        kind: entry.kind(),
        expire_at: entry.expire_at(),
        string: module.map_or_else(|| entry.value().into(), |it| it.encoded()),
        elements,
        attributes: entry
            .attributes()
            .map(|(name, value)| (name.into(), value.into()))
            .collect(),
    }
}

impl Value {
    /// Whether two values agree in all that the format of Redis 7.0 keeps. It has one time of a consumer, one zero, and no
    /// expiry of fields or records of idempotent adds.
    pub fn is_dumped_as(&self, other: &Value) -> bool {
        let is_dumped = |name: &&Vec<u8>| Attribute::decode(name).is_some();
        let mut values = self.elements.values().zip(other.elements.values());
        (self.kind, &self.string) == (other.kind, &other.string)
            && (self.attributes.keys().filter(is_dumped)).eq(other.attributes.keys())
            && self.elements.keys().eq(other.elements.keys())
            && values.all(|(one, other)| match self.kind {
                Kind::SortedSet => Score::decode(&one.0) == Score::decode(&other.0),
                _ => one.0 == other.0,
            })
    }
}
