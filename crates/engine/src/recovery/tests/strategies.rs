//! Generates the histories.

use super::*;

fn change() -> impl Strategy<Value = Change> {
    let ttl = || prop::option::of(1u64..100);
    let bytes = || prop_oneof![20 => 0usize..60, 2 => 900usize..3000, 1 => Just(70_000usize)];
    let kind = prop_oneof![
        4 => (bytes(), any::<u8>(), ttl()).prop_map(|(bytes, fill, ttl)| Kind::Put { bytes, fill, ttl }),
        3 => (0u64..1200, 0usize..60, any::<u8>())
            .prop_map(|(offset, bytes, fill)| Kind::Splice { offset, bytes, fill }),
        2 => ttl().prop_map(|ttl| Kind::Expire { ttl }),
        2 => Just(Kind::Delete),
        6 => (kind(), prop::collection::vec((0..ELEMENTS, bytes()), 1..6))
            .prop_map(|(kind, elements)| Kind::Set { kind, elements }),
        6 => prop::collection::vec(0..ELEMENTS, 1..4).prop_map(|elements| Kind::Remove { elements }),
        2 => prop::collection::vec((0..3u8, any::<bool>()), 1..4).prop_map(|names| Kind::Attributes { names }),
        3 => (0..ELEMENTS, 0..ELEMENTS).prop_map(|(a, b)| Kind::Cut(a.min(b), a.max(b))),
        1 => (0..=ELEMENTS).prop_map(|below| Kind::Trim { below }),
    ];
    (0..DATABASES, 0..KEYS, kind).prop_map(|(database, key, kind)| Change {
        database,
        key,
        kind,
    })
}

fn kind() -> impl Strategy<Value = coterie_store::Kind> {
    let kinds = [
        coterie_store::Kind::Hash,
        coterie_store::Kind::Set,
        coterie_store::Kind::SortedSet,
        coterie_store::Kind::List,
        coterie_store::Kind::Stream,
    ];
    prop::sample::select(kinds.to_vec())
}

pub(super) fn step() -> impl Strategy<Value = Step> {
    let changes = || prop::collection::vec(change(), 2..7);
    let act = prop_oneof![
        8 => change().prop_map(Act::Change),
        2 => (0..DATABASES, 0..KEYS, 0..DATABASES).prop_map(|(to, key, from)| Act::Copy(to, key, from)),
        3 => (0..DATABASES, 0..KEYS, 0..DATABASES).prop_map(|(to, key, from)| Act::Move(to, key, from)),
        1 => (0..DATABASES).prop_map(Act::Clear),
        1 => (0..DATABASES, 1..DATABASES).prop_map(|(a, n)| Act::Swap(a, (a + n) % DATABASES)),
    ];
    let acts = prop::collection::vec(act, 1..9);
    prop_oneof![
        20 => change().prop_map(Step::One),
        8 => changes().prop_map(Step::Many),
        2 => changes().prop_map(Step::Abandoned),
        4 => (acts, any::<bool>()).prop_map(|(acts, keep)| Step::Transaction(acts, keep)),
        1 => (0..DATABASES).prop_map(Step::Clear),
        5 => (0..DATABASES, 0..KEYS, 0..DATABASES).prop_map(|(to, key, from)| Step::FollowedRename(to, key, from)),
        1 => Just(Step::ClearAll),
        1 => (0..DATABASES, 0..DATABASES).prop_map(|(a, b)| Step::Swap(a, b)),
        4 => (1u64..60).prop_map(Step::Pass),
        3 => (0..DATABASES, 0..KEYS).prop_map(|(database, key)| Step::Look(database, key)),
        1 => Just(Step::Collect),
    ]
}

pub(super) fn chapter() -> impl Strategy<Value = Chapter> {
    let steps = |most| prop::collection::vec(step(), 0..most);
    prop_oneof![
        (steps(120), 1usize..5).prop_map(|(steps, pace)| Chapter::Checkpoint(steps, pace)),
        steps(60).prop_map(Chapter::Restart),
    ]
}
