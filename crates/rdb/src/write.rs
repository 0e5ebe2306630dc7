//! Writes values as Redis 7.0 would.

use coterie_protocol::text::{format_double, parse_i64};
use coterie_store::effect::Kind;
use coterie_store::{Entry, HashView, ListView, SetView, SortedSetView};

use crate::listpack::{AMBIGUOUS_LENGTHS, Backlen, Builder};
use crate::older::encode_intset;
use crate::{StreamFormat, kinds, lzf, sign, stream};

/// Size limit for a node of a list in bytes, Redis' default.
const NODE_BYTES_MAX: usize = 8192;
/// Listpacks that might exceed this size in bytes are not written, because their lengths have 32 bits.
const PACK_BYTES_MAX: usize = 1 << 30;
/// Maximum size of a listpack element besides its own bytes.
const ITEM_BYTES: usize = 10;
/// Longest text that is checked for an integer.
const INTEGER_BYTES_MAX: usize = 11;
/// Longest text that is not compressed.
const SHORT_BYTES: usize = 20;
/// List node that is a listpack.
const PACKED: u64 = 2;

/// Encodes a key's value with its footer. `is_compact` tells whether Redis would hold a hash or sorted set as a
/// listpack, or a set as an intset.
pub fn encode(entry: &Entry, is_compact: bool) -> Vec<u8> {
    let mut out = Vec::new();
    put_value(
        entry,
        is_compact,
        (StreamFormat::Groups, Backlen::Padded),
        &mut out,
    );
    sign(out)
}

/// Appends the type and the value of a key. Only a stream depends on `format` and `backlen`: other types can do without listpacks.
pub(crate) fn put_value(
    entry: &Entry,
    is_compact: bool,
    (format, backlen): (StreamFormat, Backlen),
    out: &mut Vec<u8>,
) {
    match entry.value_type().kind() {
        _ if let Some(value) = entry.module() => {
            let place = coterie_types::RdbPlace {
                key: entry.key(),
                is_alone: false,
            };
            crate::module::put_module(&**value, place, out);
        }
        Kind::String => {
            out.push(kinds::STRING);
            put_string(entry.value(), out);
        }
        Kind::List => entry
            .list()
            .into_iter()
            .for_each(|list| put_list(list, out)),
        Kind::Set => (entry.set().into_iter()).for_each(|set| put_set(set, is_compact, out)),
        Kind::Hash => {
            (entry.hash().into_iter()).for_each(|hash| put_hash(hash, is_compact, out));
        }
        Kind::SortedSet => {
            let set = entry.sorted_set().into_iter();
            set.for_each(|set| put_sorted_set(set, is_compact, out));
        }
        Kind::Stream => {
            (entry.stream().into_iter()).for_each(|it| stream::encode(it, format, backlen, out));
        }
    }
}

/// Encodes a key's value for `RESTORE` on a Coterie node, with what Redis 7.0 has no room for: siblings, the expiry of
/// fields and members, when consumers were last active, and the receipts of idempotent adds.
pub fn encode_exact(entry: &Entry) -> Vec<u8> {
    let mut out = Vec::new();
    if let Some(value) = entry.module() {
        return crate::exact::whole(&**value);
    }
    if let Some(stream) = entry.stream() {
        stream::encode(
            stream,
            StreamFormat::exact(entry),
            Backlen::Padded,
            &mut out,
        );
    } else if entry.kind() == Kind::Hash || entry.next_lapse().is_some() {
        let (mut count, mut fields) = (0, Vec::new());
        entry.for_each_element(|field, value, until| {
            count += 1;
            put_number(until.map_or(0, |at| at.max(1)), &mut fields);
            put_string(field, &mut fields);
            if entry.kind() == Kind::Hash {
                put_string(value, &mut fields);
            }
        });
        out.extend_from_slice(exact_head(entry.kind()));
        put_number(count, &mut out);
        out.append(&mut fields);
    } else if entry.stored_type() == Kind::String {
        // Not compressed: a node expects long work only of a long request.
        out.push(kinds::STRING);
        put_number(entry.value().len() as u64, &mut out);
        out.extend_from_slice(entry.value());
    } else {
        return encode(entry, false);
    }
    sign(out)
}

/// Returns the bytes before the number of elements, for a hash or set in which each follows its expiry itself.
pub(crate) fn exact_head(kind: Kind) -> &'static [u8] {
    match kind {
        // The earliest expiry is 1.
        Kind::Set => &[kinds::SET_UNTIL, 1, 0, 0, 0, 0, 0, 0, 0],
        _ => &[kinds::HASH_UNTIL_EARLY],
    }
}

/// Appends a number in its shortest encoding.
pub fn put_number(number: u64, out: &mut Vec<u8>) {
    match number {
        0..64 => out.push(number as u8),
        64..0x4000 => out.extend_from_slice(&(number as u16 | 0x4000).to_be_bytes()),
        0x4000..=0xffff_ffff => {
            out.push(0x80);
            out.extend_from_slice(&(number as u32).to_be_bytes());
        }
        _ => {
            out.push(0x81);
            out.extend_from_slice(&number.to_be_bytes());
        }
    }
}

