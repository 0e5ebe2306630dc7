//! A byte array whose copies share their unchanged pages, and whose pages are allocated by their first write.

use std::ops::Range;

use coterie_types::defragment::{Defragment, Defragmenter, Progress};
use coterie_types::size_class;
use triomphe::Arc;

/// The bytes of a word, which is little-endian.
pub const WORD: usize = size_of::<u64>();
/// With its reference count, a page fills a size class. A power of two would put all counts in one set of the CPU's cache.
const PAGE_BYTES: usize = 3584 - size_of::<usize>();
/// Up to this length, copying the whole array is as fast as copying the pages of one item.
const UNPAGED_BYTES_MAX: usize = 32 << 10;
const FANOUT_BITS: u32 = 5;
const FANOUT: usize = 1 << FANOUT_BITS;

type Page = [u8; PAGE_BYTES];

/// Access to an array by words. All words beyond its end read as zero.
pub trait Words {
    fn word(&self, index: usize) -> u64;

    fn update(&mut self, index: usize, change: impl FnOnce(u64) -> u64);

    #[inline]
    fn set(&mut self, index: usize, word: u64) {
        self.update(index, |_| word);
    }

    #[inline]
    fn byte(&self, offset: usize) -> u8 {
        (self.word(offset / WORD) >> (offset % WORD * 8)) as u8
    }

    #[inline]
    fn set_byte(&mut self, offset: usize, byte: u8) {
        let shift = offset % WORD * 8;
        self.update(offset / WORD, |it| {
            it & !(0xff << shift) | u64::from(byte) << shift
        });
    }

    #[inline]
    fn bytes(&self, range: Range<usize>) -> impl Iterator<Item = u8> {
        let (start, mut word) = (range.start, 0);
        range.map(move |offset| {
            if offset == start || offset.is_multiple_of(WORD) {
                word = self.word(offset / WORD);
            }
            (word >> (offset % WORD * 8)) as u8
        })
    }

    fn set_bytes(&mut self, mut offset: usize, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let (now, later) = bytes.split_at(bytes.len().min(WORD - offset % WORD));
            self.update(offset / WORD, |word| {
                let mut word = word.to_le_bytes();
                word[offset % WORD..][..now.len()].copy_from_slice(now);
                u64::from_le_bytes(word)
            });
            (offset, bytes) = (offset + now.len(), later);
        }
    }

    /// Returns the index of any word in a range that passes a test, which gets its index and value.
    fn find(&self, indexes: Range<usize>, test: impl Fn(usize, u64) -> bool) -> Option<usize>;
}

/// Its length is a whole number of words.
#[derive(Clone)]
pub enum Pages {
    Flat(Box<[u8]>),
    Paged(Box<Tree>),
}

// Every word counts in a tiny sketch.
const _: () = assert!(size_of::<Pages>() == size_of::<Box<[u8]>>());

impl Default for Pages {
    fn default() -> Self {
        Pages::Flat(Box::default())
    }
}

/// A radix tree of pages.
#[derive(Clone, Default)]
pub struct Tree {
    root: Node,
    height: u32,
    pages: usize,
    /// The bytes after the last whole page.
    tail: Box<[u8]>,
}

#[derive(Clone, Default)]
enum Node {
    #[default]
    Zeros,
    Page(Arc<Page>),
    Branch(Arc<[Node; FANOUT]>),
}

static ZEROS: Page = [0; PAGE_BYTES];

impl Pages {
    #[inline]
    pub fn len(&self) -> usize {
        self.paged_bytes() + self.unpaged().len()
    }

    /// Returns its memory once all pages have been written, so that `maxmemory` keeps room for them.
    #[inline]
    pub(crate) fn reserved_bytes(&self) -> usize {
        let shared = |bytes| size_class(size_of::<usize>() + bytes);
        match self {
            Pages::Flat(bytes) => size_class(bytes.len()),
            Pages::Paged(tree) => {
                size_class(size_of::<Tree>())
                    + size_class(tree.tail.len())
                    + tree.pages * shared(PAGE_BYTES)
                    + tree.pages.div_ceil(FANOUT - 1) * shared(size_of::<[Node; FANOUT]>())
            }
        }
    }

