//! Indexes of items, in which each field of a hash is a JSON document.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;

use coterie_search::{Content, Index, Stamp};
use coterie_store::HashView;
use percent_encoding::{AsciiSet, CONTROLS, percent_decode, percent_encode};

use crate::document::{Key, index_extract};

/// The bytes that a segment of a URL's path can't have as they are, besides those outside of ASCII.
const ESCAPED: &AsciiSet = &CONTROLS
    .add(b' ')
    .add(b'"')
    .add(b'#')
    .add(b'%')
    .add(b'/')
    .add(b'<')
    .add(b'>')
    .add(b'?')
    .add(b'\\')
    .add(b'`');

/// The memory of an item in a batch or in the table, besides its name and value.
const ITEM_BYTES: usize = 80;

/// Returns the name of an item's document, which is also its path below `/items/`.
fn name(key: &[u8], field: &[u8]) -> Key {
    let [key, field] = [key, field].map(|it| percent_encode(it, ESCAPED));
    format!("{key}/{field}").into_bytes().into()
}

/// Returns the key and the field in such a name.
pub fn split(name: &[u8]) -> [Cow<'_, [u8]>; 2] {
    let mut parts = name.splitn(2, |byte| *byte == b'/');
    [(); 2].map(|()| percent_decode(parts.next().unwrap_or_default()).into())
}

/// Returns the range of the names in a key.
fn names_in(key: &[u8]) -> Range<Key> {
    let first = name(key, b"");
    let end = [&first[..first.len() - 1], &[b'/' + 1]].concat();
    first..end.into()
}

struct Item {
    value: Box<[u8]>,
    /// As in a [`Stamp`], but without regard to its key.
    expires_at: Option<u64>,
}

impl Item {
    fn of(hash: HashView<'_>, field: &[u8], value: &[u8]) -> Item {
        Item {
            value: value.into(),
            expires_at: hash.expire_at(field).map(|at| at.saturating_add(1)),
        }
    }
}

/// A part of a hash, copied under its partition's lock. Expired items are copied too, and hidden by the index.
pub struct Items {
    /// That of the key.
    stamp: Stamp,
    /// A field without an item is missing.
    fields: Vec<(Key, Option<Item>)>,
    extent: Extent,
}

#[derive(Clone, Copy)]
enum Extent {
    Field,
    Expiry,
    /// An item that no slice has from the first to the last is missing.
    Slice {
        is_first: bool,
        is_last: bool,
    },
}

impl Items {
    pub fn field(hash: HashView<'_>, stamp: Stamp, field: &[u8]) -> Items {
        let item = hash.value(field).map(|it| Item::of(hash, field, &it));
        let (fields, extent) = (vec![(field.into(), item)], Extent::Field);
        Items {
            stamp,
            fields,
            extent,
        }
    }

    pub fn none(stamp: Stamp) -> Items {
        let (fields, extent) = (Vec::new(), Extent::Field);
        Items {
            stamp,
            fields,
            extent,
        }
    }

    pub fn expiry(stamp: Stamp) -> Items {
        let (fields, extent) = (Vec::new(), Extent::Expiry);
        Items {
            stamp,
            fields,
            extent,
        }
    }

    /// Copies about `count` items from a cursor on, or from the first. Returns the next cursor unless no item remains.
    pub fn slice(
        hash: HashView<'_>,
        stamp: Stamp,
        cursor: Option<u64>,
        count: usize,
    ) -> (Items, Option<u64>) {
        let mut fields = Vec::new();
        let next = hash.scan(cursor.unwrap_or(0), count, |field, value| {
            fields.push((field.into(), Some(Item::of(hash, field, value))));
        });
        let (is_first, is_last) = (cursor.is_none(), next.is_none());
        let extent = Extent::Slice { is_first, is_last };
        (
            Items {
                stamp,
                fields,
                extent,
            },
            next,
        )
    }

    /// Returns whether all items of the key are copied from this one on.
    pub(crate) fn begins_key(&self) -> bool {
        matches!(self.extent, Extent::Slice { is_first: true, .. })
    }

    /// Returns whether applying it visits no other item of its key.
    pub fn is_single(&self) -> bool {
        matches!(self.extent, Extent::Field)
    }

    pub fn bytes(&self) -> usize {
        let values = self.fields.iter().flat_map(|it| &it.1);
        self.fields.len() * ITEM_BYTES + values.map(|it| it.value.len()).sum::<usize>()
    }
}

struct Listed {
    expires_at: Option<u64>,
    /// Whether it was copied since the last first slice of its key.
    is_confirmed: bool,
}

/// The indexed items in the order of their names, so that those of one key are together.
#[derive(Default)]
pub struct ItemTable {
    by_name: BTreeMap<Key, Listed>,
    name_bytes: usize,
}

impl ItemTable {
    pub fn memory(&self) -> usize {
        self.by_name.len() * ITEM_BYTES + self.name_bytes
    }

    pub fn apply(&mut self, index: &mut Index, key: &[u8], items: Items) {
        if items.begins_key() {
            (self.by_name.range_mut(names_in(key))).for_each(|it| it.1.is_confirmed = false);
        }
        for (field, item) in items.fields {
            self.put(index, name(key, &field), items.stamp, item);
        }
        match items.extent {
            Extent::Expiry => self.by_name.range(names_in(key)).for_each(|(name, item)| {
                index.set_expiry(name, earlier(items.stamp.expires_at, item.expires_at));
            }),
            Extent::Slice { is_last: true, .. } => {
                self.remove_where(index, key, |it| !it.is_confirmed)
            }
            Extent::Field | Extent::Slice { .. } => {}
        }
    }

    fn put(&mut self, index: &mut Index, name: Key, of_key: Stamp, item: Option<Item>) {
        if self.by_name.remove(&name).is_some() {
            self.name_bytes -= name.len();
        }
        let Some(Item { value, expires_at }) = item else {
            index.remove(&name);
            return;
        };
        let extract = match coterie_json::Document::parse(&value) {
            Ok(document) => index.definition().extract(&name, Content::Json(&document)),
            Err(error) => return index.reject(&name, format!("The item is not JSON: {error}")),
        };
        let stamp = Stamp {
            expires_at: earlier(of_key.expires_at, expires_at),
            ..of_key
        };
        index_extract(index, &name, extract.map(|it| (stamp, it)));
        if index.stamp(&name).is_some() {
            self.name_bytes += name.len();
            let is_confirmed = true;
            self.by_name.insert(
                name,
                Listed {
                    expires_at,
                    is_confirmed,
                },
            );
        }
    }

    pub fn remove_key(&mut self, index: &mut Index, key: &[u8]) {
        self.remove_where(index, key, |_| true);
    }

    fn remove_where(&mut self, index: &mut Index, key: &[u8], is_removed: fn(&Listed) -> bool) {
        for (name, _) in self
            .by_name
            .extract_if(names_in(key), |_, it| is_removed(it))
        {
            self.name_bytes -= name.len();
            index.remove(&name);
        }
    }

    /// Forgets the items that the index no longer has.
    pub fn follow(&mut self, index: &Index) {
        self.by_name.retain(|name, _| index.stamp(name).is_some());
        self.name_bytes = self.by_name.keys().map(|it| it.len()).sum();
    }
}

fn earlier(one: Option<u64>, other: Option<u64>) -> Option<u64> {
    one.into_iter().chain(other).min()
}

coterie_base::defragment_fields!(ItemTable: by_name);
coterie_base::defragment_fields!(Listed);
