//! A large object: a list of names, a list of values, and an index that finds the position of a name.

use std::hash::{BuildHasher, RandomState};
use std::sync::LazyLock;

use super::{List, Splice};
use crate::node::{Elements, Node, Text, flat_text};
use crate::number::Number;

/// Up to this many names are scanned instead of indexed.
const UNINDEXED_MAX: usize = if cfg!(test) { 3 } else { 64 };
/// An index is built afresh when it has used up its serial numbers.
const SERIAL_BITS: u32 = if cfg!(test) { 10 } else { 32 };

pub struct Map {
    names: List,
    values: List,
    index: Option<Box<Index>>,
}

/// Changes that are made to an object at once.
#[derive(Default)]
pub struct MemberChanges<'a> {
    /// Ascending positions, each with its new value, or with none if the member is removed.
    pub changed: Vec<(usize, Option<Node<'a>>)>,
    /// Members with new names, which go to the end.
    pub added: Vec<(&'a [u8], Node<'a>)>,
}

/// A removal changes the positions of all later members. The index therefore names a member by a serial number, which
/// it keeps for life and which ascends with the position.
#[derive(Clone)]
struct Index {
    /// The serial number of the member at each position.
    serials: List,
    /// The hash of each name, with the serial number in its low bits, in ascending order.
    entries: List,
    next_serial: i64,
}

fn name_node(name: &[u8]) -> Node<'_> {
    Node::String(Text::flat(name))
}

impl Map {
    /// Makes a map of the members that a function returns at each call. The names must differ.
    pub fn new<'a, I: Iterator<Item = (&'a [u8], Node<'a>)>>(members: impl Fn() -> I) -> Map {
        let names = List::new(members().map(|(name, _)| name_node(name)));
        Map {
            index: Index::new(&names),
            names,
            values: List::new(members().map(|(_, value)| value)),
        }
    }

    pub fn len(&self) -> usize {
        self.names.len()
    }

    pub fn names(&self) -> Elements<'_> {
        Elements::of(&self.names)
    }

    pub fn values(&self) -> Elements<'_> {
        Elements::of(&self.values)
    }

    pub fn encoded_bytes_max(&self) -> usize {
        self.names.encoded_bytes_max() + self.values.encoded_bytes_max()
    }

    pub fn allocated_bytes(&self) -> usize {
        let of_index = |it: &Index| {
            size_of::<Index>() + it.serials.allocated_bytes() + it.entries.allocated_bytes()
        };
        self.names.allocated_bytes()
            + self.values.allocated_bytes()
            + self.index.as_deref().map_or(0, of_index)
    }

    /// Returns the position and the value of a member.
    pub fn find(&self, name: &[u8]) -> Option<(usize, Node<'_>)> {
        let position = match &self.index {
            Some(index) => {
                (index.candidates(name)).find(|&it| self.names.get(it).map(flat_text) == Some(name))
            }
            None => self.names().position(|known| flat_text(known) == name),
        }?;
        Some((position, self.values.get(position)?))
    }

    pub fn changed(&self, changes: &MemberChanges<'_>) -> Map {
        let removed = Vec::from_iter(
            changes
                .changed
                .iter()
                .filter(|it| it.1.is_none())
                .map(|it| it.0),
        );
        let added = Vec::from_iter(changes.added.iter().map(|it| name_node(it.0)));
        let mut of_values = Vec::from_iter(
            changes
                .changed
                .iter()
                .map(|&(at, value)| Splice::new(at, 1, value)),
        );
        if !added.is_empty() {
            of_values.push(Splice::new(
                self.len(),
                0,
                changes.added.iter().map(|it| it.1),
            ));
        }
        let names = without_and_with(&self.names, &removed, added.clone());
        let index = self
            .index
            .as_ref()
            .and_then(|index| index.changed(&self.names, &removed, &added));
        Map {
            index: index.or_else(|| Index::new(&names)),
            names,
            values: self.values.spliced(&of_values),
        }
    }
}