    /// Cuts it, or extends it with zeros, to the fewest words that hold this many bytes.
    pub fn resize(&mut self, bytes: usize) {
        let length = bytes.next_multiple_of(WORD);
        if length == self.len() {
            return;
        }
        let pages = if length > UNPAGED_BYTES_MAX {
            length / PAGE_BYTES
        } else {
            0
        };
        let kept = self.paged_bytes().min(pages * PAGE_BYTES);
        let moved = self.read(kept..length.min(self.len()));
        let tail: Box<[u8]> = vec![0; length - pages * PAGE_BYTES].into();
        *self = match std::mem::take(self) {
            _ if pages == 0 => Pages::Flat(tail),
            Pages::Flat(_) => Pages::Paged(Tree::default().resized(pages, tail).into()),
            Pages::Paged(tree) => Pages::Paged(tree.resized(pages, tail).into()),
        };
        self.write(kept, &moved);
    }

    /// Loads the first few of some words in one tight loop, so that all their cache misses overlap.
    #[inline]
    pub fn prefetch(&self, indexes: impl Iterator<Item = usize>) {
        const CACHED_BYTES_MAX: usize = 256 << 10;
        const LOADS: usize = 16;
        if self.len() > CACHED_BYTES_MAX {
            let mut bytes = [&0; LOADS];
            for (byte, index) in bytes.iter_mut().zip(indexes) {
                *byte = &self.piece(index * WORD)[0];
            }
            std::hint::black_box(bytes.iter().fold(0, |all, it| all | **it));
        }
    }

    pub fn read(&self, range: Range<usize>) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(range.len());
        self.pieces(range)
            .for_each(|it| bytes.extend_from_slice(it));
        bytes
    }

    /// Overwrites bytes, which must lie within the array.
    #[inline]
    pub fn write(&mut self, mut offset: usize, mut bytes: &[u8]) {
        assert!(offset + bytes.len() <= self.len());
        while !bytes.is_empty() {
            let piece = self.piece_mut(offset);
            let (now, later) = bytes.split_at(bytes.len().min(piece.len()));
            piece[..now.len()].copy_from_slice(now);
            (offset, bytes) = (offset + now.len(), later);
        }
    }

    /// Returns whether a range has the same bytes in both arrays. Shared and unwritten pages are not read.
    pub fn agrees(&self, other: &Pages, mut range: Range<usize>) -> bool {
        while !range.is_empty() {
            let (ours, theirs) = (self.piece(range.start), other.piece(range.start));
            let length = range.len().min(ours.len()).min(theirs.len());
            if ours.as_ptr() != theirs.as_ptr() && ours[..length] != theirs[..length] {
                return false;
            }
            range.start += length;
        }
        true
    }

    #[inline]
    fn paged_bytes(&self) -> usize {
        match self {
            Pages::Flat(_) => 0,
            Pages::Paged(tree) => tree.pages * PAGE_BYTES,
        }
    }

    #[inline]
    fn unpaged(&self) -> &[u8] {
        match self {
            Pages::Flat(bytes) => bytes,
            Pages::Paged(tree) => &tree.tail,
        }
    }

    fn pieces(&self, mut range: Range<usize>) -> impl Iterator<Item = &[u8]> {
        std::iter::from_fn(move || {
            let piece = (!range.is_empty()).then(|| self.piece(range.start))?;
            let piece = &piece[..piece.len().min(range.len())];
            range.start += piece.len();
            Some(piece)
        })
    }

    /// Returns the contiguous bytes from an offset on, which reach at least to the end of its word.
    #[inline(always)]
    fn piece(&self, offset: usize) -> &[u8] {
        match self {
            Pages::Paged(tree) if offset < self.paged_bytes() => {
                &tree.page(offset / PAGE_BYTES)[offset % PAGE_BYTES..]
            }
            _ if offset < self.len() => &self.unpaged()[offset - self.paged_bytes()..],
            _ => &ZEROS[offset % PAGE_BYTES..],
        }
    }

    #[inline(always)]
    fn piece_mut(&mut self, offset: usize) -> &mut [u8] {
        match self {
            Pages::Flat(bytes) => &mut bytes[offset..],
            Pages::Paged(tree) => match offset.checked_sub(tree.pages * PAGE_BYTES) {
                Some(offset) => &mut tree.tail[offset..],
                None => &mut tree.page_mut(offset / PAGE_BYTES)[offset % PAGE_BYTES..],
            },
        }
    }
}

impl Words for Pages {
    #[inline(always)]
    fn word(&self, index: usize) -> u64 {
        u64::from_le_bytes(*self.piece(index * WORD).first_chunk().expect("whole words"))
    }

