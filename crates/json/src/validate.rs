//! Checks that bytes from outside are the canonical encoding of a value.

use std::collections::HashSet;

use coterie_types::Malformed;

use crate::node::Node;
use crate::number::Number;
use crate::packed::{self, Values};

/// Objects with more members than this are checked with a hash table.
const FEW_MEMBERS: usize = 64;

/// Takes the first value, which may have this many levels of containers.
pub fn take_value<'a>(bytes: &mut &'a [u8], levels: usize) -> Result<Node<'a>, Malformed> {
    let value = packed::take(bytes).filter(|value| is_valid(value, levels));
    value.map(packed::read).ok_or(Malformed)
}

#[inline]
fn is_valid(value: &[u8], levels: usize) -> bool {
    match packed::read(value) {
        Node::Null | Node::Bool(_) => true,
        Node::Number(number) => {
            is_valid_number(number) && packed::number_bytes(number) == value.len()
        }
        Node::String(_) => is_valid_string(value),
        Node::Array(_) => levels > 0 && is_valid_array(value, levels - 1),
        Node::Object(_) => levels > 0 && is_valid_object(value, levels - 1),
    }
}

fn is_valid_number(number: Number) -> bool {
    match number {
        Number::Integer(_) => true,
        Number::Unsigned(number) => i64::try_from(number).is_err(),
        Number::Float(number) => number.is_finite(),
    }
}

#[inline]
fn is_valid_string(value: &[u8]) -> bool {
    let text = packed::string(value);
    packed::string_bytes(text.len()) == value.len()
        && (text.is_ascii() || str::from_utf8(text).is_ok())
}

fn is_valid_array(array: &[u8], levels: usize) -> bool {
    let all = Values::of(array);
    let mut rest = all;
    let are_valid = (0..all.count).all(|_| match all.dense {
        Some(_) => rest
            .next()
            .and_then(Node::as_number)
            .is_some_and(is_valid_number),
        None => rest.next_encoding().is_some_and(|it| is_valid(it, levels)),
    });
    are_valid
        && rest.body.is_empty()
        && packed::dense_tag(all) == all.dense
        && packed::has_canonical_header(array)
}

fn is_valid_object(object: &[u8], levels: usize) -> bool {
    let all = Values::of(object);
    let mut rest = all;
    let is_name = |name: &[u8]| packed::is_string(name[0]) && is_valid_string(name);
    let are_valid = (0..all.count / 2).all(|_| {
        rest.next_encoding().is_some_and(is_name)
            && rest.next_encoding().is_some_and(|it| is_valid(it, levels))
    });
    are_valid
        && rest.body.is_empty()
        && !repeats_a_name(all)
        && packed::has_canonical_header(object)
}

/// Returns whether two members of an object have the same name.
pub fn repeats_a_name(members: Values<'_>) -> bool {
    let names = || {
        let mut rest = members;
        std::iter::from_fn(move || {
            rest.next_encoding()
                .filter(|_| rest.next_encoding().is_some())
        })
    };
    if members.count > 2 * FEW_MEMBERS {
        let mut seen = HashSet::with_capacity(members.count / 2);
        return !names().all(|name| seen.insert(name));
    }
    // A Bloom filter spares most names the comparison with those before them.
    let mut seen = [0u64; 16];
    names().enumerate().any(|(position, name)| {
        let sample = [
            name[0],
            name[name.len() / 2],
            name[name.len().saturating_sub(2)],
            name[name.len() - 1],
        ];
        let hash = u32::from_le_bytes(sample).wrapping_mul(0x9e37_79b1) >> 22;
        let (word, bit) = (&mut seen[hash as usize / 64], 1 << (hash % 64));
        let may_repeat = *word & bit != 0;
        *word |= bit;
        may_repeat && names().take(position).any(|earlier| earlier == name)
    })
}
