//! What an eventually consistent collection stores beyond the values of its elements: stamps, counters and deleted elements.
//!
//! Each element is a [`Register`] of its own. Elements that are visible to clients are in the collection's own
//! container, hidden ones (deleted, or counters that wait for their base) in the history's table. An entry
//! without metadata is a plain value in the former and a tombstone in the latter.
//!
//! An expired field is hidden together with its value, and counts in digests as if it were visible, since
//! replicas find it expired at different times. It can be forgotten only when the GC watermark has passed its
//! expiry, too.
//!
//! A trim of a stream removes everything written before it to elements below an ID. Of two trims, one can
//! replace the other only if it is both later and higher.

use coterie_base::allocator::size_class;
use coterie_protocol::{Stamp, Version};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::elements::{Elements, order_of};
use super::{Collection, plain_register};
use crate::Merged;
use crate::containers::table::Table;
use crate::effect::{Kind, StringEncoding};
use crate::value::blocks::name_of;
use crate::value::digest::{Item, Sums, name_of_element, plain_item};
use crate::value::entry::{Entry, Parts};
use crate::value::metadata::Metadata;
use crate::value::register::{Content, Register};
use crate::value::siblings::is_sibling;

/// Replication metadata of a collection.
pub struct History {
    hidden: Table<Entry>,
    hidden_bytes: usize,
    trims: Vec<Trim>,
    sums: Sums,
    /// Everything written at or before this stamp is deleted.
    pub mark: Stamp,
    /// Stamp of the latest write to any element or attribute; zero if there was none.
    pub written: Stamp,
    /// Whether an element has had the name of a sibling, which spares other hashes the search for them.
    pub may_have_siblings: bool,
}

/// Deletes everything that was written at or before `stamp` to elements below `below`.
#[derive(Clone, Copy)]
struct Trim {
    stamp: Stamp,
    below: [u8; 16],
}

impl Trim {
    fn item(&self) -> u64 {
        plain_item(Item::Trim, name_of_element(&self.below), self.stamp)
    }
}

impl History {
    fn new(seed: u64) -> Self {
        History {
            hidden: Table::new(seed),
            hidden_bytes: 0,
            trims: Vec::new(),
            sums: Sums::default(),
            mark: Stamp::ZERO,
            written: Stamp::ZERO,
            may_have_siblings: false,
        }
    }

    pub fn allocated_bytes(&self) -> usize {
        size_class(size_of::<History>())
            + self.hidden.allocated_bytes()
            + self.hidden_bytes
            + size_class(self.trims.capacity() * size_of::<Trim>())
    }

    /// Entries of the elements that are not visible to clients.
    pub fn hidden(&self) -> &Table<Entry> {
        &self.hidden
    }

    pub fn duplicate(&self) -> Self {
        let mut copy = History::new(self.hidden.seed());
        self.hidden
            .iter()
            .for_each(|entry| copy.hide(entry.duplicate()));
        copy.may_have_siblings = self.may_have_siblings;
        copy.trims = self.trims.clone();
        (copy.sums, copy.mark, copy.written) = (self.sums, self.mark, self.written);
        copy
    }

    fn hash_of(&self, element: &[u8]) -> u64 {
        xxh3_64_with_seed(element, self.hidden.seed())
    }

    fn find(&self, element: &[u8]) -> Option<&Entry> {
        let hash = self.hash_of(element);
        self.hidden.find(hash, |entry| entry.key() == element)
    }

    pub fn hide(&mut self, entry: Entry) {
        self.hidden_bytes += entry.allocated_bytes();
        self.hidden.insert(self.hash_of(entry.key()), entry);
    }

    /// Whether an expired field is still kept.
    pub(crate) fn has_lapsed(&self, element: &[u8]) -> bool {
        self.find(element)
            .is_some_and(|entry| entry.expire_at().is_some())
    }

    /// Whether all expired fields have expired on every replica, given the GC watermark.
    pub(crate) fn all_over(&self, watermark: Version) -> bool {
        self.hidden.iter().all(|entry| is_over(entry, watermark))
    }

    fn unhide(&mut self, element: &[u8]) -> Option<Entry> {
        let hash = self.hash_of(element);
        let entry = self.hidden.remove(hash, |entry| entry.key() == element)?;
        self.hidden_bytes -= entry.allocated_bytes();
        Some(entry)
    }

    /// Stamp at or before which every write to an element is deleted.
    fn mark_of(&self, element: &[u8]) -> Stamp {
        let covering = self.trims.iter().filter(|trim| element < &trim.below[..]);
        covering.fold(self.mark, |mark, trim| mark.max(trim.stamp))
    }
}

