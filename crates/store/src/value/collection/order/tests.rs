//! The order of fields, against a `BTreeMap`.

use std::collections::BTreeMap;

use coterie_protocol::{Stamp, Version};
use proptest::prelude::*;

use super::*;
use crate::Kind;

fn names(hash: &Collection, range: &FieldRange, count: usize) -> Vec<Vec<u8>> {
    let fields = HashView(Form::Object(hash)).range(range, count);
    fields.iter().map(|field| field.name.to_vec()).collect()
}

/// Names that are often prefixes of each other, and often differ only after eight bytes.
fn name() -> impl Strategy<Value = Vec<u8>> {
    let part = prop::sample::select(vec![&b"\0"[..], b"a", b"bbbbbbbbb", b"\xff"]);
    prop::collection::vec(part, 0..7).prop_map(|parts| parts.concat())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    #[test]
    fn ranges_follow_every_change(steps in prop::collection::vec((0..100usize, name(), name()), 1..900)) {
        let (mut hash, mut model) = (Collection::plain(Kind::Hash, 7), BTreeMap::new());
        for (now, (choice, one, other)) in (0u64..).zip(steps) {
            match choice {
                0 => hash.index_order(),
                1..5 => {
                    hash.lapse(now, usize::MAX);
                    model.retain(|_, at: &mut Option<u64>| at.is_none_or(|at| at >= now));
                }
                5..10 => {
                    let (before, extent) = (hash.register(&one), hash.extent());
                    hash.set(&one, b"undone");
                    hash.put_back(&one, before, extent);
                }
                10..25 => {
                    hash.remove(&one);
                    model.remove(&one);
                }
                _ => {
                    let at = (choice < 40).then_some(now + 50);
                    hash.set_until(&one, &other, at);
                    model.insert(one.clone(), at);
                }
            }
            let range = FieldRange { start: one, end: (now % 3 > 0).then_some(other), is_reversed: now % 2 == 1 };
            let expected = model.range(range.start.clone()..).map(|it| it.0.clone());
            let mut expected: Vec<_> = expected.filter(|it| range.end.as_ref().is_none_or(|end| it < end)).collect();
            if range.is_reversed {
                expected.reverse();
            }
            expected.truncate(choice);
            prop_assert_eq!(names(&hash, &range, choice), expected);
            prop_assert!(hash.order.as_ref().is_none_or(|it| it.0.len() == model.len()));
        }
    }
}

#[test]
fn names_with_the_same_hash_are_read_without_an_index() {
    // XXH3 multiplies the second word by zero if the first equals the start of its secret.
    let name = |byte| {
        [
            0xbe4b_a423_396c_feb8_u64.to_le_bytes(),
            [byte; 8],
            [0; 8],
            [0; 8],
        ]
        .concat()
    };
    assert_eq!(
        xxh3_64_with_seed(&name(1), 0),
        xxh3_64_with_seed(&name(2), 0)
    );
    let mut hash = Collection::plain(Kind::Hash, 0);
    hash.set(&name(2), b"");
    hash.index_order();
    assert!(hash.order.is_some());
    hash.set(&name(1), b"");
    assert_eq!(names(&hash, &FieldRange::default(), 9), [name(1), name(2)]);
    hash.index_order();
    assert_eq!(names(&hash, &FieldRange::default(), 9), [name(1), name(2)]);
}

#[test]
fn the_index_is_counted_and_ends_with_its_table() {
    let mut hash = Collection::plain(Kind::Hash, 7);
    (0..2000u32).for_each(|number| hash.set(&number.to_be_bytes(), b""));
    let before = hash.allocated_bytes();
    hash.index_order();
    assert_eq!((hash.allocated_bytes() - before) / 2000, 8);
    hash.begin_history(Stamp::new(Version::new(1, 0), Default::default()));
    assert_eq!(names(&hash, &FieldRange::default(), 9000).len(), 2000);
    // The pointer to the index lies in the padding of the allocation.
    let bytes = size_of::<Collection>();
    assert_eq!(size_class(bytes), size_class(bytes - size_of::<usize>()));
}
