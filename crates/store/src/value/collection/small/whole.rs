//! Packs a new collection at once, which spares a search, three moves and an allocation for each element.

use coterie_protocol::text::parse_i64;
use smallvec::SmallVec;

use super::record::{self, Buffer, Shape, width_of};
use super::records::tag_of;
use super::{COPIED_BYTES_MAX, ELEMENT_BYTES_MAX, HEADER_BYTES, LEN_MAX, WIDE, fits};
use crate::effect::Kind;
use crate::value::blocks::{Block, name_of};
use crate::value::collection::{Extent, Score};

/// Bytes of an element besides its name and value: head, size and tag.
const OVERHEAD_BYTES_MAX: usize = 4;

/// An element with its value.
type Pair<'a> = (&'a [u8], &'a [u8]);

/// Returns the bytes that setting these elements one by one would result in. `None` if they may exceed the limits, or
/// don't come each once and in the order in which they are stored.
pub fn packed<'a>(kind: Kind, pairs: impl Iterator<Item = Pair<'a>>) -> Option<Buffer> {
    let pairs: SmallVec<Pair<'a>, 16> = pairs.take(LEN_MAX.get() + 1).collect();
    let (first, _) = pairs.first().filter(|_| pairs.len() <= LEN_MAX.get())?;
    if kind == Kind::List {
        return list(&pairs);
    }
    let mut extent = Extent {
        peak_len: pairs.len() as u32,
        ..Extent::default()
    };
    (pairs.iter()).for_each(|(name, value)| extent.note(kind, name, value));
    let is_plain = kind == Kind::Set && pairs.iter().all(|(_, value)| value.is_empty());
    let sizes = pairs
        .iter()
        .map(|(name, value)| name.len() + value.len() + OVERHEAD_BYTES_MAX);
    let bytes_max = HEADER_BYTES + sizes.sum::<usize>();
    let shape = match kind {
        _ if !fits(kind, extent) || extent.has_long() && bytes_max > COPIED_BYTES_MAX => {
            return None;
        }
        Kind::Hash
            if pairs
                .iter()
                .all(|(name, _)| name.len() <= ELEMENT_BYTES_MAX) =>
        {
            Shape::Fields
        }
        Kind::SortedSet if are_ranked(&pairs) => Shape::Scored,
        Kind::Set if is_plain && !extent.has_text => Shape::Integers,
        // Integers before the first text would have been sorted.
        Kind::Set if is_plain && parse_i64(first).is_none() => Shape::Members,
        _ => return None,
    };
    let mut out = Buffer::with_capacity(bytes_max);
    out.extend_from_slice_copy(&extent.header(kind as u8));
    out.extend_from_slice_copy(&(pairs.len() as u16).to_le_bytes());
    match shape {
        Shape::Integers => put_integers(&pairs, &mut out)?,
        _ => put_records(shape, &pairs, &mut out)?,
    }
    Some(out)
}

