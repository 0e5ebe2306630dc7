//! The words that a command has changed so far, laid over an array that it may only read. They become its patch.

use std::cell::Cell;
use std::num::NonZeroUsize;
use std::ops::Range;

use coterie_types::command::{Call, Host, Outcome};

use crate::command::log;
use crate::pages::{WORD, Words};
use crate::patch;
use crate::sketch::{Header, Sketch};

const CHAINS_MIN: usize = 512;
/// An overlay with up to this many words is kept for the next command, and is not checked against `maxmemory`.
const KEPT_MAX: usize = 2048;
/// The memory of a changed word in the overlay and in the patch.
pub const CHANGED_WORD_BYTES: usize = 96;

thread_local! {
    static SPARE: Cell<Option<Box<Overlay>>> = const { Cell::new(None) };
}

/// One more than the place of a word in its overlay.
type Link = Option<NonZeroUsize>;

struct Changed {
    index: usize,
    old: u64,
    new: u64,
    next: Link,
}

/// A hash table that keeps its order, and is cleared in the time of its few words. Indexes are consecutive or come from
/// hashes, so their lowest bits choose the chain.
struct Overlay {
    words: Vec<Changed>,
    /// A power of two of them.
    chains: Vec<Link>,
}

pub struct Draft<'a, H> {
    base: &'a Sketch<H>,
    overlay: Box<Overlay>,
    allowed_words: usize,
}

impl<'a, H: Header> Draft<'a, H> {
    #[inline]
    pub fn new(base: &'a Sketch<H>) -> Self {
        Draft {
            base,
            overlay: SPARE.take().unwrap_or_default(),
            allowed_words: KEPT_MAX,
        }
    }

    /// Announces the work for the next item, and the memory of the overlay whenever that has doubled.
    #[inline]
    pub fn allow(&mut self, host: &dyn Host, nanoseconds: usize) -> Outcome {
        if self.overlay.words.len() > self.allowed_words {
            let more = 2 * self.overlay.words.len() - self.allowed_words;
            self.allowed_words += more;
            host.reserve(more * CHANGED_WORD_BYTES)?;
        }
        host.allow_work(nanoseconds)
    }

    #[inline]
    pub fn prefetch(&self, indexes: impl Iterator<Item = usize>) {
        self.base.array.prefetch(indexes);
    }

    /// Lists the patch for the command's first key, if there is room for what the header adds to the array.
    #[inline]
    pub fn finish(mut self, call: &mut Call<'_, '_>, header: &H) -> Outcome {
        let length = header.array_bytes();
        if length > self.base.array.len() {
            call.host.allow_memory(length - self.base.array.len())?;
        }
        log(call, &self.base.header, header, |out| {
            for word in self
                .overlay
                .words
                .iter()
                .filter(|it| it.index * WORD < length)
            {
                patch::put_word(out, word.index, word.old, word.new);
            }
        });
        if self.overlay.words.len() <= KEPT_MAX {
            self.overlay.clear();
            SPARE.set(Some(self.overlay));
        }
        Ok(())
    }
}

impl Default for Overlay {
    fn default() -> Self {
        Overlay {
            words: Vec::new(),
            chains: vec![None; CHAINS_MIN],
        }
    }
}

impl Overlay {
    #[inline]
    fn chain(&self, index: usize) -> usize {
        index & (self.chains.len() - 1)
    }

    #[inline]
    fn place(&self, index: usize) -> Option<usize> {
        let mut place = self.chains[self.chain(index)]?.get() - 1;
        while self.words[place].index != index {
            place = self.words[place].next?.get() - 1;
        }
        Some(place)
    }

    #[inline(always)]
    fn push(&mut self, index: usize, old: u64, new: u64) {
        if self.words.len() == self.chains.len() / 2 {
            self.grow();
        }
        let next = self.link(index, self.words.len());
        self.words.push(Changed {
            index,
            old,
            new,
            next,
        });
    }

    /// Makes a place the first of its chain, and returns the rest of that.
    #[inline]
    fn link(&mut self, index: usize, place: usize) -> Link {
        let chain = self.chain(index);
        std::mem::replace(&mut self.chains[chain], NonZeroUsize::new(place + 1))
    }

    #[cold]
    fn grow(&mut self) {
        self.chains = vec![None; 2 * self.chains.len()];
        for place in 0..self.words.len() {
            self.words[place].next = self.link(self.words[place].index, place);
        }
    }

    #[inline]
    fn clear(&mut self) {
        for word in &self.words {
            let chain = self.chain(word.index);
            self.chains[chain] = None;
        }
        self.words.clear();
    }
}

impl<H: Header> Words for Draft<'_, H> {
    #[inline(always)]
    fn word(&self, index: usize) -> u64 {
        match self.overlay.place(index) {
            Some(place) => self.overlay.words[place].new,
            None => self.base.array.word(index),
        }
    }

    /// No branch here depends on the word's value, so the cache misses of an item's words overlap.
    #[inline(always)]
    fn update(&mut self, index: usize, change: impl FnOnce(u64) -> u64) {
        if let Some(place) = self.overlay.place(index) {
            let word = &mut self.overlay.words[place].new;
            *word = change(*word);
        } else {
            let old = self.base.array.word(index);
            self.overlay.push(index, old, change(old));
        }
    }

    #[inline]
    fn find(&self, mut indexes: Range<usize>, test: impl Fn(usize, u64) -> bool) -> Option<usize> {
        /// A scan passes this many words in the time of one lookup.
        const SPEEDUP: usize = 8;
        let changed = &self.overlay.words;
        if changed.len() > SPEEDUP * indexes.len() {
            return indexes.find(|it| test(*it, self.word(*it)));
        }
        match changed
            .iter()
            .find(|it| indexes.contains(&it.index) && test(it.index, it.new))
        {
            Some(word) => Some(word.index),
            None => self.base.array.find(indexes, |index, word| {
                test(index, word) && self.overlay.place(index).is_none()
            }),
        }
    }
}
