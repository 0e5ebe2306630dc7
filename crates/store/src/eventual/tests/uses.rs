//! Tests that a key counts as new if it is created where a tombstone or an expired value remains: in its access bits, and
//! in the size of its database.

use super::*;
use crate::access::LfuSettings;

const LONG_AGO_MS: u64 = 1_700_000_000_000;
const LATER_MS: u64 = LONG_AGO_MS + 100_000_000;
const KEY: &[u8] = b"k";

/// Every effect that can create a key.
fn creations() -> Vec<Effect<'static>> {
    let (key, kind) = (KEY, Kind::Hash);
    let (base, total, delta) = (Stamp::ZERO, 1, 1);
    let put = |value, expire_at| Effect::Put {
        key,
        value,
        encoding: StringEncoding::of(value),
        expire_at,
    };
    vec![
        put(b"text", None),
        put(b"text", Some(LATER_MS + 50_000)),
        Effect::Count {
            key,
            base,
            total,
            delta,
        },
        Effect::ElementSet {
            kind,
            key,
            element: b"e",
            value: b"1",
        },
        Effect::ElementSet {
            kind: Kind::Set,
            key,
            element: b"1",
            value: b"",
        },
        Effect::FieldUntil {
            kind,
            key,
            field: b"f",
            value: b"1",
            at: LATER_MS + 50_000,
        },
        Effect::HashCount {
            key,
            field: b"f",
            base,
            total,
            delta,
        },
        Effect::AttributeSet {
            key,
            name: &[0; 8],
            value: &[0; 40],
        },
    ]
}

/// A partition in which a key existed before and was deleted, or expired.
fn left_behind(expired: bool, clock: &AccessClock) -> Partition {
    let mut partition = replica();
    let database = DatabaseId(0);
    let mut version = Version::new(LONG_AGO_MS, 0);
    let mut merge = |effect: &Effect<'_>| {
        version = version.successor();
        partition.merge(database, effect, Stamp::new(version, Incarnation(1)), clock);
    };
    let long = [b'x'; 200];
    merge(&Effect::ElementSet {
        kind: Kind::Hash,
        key: KEY,
        element: &long,
        value: b"1",
    });
    if expired {
        let at = Some(LONG_AGO_MS + 10);
        merge(&Effect::ExpireAt { key: KEY, at });
        let found = partition.get(database, KEY, LONG_AGO_MS + 20, None);
        assert!(found.is_none());
    } else {
        merge(&Effect::ElementDelete {
            kind: Kind::Hash,
            key: KEY,
            element: &long,
        });
    }
    partition
}

#[test]
fn a_key_is_new_whatever_is_remembered_of_it() {
    let lfu = LfuSettings {
        log_factor: 10,
        decay_minutes: 1,
    };
    for (policy, expired) in [
        (None, false),
        (None, true),
        (Some(lfu), false),
        (Some(lfu), true),
    ] {
        for creation in creations() {
            let mut partition = left_behind(expired, &AccessClock::new(LONG_AGO_MS, policy));
            let clock = AccessClock::new(LATER_MS, policy);
            let database = DatabaseId(0);
            let version = Version::new(LATER_MS, 0);
            let settled = version;
            let anew = Effect::Anew { key: KEY, settled };
            partition.merge(database, &anew, Stamp::new(version, Incarnation(2)), &clock);
            let stamp = Stamp::new(version.successor(), Incarnation(2));
            let creation = match creation {
                Effect::Count { delta, .. } => {
                    partition.next_count(database, KEY, Incarnation(2), delta)
                }
                Effect::HashCount { field, delta, .. } => {
                    partition.next_field_count(database, KEY, field, Incarnation(2), delta)
                }
                other => other,
            };
            partition.merge(database, &creation, stamp, &clock);
            let entry = partition.get(database, KEY, LATER_MS, None).unwrap();
            assert_eq!(entry.access(), clock.initial(), "{creation:?}, {policy:?}");
            if let Some(hash) = entry.hash() {
                assert!(
                    hash.longest_bytes() < 10,
                    "{creation:?}: as long as one that is gone"
                );
            }
        }
    }
}

#[test]
fn what_another_node_writes_counts_as_a_use() {
    let database = DatabaseId(0);
    for effect in creations() {
        let mut partition = replica();
        let mut at = |now_ms| {
            let (clock, version) = (AccessClock::new(now_ms, None), Version::new(now_ms, 0));
            let effect = match effect {
                Effect::Count { delta, .. } => {
                    partition.next_count(database, KEY, Incarnation(2), delta)
                }
                Effect::HashCount { field, delta, .. } => {
                    partition.next_field_count(database, KEY, field, Incarnation(2), delta)
                }
                other => other,
            };
            partition.merge(
                database,
                &effect,
                Stamp::new(version, Incarnation(2)),
                &clock,
            );
            let entry = partition.get(database, KEY, now_ms, None).unwrap();
            clock.idle_seconds(entry.access())
        };
        assert_eq!(at(LONG_AGO_MS), 0, "{effect:?}");
        assert_eq!(at(LATER_MS), 0, "{effect:?}");
    }
}
