//! A block that owns its bytes, and its changes.

use coterie_base::allocator::size_class;
use coterie_base::test_hooks::Limit;

use super::view::BlockView;
use super::{coded, fields, name_of, step};
use crate::containers::{buffer_bytes, give_back, reserve_to_class, splice};
use crate::effect::Kind;

/// A block with this many elements only fills up its allocation. Searches within a block are linear.
const LEN_FULL: Limit = Limit::new(256).in_unit_tests(12);
const LEN_MAX: Limit = LEN_FULL.times(2);
/// Size in bytes that only a block of one element exceeds. A change moves up to that much.
const BYTES_MAX: Limit = Limit::new(8192).in_unit_tests(512);
/// Bytes that a head and a gap rarely exceed.
const HEAD_BYTES: usize = 8;

/// Neighbouring elements of a list or stream in one allocation.
pub struct Block {
    pub(super) first: u128,
    pub(super) last: u128,
    /// Shared names, values and heads, as in [`BlockView`].
    bytes: Vec<u8>,
    len: u16,
    shared_bytes: u16,
    head_bytes: u16,
    kind: Kind,
}

/// A clone has the same capacity, so that it can take the original's place in memory accounts.
impl Clone for Block {
    fn clone(&self) -> Self {
        Block::copy_of(&self.view(), self.bytes.capacity() - self.bytes.len())
    }
}

impl Block {
    /// An empty block.
    pub fn new(kind: Kind) -> Self {
        Block {
            first: 0,
            last: 0,
            bytes: Vec::new(),
            len: 0,
            shared_bytes: 0,
            head_bytes: 0,
            kind,
        }
    }

    /// Copies a block, with room for `more` bytes.
    pub fn copy_of(view: &BlockView<'_>, more: usize) -> Self {
        let mut bytes = Vec::with_capacity(size_class(view.bytes() + more));
        for part in [view.shared, view.values, view.heads] {
            bytes.extend_from_slice(part);
        }
        Block {
            first: view.first,
            last: view.last,
            bytes,
            len: view.len as u16,
            shared_bytes: view.shared.len() as u16,
            head_bytes: view.heads.len() as u16,
            kind: view.kind,
        }
    }

