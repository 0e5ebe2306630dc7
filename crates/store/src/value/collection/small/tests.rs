//! Packed collections against ones that never are.

use coterie_protocol::{DatabaseId, PartitionId, Version};
use proptest::prelude::*;

use super::*;
use crate::access::AccessClock;
use crate::contents::Contents;
use crate::effect::Effect;
use crate::{Entry, Partition, Score};

const DATABASE: DatabaseId = DatabaseId(0);
const KEY: &[u8] = b"key";

fn kind() -> impl Strategy<Value = Kind> {
    let kinds = [Kind::Hash, Kind::Set, Kind::SortedSet, Kind::List];
    prop::sample::select(kinds.to_vec())
}

fn name_of(kind: Kind, name: u8) -> Vec<u8> {
    match kind {
        Kind::List => vec![0x80, 0, 0, 0, 0, 0, 0, name, 0, 1],
        _ if name == 9 => vec![b'n'; ELEMENT_BYTES_MAX + 1],
        _ => vec![b'0' + name],
    }
}

fn value_of(kind: Kind, value: u8) -> Vec<u8> {
    match kind {
        Kind::Set => Vec::new(),
        Kind::SortedSet => Score::encode(f64::from(value / 64)).to_vec(),
        _ => vec![b'v'; usize::from(value).pow(2) / 100],
    }
}

proptest! {
    /// A key that can be packed has the same elements after each change as a collection that never is.
    #[test]
    fn both_forms_hold_the_same(
        kind in kind(),
        steps in prop::collection::vec((0..10u8, prop::option::weighted(0.6, any::<u8>())), 1..30),
    ) {
        let mut partition = Partition::new(PartitionId(0), 7);
        let (mut plain, mut has_had_long_name) = (Collection::new(kind, 7), false);
        for (number, (name, value)) in steps.iter().enumerate() {
            let element = &name_of(kind, *name)[..];
            let value = value.map(|value| value_of(kind, value));
            let effect = match &value {
                Some(value) => Effect::ElementSet { kind, key: KEY, element, value },
                None => Effect::ElementDelete { kind, key: KEY, element },
            };
            match &value {
                Some(value) => plain.set(element, value),
                None => plain.remove(element),
            }
            let version = Version::from_bits(number as u64 + 1);
            let access = AccessClock::new(0, None);
            let before = partition.save_undo_image(DATABASE, &effect, version);
            let seen = partition.find(DATABASE, KEY, 0).map(Contents::of);
            if value.is_some() && number % 2 == 1 {
                partition.set_elements(DATABASE, std::slice::from_ref(&effect), version, &access);
            } else {
                partition.apply(DATABASE, &effect, version, &access);
            }
            if number % 3 == 0 {
                partition.undo(DATABASE, KEY, before);
                prop_assert_eq!(partition.find(DATABASE, KEY, 0).map(Contents::of), seen);
                partition.apply(DATABASE, &effect, version, &access);
            }
            let entry = partition.find(DATABASE, KEY, 0);
            let table_bytes = partition.keyspace(DATABASE).map_or(0, |keys| keys.table_bytes());
            prop_assert_eq!(partition.allocated_bytes(), table_bytes + entry.map_or(0, Entry::allocated_bytes));
            let mut elements = Vec::new();
            entry.inspect(|it| it.for_each_element(|name, value, _| elements.push((name.to_vec(), value.to_vec()))));
            let mut expected: Vec<_> = plain.iter().map(|(name, value)| (name.to_vec(), value.to_vec())).collect();
            elements.sort_unstable();
            expected.sort_unstable();
            prop_assert_eq!(elements, expected);
            let Some(entry) = entry else {
                (plain, has_had_long_name) = (Collection::new(kind, 7), false);
                continue;
            };
            Contents::of(entry);
            let extent = plain.extent();
            has_had_long_name |= plain.iter().any(|(name, _)| name.len() > ELEMENT_BYTES_MAX);
            let is_small = extent.peak_len as usize <= LEN_MAX.get() && (kind == Kind::Set || !has_had_long_name);
            if kind == Kind::Hash || !is_small {
                prop_assert_eq!(entry.small().is_some(), is_small);
            }
            if let Some(small) = entry.small().filter(|_| kind != Kind::List) {
                prop_assert_eq!(small.extent().peak_len, extent.peak_len);
                prop_assert_eq!(small.extent().longest_bytes, extent.longest_bytes);
                prop_assert_eq!(small.extent().has_text, extent.has_text);
                let again = Entry::with_packed(&entry.parts(), Box::new(small.unpack(7)));
                prop_assert!(again.is_packed());
                prop_assert_eq!(Contents::of(&again), Contents::of(entry));
            }
        }
    }
}
