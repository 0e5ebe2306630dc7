//! Collections in memory against a model, and their size. Here the limits of packing are the real ones, which unit
//! tests lower.

use std::collections::BTreeMap;

use coterie_base::test_hooks::unit_tests::quick_or_full;
use coterie_protocol::{DatabaseId, Incarnation, PartitionId, Version};
use coterie_store::effect::Effect;
use coterie_store::{AccessClock, Entry, Kind, Partition, Score, element_effect, insert_changes};
use proptest::prelude::*;

const DATABASE: DatabaseId = DatabaseId(0);
const KEY: &[u8] = b"key:000000000000";

/// Values and times of expiry by element.
type Model = BTreeMap<Vec<u8>, (Vec<u8>, Option<u64>)>;

struct Key(Partition);

impl Key {
    fn new() -> Self {
        Key(Partition::new(PartitionId(0), 7))
    }

    fn apply(&mut self, effect: &Effect<'_>) {
        let version = self.0.version().successor();
        self.0
            .apply(DATABASE, effect, version, &AccessClock::new(0, None));
    }

    fn apply_and_undo(&mut self, effect: &Effect<'_>) {
        let before = self
            .0
            .save_undo_image(DATABASE, effect, self.0.version().successor());
        self.apply(effect);
        self.0.undo(DATABASE, KEY, before);
    }

    fn entry(&self) -> Option<&Entry> {
        self.0.find(DATABASE, KEY, 0)
    }

    /// All that an undone change must leave as it was, besides the elements.
    fn facts(&self) -> Option<(Version, Option<(usize, usize)>)> {
        let entry = self.entry()?;
        Some((
            entry.version(),
            entry
                .hash()
                .map(|hash| (hash.peak_len(), hash.longest_bytes())),
        ))
    }

    fn check(&self, model: &Model) {
        let Some(entry) = self.entry() else {
            return assert!(model.is_empty());
        };
        let mut all = Vec::new();
        entry.for_each_element(|name, value, at| all.push((name.to_vec(), (value.to_vec(), at))));
        all.sort();
        assert_eq!(all, Vec::from_iter(model.clone()));
        for (name, (value, at)) in model {
            assert!(entry.set().is_none_or(|set| set.contains(name)));
            if let Some(hash) = entry.hash() {
                assert_eq!(
                    (&*hash.value(name).unwrap(), hash.expire_at(name)),
                    (&value[..], *at)
                );
            }
        }
        if let Some(set) = entry.sorted_set() {
            let mut sorted: Vec<_> = model
                .iter()
                .map(|(name, (score, _))| (name[..].into(), Score::decode(score)))
                .collect();
            sorted.sort_by(|one, other| one.1.partial_cmp(&other.1).unwrap());
            assert!(set.members().rev().eq(sorted.iter().rev().copied()));
            for (rank, pair) in sorted.iter().enumerate() {
                assert_eq!(set.members_at(rank..rank + 2).next(), Some(*pair));
                assert_eq!(set.rank(&pair.0), Some(rank));
            }
        }
    }
}

fn integer() -> impl Strategy<Value = i64> {
    let edge =
        (0..64, -1..=1i64).prop_map(|(bit, near): (i32, i64)| (1i64 << bit).wrapping_add(near));
    prop_oneof![
        -3..20i64,
        13_560..13_575i64,
        edge.clone(),
        edge.prop_map(i64::wrapping_neg)
    ]
}

fn text() -> impl Strategy<Value = Vec<u8>> {
    let near_integers = [
        "",
        "-0",
        "007",
        "+1",
        "1 ",
        "9223372036854775808",
        "\x7f12345678",
    ];
    prop_oneof![
        160 => integer().prop_map(|number| number.to_string().into_bytes()),
        10 => prop::sample::select(near_integers.to_vec()).prop_map(Vec::from),
        10 => prop::collection::vec(any::<u8>(), 0..=64),
        3 => (63..66usize).prop_map(|length| vec![b'x'; length]),
        5 => prop_oneof![244..258usize, 2000..2003usize, 8150..8200usize].prop_map(|length| vec![b'y'; length]),
    ]
}

