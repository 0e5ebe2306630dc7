//! The value of a key that is a hash, a set, a sorted set, a list or a stream.
//!
//! All kinds share one mechanism: elements with values in a container that suits the kind, packed in blocks or each an
//! [`Entry`] of its own. Stream groups have an index besides, and in an eventually consistent database there is a history.
//! Commands read a collection through the view of its kind.

mod elements;
mod expiry;
mod form;
mod groups;
mod history;
mod layout;
mod list;
mod order;
mod paged;
mod producers;
mod ranges;
mod reading;
mod small;
mod stamped_effects;
mod stream;
pub(crate) mod undo;
mod views;
mod weight;

use coterie_protocol::Stamp;
use coterie_protocol::text::parse_i64;

use self::elements::Elements;
use self::expiry::Expiries;
use self::groups::Groups;
use self::history::History;
pub(crate) use self::history::Trims;
use coterie_base::allocator::size_class;

use self::order::OrderIndex;
use crate::effect::{Kind, StringEncoding};
use crate::value::blocks::{BlockView, Blocks, name_of};
use crate::value::entry::Entry;
use crate::value::register::Register;
use crate::value::snapshot::Readers;

pub(crate) use form::Form;
pub use groups::{Consumer, Group, Pending};
pub use list::{ListChange, ListView, Position, insert_changes};
pub use order::Field;
pub use order::FieldRange;
pub use paged::Paged;
pub use paged::Part;
pub use producers::{Idempotence, Producers, Receipts};
pub(crate) use ranges::Bounds;
pub use reading::Slice;
pub(crate) use small::{SavedElements, Small, SmallMut, can_be_small, packed};
pub use stamped_effects::EncodedSoFar;
pub use stream::{
    Attribute, ConsumerState, GroupState, PendingState, StreamId, StreamMark, StreamView,
    decode_fields, encode_fields,
};
pub use views::{HashView, Score, SetView, SortedSetView};
pub use weight::Weighed;

/// The elements of a key that is not a string, with everything that belongs to them.
pub(crate) struct Collection {
    kind: Kind,
    elements: Elements,
    /// Memory of the elements without their container, in bytes.
    element_bytes: usize,
    extent: Extent,
    seed: u64,
    /// Index of the elements that expire; `None` unless a hash or set has any.
    expiries: Option<Box<Expiries>>,
    /// Index of the fields by name; `None` until a range of a large hash is read.
    order: Option<Box<OrderIndex>>,
    /// Consumer groups as decoded from the attributes; only in a stream's attributes.
    groups: Option<Box<Groups>>,
    /// Attributes of a stream (mark, groups, consumers, pending entries), which are kept like a hash.
    attributes: Option<Box<Collection>>,
    readers: Readers,
    /// Stamps and deleted elements; only in an eventually consistent database.
    pub(crate) history: Option<Box<History>>,
}

/// Larger collections keep their extent instead of being measured: a single change rarely makes that many
/// elements visible.
const MEASURED_MAX: usize = 1024;

/// Largest size of a collection since it was created or loaded. Determines the reply of `OBJECT ENCODING`.
#[derive(Clone, Copy, Default)]
pub(crate) struct Extent {
    /// Highest number of elements.
    pub peak_len: u32,
    /// Length of the longest element in bytes; of a hash, of the longest field or value.
    pub longest_bytes: u32,
    /// Whether a set has ever had a member that is not an integer.
    pub has_text: bool,
}

impl Extent {
    /// Enlarges the extent to include an element.
    fn note(&mut self, kind: Kind, element: &[u8], value: &[u8]) {
        let bytes = match kind {
            Kind::Hash => element.len().max(value.len()),
            _ => element.len(),
        };
        self.longest_bytes = self.longest_bytes.max(bytes as u32);
        if kind == Kind::Set && !self.has_text {
            self.has_text = element.len() > 20 || parse_i64(element).is_none();
        }
    }
}

/// The register of an element without a stamp.
fn plain_register(value: &[u8]) -> Register {
    Register::of_text(Stamp::ZERO, value.to_vec(), StringEncoding::Raw)
}

impl Collection {
    /// An empty collection whose elements can have stamps. The seed determines the order of elements in hash tables.
    pub fn new(kind: Kind, seed: u64) -> Self {
        Collection::of(kind, Elements::new(kind, seed), seed)
    }

    /// An empty collection for a linearizable database.
    pub fn plain(kind: Kind, seed: u64) -> Self {
        Collection::of(kind, Elements::plain(kind, seed), seed)
    }

    fn of(kind: Kind, elements: Elements, seed: u64) -> Self {
        Collection {
            kind,
            elements,
            element_bytes: 0,
            extent: Extent::default(),
            seed,
            expiries: None,
            order: None,
            groups: None,
            attributes: None,
            readers: Readers::default(),
            history: None,
        }
    }

