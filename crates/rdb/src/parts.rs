//! Splits a large collection that has no pages into payloads for `RESTORE` and `COTERIE.BACKUP APPEND`.

use coterie_store::{Entry, Kind};

use crate::write::exact_head;
use crate::{kinds, put_number, sign};

/// Returns payloads of about this size, each with the number of elements before it. `None` for a value that is small, or that
/// [`Payloads`](crate::Payloads) has to encode.
pub fn split_collection(entry: &Entry, part_bytes: usize) -> Option<Vec<(usize, Vec<u8>)>> {
    if !entry.is_collection_above(part_bytes)
        || entry.has_siblings()
        || entry.module_tag().is_some()
    {
        return None;
    }
    let mut parts = Parts {
        part_bytes,
        ..Parts::default()
    };
    match entry.kind() {
        Kind::Hash => add_fields(entry, &mut parts),
        Kind::Set if entry.next_lapse().is_some() => add_fields(entry, &mut parts),
        Kind::Set => {
            parts.head = &[kinds::SET];
            entry
                .set()?
                .members()
                .for_each(|it| put_plain(&it, parts.next_element()));
        }
        Kind::SortedSet => {
            parts.head = &[kinds::SORTED_SET_2];
            for (member, score) in entry.sorted_set()?.members() {
                let out = parts.next_element();
                put_plain(&member, out);
                out.extend_from_slice(&score.to_le_bytes());
            }
        }
        Kind::List if entry.pages().is_none() => {
            parts.head = &[kinds::LIST];
            entry
                .list()?
                .values()
                .for_each(|it| put_plain(&it, parts.next_element()));
        }
        Kind::List | Kind::Stream | Kind::String => return None,
    }
    parts.end_part();
    Some(parts.payloads)
}

/// The elements that expire last come first. If those of the first part were gone, so would be the key that the others continue.
fn add_fields(entry: &Entry, parts: &mut Parts) {
    parts.head = exact_head(entry.kind());
    let mut last_ms = 0;
    entry.for_each_element(|_, _, until| last_ms = until.unwrap_or(u64::MAX).max(last_ms));
    for expires_last in [true, false] {
        entry.for_each_element(|field, value, until| {
            if (until.unwrap_or(u64::MAX) == last_ms) == expires_last {
                let out = parts.next_element();
                put_number(until.map_or(0, |at| at.max(1)), out);
                put_plain(field, out);
                if entry.kind() == Kind::Hash {
                    put_plain(value, out);
                }
            }
        });
    }
}

/// Not compressed: a node expects long work only of a long request.
fn put_plain(text: &[u8], out: &mut Vec<u8>) {
    put_number(text.len() as u64, out);
    out.extend_from_slice(text);
}

#[derive(Default)]
struct Parts {
    /// The RDB type, and anything else before the number of elements.
    head: &'static [u8],
    part_bytes: usize,
    payloads: Vec<(usize, Vec<u8>)>,
    /// Number of elements in those.
    before: usize,
    /// The elements of the next payload, and their number.
    elements: Vec<u8>,
    count: usize,
}

impl Parts {
    /// Returns where to write one more element.
    fn next_element(&mut self) -> &mut Vec<u8> {
        if self.elements.len() > self.part_bytes {
            self.end_part();
        }
        self.count += 1;
        &mut self.elements
    }

    fn end_part(&mut self) {
        let mut payload = self.head.to_vec();
        put_number(self.count as u64, &mut payload);
        payload.append(&mut self.elements);
        self.payloads.push((self.before, sign(payload)));
        self.before += std::mem::take(&mut self.count);
    }
}