fn score() -> impl Strategy<Value = f64> {
    prop_oneof![
        integer().prop_map(|number| number as f64),
        integer().prop_map(|number| number as f64 / 100.0),
        prop::sample::select(&[-0.0, f64::INFINITY, f64::NEG_INFINITY][..]),
        any::<f64>(),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(quick_or_full(64, 256)) })]

    #[test]
    fn collections_are_maps_on_both_sides_of_the_limits(
        kind in prop::sample::select(&[Kind::Hash, Kind::Set, Kind::SortedSet][..]),
        filled in prop_oneof![0..3usize, 110..130usize, 490..513usize],
        digits in prop_oneof![3 => Just(1usize), 1 => Just(64)],
        steps in prop::collection::vec((0..6, text(), text(), score(), prop::option::of(10..20u64)), 1..50),
    ) {
        let (mut key, mut model) = (Key::new(), Model::new());
        let first = (0..filled).map(|n| format!("{n:0digits$}").into_bytes()).map(|n| (5, n.clone(), n, 1.0, None));
        for (number, (action, name, value, score, at)) in first.chain(steps).enumerate() {
            let (value, at) = match kind {
                Kind::Hash => (value, at),
                Kind::Set => (Vec::new(), None),
                _ => (Score::encode(score).to_vec(), None),
            };
            let effect = match action {
                0 | 1 => Effect::ElementDelete { kind, key: KEY, element: &name },
                _ => element_effect(kind, KEY, (&name, &value, at)),
            };
            if matches!(action, 1 | 2) {
                let before = key.facts();
                key.apply_and_undo(&effect);
                prop_assert_eq!(key.facts(), before);
            } else {
                key.apply(&effect);
                model.remove(&name);
                model.extend((action != 0).then_some((name, (value, at))));
            }
            if number >= filled {
                key.check(&model);
            }
        }
        for now_ms in (10..=20).step_by(2) {
            key.0.collect_due(1000, now_ms);
            model.retain(|_, (_, at)| at.is_none_or(|at| at >= now_ms));
            key.check(&model);
        }
    }
}

fn filled(kind: Kind, count: usize, prefix: &str, at: Option<u64>) -> Key {
    let mut key = Key::new();
    for index in 0..count {
        let number = 1_000_000 + index * 4_326_239 % 7_000_000;
        let (field, score) = (format!("field:{index}"), Score::encode(number as f64));
        let item = &format!("{prefix}{number}").into_bytes()[..];
        match kind {
            Kind::Hash => key.apply(&element_effect(kind, KEY, (field.as_bytes(), item, at))),
            Kind::Set => key.apply(&element_effect(kind, KEY, (item, b"", None))),
            Kind::SortedSet => key.apply(&element_effect(kind, KEY, (item, &score, None))),
            _ => {
                let push = insert_changes(
                    key.entry().and_then(Entry::list),
                    index,
                    &[item],
                    Incarnation(0),
                );
                key.apply(&push[0].to_effect(KEY));
            }
        }
    }
    key
}

#[test]
fn elements_take_no_more_memory_than_in_redis() {
    let long = &"x".repeat(193)[..];
    // Bytes an element in Redis 8.2.3: the growth of its `used_memory`.
    for (kind, count, prefix, at, most) in [
        (Kind::Hash, 1, long, None, 390.9),
        (Kind::Hash, 4, long, None, 289.7),
        (Kind::Set, 1, long, None, 358.9),
        (Kind::Set, 16, long, None, 245.4),
        (Kind::Hash, 512, "item:", None, 28.2),
        (Kind::Hash, 512, "", None, 16.2),
        (Kind::Hash, 1000, "item:", None, 64.4),
        (Kind::Hash, 5, "item:", Some(99), 56.5),
        (Kind::Hash, 1000, "item:", Some(99), 82.3),
        (Kind::Set, 512, "", None, 5.2),
        (Kind::Set, 1000, "item:", None, 30.2),
        (Kind::Set, 100_000, "item:", None, 36.9),
        (Kind::SortedSet, 128, "item:", None, 20.6),
        (Kind::SortedSet, 128, "", None, 12.8),
        (Kind::SortedSet, 1000, "item:", None, 95.0),
        (Kind::List, 5, "", None, 17.3),
        (Kind::List, 200, "item:", None, 15.8),
        (Kind::List, 200, "", None, 5.5),
        (Kind::List, 1000, "", None, 5.3),
        (Kind::List, 100_000, "", None, 5.0),
    ] {
        let bytes = filled(kind, count, prefix, at)
            .entry()
            .unwrap()
            .allocated_bytes();
        assert!(
            bytes as f64 <= most * count as f64,
            "{kind:?} of {count} {prefix:?}: {bytes}"
        );
    }
}

fn values(key: &Key) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut all = Vec::new();
    let entry = key.entry().unwrap();
    entry.for_each_element(|position, value, _| all.push((position.to_vec(), value.to_vec())));
    all
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(quick_or_full(64, 256)) })]

    /// Mostly at the ends, where a list without gaps or long values takes a shorter way.
    #[test]
    fn a_list_is_a_sequence_on_both_sides_of_the_limits(
        count in prop_oneof![6 => 1..5usize, 1 => 60..66usize, 1 => 125..130usize, 1 => 1020..1025usize],
        steps in prop::collection::vec((0..21, prop::option::of(text())), 1..60),
    ) {
        let mut key = filled(Kind::List, count, "", None);
        let mut model = Vec::from_iter(values(&key).into_iter().map(|(_, value)| value));
        for (place, value) in steps {
            let last = model.len() - usize::from(value.is_none());
            let index = match place { ..10 => 0, 10..20 => last, _ => last / 2 };
            if let Some(value) = value {
                for change in insert_changes(key.entry().and_then(Entry::list), index, &[&value], Incarnation(0)) {
                    key.apply_and_undo(&change.to_effect(KEY));
                    key.apply(&change.to_effect(KEY));
                }
                model.insert(index, value);
            } else if last > 0 {
                let element = &values(&key)[index].0;
                key.apply(&Effect::ElementDelete { kind: Kind::List, key: KEY, element });
                model.remove(index);
            }
            prop_assert!(values(&key).iter().map(|(_, value)| value).eq(&model));
        }
        // The account has followed every change.
        key.apply(&Effect::Delete { key: KEY });
        let keyspace = key.0.keyspace(DATABASE).unwrap();
        prop_assert_eq!(key.0.allocated_bytes(), keyspace.table_bytes());
    }
}

