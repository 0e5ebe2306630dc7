//! Access to entries that are collections, packed or not.

use super::{Entry, Parts, Tail};
use crate::effect::{Effect, Kind, StringEncoding};
use crate::value::blocks::{BlockView, Blocks};
use crate::value::collection::{
    Bounds, Collection, Form, HashView, ListView, SetView, Small, SmallMut, SortedSetView,
    StreamView, can_be_small, packed,
};

/// Returns the effect that sets an element. In a hash or set, that may have an expiry in Unix milliseconds.
pub fn element_effect<'a>(
    kind: Kind,
    key: &'a [u8],
    (element, value, at): (&'a [u8], &'a [u8], Option<u64>),
) -> Effect<'a> {
    match at {
        Some(at) => Effect::FieldUntil {
            kind,
            key,
            field: element,
            value,
            at,
        },
        None => Effect::ElementSet {
            kind,
            key,
            element,
            value,
        },
    }
}

impl Entry {
    /// Allocates an entry with an empty collection; the value of the parts is ignored.
    pub(crate) fn with_nothing(parts: &Parts<'_>, kind: Kind, seed: u64) -> Self {
        if can_be_small(kind) {
            Self::build(parts, Tail::Packed(&Small::empty(kind)), None)
        } else {
            Self::with_collection(parts, Box::new(Collection::plain(kind, seed)), None)
        }
    }

    /// Allocates an entry with a collection, which is packed if it is small. Only for linearizable databases.
    pub(crate) fn with_packed(parts: &Parts<'_>, collection: Box<Collection>) -> Self {
        if can_be_small(collection.kind()) {
            let mut entry =
                Self::build(parts, Tail::Packed(&Small::empty(collection.kind())), None);
            if SmallMut(&mut entry).fill(&collection) {
                return entry;
            }
        }
        Self::with_collection(parts, collection, None)
    }

    /// Converts a packed collection to a separate object.
    pub(crate) fn unpack(&mut self, seed: u64) {
        if let Some(small) = self.small() {
            let collection = Box::new(small.unpack(seed));
            self.rebuild(
                StringEncoding::Raw,
                self.expire_at(),
                Some(Tail::Collection(collection)),
            );
        }
    }

    /// Sets an element of a collection. Only for linearizable databases. The caller must update the memory account.
    pub(crate) fn set_element(&mut self, element: &[u8], value: &[u8], seed: u64) {
        self.set_until(element, value, None, seed);
    }

