//! Insertions into a list against those into a vector.

use proptest::prelude::*;

use super::super::Collection;
use super::*;

#[test]
fn insertions_at_one_place_move_few_elements() {
    let mut list = Collection::plain(Kind::List, 1);
    let mut changes = 0;
    let mut insert = |list: &mut Collection, index: usize| {
        for change in insert_changes(
            Some(ListView(Form::Object(list))),
            index,
            &[b"v"],
            Incarnation(1),
        ) {
            changes += 1;
            match change.to_effect(b"k") {
                Effect::ElementSet { element, value, .. } => list.set(element, value),
                Effect::ElementDelete { element, .. } => list.remove(element),
                effect => panic!("{effect:?}"),
            }
        }
    };
    const LENGTH: usize = 5_000;
    (0..LENGTH).for_each(|index| insert(&mut list, index));
    (0..LENGTH).for_each(|_| insert(&mut list, LENGTH / 2));
    assert_eq!(list.len(), 2 * LENGTH);
    assert!(changes < 5 * LENGTH, "{changes} changes");
}

#[test]
fn a_list_at_both_ends_of_the_positions_takes_more() {
    let mut list = Collection::plain(Kind::List, 1);
    list.set(&[0; 10], b"a");
    list.set(&[0xff; 10], b"b");
    for change in insert_changes(
        Some(ListView(Form::Object(&list))),
        2,
        &[b"c"],
        Incarnation(1),
    ) {
        match change {
            ListChange::Set(position, value) => list.set(position.as_bytes(), &value),
            ListChange::Delete(position) => list.remove(&position),
        }
    }
    assert!(
        ListView(Form::Object(&list))
            .values()
            .map(|it| it.to_vec())
            .eq([b"a", b"b", b"c"])
    );
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn insertions_are_those_of_a_vector(
        steps in prop::collection::vec((any::<prop::sample::Index>(), 1..4usize, any::<bool>(), 0..3u16), 1..200),
    ) {
        let (mut list, mut plain) = (Collection::plain(Kind::List, 1), Vec::<Vec<u8>>::new());
        for (number, (at, count, same_place, incarnation)) in steps.iter().enumerate() {
            let index = if *same_place { plain.len() / 2 } else { at.index(plain.len() + 1) };
            let values: Vec<Vec<u8>> = (0..*count).map(|n| format!("{number}:{n}").into_bytes()).collect();
            let values: Vec<&[u8]> = values.iter().map(|value| &value[..]).collect();
            for change in insert_changes(Some(ListView(Form::Object(&list))), index, &values, Incarnation(*incarnation)) {
                match change.to_effect(b"k") {
                    Effect::ElementSet { element, value, .. } => list.set(element, value),
                    Effect::ElementDelete { element, .. } => list.remove(element),
                    effect => panic!("{effect:?}"),
                }
                prop_assert!(!list.is_empty());
            }
            let view = ListView(Form::Object(&list));
            for (is_front, end) in [(true, 0), (false, view.len())] {
                let pushed = ListChange::Set(view.position_beyond(is_front, Incarnation(1)).unwrap(), b"v".into());
                prop_assert_eq!(&insert_changes(Some(view), end, &[b"v"], Incarnation(1))[0], &pushed);
            }
            plain.splice(index..index, values.iter().map(|value| value.to_vec()));
            prop_assert!(ListView(Form::Object(&list)).values().eq(plain.iter().map(|value| value[..].into())));
        }
    }
}