    /// An empty collection for the attributes of a stream.
    fn of_attributes(seed: u64) -> Self {
        Collection {
            groups: Some(Box::default()),
            ..Collection::new(Kind::Hash, seed)
        }
    }

    /// Type of the key's value.
    pub fn kind(&self) -> Kind {
        self.kind
    }

    /// Number of elements that clients see.
    pub fn len(&self) -> usize {
        self.elements.len()
    }

    /// Whether clients see nothing of the collection, so that the key does not exist for them. Only a stream
    /// can exist without elements.
    pub fn is_empty(&self) -> bool {
        let attributes = self.attributes.as_ref();
        self.elements.len() == 0 && attributes.is_none_or(|attributes| attributes.is_empty())
    }

    /// Number of elements and attributes, which the number of heap allocations hardly exceeds.
    pub fn allocations(&self) -> usize {
        let attributes = self.attributes.as_ref();
        self.len() + attributes.map_or(0, |attributes| attributes.len())
    }

    /// The elements, if they are in blocks.
    #[inline]
    pub fn blocks(&self) -> Option<&Blocks> {
        match &self.elements {
            Elements::Blocks(blocks) => Some(blocks),
            _ => None,
        }
    }

    /// The same, to change how they are kept.
    pub(crate) fn blocks_mut(&mut self) -> Option<&mut Blocks> {
        match &mut self.elements {
            Elements::Blocks(blocks) => Some(blocks),
            _ => None,
        }
    }

    /// Largest size of the collection so far.
    pub fn extent(&self) -> Extent {
        self.extent
    }

    /// Resets the extent to the current size, unless the collection is too large to measure.
    pub fn measure(&mut self) {
        if self.len() > MEASURED_MAX {
            return;
        }
        let mut extent = Extent {
            peak_len: self.len() as u32,
            ..Extent::default()
        };
        for (element, value) in self.iter() {
            extent.note(self.kind, element, value);
        }
        self.extent = extent;
    }

    /// The value of an element that is visible to clients.
    pub fn get(&self, element: &[u8]) -> Option<&[u8]> {
        self.elements.find(element).map(Entry::value)
    }