/// Whether all values are scores, and the members are in their order.
fn are_ranked(pairs: &[Pair<'_>]) -> bool {
    let is_score = |(_, value): &Pair<'_>| Score::encode(Score::decode(value)) == *value;
    let ranks = pairs
        .iter()
        .map(|(name, value)| (Score::decode(value), name));
    pairs.iter().all(is_score) && ranks.is_sorted()
}

fn put_integers(pairs: &[Pair<'_>], out: &mut Buffer) -> Option<()> {
    let numbers = pairs.iter().map(|(name, _)| parse_i64(name));
    let numbers: SmallVec<i64, 16> = numbers.collect::<Option<_>>()?;
    let width = numbers.iter().copied().map(width_of).max()?;
    for number in &numbers {
        out.extend_from_slice_copy(&number.to_be_bytes()[8 - width..]);
    }
    numbers.is_sorted_by(|one, next| one < next).then_some(())
}

fn put_records(shape: Shape, pairs: &[Pair<'_>], out: &mut Buffer) -> Option<()> {
    let [mut high_sizes, mut sizes, mut tags] = [[0; LEN_MAX.largest()]; 3];
    for (index, (name, value)) in pairs.iter().enumerate() {
        let (start, tag) = (out.len(), tag_of(name));
        let mut earlier = tags.iter().zip(&pairs[..index]);
        if earlier.any(|(other, pair)| *other == tag && pair.0 == *name) {
            return None;
        }
        record::encode(shape, (name, value, None), out);
        [sizes[index], high_sizes[index]] = ((out.len() - start) as u16).to_le_bytes();
        tags[index] = tag;
    }
    let high_sizes = &high_sizes[..pairs.len()];
    if high_sizes.iter().any(|high| *high > 0) {
        out[0] |= WIDE;
        out.extend_from_slice_copy(high_sizes);
    }
    out.extend_from_slice_copy(&sizes[..pairs.len()]);
    out.extend_from_slice_copy(&tags[..pairs.len()]);
    Some(())
}

fn list(pairs: &[Pair<'_>]) -> Option<Buffer> {
    let bytes: usize = pairs.iter().map(|(_, value)| value.len()).sum();
    // With room for heads and gaps, no step on the way exceeds the limit.
    if bytes > COPIED_BYTES_MAX / 2 {
        return None;
    }
    let mut block = Block::copy_of(&Block::new(Kind::List).view(), bytes + 2 * pairs.len());
    for (position, value) in pairs {
        block.set(name_of(Kind::List, position)?, value);
    }
    Some(block.view().inline(&[Kind::List as u8]).into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::effect::StringEncoding;
    use crate::{Entry, Parts};

    /// Around three limits: of a short element (64), of a size in one byte (255), and of two long elements (8 KiB).
    const LENGTHS: [usize; 10] = [0, 5, 64, 65, 253, 254, 256, 4086, 4089, 4095];

    fn pair(kind: Kind, (name, value): (i16, u8)) -> (Vec<u8>, Vec<u8>) {
        let text = match name {
            ..-5 => vec![b'n'; LENGTHS[usize::from(value)]],
            -5..-3 => vec![b'n'; (-name * 14) as usize],
            _ => (i32::from(name) * 100).to_string().into_bytes(),
        };
        match kind {
            Kind::List => (vec![0x80, 0, 0, 0, 0, 0, 0, name as u8, 0, 1], text),
            Kind::Set => (text, Vec::new()),
            Kind::SortedSet => (text, Score::encode(f64::from(value) / 2.0).to_vec()),
            _ => (text, vec![b'1'; LENGTHS[usize::from(value)]]),
        }
    }

    /// Goes through all collections of two elements, the limit in tests.
    #[test]
    fn the_bytes_are_those_of_one_element_after_the_other() {
        let elements = Vec::from_iter(
            (-6..4).flat_map(|name| (0..LENGTHS.len() as u8).map(move |value| (name, value))),
        );
        let parts = Parts {
            key: b"key",
            value: &[],
            encoding: StringEncoding::Raw,
            expire_at: None,
            version: Default::default(),
            incarnation: Default::default(),
            access: 0,
        };
        for kind in [Kind::Hash, Kind::Set, Kind::SortedSet, Kind::List] {
            let mut compared = 0;
            for (one, other) in elements
                .iter()
                .flat_map(|one| elements.iter().map(move |other| (one, other)))
            {
                let pairs = [pair(kind, *one), pair(kind, *other)];
                let pairs = pairs.iter().map(|(name, value)| (&name[..], &value[..]));
                let Some(at_once) = packed(kind, pairs.clone()) else {
                    continue;
                };
                let mut entry = Entry::with_nothing(&parts, kind, 7);
                pairs.for_each(|(name, value)| entry.set_element(name, value, 7));
                assert_eq!(
                    entry.small().map(|it| it.0),
                    Some(&at_once[..]),
                    "{kind:?} {one:?} {other:?}"
                );
                compared += 1;
            }
            assert!(compared > 300, "{kind:?}: {compared}");
        }
    }
}
