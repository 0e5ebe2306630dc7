//! Tests of growth, walks and samples of a table.

use std::cell::Cell;
use std::collections::BTreeSet;

use proptest::prelude::*;

use super::*;

#[derive(Clone, Copy, PartialEq, Debug)]
struct Number(u64);

impl Hashed for Number {
    fn hash_with(&self, seed: u64) -> u64 {
        xxhash_rust::xxh3::xxh3_64_with_seed(&self.0.to_le_bytes(), seed)
    }
}

fn insert(table: &mut Table<Number>, n: u64) {
    let hash = Number(n).hash_with(1);
    if table.find(hash, |e| e.0 == n).is_none() {
        table.insert(hash, Number(n));
    }
}

fn remove(table: &mut Table<Number>, n: u64) {
    table.remove(Number(n).hash_with(1), |e| e.0 == n);
}

#[test]
fn grows_and_shrinks() {
    let mut table = Table::new(1);
    (0..50_000).for_each(|n| insert(&mut table, n));
    assert_eq!(table.len(), 50_000);
    assert!(table.segments.len() > 64);
    assert!((0..50_000).all(|n| table.find(Number(n).hash_with(1), |e| e.0 == n).is_some()));
    (0..49_990).for_each(|n| remove(&mut table, n));
    assert_eq!(table.iter().count(), 10);
    assert!(
        table.segments.len() <= 2,
        "{} segments",
        table.segments.len()
    );
}

/// A table of Redis takes 13.9 bytes when it is fullest.
#[test]
fn an_element_takes_about_the_same_memory_at_every_size() {
    let mut table = Table::new(1);
    for n in 1..70_000u32 {
        let entry = crate::Entry::element(&n.to_le_bytes(), b"", None);
        table.insert(entry.hash_with(1), entry);
        let bytes = table.allocated_bytes() as f64 / n as f64;
        assert!(n < 16_000 || bytes < 13.9, "{bytes} at {n}");
    }
}

#[test]
fn samples_prefer_no_positions() {
    let mut table = Table::new(1);
    (0..20_000).for_each(|n| insert(&mut table, n));
    let mut quarters = [0; 4];
    for n in 0..20_000 {
        table.sample(Number(n).hash_with(2), 1, |it| {
            quarters[(position(it.hash_with(1)) >> (POSITION_BITS - 2)) as usize] += 1;
        });
    }
    assert!(
        quarters.iter().all(|it| (4700..5300).contains(it)),
        "{quarters:?}"
    );
}

#[test]
fn reserved_room_is_filled_with_little_growth_and_keeps_cursors_valid() {
    let mut table = Table::new(1);
    (0..1000).for_each(|n| insert(&mut table, n));
    let mut seen = Vec::new();
    let cursor = table.scan(0, 400, |e| seen.push(e.0)).unwrap();
    table.reserve(8000);
    assert_eq!(table.scan(cursor, usize::MAX, |e| seen.push(e.0)), None);
    seen.sort_unstable();
    assert!(seen.into_iter().eq(0..1000));
    let (segments, bytes) = (table.segments.len(), table.allocated_bytes());
    (1000..8000).for_each(|n| insert(&mut table, n));
    assert_eq!((table.len(), table.segments.len()), (8000, segments));
    assert!(table.allocated_bytes() < bytes / 10 * 11);
    (0..8000).for_each(|n| remove(&mut table, n));
    assert_eq!(table.segments.len(), 1);
}

#[test]
fn a_walk_in_small_steps_hashes_few_elements_that_it_does_not_visit() {
    struct Counted<'a>(Number, &'a Cell<usize>);
    impl Hashed for Counted<'_> {
        fn hash_with(&self, seed: u64) -> u64 {
            self.1.set(self.1.get() + 1);
            self.0.hash_with(seed)
        }
    }
    let hashes = Cell::new(0);
    let mut table = Table::new(1);
    (0..10_000).for_each(|n| table.insert(Number(n).hash_with(1), Counted(Number(n), &hashes)));
    hashes.set(0);
    let (mut cursor, mut visited) = (Some(0), 0);
    while let Some(from) = cursor {
        cursor = table.scan(from, 10, |_| visited += 1);
    }
    assert_eq!(visited, 10_000);
    assert!(hashes.get() < 2 * visited, "{hashes:?}");
}

proptest! {
    /// SCAN's guarantee: an element that is present during the whole walk is visited exactly once.
    #[test]
    fn a_walk_sees_what_stays(stays in 0u64..2000, churn in prop::collection::vec((2000u64..6000, any::<bool>()), 0..3000), count in 1usize..300, until in any::<bool>()) {
        let mut table = Table::new(1);
        (0..stays).for_each(|n| insert(&mut table, n));
        let mut churn = churn.into_iter();
        let mut seen = Vec::new();
        let mut cursor = Some(0);
        while let Some(from) = cursor {
            let before = seen.len();
            cursor = if until {
                table.scan_until(from, |e| {
                    seen.push(e.0);
                    seen.len() - before >= count
                })
            } else {
                table.scan(from, count, |e| seen.push(e.0))
            };
            prop_assert!(seen.len() - before >= count || cursor.is_none());
            for (n, add) in churn.by_ref().take(count) {
                if add { insert(&mut table, n) } else { remove(&mut table, n) }
            }
        }
        let stayed: Vec<u64> = seen.iter().copied().filter(|n| *n < 2000).collect();
        prop_assert_eq!(stayed.len() as u64, stays);
        prop_assert_eq!(stayed.into_iter().collect::<BTreeSet<_>>().len() as u64, stays);
    }

    #[test]
    fn samples_come_from_the_table(numbers in prop::collection::btree_set(any::<u64>(), 1..1000), random in any::<u64>()) {
        let mut table = Table::new(1);
        numbers.iter().for_each(|n| insert(&mut table, *n));
        let mut sampled = Vec::new();
        table.sample(random, 5, |e| sampled.push(e.0));
        prop_assert!(!sampled.is_empty() && sampled.len() <= 5);
        prop_assert!(sampled.iter().all(|n| numbers.contains(n)));
    }
}