#[test]
fn a_list_keeps_its_elements_when_it_outgrows_its_entry() {
    let longest = values(&filled(Kind::List, 1100, "", None));
    assert_eq!(longest.len(), 1100);
    for count in [128, 129, 513, 1024, 1025] {
        assert_eq!(
            values(&filled(Kind::List, count, "", None)),
            longest[..count]
        );
    }
}

/// A scan takes one step as long as a collection is packed.
#[test]
fn long_members_are_packed_up_to_8_kib() {
    for (count, is_packed) in [(8, true), (9, false)] {
        let key = filled(Kind::Set, count, &"x".repeat(1000), None);
        let set = key.entry().and_then(Entry::set).unwrap();
        assert_eq!(set.scan(0, 1, |_| {}).is_none(), is_packed);
    }
}

#[test]
fn pushes_of_several_values_fill_blocks_at_either_end() {
    let [left, right] = [0, 50].map(|step| {
        let mut key = Key::new();
        for round in 0..100 {
            let list = key.entry().and_then(Entry::list);
            for change in insert_changes(list, round * step, &[&[b'v'; 70][..]; 50], Incarnation(0))
            {
                key.apply(&change.to_effect(KEY));
            }
        }
        key.entry().unwrap().allocated_bytes()
    });
    assert_eq!(left, right);
}

/// A script would otherwise keep a copy of the collection for each of its changes.
#[test]
fn a_rollback_saves_only_the_changed_elements_of_a_longer_packed_collection() {
    let long = &"x".repeat(300)[..];
    for (kind, count, prefix) in [
        (Kind::List, 1000, ""),
        (Kind::Hash, 9, long),
        (Kind::Set, 9, long),
    ] {
        let mut key = filled(kind, count, prefix, None);
        let state = |key: &Key| {
            let entry = key.entry().unwrap();
            (
                BTreeMap::from_iter(values(key)),
                key.facts(),
                entry.expire_at(),
                entry.allocated_bytes(),
            )
        };
        let (all, before) = (values(&key), state(&key));
        let (first, last) = (&all[1].0[..], &all[5].0[..]);
        let effects = [
            Effect::ElementDelete {
                kind,
                key: KEY,
                element: first,
            },
            element_effect(kind, KEY, (last, b"", None)),
            element_effect(kind, KEY, (&[1; 10], b"", None)),
            Effect::ExpireAt {
                key: KEY,
                at: Some(99),
            },
        ];
        let trim = (kind == Kind::List).then_some(Effect::RangeDelete {
            kind,
            key: KEY,
            first,
            last,
        });
        for effect in effects.iter().chain(&trim) {
            let aside = (key.0).save_undo_image(DATABASE, effect, key.0.version().successor());
            assert!(!aside.is_whole());
            key.apply(effect);
            key.0.undo(DATABASE, KEY, aside);
            assert!(state(&key) == before, "{effect:?}");
        }
    }
}

#[test]
fn changes_of_a_list_are_undone_across_its_unpacking() {
    let (kind, all) = (Kind::List, values(&filled(Kind::List, 1050, "", None)));
    let trim = |first: usize, last: usize| Effect::RangeDelete {
        kind,
        key: KEY,
        first: &all[first].0,
        last: &all[last].0,
    };
    for trimmed in [1, 16, 17, 1020] {
        let mut key = filled(kind, 1020, "", None);
        key.apply(&Effect::ExpireAt {
            key: KEY,
            at: Some(99),
        });
        let mut effects = vec![
            Effect::ExpireAt { key: KEY, at: None },
            trim(0, trimmed - 1),
        ];
        effects.extend(
            all[1020..]
                .iter()
                .map(|(position, value)| element_effect(kind, KEY, (position, value, None))),
        );
        effects.push(trim(1018, 1022));
        let mut saved = Vec::new();
        for effect in &effects {
            saved.push(
                key.0
                    .save_undo_image(DATABASE, effect, key.0.version().successor()),
            );
            key.apply(effect);
        }
        saved
            .into_iter()
            .rev()
            .for_each(|aside| key.0.undo(DATABASE, KEY, aside));
        assert_eq!(values(&key), all[..1020]);
        assert_eq!(key.entry().unwrap().expire_at(), Some(99));
    }
}
