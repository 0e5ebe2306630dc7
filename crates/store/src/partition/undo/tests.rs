//! A small change of a large key saves little, and is undone exactly.

use coterie_protocol::{Incarnation, PartitionId, Stamp};
use proptest::prelude::*;

use super::*;
use crate::access::AccessClock;
use crate::contents::Contents;
use crate::effect::StringEncoding;

const DATABASE: DatabaseId = DatabaseId(0);
const TEXT: &[u8] = b"text";
const SET: &[u8] = b"set";
const NOW_MS: u64 = 1000;

fn member(element: &[u8]) -> Effect<'_> {
    Effect::ElementSet {
        kind: Kind::Set,
        key: SET,
        element,
        value: &[],
    }
}

/// Makes a change as a transaction does.
fn change(partition: &mut Partition, effect: &Effect<'_>) -> UndoImage {
    let (version, access) = (partition.clock().next(NOW_MS), AccessClock::new(0, None));
    let before = partition.save_undo_image(DATABASE, effect, version);
    match partition.is_eventually_consistent() {
        true => {
            _ = partition.merge(
                DATABASE,
                effect,
                Stamp::new(version, Incarnation(1)),
                &access,
            )
        }
        false => partition.apply(DATABASE, effect, version, &access),
    }
    before
}

fn with_large_keys(is_eventually_consistent: bool) -> Partition {
    let mut partition = Partition::new(PartitionId(0), 7);
    partition.set_change_time(Some(NOW_MS));
    partition.set_eventually_consistent(is_eventually_consistent);
    let put = Effect::Put {
        key: TEXT,
        value: &[b'x'; 2000],
        encoding: StringEncoding::Raw,
        expire_at: None,
    };
    change(&mut partition, &put);
    (0..10).for_each(|number| drop(change(&mut partition, &member(&[number]))));
    partition
}

fn seen(partition: &Partition) -> impl PartialEq + std::fmt::Debug + use<> {
    [TEXT, SET].map(|key| {
        let entry = partition.find(DATABASE, key, NOW_MS).expect("the key");
        let about = (entry.stamp(), entry.expire_at(), entry.access());
        (Contents::of(entry), entry.value().to_vec(), about)
    })
}

#[test]
fn a_put_that_is_undone_does_not_count_as_a_creation() {
    let put = |key, expire_at| Effect::Put {
        key,
        value: b"v",
        encoding: StringEncoding::Raw,
        expire_at,
    };
    let mut partition = with_large_keys(false);
    change(&mut partition, &put(b"expired", Some(NOW_MS - 1)));
    for key in [TEXT, SET, b"expired", b"new"] {
        partition.pin_creations(DATABASE, key);
        let creations = partition.creations(DATABASE, key);
        let before = change(&mut partition, &put(key, None));
        partition.undo(DATABASE, key, before);
        assert_eq!(partition.creations(DATABASE, key), creations);
    }
}

#[test]
fn neither_an_expiry_nor_an_edit_copies_the_key() {
    let expiry = |key| Effect::ExpireAt {
        key,
        at: Some(NOW_MS),
    };
    let edit = Effect::Splice {
        key: TEXT,
        offset: 5,
        bytes: b"y",
    };
    for effect in [expiry(SET), expiry(TEXT), edit] {
        assert!(!change(&mut with_large_keys(false), &effect).is_whole());
    }
    assert!(!change(&mut with_large_keys(true), &expiry(SET)).is_whole());
}

proptest! {
    /// Some times are in the past, and the lookups in between then remove the key.
    #[test]
    fn changes_are_undone_in_reverse(
        steps in prop::collection::vec((0..6u8, 0..3000u16, prop::option::of(NOW_MS - 1..NOW_MS + 4)), 1..12),
        kept in 0..4usize,
        is_eventually_consistent in any::<bool>(),
    ) {
        let mut partition = with_large_keys(is_eventually_consistent);
        let (mut before, mut saved) = (seen(&partition), Vec::new());
        for (index, (what, number, at)) in steps.into_iter().enumerate() {
            let (bytes, is_kept) = (number.to_be_bytes(), index < kept);
            let at = at.map(|at| at + u64::from(is_kept));
            let effect = match what {
                0 => Effect::ExpireAt { key: SET, at },
                1 => Effect::ExpireAt { key: TEXT, at },
                2..4 if !is_eventually_consistent => Effect::Splice { key: TEXT, offset: number.into(), bytes: &bytes },
                _ => member(&bytes),
            };
            let key = if effect.key() == Some(SET) { SET } else { TEXT };
            if partition.get(DATABASE, key, NOW_MS, None).is_some() {
                saved.push((key, change(&mut partition, &effect)));
            }
            if is_kept {
                before = seen(&partition);
                saved.clear();
            }
        }
        for (key, undo_image) in saved.into_iter().rev() {
            partition.undo(DATABASE, key, undo_image);
        }
        partition.allocated_bytes();
        prop_assert_eq!(seen(&partition), before);
    }
}