    /// Visible elements with their values: of lists and streams in order, of other kinds in no particular
    /// order.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let elements = self.elements.iter();
        elements.map(|entry| (entry.key(), entry.value()))
    }

    /// Visible attributes of a stream with their values, in no particular order.
    pub(crate) fn iter_attributes(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let attributes = self.attributes.iter();
        attributes.flat_map(|attributes| {
            let elements = attributes.elements.iter();
            elements.map(|entry| (entry.key(), entry.value()))
        })
    }

    /// Memory of the elements, their container and its order index, in bytes.
    #[inline]
    pub(crate) fn content_bytes(&self) -> usize {
        let order = self.order.as_ref().map_or(0, |it| it.allocated_bytes());
        self.elements.allocated_bytes() + self.element_bytes + order
    }

    /// Memory of the collection and everything in it, in bytes.
    pub fn allocated_bytes(&self) -> usize {
        let (groups, history) = (self.groups.as_ref(), self.history.as_ref());
        let attributes = self.attributes.as_ref();
        size_class(size_of::<Collection>())
            + self.content_bytes()
            + self.expiry_bytes()
            + groups.map_or(0, |groups| {
                size_class(size_of::<Groups>()) + groups.allocated_bytes()
            })
            + attributes.map_or(0, |attributes| attributes.allocated_bytes())
            + history.map_or(0, |history| history.allocated_bytes())
    }

    /// Sets an element. Only for linearizable databases.
    pub fn set(&mut self, element: &[u8], value: &[u8]) {
        self.set_until(element, value, None);
    }

    /// Like [`Collection::set`], with an optional time of expiry in Unix milliseconds.
    #[inline]
    pub(crate) fn set_until(&mut self, element: &[u8], value: &[u8], expire_at: Option<u64>) {
        if let Elements::Blocks(blocks) = &mut self.elements {
            if let Some(name) = name_of(self.kind, element) {
                self.readers.keep_pages(name, name);
                blocks.set(name, value);
            }
            return;
        }
        self.set_entry(element, value, expire_at);
    }

    #[inline(never)]
    fn set_entry(&mut self, element: &[u8], value: &[u8], expire_at: Option<u64>) {
        self.keep(element);
        let replaced = self.elements.update(element, |entry| {
            let before = (entry.allocated_bytes(), entry.expire_at());
            entry.replace_element(value, expire_at);
            (before, entry.allocated_bytes())
        });
        if let Some(((before, expired_at), after)) = replaced {
            self.note(element, value);
            self.element_bytes = self.element_bytes - before + after;
            self.forget_expiry(element, expired_at);
            self.note_expiry(element, expire_at);
            if let Some(groups) = &mut self.groups {
                groups.replace(element, value);
            }
            return;
        }
        self.insert(Entry::element(element, value, expire_at));
    }

    /// Sets all elements of a block. Only for linearizable databases.
    pub(crate) fn set_block(&mut self, block: BlockView<'_>) {
        if let Elements::Blocks(blocks) = &mut self.elements {
            self.readers.keep_pages(block.end(true), block.end(false));
            blocks.set_all(block);
        }
    }

    /// Removes an element. Only for linearizable databases.
    pub fn remove(&mut self, element: &[u8]) {
        match (&mut self.elements, name_of(self.kind, element)) {
            (Elements::Blocks(blocks), Some(name)) => {
                self.readers.keep_pages(name, name);
                blocks.remove(name);
            }
            _ => drop(self.take_entry(element)),
        }
    }

    /// Sets an attribute. Only for linearizable databases.
    pub(crate) fn set_attribute(&mut self, name: &[u8], value: &[u8]) {
        self.attributes_mut().set(name, value);
    }

    /// Removes an attribute. Only for linearizable databases.
    pub(crate) fn remove_attribute(&mut self, name: &[u8]) {
        if let Some(attributes) = &mut self.attributes {
            attributes.remove(name);
        }
    }

    fn attributes_mut(&mut self) -> &mut Collection {
        let seed = self.seed;
        let make = || Box::new(Collection::of_attributes(seed));
        self.attributes.get_or_insert_with(make)
    }

    fn note(&mut self, element: &[u8], value: &[u8]) {
        self.extent.note(self.kind, element, value);
    }

    /// Adds an element that does not exist yet.
    fn insert(&mut self, entry: Entry) {
        self.element_bytes += entry.allocated_bytes();
        self.note(entry.key(), entry.value());
        self.note_expiry(entry.key(), entry.expire_at());
        if let Some(groups) = &mut self.groups {
            groups.set(entry.key(), entry.value());
        }
        if self.order.is_some() {
            self.note_order(entry.key());
        }
        self.elements.insert(entry);
        self.extent.peak_len = self.extent.peak_len.max(self.elements.len() as u32);
    }

    /// Removes and returns the entry of a visible element.
    fn take_entry(&mut self, element: &[u8]) -> Option<Entry> {
        self.keep(element);
        let entry = self.elements.remove(element)?;
        self.element_bytes -= entry.allocated_bytes();
        self.forget_expiry(element, entry.expire_at());
        if self.order.is_some() {
            self.forget_order(element);
        }
        if let Some(groups) = &mut self.groups {
            groups.remove(element);
        }
        Some(entry)
    }

    /// Removes and returns the entries of all visible elements.
    fn take_entries(&mut self) -> impl Iterator<Item = Entry> + use<> {
        // They find the collection replaced.
        self.readers = Readers::default();
        self.element_bytes = 0;
        self.expiries = None;
        self.order = None;
        self.groups = self.groups.as_ref().map(|_| Box::default());
        let empty = Elements::new(self.kind, self.seed);
        std::mem::replace(&mut self.elements, empty).into_entries()
    }

    /// Returns a deep copy.
    pub fn duplicate(&self) -> Self {
        let mut copy = Collection::new(self.kind, self.seed);
        copy.groups = self.groups.as_ref().map(|_| Box::default());
        match self.blocks() {
            Some(blocks) => copy.elements = Elements::Blocks(Box::new(blocks.clone())),
            None => self
                .elements
                .iter()
                .for_each(|entry| copy.insert(entry.duplicate())),
        }
        copy.extent = self.extent;
        if let (Some(copied), Some(groups)) = (&mut copy.groups, &self.groups) {
            copied.only_polled = groups.only_polled;
        }
        let attributes = self.attributes.as_ref();
        copy.attributes = attributes.map(|attributes| Box::new(attributes.duplicate()));
        let history = self.history.as_ref();
        copy.history = history.map(|history| Box::new(history.duplicate()));
        copy
    }

    /// Restores the former register of an element and the former extent of the collection, to undo a change.
    pub fn put_back(&mut self, element: &[u8], register: Register, extent: Extent) {
        if self.history.is_some() {
            self.replace_register(element, register);
        } else {
            match history::plain_entry_of(element, register) {
                Some(entry) => self.set_until(element, entry.value(), entry.expire_at()),
                None => self.remove(element),
            }
        }
        self.extent = extent;
    }

    /// Restores the former register of an attribute, to undo a change.
    pub(crate) fn put_attribute_back(&mut self, name: &[u8], register: Register) {
        let attributes = self.attributes_mut();
        let extent = attributes.extent;
        attributes.put_back(name, register, extent);
    }
}

coterie_base::defragment_fields!(Collection: elements, expiries, order, groups, attributes, history);
