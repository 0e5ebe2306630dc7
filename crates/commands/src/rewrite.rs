//! Stores a new form of a string, and logs only the bytes that differ from the old one.

use std::ops::Range;

use coterie_executor::{Call, CommandResult};
use coterie_store::effect::{Effect, Kind, StringEncoding};

/// Number of bytes that are compared at once.
const BLOCK_BYTES: usize = 64;
/// Cost of a splice besides its key and bytes. Most of it stands for the lookup on each replica.
const SPLICE_BYTES: usize = 64;
/// Limit of the splices of one string, since each may need an undo record.
const SPLICES_MAX: usize = 4096;

/// Sets a key to a string, which must not be empty and counts as edited in place. It is logged whole unless splices save
/// `saving_min` bytes.
pub(crate) fn rewrite(
    call: &mut Call<'_, '_>,
    key: &[u8],
    value: &[u8],
    expire_at: Option<u64>,
    saving_min: usize,
) -> CommandResult {
    let old = call.transaction.find(call.database, key).filter(|it| {
        !it.is_cold() && it.value_type() == Kind::String && it.expire_at() == expire_at
    });
    // A distributed transaction may have only an outline of the old value.
    let old = old.filter(|_| {
        !call.transaction.is_eventually_consistent() && !call.transaction.is_tentative()
    });
    let overhead = key.len() + SPLICE_BYTES;
    let ranges = old
        .and_then(|it| differences(it.value(), value, overhead))
        .filter(|ranges| {
            let cost: usize = ranges.iter().map(|it| it.len() + overhead).sum();
            cost + saving_min <= value.len() + overhead
        });
    let splice = |range: Range<usize>| Effect::Splice {
        key,
        offset: range.start as u64,
        bytes: &value[range],
    };
    let effects = match ranges {
        // The key still needs a new version, and its encoding.
        Some(ranges) if ranges.is_empty() => vec![splice(0..1)],
        Some(ranges) => ranges.into_iter().map(splice).collect(),
        None => vec![Effect::Put {
            key,
            value,
            encoding: StringEncoding::Raw,
            expire_at,
        }],
    };
    call.reserve(&effects, 0)?;
    call.transaction.apply_all(call.database, &effects);
    Ok(())
}

/// Returns the ranges of `new` that turn `old` into it, joined across gaps of up to `overhead` bytes; `None` if it is shorter.
fn differences(old: &[u8], new: &[u8], overhead: usize) -> Option<Vec<Range<usize>>> {
    let (old_blocks, old_rest) = old.as_chunks::<BLOCK_BYTES>();
    let (new_blocks, new_rest) = new.get(..old.len())?.as_chunks::<BLOCK_BYTES>();
    let changed = (old_blocks.iter().zip(new_blocks).enumerate())
        .filter(|(_, (old, new))| !are_equal(old, new))
        .filter_map(|(index, (old, new))| difference(index * BLOCK_BYTES, old, new))
        .chain(difference(old.len() - old_rest.len(), old_rest, new_rest))
        .chain((old.len() < new.len()).then_some(old.len()..new.len()));
    let mut ranges: Vec<Range<usize>> = Vec::new();
    for range in changed {
        let is_full = ranges.len() == SPLICES_MAX;
        match ranges.last_mut() {
            Some(last) if is_full || range.start <= last.end + overhead => last.end = range.end,
            _ => ranges.push(range),
        }
    }
    Some(ranges)
}

/// Compares in parts that fit a vector register, since a whole block would take a call of `memcmp`.
fn are_equal(old: &[u8; BLOCK_BYTES], new: &[u8; BLOCK_BYTES]) -> bool {
    let mut parts = old.as_chunks::<16>().0.iter().zip(new.as_chunks::<16>().0);
    parts.all(|(old, new)| old == new)
}

/// Returns the range from the first to the last byte in which two blocks at an offset differ.
fn difference(offset: usize, old: &[u8], new: &[u8]) -> Option<Range<usize>> {
    let differs = || old.iter().zip(new).map(|(old, new)| old != new);
    Some(offset + differs().position(|it| it)?..offset + differs().rposition(|it| it)? + 1)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn few_bytes_turn_the_old_string_into_the_new(
            length in 900..1000usize,
            edits in prop::collection::vec(0..1000usize, 0..8),
        ) {
            let (mut old, mut new) = (vec![0; length], [0; 1000]);
            edits.iter().for_each(|at| new[*at] = 1);
            prop_assert!(differences(&new, &old, 8).is_none());
            let ranges = differences(&old, &new, 8).unwrap();
            prop_assert!(ranges.len() <= edits.len() + 1);
            old.resize(new.len(), 2);
            for range in ranges {
                old[range.clone()].copy_from_slice(&new[range]);
            }
            prop_assert_eq!(old, new);
        }
    }
}