/// Whether an expired field has expired on every replica, given the GC watermark. True for all other elements.
fn is_over(entry: &Entry, watermark: Version) -> bool {
    entry.expire_at().is_none_or(|at| at < watermark.millis())
}

/// Converts an element's entry to its register.
fn register_of(mut entry: Entry, is_hidden: bool) -> Register {
    match entry.take_metadata() {
        Some(metadata) => metadata.register.hide(entry),
        None if is_hidden && entry.expire_at().is_none() => Register {
            last: Some((entry.stamp(), Content::Tombstone)),
            ..Register::default()
        },
        None => {
            let (stamp, encoding) = (entry.stamp(), entry.encoding());
            let expire_at = entry.expire_at();
            let register = Register::of_text(stamp, entry.into_text(), encoding);
            Register {
                expire_at,
                ..register
            }
        }
    }
}

/// Converts an element's register to its entry; also returns whether it is visible to clients.
fn entry_of(element: &[u8], register: Register, mark: Stamp) -> (Entry, bool) {
    let (stamp, expire_at) = (register.highest(), register.expire_at);
    let (shown, rest) = register.show(mark);
    let is_plain = rest.parts.is_empty()
        && matches!(rest.last, Some((_, Content::Shown | Content::Tombstone)));
    let metadata = (!is_plain).then(|| {
        Box::new(Metadata {
            register: rest,
            ..Metadata::default()
        })
    });
    let is_seen = shown.is_some();
    let (text, encoding) = shown.unwrap_or((Vec::new(), StringEncoding::Raw));
    let parts = Parts {
        key: element,
        value: &[],
        encoding,
        expire_at,
        version: stamp.version,
        incarnation: stamp.incarnation,
        access: 0,
    };
    (Entry::with_text(&parts, text, metadata), is_seen)
}

/// Converts an element's register to an entry without replication metadata; `None` if the element has no value.
pub(super) fn plain_entry_of(element: &[u8], register: Register) -> Option<Entry> {
    if register.is_empty() {
        return None;
    }
    let (entry, is_seen) = entry_of(element, register, Stamp::ZERO);
    is_seen.then_some(entry)
}

impl Collection {
    /// Adds a history to a collection that had none; all elements get this stamp.
    pub fn begin_history(&mut self, stamp: Stamp) {
        let mut history = History::new(self.seed);
        history.written = stamp;
        for mut entry in self.take_entries() {
            entry.set_stamp(stamp);
            history.may_have_siblings |= is_sibling(entry.key());
            let item = plain_item(Item::Register, name_of_element(entry.key()), stamp);
            history.sums.add_to(true, item);
            self.insert(entry);
        }
        self.history = Some(Box::new(history));
        if let Some(attributes) = &mut self.attributes {
            attributes.begin_history(stamp);
        }
    }

    /// Removes the history and with it all hidden elements.
    pub(crate) fn end_history(&mut self) {
        self.history = None;
        let entries = self.take_entries();
        self.elements = Elements::plain(self.kind, self.seed);
        for entry in entries {
            self.set_until(entry.key(), entry.value(), entry.expire_at());
        }
        if let Some(attributes) = &mut self.attributes {
            attributes.end_history();
        }
    }

    fn history_mut(&mut self) -> &mut History {
        let seed = self.seed;
        self.history
            .get_or_insert_with(|| Box::new(History::new(seed)))
    }

    /// Converts a collection to another kind. It must be empty for clients at that moment.
    pub fn convert(&mut self, kind: Kind) {
        if self.kind != kind {
            debug_assert!(self.is_empty());
            let new = Collection::new(kind, self.seed);
            let old = std::mem::replace(self, new);
            self.history = old.history;
            self.attributes = old.attributes;
        }
    }

    /// Sums of its items for the digests.
    pub fn sums(&self) -> Sums {
        let history = self.history.as_ref();
        let mut sums = history.map_or(Sums::default(), |history| history.sums);
        if let Some(attributes) = &self.attributes {
            sums.add(attributes.sums());
        }
        sums
    }

    /// Whether nothing is left of the collection, not even tombstones.
    pub(crate) fn is_forgotten(&self) -> bool {
        self.is_empty() && !self.has_hidden()
    }

    /// Whether it has hidden elements or trims.
    pub(crate) fn has_hidden(&self) -> bool {
        let history = self.history.as_ref();
        let attributes = self.attributes.as_ref();
        history.is_some_and(|history| !history.hidden.is_empty() || !history.trims.is_empty())
            || attributes.is_some_and(|attributes| attributes.has_hidden())
    }

    /// Whether an element exists, visible or hidden.
    pub fn knows(&self, element: &[u8]) -> bool {
        let history = self.history.as_ref();
        self.elements.find(element).is_some()
            || history.is_some_and(|history| history.find(element).is_some())
    }