/// Returns a list without the elements at some ascending positions, and with others at its end.
fn without_and_with(list: &List, removed: &[usize], added: Vec<Node<'_>>) -> List {
    let mut splices = Vec::from_iter(removed.iter().map(|&at| Splice::new(at, 1, None)));
    if !added.is_empty() {
        splices.push(Splice::new(list.len(), 0, added));
    }
    list.spliced(&splices)
}

/// Returns the entry of a member. The hash has a secret key, so that clients can't choose names that collide.
fn entry(name: &[u8], serial: i64) -> i64 {
    static KEY: LazyLock<RandomState> = LazyLock::new(RandomState::new);
    // Unit tests get collisions.
    let hash = KEY.hash_one(name) >> if cfg!(test) { 60 } else { 0 };
    (hash as i64) << SERIAL_BITS | serial
}

fn integer_node(number: i64) -> Node<'static> {
    Node::Number(Number::Integer(number))
}

fn integer(node: Node<'_>) -> Option<i64> {
    match node {
        Node::Number(Number::Integer(number)) => Some(number),
        _ => None,
    }
}

/// Returns how many of some ascending integers are below this one.
fn rank(sorted: &List, number: i64) -> usize {
    let (mut low, mut high) = (0, sorted.len());
    while low < high {
        let middle = low.midpoint(high);
        match sorted.get(middle).and_then(integer) < Some(number) {
            true => low = middle + 1,
            false => high = middle,
        }
    }
    low
}

impl Index {
    /// Returns `None` if the names are too few to need an index.
    fn new(names: &List) -> Option<Box<Index>> {
        if names.len() <= UNINDEXED_MAX {
            return None;
        }
        let numbered = Elements::of(names).zip(0..);
        let mut entries =
            Vec::from_iter(numbered.map(|(name, serial)| entry(flat_text(name), serial)));
        entries.sort_unstable();
        let next_serial = names.len() as i64;
        Some(Box::new(Index {
            serials: List::new((0..next_serial).map(integer_node)),
            entries: List::new(entries.into_iter().map(integer_node)),
            next_serial,
        }))
    }

    /// Returns the positions of the members whose names have the hash of this one.
    fn candidates(&self, name: &[u8]) -> impl Iterator<Item = usize> {
        let first = entry(name, 0);
        let entries = Elements::of(&self.entries).skip(rank(&self.entries, first));
        (entries.filter_map(integer))
            .take_while(move |entry| entry >> SERIAL_BITS == first >> SERIAL_BITS)
            .map(move |entry| rank(&self.serials, entry - first))
    }

    /// Follows a change of the names. Returns `None` if the serial numbers are used up.
    fn changed(&self, names: &List, removed: &[usize], added: &[Node<'_>]) -> Option<Box<Index>> {
        let serials = self.next_serial..self.next_serial + added.len() as i64;
        if serials.end > 1 << SERIAL_BITS {
            return None;
        }
        let mut changes = Vec::with_capacity(removed.len() + added.len());
        for &position in removed {
            let serial = self.serials.get(position).and_then(integer)?;
            changes.push(entry(flat_text(names.get(position)?), serial));
        }
        changes.extend(
            (added.iter().zip(serials.clone()))
                .map(|(name, serial)| entry(flat_text(*name), serial)),
        );
        changes.sort_unstable();
        let splices = Vec::from_iter(changes.into_iter().map(|entry| {
            let is_added = serials.contains(&(entry & ((1 << SERIAL_BITS) - 1)));
            Splice::new(
                rank(&self.entries, entry),
                usize::from(!is_added),
                is_added.then(|| integer_node(entry)),
            )
        }));
        Some(Box::new(Index {
            serials: without_and_with(
                &self.serials,
                removed,
                serials.clone().map(integer_node).collect(),
            ),
            entries: self.entries.spliced(&splices),
            next_serial: serials.end,
        }))
    }
}

coterie_types::defragment_fields!(Map: names, values, index);
coterie_types::defragment_fields!(Index: serials, entries);