    #[inline]
    fn update(&mut self, index: usize, change: impl FnOnce(u64) -> u64) {
        let word = self
            .piece_mut(index * WORD)
            .first_chunk_mut()
            .expect("a word of the array");
        *word = change(u64::from_le_bytes(*word)).to_le_bytes();
    }

    #[inline]
    fn find(&self, indexes: Range<usize>, test: impl Fn(usize, u64) -> bool) -> Option<usize> {
        let mut first = indexes.start;
        for piece in self.pieces(indexes.start * WORD..indexes.end * WORD) {
            for (rank, word) in piece.as_chunks().0.iter().enumerate() {
                if test(first + rank, u64::from_le_bytes(*word)) {
                    return Some(first + rank);
                }
            }
            first += piece.len() / WORD;
        }
        None
    }

    #[inline(always)]
    fn set_byte(&mut self, offset: usize, byte: u8) {
        self.piece_mut(offset)[0] = byte;
    }
}

/// Returns which child leads to a page, in a branch with this many levels of branches below it.
#[inline]
fn child(page: usize, level: u32) -> usize {
    (page >> (level * FANOUT_BITS)) % FANOUT
}

impl Tree {
    #[inline(always)]
    fn page(&self, index: usize) -> &Page {
        let (mut node, mut level) = (&self.root, self.height);
        while let Node::Branch(children) = node {
            level -= 1;
            node = &children[child(index, level)];
        }
        match node {
            Node::Page(page) => page,
            _ => &ZEROS,
        }
    }

    #[inline(always)]
    fn page_mut(&mut self, index: usize) -> &mut Page {
        let mut node = &mut self.root;
        for level in (0..self.height).rev() {
            node = &mut node.children_mut()[child(index, level)];
        }
        node.page_mut()
    }

    fn resized(mut self, pages: usize, tail: Box<[u8]>) -> Tree {
        while FANOUT.pow(self.height) < pages {
            let lower = std::mem::take(&mut self.root);
            self.root.children_mut()[0] = lower;
            self.height += 1;
        }
        if pages < self.pages {
            let mut node = &mut self.root;
            for level in (0..self.height).rev() {
                let (children, last) = (node.children_mut(), child(pages - 1, level));
                children[last + 1..].fill(Node::Zeros);
                node = &mut children[last];
            }
        }
        Tree {
            pages,
            tail,
            ..self
        }
    }
}

impl Node {
    #[inline(always)]
    fn children_mut(&mut self) -> &mut [Node; FANOUT] {
        if let Node::Zeros = self {
            rarely(|| *self = Node::Branch(Arc::default()));
        }
        match self {
            Node::Branch(children) => unshared(children),
            _ => unreachable!("pages are only at the lowest level"),
        }
    }

    #[inline(always)]
    fn page_mut(&mut self) -> &mut Page {
        if let Node::Zeros = self {
            rarely(|| *self = Node::Page(Arc::new([0; PAGE_BYTES])));
        }
        match self {
            Node::Page(page) => unshared(page),
            _ => unreachable!("branches are only above the lowest level"),
        }
    }
}

#[inline(always)]
fn unshared<T: Clone>(node: &mut Arc<T>) -> &mut T {
    if !node.is_unique() {
        return rarely(|| Arc::make_mut(node));
    }
    Arc::get_mut(node).expect("there is no other owner")
}

/// Keeps the code and the stack frame for a new node out of the path of every write.
#[cold]
#[inline(never)]
fn rarely<T>(work: impl FnOnce() -> T) -> T {
    work()
}

impl Defragment for Pages {
    fn defragment(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        match self {
            Pages::Flat(bytes) => bytes.defragment(defragmenter),
            Pages::Paged(tree) => tree.defragment(defragmenter),
        }
    }
}

coterie_types::defragment_fields!(Tree: root, tail);

impl Defragment for Node {
    fn defragment(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        match self {
            Node::Zeros => Ok(()),
            Node::Page(page) => defragment_unshared(page, defragmenter),
            Node::Branch(children) => defragment_unshared(children, defragmenter),
        }
    }
}

#[allow(unsafe_code)]
fn defragment_unshared<T: Clone + Defragment>(
    node: &mut Arc<T>,
    defragmenter: &mut Defragmenter,
) -> Progress {
    // SAFETY: a value is in the allocation of its `Arc`.
    if node.is_unique()
        && unsafe { defragmenter.should_move(Arc::as_ptr(node).cast(), size_of::<T>()) }
    {
        *node = Arc::new(T::clone(node));
    }
    Arc::get_mut(node).map_or(Ok(()), |it| it.defragment(defragmenter))
}