/// Appends a string: as an integer, compressed, or as it is.
pub fn put_string(text: &[u8], out: &mut Vec<u8>) {
    if text.len() <= INTEGER_BYTES_MAX
        && let Some(number) = parse_i64(text).and_then(|number| i32::try_from(number).ok())
    {
        return put_integer(number, out);
    }
    if text.len() > SHORT_BYTES
        && let Some(compressed) = lzf::compress(text)
    {
        out.push(0xc3);
        put_number(compressed.len() as u64, out);
        put_number(text.len() as u64, out);
        out.extend_from_slice(&compressed);
        return;
    }
    put_number(text.len() as u64, out);
    out.extend_from_slice(text);
}

fn put_integer(number: i32, out: &mut Vec<u8>) {
    let bytes = number.to_le_bytes();
    let (encoding, length) = match number {
        -0x80..0x80 => (0xc0, 1),
        -0x8000..0x8000 => (0xc1, 2),
        _ => (0xc2, 4),
    };
    out.push(encoding);
    out.extend_from_slice(&bytes[..length]);
}

fn put_list(list: ListView<'_>, out: &mut Vec<u8>) {
    let mut nodes: Vec<Vec<u8>> = Vec::new();
    let mut pack = Builder::new();
    for value in list.values() {
        if value.len() >= PACK_BYTES_MAX || AMBIGUOUS_LENGTHS.contains(&value.len()) {
            return put_plain_list(list, out);
        }
        let is_full = pack.len() + value.len() + ITEM_BYTES > NODE_BYTES_MAX;
        if is_full && !pack.is_empty() {
            let full = std::mem::replace(&mut pack, Builder::new());
            nodes.push(full.finish());
        }
        pack.push(&value);
    }
    if !pack.is_empty() {
        nodes.push(pack.finish());
    }
    out.push(kinds::LIST_QUICKLIST_2);
    put_number(nodes.len() as u64, out);
    for node in nodes {
        put_number(PACKED, out);
        put_string(&node, out);
    }
}

/// Appends a list without listpacks, which the reader then builds in its own way.
fn put_plain_list(list: ListView<'_>, out: &mut Vec<u8>) {
    out.push(kinds::LIST);
    put_number(list.len() as u64, out);
    list.values().for_each(|value| put_string(&value, out));
}

/// Whether this many texts of at most this length fit into a listpack that all servers read.
fn fits(count: usize, longest: usize) -> bool {
    longest < AMBIGUOUS_LENGTHS[0]
        && count.saturating_mul(longest.saturating_add(ITEM_BYTES)) < PACK_BYTES_MAX
}

fn put_set(set: SetView<'_>, is_compact: bool, out: &mut Vec<u8>) {
    let integers: Option<Vec<i64>> = (is_compact && fits(set.len(), ITEM_BYTES))
        .then(|| set.members().map(|member| parse_i64(&member)).collect())
        .flatten();
    if let Some(mut integers) = integers {
        integers.sort_unstable();
        out.push(kinds::SET_INTSET);
        return put_string(&encode_intset(&integers), out);
    }
    out.push(kinds::SET);
    put_number(set.len() as u64, out);
    set.members().for_each(|member| put_string(&member, out));
}

fn put_hash(hash: HashView<'_>, is_compact: bool, out: &mut Vec<u8>) {
    if is_compact && fits(2 * hash.len(), hash.longest_bytes()) {
        let mut pack = Builder::new();
        for (field, value) in hash.pairs() {
            pack.push(&field);
            pack.push(&value);
        }
        out.push(kinds::HASH_LISTPACK);
        return put_string(&pack.finish(), out);
    }
    out.push(kinds::HASH);
    put_number(hash.len() as u64, out);
    for (field, value) in hash.pairs() {
        put_string(&field, out);
        put_string(&value, out);
    }
}

fn put_sorted_set(set: SortedSetView<'_>, is_compact: bool, out: &mut Vec<u8>) {
    if is_compact && fits(2 * set.len(), set.longest_bytes().max(32)) {
        let mut pack = Builder::new();
        let mut text = Vec::new();
        for (member, score) in set.members() {
            pack.push(&member);
            text.clear();
            format_double(score, &mut text);
            pack.push(&text);
        }
        out.push(kinds::SORTED_SET_LISTPACK);
        return put_string(&pack.finish(), out);
    }
    out.push(kinds::SORTED_SET_2);
    put_number(set.len() as u64, out);
    // Highest score first, as Redis does: the reader then inserts at the beginning, which is fast.
    for (member, score) in set.members().rev() {
        put_string(&member, out);
        out.extend_from_slice(&score.to_le_bytes());
    }
}