    /// Stamp of the value of a visible element.
    pub fn stamp_of(&self, element: &[u8]) -> Option<Stamp> {
        self.elements.find(element).map(Entry::stamp)
    }

    /// The attributes of a stream, if there are any.
    pub fn attributes(&self) -> Option<&Collection> {
        self.attributes.as_deref()
    }

    /// The attributes of a stream for [`Collection::merge`]. Creates them if necessary.
    pub(crate) fn attributes_to_merge(&mut self) -> &mut Collection {
        let mark = self.history_mut().mark;
        let attributes = self.attributes_mut();
        attributes.raise(mark);
        attributes
    }

    fn take(&mut self, element: &[u8]) -> Register {
        if let Some(entry) = self.take_entry(element) {
            return register_of(entry, false);
        }
        match self.history_mut().unhide(element) {
            Some(entry) => register_of(entry, true),
            None => Register::default(),
        }
    }

    /// Stamp at or before which every write to an element is deleted.
    pub fn mark_of(&self, element: &[u8]) -> Stamp {
        let history = self.history.as_ref();
        history.map_or(Stamp::ZERO, |history| history.mark_of(element))
    }

    /// Merges a change with this stamp into the register of an element. `change` gets the register and the
    /// stamp at or before which writes are deleted.
    pub fn merge(
        &mut self,
        element: &[u8],
        stamp: Stamp,
        change: impl FnOnce(&mut Register, Stamp) -> Merged,
    ) -> Merged {
        let mark = self.history_mut().mark_of(element);
        if stamp <= mark {
            return Merged::Superseded;
        }
        let mut register = self.take(element);
        self.subtract(element, &register);
        let merged = change(&mut register, mark);
        self.put_register(element, register);
        merged
    }

    /// Replaces the register of an element.
    pub(super) fn replace_register(&mut self, element: &[u8], register: Register) {
        let old = self.take(element);
        self.subtract(element, &old);
        self.put_register(element, register);
    }

    fn subtract(&mut self, element: &[u8], register: &Register) {
        let history = self.history_mut();
        let mark = history.mark_of(element);
        let sums = register.sums(name_of_element(element), mark);
        history.sums.subtract(sums);
    }

    /// Stores the register of an element that [`Collection::take`] has removed, and adds it to the sums.
    fn put_register(&mut self, element: &[u8], mut register: Register) {
        let history = self.history_mut();
        let mark = history.mark_of(element);
        register.raise(mark);
        if register.is_empty() {
            return;
        }
        let sums = register.sums(name_of_element(element), mark);
        history.sums.add(sums);
        history.may_have_siblings |= is_sibling(element);
        match entry_of(element, register, mark) {
            (entry, true) => self.insert(entry),
            (entry, false) => self.history_mut().hide(entry),
        }
    }

    /// Merges a trim of the elements below `below`.
    pub fn trim(&mut self, stamp: Stamp, below: [u8; 16]) -> Merged {
        let trim = Trim { stamp, below };
        let includes = |a: &Trim, b: &Trim| a.stamp >= b.stamp && a.below >= b.below;
        let History {
            mark, ref trims, ..
        } = *self.history_mut();
        if stamp <= mark {
            return Merged::Superseded;
        }
        if trims.iter().any(|other| includes(other, &trim)) {
            return Merged::Known;
        }
        let mut left = trims.clone();
        left.retain(|other| !includes(&trim, other));
        left.push(trim);
        left.sort_unstable_by_key(|trim| trim.stamp);
        self.set_trims(left, &below);
        Merged::New
    }

    /// Replaces the trims and applies them to all elements below `below`.
    fn set_trims(&mut self, trims: Vec<Trim>, below: &[u8; 16]) {
        let names = self
            .registers_below(below)
            .into_iter()
            .map(|(name, _)| name);
        let taken: Vec<_> = names
            .map(|name| {
                let register = self.take(&name);
                self.subtract(&name, &register);
                (name, register)
            })
            .collect();
        let history = self.history_mut();
        let sums = &mut history.sums;
        for trim in &history.trims {
            sums.subtract(Sums::of_hidden(trim.item()));
        }
        for trim in &trims {
            sums.add_to(false, trim.item());
        }
        history.trims = trims;
        for (name, register) in taken {
            self.put_register(&name, register);
        }
    }

    /// Visible elements that may be below this one; exact for sequences, all elements for other kinds.
    fn below(&self, below: &[u8]) -> impl Iterator<Item = &Entry> {
        let count = match self.elements.sequence() {
            Some(sequence) => sequence.first_at(order_of(below)),
            None => self.len(),
        };
        self.elements.iter().take(count)
    }