    /// The same for any number of elements.
    pub(crate) fn set_elements<'a>(
        &mut self,
        pairs: impl Iterator<Item = (&'a [u8], &'a [u8])> + Clone,
        seed: u64,
    ) {
        let new = self.small().filter(|small| small.len() == 0);
        match new.and_then(|small| packed(small.kind(), pairs.clone())) {
            Some(bytes) => self.splice_packed(0..self.inline().len(), &bytes),
            None => pairs.for_each(|(name, value)| self.set_element(name, value, seed)),
        }
    }

    /// Sets an element, which may expire in a hash or set.
    pub(crate) fn set_until(&mut self, element: &[u8], value: &[u8], at: Option<u64>, seed: u64) {
        if self.is_packed() && !SmallMut(self).set(element, value, at) {
            self.unpack(seed);
        }
        if let Some(collection) = self.collection_mut() {
            collection.set_until(element, value, at);
        }
    }

    /// Removes up to `max` expired fields. Returns the number of them.
    pub(crate) fn lapse(&mut self, now_ms: u64, max: usize) -> usize {
        if self.is_packed() {
            return SmallMut(self).lapse(now_ms, max);
        }
        self.collection_mut()
            .map_or(0, |collection| collection.lapse(now_ms, max))
    }

    /// Returns expired fields, among them all that [`Entry::lapse`] would remove.
    pub(crate) fn lapsed_fields(&self, now_ms: u64, max: usize) -> Vec<Vec<u8>> {
        if let Some(collection) = self.collection() {
            return collection.lapsed_fields(now_ms, max);
        }
        let mut fields = Vec::new();
        self.for_each_element(|field, _, until| {
            fields.extend(until.filter(|at| *at < now_ms).map(|_| field.to_vec()));
        });
        fields
    }

    /// Time at which the first element of a hash or set expires, Unix milliseconds; `None` if none does.
    #[inline]
    pub fn next_lapse(&self) -> Option<u64> {
        match self.own_form()? {
            Form::Small(small) => small.next_lapse(),
            Form::Object(collection) => collection.next_lapse(),
        }
    }

    /// Whether the value has at least one expired element.
    pub(crate) fn has_lapsed(&self, now_ms: u64) -> bool {
        self.next_lapse().is_some_and(|at| at < now_ms)
    }

    /// Whether the value is a hash or set of which all elements have expired.
    pub fn is_lapsed(&self, now_ms: u64) -> bool {
        if let Some(small) = self.own_small() {
            return self.has_lapsed(now_ms)
                && small
                    .records()
                    .all(|field| field.expire_at().is_some_and(|at| at < now_ms));
        }
        let collection = self.own_collection();
        collection.is_some_and(|collection| collection.is_lapsed(now_ms))
    }

    /// Removes an element of a collection. Only for linearizable databases.
    pub(crate) fn remove_element(&mut self, element: &[u8]) {
        if self.is_packed() {
            SmallMut(self).remove(element);
        } else if let Some(collection) = self.collection_mut() {
            collection.remove(element);
        }
    }

    /// Sets all elements of an effect's block. Only for linearizable databases.
    pub(crate) fn set_block(&mut self, block: BlockView<'_>, seed: u64) {
        let converted = block.for_memory();
        let block = converted.as_ref().map_or(block, |block| block.view());
        let is_new_list = (self.small()).is_some_and(|it| it.kind() == Kind::List && it.len() == 0);
        if is_new_list && SmallMut(self).set_list(block) {
            return;
        }
        if let Some(small) = self.small() {
            let mut collection = Box::new(small.unpack(seed));
            collection.set_block(block);
            *self = Self::with_packed(&self.parts(), collection);
        } else if let Some(collection) = self.collection_mut() {
            collection.set_block(block);
        }
    }

    /// Removes the elements within bounds. Returns those that are still to be freed. Only for linearizable databases.
    pub(crate) fn remove_range(&mut self, bounds: Bounds<'_>) -> Option<Entry> {
        if self.is_packed() {
            SmallMut(self).remove_range(bounds);
            return None;
        }
        let cut = self.collection_mut()?.remove_range(bounds)?;
        Some(Self::with_collection(&self.parts(), Box::new(cut), None))
    }

    /// Number of elements; 0 for a string.
    pub fn element_count(&self) -> usize {
        self.form().map_or(0, Form::len)
    }

    /// Whether the value is a collection of which clients see nothing.
    pub(crate) fn is_empty_collection(&self) -> bool {
        match self.form() {
            Some(Form::Small(small)) => small.len() == 0,
            Some(Form::Object(collection)) => collection.is_empty(),
            None => false,
        }
    }

    /// Appends the effects that recreate the key, but not its version and access bits. Nodes of all versions can read them.
    pub fn encode(&self, out: &mut Vec<u8>) {
        self.encode_as(self.key(), false, out);
    }

    /// Appends the effects that give a missing key this value and expiry. With `in_bulk`, blocks stay whole.
    pub fn encode_as(&self, key: &[u8], in_bulk: bool, out: &mut Vec<u8>) {
        if let Some(value) = self.module() {
            let (tag, expire_at) = (value.data_type().tag(), self.expire_at());
            let value = &value.encoded();
            return Effect::ModulePut {
                tag,
                key,
                value,
                expire_at,
            }
            .encode(out);
        }
        let Some(form) = self.form() else {
            let put = Effect::Put {
                key,
                value: self.value(),
                encoding: self.encoding(),
                expire_at: self.expire_at(),
            };
            return put.encode(out);
        };
        let kind = form.kind();
        match self.blocks().filter(|_| in_bulk) {
            Some(blocks) => blocks.for_each(|block| block.encode_effect(key, out)),
            None => self.for_each_element(|element, value, at| {
                element_effect(kind, key, (element, value, at)).encode(out);
            }),
        }
        self.encode_attributes_and_expiry(key, out);
    }

    /// Appends the effects of [`Entry::encode_as`] that follow the elements.
    pub(crate) fn encode_attributes_and_expiry(&self, key: &[u8], out: &mut Vec<u8>) {
        for (name, value) in self.attributes() {
            Effect::AttributeSet { key, name, value }.encode(out);
        }
        if let at @ Some(_) = self.expire_at() {
            Effect::ExpireAt { key, at }.encode(out);
        }
    }

    /// Whether the value is a collection that takes more memory than this, and should be encoded in slices.
    pub fn is_collection_above(&self, bytes: usize) -> bool {
        self.own_collection()
            .is_some_and(|collection| collection.allocated_bytes() > bytes || self.has_cold_pages())
    }

    /// Returns how the value is stored, which for a module value is as a string. Clients see [`Entry::value_type`].
    #[inline]
    pub fn kind(&self) -> Kind {
        if !self.is_object() {
            return Kind::String;
        }
        match self.own_form() {
            Some(form) => form.kind(),
            None => self
                .summary()
                .map_or(Kind::String, |it| it.value_type.kind()),
        }
    }

    /// The hash, if it is one.
    #[inline]
    pub fn hash(&self) -> Option<HashView<'_>> {
        self.form_of(Kind::Hash).map(HashView)
    }

    /// The set, if it is one.
    #[inline]
    pub fn set(&self) -> Option<SetView<'_>> {
        self.form_of(Kind::Set).map(SetView)
    }

    /// The value if it is a hash or set of this kind, with the members of a set as fields without values.
    pub fn as_fields(&self, kind: Kind) -> Option<HashView<'_>> {
        debug_assert!(matches!(kind, Kind::Hash | Kind::Set));
        self.form_of(kind).map(HashView)
    }

    /// The sorted set, if it is one.
    #[inline]
    pub fn sorted_set(&self) -> Option<SortedSetView<'_>> {
        self.form_of(Kind::SortedSet).map(SortedSetView)
    }

    /// The list, if it is one.
    #[inline]
    pub fn list(&self) -> Option<ListView<'_>> {
        self.form_of(Kind::List).map(ListView)
    }

    /// The stream, if it is one.
    pub fn stream(&self) -> Option<StreamView<'_>> {
        let object = self.form_of(Kind::Stream)?.object();
        object.map(StreamView)
    }

    /// Address of the value, for `DEBUG OBJECT`.
    pub fn address(&self) -> *const u8 {
        match self.own_collection() {
            Some(collection) => std::ptr::from_ref(collection).cast(),
            None if self.is_stub() => self.start(),
            None if self.is_packed() => self.inline().as_ptr(),
            None => self.value().as_ptr(),
        }
    }

    /// The blocks of a list or stream; `None` if the elements are kept otherwise.
    pub(crate) fn blocks(&self) -> Option<impl Iterator<Item = BlockView<'_>>> {
        let one = self.small().and_then(Small::block);
        let many = self.collection().and_then(Collection::blocks);
        let all = one
            .into_iter()
            .chain(many.into_iter().flat_map(Blocks::views));
        (one.is_some() || many.is_some()).then_some(all)
    }

    /// Visits the elements of a collection with their values, named as in effects, and any time of
    /// expiry in Unix milliseconds.
    pub fn for_each_element(&self, mut visit: impl FnMut(&[u8], &[u8], Option<u64>)) {
        match self.blocks() {
            Some(blocks) => blocks
                .for_each(|block| block.for_each(|element, value| visit(element, value, None))),
            None => match self.small() {
                Some(small) => small
                    .records()
                    .for_each(|it| visit(&it.name(), &it.value(), it.expire_at())),
                None => (self.collection().into_iter())
                    .flat_map(Collection::iter_until)
                    .for_each(|(element, value, at)| visit(element, value, at)),
            },
        }
    }

    /// Attributes of a stream with their values, named as in effects; empty for other types.
    pub fn attributes(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let stream = self.form_of(Kind::Stream).and_then(Form::object);
        stream.into_iter().flat_map(Collection::iter_attributes)
    }

    #[inline(always)]
    fn form_of(&self, kind: Kind) -> Option<Form<'_>> {
        match self.own_collection() {
            Some(large) => (large.kind() == kind).then_some(Form::Object(large)),
            None => match self.own_small() {
                Some(small) => (small.kind() == kind).then_some(Form::Small(small)),
                None if self.summary()?.value_type == kind => self.loaded_form(),
                None => None,
            },
        }
    }

    /// The collection, packed or not; `None` for a string or a stub.
    #[inline]
    pub(super) fn own_form(&self) -> Option<Form<'_>> {
        let small = self.own_small().map(Form::Small);
        small.or_else(|| self.own_collection().map(Form::Object))
    }

    /// The same, but also of a stub, which must be loaded.
    #[inline]
    fn form(&self) -> Option<Form<'_>> {
        match self.own_form() {
            None if self.is_stub() => self.loaded_form(),
            own => own,
        }
    }

    /// That collection, unless it is packed.
    #[inline]
    pub(crate) fn collection(&self) -> Option<&Collection> {
        self.form()?.object()
    }

    /// That collection, if it is packed.
    #[inline]
    pub(crate) fn small(&self) -> Option<Small<'_>> {
        self.form()?.small()
    }
}