    /// The block to read.
    #[inline]
    pub fn view(&self) -> BlockView<'_> {
        let (shared, rest) = self.bytes.split_at(self.shared_bytes.into());
        let (values, heads) = rest.split_at(rest.len() - usize::from(self.head_bytes));
        BlockView {
            kind: self.kind,
            len: self.len(),
            first: self.first,
            last: self.last,
            shared,
            values,
            heads,
        }
    }

    /// Number of elements.
    pub fn len(&self) -> usize {
        self.len.into()
    }

    pub(super) fn allocated_bytes(&self) -> usize {
        buffer_bytes(&self.bytes)
    }

    /// Whether a value of this length should be added at an end, and not begin another block.
    pub(crate) fn has_room(&self, length: usize) -> bool {
        let most = match self.len() {
            len if len < LEN_FULL.get() => BYTES_MAX.get(),
            len if len < LEN_MAX.get() => self.bytes.capacity().min(BYTES_MAX.get()),
            _ => 0,
        };
        self.bytes.len() + length + HEAD_BYTES <= most
    }

    /// Allocates what it takes when it is full of elements like its only one.
    pub(crate) fn expect_more(&mut self) {
        let bytes =
            size_class(LEN_FULL.get() * (self.view().values.len() + 1)).min(BYTES_MAX.get());
        self.bytes
            .reserve_exact(bytes.saturating_sub(self.bytes.len()));
    }

    pub(super) fn is_oversized(&self) -> bool {
        self.len() > LEN_MAX.get() || self.len > 1 && self.bytes.len() > BYTES_MAX.get()
    }

    /// Whether two blocks together are at most half full.
    pub(super) fn is_sparse_with(&self, other: &Block) -> bool {
        self.len() + other.len() <= LEN_FULL.get() / 2
            && self.bytes.len() + other.bytes.len() <= BYTES_MAX.get() / 2
    }

    /// Sets an element to a value as effects have it.
    pub fn set(&mut self, name: u128, value: &[u8]) {
        if self.kind == Kind::List {
            return self.put(name, coded(value).as_deref().unwrap_or(value));
        }
        if self.len == 0 {
            self.bytes = fields::shared_of(value).to_vec();
            self.shared_bytes = self.bytes.len() as u16;
        }
        let mut packed = fields::Buffer::new();
        fields::pack(self.view().shared, value, &mut packed);
        self.put(name, &packed);
    }

    /// Sets an element to a value as it is stored. Most are short, and a step beyond an end.
    #[inline]
    fn put(&mut self, name: u128, value: &[u8]) {
        let is_usual = self.len > 0 && value.len() < 64;
        let heads_at = self.bytes.len() - usize::from(self.head_bytes);
        let (value_at, head_at) = match step(self.kind) {
            step if is_usual && name.checked_sub(step) == Some(self.last) => {
                self.last = name;
                (heads_at, self.bytes.len())
            }
            step if is_usual && name.checked_add(step) == Some(self.first) => {
                self.first = name;
                (self.shared_bytes.into(), heads_at)
            }
            _ => return self.replace(name, name, Some(value)),
        };
        let (end, length) = (self.bytes.len(), value.len());
        reserve_to_class(&mut self.bytes, length + 1);
        // Any bytes would do to make it longer.
        self.bytes.extend_from_slice(value);
        self.bytes.push(0);
        if head_at < end {
            self.bytes.copy_within(head_at..end, head_at + length + 1);
        }
        self.bytes.copy_within(value_at..head_at, value_at + length);
        self.bytes[value_at..][..length].copy_from_slice(value);
        self.bytes[head_at + length] = (length as u8) << 1;
        (self.len, self.head_bytes) = (self.len + 1, self.head_bytes + 1);
    }

    /// Removes an element at an end of a block in which each has a head of one byte and no gap. Returns whether it is one.
    #[inline]
    fn pop(&mut self, name: u128) -> bool {
        if self.len < 2 || self.head_bytes != self.len {
            return false;
        }
        let (end, heads_at) = (self.bytes.len(), self.bytes.len() - self.len());
        let length_at = |head_at: usize| usize::from(self.bytes[head_at] >> 1);
        let (value_at, head_at) = if name == self.first {
            self.first += step(self.kind);
            (self.shared_bytes.into(), heads_at)
        } else if name == self.last {
            self.last -= step(self.kind);
            (heads_at - length_at(end - 1), end - 1)
        } else {
            return false;
        };
        let length = length_at(head_at);
        self.bytes.copy_within(value_at + length..head_at, value_at);
        self.bytes.copy_within(head_at + 1..end, head_at - length);
        self.bytes.truncate(end - length - 1);
        (self.len, self.head_bytes) = (self.len - 1, self.head_bytes - 1);
        give_back(&mut self.bytes);
        true
    }

    /// Removes the elements from one name to another, both included.
    pub fn remove(&mut self, first: u128, last: u128) {
        if first < last || first == last && !self.pop(first) {
            self.replace(first, last, None);
        }
    }

    /// Replaces the elements from one name to another with nothing, or with one that has the first name.
    #[inline(never)]
    fn replace(&mut self, first: u128, last: u128, value: Option<&[u8]>) {
        let (edit, bytes_before) = (self.view().edit(first, last, value), self.bytes.len());
        (self.first, self.last, self.len) = (edit.first, edit.last, edit.len as u16);
        self.head_bytes = edit.head_bytes as u16;
        splice(&mut self.bytes, edit.old_heads, &edit.heads);
        splice(&mut self.bytes, edit.old_values, value.unwrap_or_default());
        if self.bytes.len() <= bytes_before {
            give_back(&mut self.bytes);
        }
    }

    /// Adds the elements of the following block.
    pub(super) fn append(&mut self, next: &Block) {
        next.view().for_each(|element, value| {
            if let Some(name) = name_of(self.kind, element) {
                self.set(name, value);
            }
        });
    }

    /// Moves about the second half of the bytes to a new block. There must be at least two elements.
    pub(super) fn split(&mut self) -> Block {
        let view = self.view();
        let half = (view.values.len() + view.heads.len()) / 2;
        let mut cut = view.front();
        while cut.index == 0 || cut.index + 1 < view.len && cut.value.end + cut.head.end <= half {
            view.advance(&mut cut);
        }
        let rest = BlockView {
            len: view.len - cut.index,
            first: cut.name,
            values: &view.values[cut.value.start..],
            heads: &view.heads[cut.head.start..],
            ..view
        };
        let rest = Block::copy_of(&rest, 0);
        self.remove(cut.name, u128::MAX);
        self.bytes.shrink_to(size_class(self.bytes.len()));
        rest
    }
}

coterie_base::defragment_fields!(Block: bytes);