    /// Names and registers of all elements below this one, which a trim would change.
    pub(crate) fn registers_below(&self, below: &[u8; 16]) -> Vec<(Vec<u8>, Register)> {
        let history = self.history.iter();
        let hidden = history.flat_map(|history| history.hidden.iter());
        let visible = self.below(below).map(|entry| (entry, false));
        visible
            .chain(hidden.map(|entry| (entry, true)))
            .filter(|(entry, _)| entry.key() < &below[..])
            .map(|(entry, hidden)| (entry.key().to_vec(), register_of(entry.duplicate(), hidden)))
            .collect()
    }

    /// Restores the trims of a former state, to undo a change of the elements below `below`.
    pub(crate) fn put_trims_back(&mut self, trims: &Trims, below: &[u8; 16]) {
        if self.history.is_some() {
            self.set_trims(trims.0.clone(), below);
        }
    }

    /// Stamps of the trims in effect, each with the element that it is below.
    pub(crate) fn all_trims(&self) -> impl Iterator<Item = (Stamp, [u8; 16])> {
        let trims = self.history.iter().flat_map(|history| &history.trims);
        trims.map(|trim| (trim.stamp, trim.below))
    }

    /// Returns a copy of the trims in effect.
    pub fn trims(&self) -> Trims {
        let history = self.history.as_ref();
        Trims(history.map_or_else(Vec::new, |history| history.trims.clone()))
    }

    /// Deletes everything that was written at or before a stamp.
    pub fn raise(&mut self, mark: Stamp) {
        if let Some(attributes) = &mut self.attributes {
            attributes.raise(mark);
        }
        self.attributes
            .take_if(|attributes| attributes.is_forgotten());
        if self.history_mut().mark >= mark {
            return;
        }
        let mut history = History::new(self.seed);
        history.mark = mark;
        let mut hidden = Vec::new();
        if let Some(old) = self.history.take() {
            // The latest write is kept only if it is after the mark.
            history.written = if old.written > mark {
                old.written
            } else {
                Stamp::ZERO
            };
            for trim in old.trims.iter().filter(|trim| trim.stamp > mark) {
                history.sums.add_to(false, trim.item());
                history.trims.push(*trim);
            }
            hidden.extend(old.hidden.into_elements().map(|entry| (entry, true)));
        }
        self.history = Some(Box::new(history));
        let visible = self.take_entries().map(|entry| (entry, false));
        for (entry, is_hidden) in visible.chain(hidden) {
            let element = entry.key().to_vec();
            self.put_register(&element, register_of(entry, is_hidden));
        }
    }

    /// Garbage-collects the tombstones and trims of writes at or before the GC watermark.
    pub fn collect(&mut self, watermark: Version) {
        if let Some(attributes) = &mut self.attributes {
            attributes.collect(watermark);
        }
        self.attributes
            .take_if(|attributes| attributes.is_forgotten());
        let Some(history) = &mut self.history else {
            return;
        };
        let seed = history.hidden.seed();
        let hidden = std::mem::replace(&mut history.hidden, Table::new(seed));
        history.hidden_bytes = 0;
        for entry in hidden.into_elements() {
            if entry.version() <= watermark && is_over(&entry, watermark) {
                let (name, mark) = (name_of_element(entry.key()), history.mark_of(entry.key()));
                let sums = register_of(entry, true).sums(name, mark);
                history.sums.subtract(sums);
            } else {
                history.hide(entry);
            }
        }
        // A counter that started from nothing after a trim does not include what the trim removed, so the trim
        // must be kept with it. Streams have no counters.
        let may_count = self.kind == Kind::Hash && self.elements.len() > 0;
        let sums = &mut history.sums;
        history.trims.retain(|trim| {
            let stays = trim.stamp.version > watermark || may_count;
            if !stays {
                sums.subtract(Sums::of_hidden(trim.item()));
            }
            stays
        });
    }

    /// Returns a copy of an element's register.
    pub fn register(&self, element: &[u8]) -> Register {
        if let Some(blocks) = self.blocks() {
            let Some(item) = name_of(self.kind, element).and_then(|name| blocks.find(name)) else {
                return Register::default();
            };
            return item.spell(self.kind, &mut Vec::new(), |_, value| plain_register(value));
        }
        if let Some(entry) = self.elements.find(element) {
            return register_of(entry.duplicate(), false);
        }
        let history = self.history.as_ref();
        match history.and_then(|history| history.find(element)) {
            Some(entry) => register_of(entry.duplicate(), true),
            None => Register::default(),
        }
    }
}

/// Trims of a collection at some moment, kept to undo a change.
pub struct Trims(Vec<Trim>);

coterie_base::defragment_fields!(History: hidden);
