//! Patterns of `SORT` that name keys by element: `weight_*`, `object_*->field`, or `#` for the element itself.

use std::collections::BTreeSet;

use coterie_engine::Transaction;
use coterie_protocol::{DatabaseId, Slot};
use coterie_store::effect::Kind;
use coterie_store::{Entry, Text};

/// Returns whether all keys that a pattern can name are in the slot of a key: it has the same hash tag before its `*`.
pub fn stays_in_slot(pattern: &[u8], key: &[u8]) -> bool {
    let Some(star) = pattern.iter().position(|byte| *byte == b'*') else {
        return true;
    };
    let prefix = &pattern[..star];
    let mut from_brace = prefix.iter().skip_while(|byte| **byte != b'{');
    let has_tag = from_brace.position(|byte| *byte == b'}') > Some(1);
    has_tag && Slot::of(prefix) == Slot::of(key)
}

/// Returns the key that a pattern names for an element, and the field after `->`.
fn target<'p>(pattern: &'p [u8], element: &[u8]) -> Option<(Vec<u8>, Option<&'p [u8]>)> {
    let star = pattern.iter().position(|byte| *byte == b'*')?;
    let (before, after) = (&pattern[..star], &pattern[star + 1..]);
    let arrow = after.windows(2).position(|pair| pair == b"->");
    let (after, field) = match arrow {
        Some(arrow) if arrow + 2 < after.len() => (&after[..arrow], Some(&after[arrow + 2..])),
        _ => (after, None),
    };
    let key = [before, element, after].concat();
    Some((key, field))
}

/// Returns the keys that patterns name for elements, as far as their values have yet to be loaded.
pub fn cold_keys(
    patterns: &[&[u8]],
    elements: &[&[u8]],
    database: DatabaseId,
    transaction: &Transaction<'_>,
) -> BTreeSet<Vec<u8>> {
    let patterns = patterns.iter().filter(|_| transaction.may_have_stubs());
    let targets =
        patterns.flat_map(|pattern| elements.iter().filter_map(move |it| target(pattern, it)));
    let keys = targets.map(|(key, _)| key);
    keys.filter(|key| transaction.find(database, key).is_some_and(Entry::is_cold))
        .collect()
}

/// Returns the value that a pattern names for an element: a string, or the hash field after `->`.
pub fn look_up<'t>(
    pattern: &[u8],
    element: &'t [u8],
    database: DatabaseId,
    transaction: &'t Transaction<'_>,
) -> Option<Text<'t>> {
    if pattern == b"#" {
        return Some(element.into());
    }
    let (key, field) = target(pattern, element)?;
    let entry = transaction.find(database, &key)?;
    match field {
        Some(field) => {
            let hash = entry.hash()?;
            // The hash may still contain an expired field, which is removed only when a command accesses the hash
            // itself.
            let until = hash.expire_at(field);
            let is_over = until.is_some_and(|at| at < transaction.now_ms());
            hash.value(field).filter(|_| !is_over)
        }
        None => (entry.value_type() == Kind::String).then(|| entry.value().into()),
    }
}
