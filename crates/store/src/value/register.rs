//! A register that is also a counter: the last value written, and what each incarnation has added to it since.
//!
//! It is a join semilattice: the higher stamp wins, and for each incarnation the part with the higher pair of base and stamp.
//! The *base* of a part is the stamp of the value that it adds to. A newer value discards parts on older bases; a part
//! on a newer base does not count until that value arrives. If there was no value, the base is a mark before which
//! nothing exists: the latest mark that the coordinator knew of, with the incarnation [`NOBODY`]. Marks are forgotten in
//! time, so such a base only has to be as late as the known mark. If the known mark was made by [`behind`], an earlier
//! base counts too: its version only tells when the coordinator learnt of a GC watermark.

use coterie_protocol::text::parse_i64;
use coterie_protocol::{Incarnation, Stamp, Version};

use crate::Merged;
use crate::effect::StringEncoding;
use crate::value::digest::{Item, Sums, item, plain_item};
use crate::value::entry::Entry;
use crate::value::sketch::Sketch;

/// Incarnation of a base that is a mark instead of a value's stamp. No node ever has it.
pub(crate) const NOBODY: Incarnation = Incarnation(u16::MAX);

/// Total that one incarnation has added to a value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Part {
    pub base: Stamp,
    pub stamp: Stamp,
    pub total: i64,
}

/// Content that the last write left.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Content {
    Text(Vec<u8>, StringEncoding),
    /// A text that is stored in the entry of the register.
    Shown,
    /// A deleted element.
    Tombstone,
    /// The value of a key that expired at this time. The value itself was dropped.
    Dropped {
        at: u64,
    },
}

/// Last written value, with the counter parts and sketches that add to it.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(crate) struct Register {
    /// Stamp and content of the last write.
    pub last: Option<(Stamp, Content)>,
    /// Expiry of a hash field with the last written value.
    pub expire_at: Option<u64>,
    /// Sorted by incarnation.
    pub parts: Vec<Part>,
    /// Sorted by base.
    pub sketches: Vec<Sketch>,
}

/// The highest incarnation that a node can have.
const LAST: Incarnation = Incarnation(u16::MAX - 1);

/// Returns the stamp right before another.
pub(crate) fn before(stamp: Stamp) -> Stamp {
    match stamp.incarnation.0.checked_sub(1) {
        Some(incarnation) => Stamp::new(stamp.version, Incarnation(incarnation)),
        None => {
            let version = stamp.version.to_bits().saturating_sub(1);
            Stamp::new(Version::from_bits(version), LAST)
        }
    }
}

/// Returns the mark for a GC watermark: everything from earlier versions is gone, because all replicas agreed by then
/// and nothing was left.
pub(crate) fn behind(settled: Version) -> Stamp {
    let version = settled.to_bits().saturating_sub(1);
    Stamp::new(Version::from_bits(version), NOBODY)
}

impl Register {
    /// Creates a register that holds a text.
    pub fn of_text(stamp: Stamp, text: Vec<u8>, encoding: StringEncoding) -> Self {
        Register {
            last: Some((stamp, Content::Text(text, encoding))),
            ..Register::default()
        }
    }

    /// Returns the stamp of the last write; zero if there is none.
    pub fn stamp(&self) -> Stamp {
        self.last.as_ref().map_or(Stamp::ZERO, |(stamp, _)| *stamp)
    }

    /// Whether the register holds neither a write nor an addition.
    pub fn is_empty(&self) -> bool {
        self.last.is_none() && self.parts.is_empty() && self.sketches.is_empty()
    }

    /// Returns the highest stamp of any write or addition.
    pub fn highest(&self) -> Stamp {
        let parts = self.parts.iter().map(|part| part.stamp);
        let sketches = self.sketches.iter().map(|sketch| sketch.stamp);
        parts.chain(sketches).fold(self.stamp(), Stamp::max)
    }

    /// Whether the last write left a value, even if that has been dropped since.
    pub fn has_value(&self) -> bool {
        matches!(
            self.last,
            Some((
                _,
                Content::Text(..) | Content::Shown | Content::Dropped { .. }
            ))
        )
    }

    /// Returns the base of new additions: the last write, or the mark if that is later.
    pub fn base(&self, mark: Stamp) -> Stamp {
        self.stamp().max(mark)
    }

    /// Whether additions to this base count.
    pub fn is_current(&self, base: Stamp, mark: Stamp) -> bool {
        let present = self.base(mark);
        let is_after_all =
            base.incarnation == NOBODY && (base > present || present.incarnation == NOBODY);
        // The value has the same version as the base, so both are concurrent. Additions continue on the value,
        // whichever was first.
        let goes_on = !self.has_value() || base.version == present.version;
        base == present || is_after_all && goes_on
    }

    /// Whether additions to this base are gone.
    pub fn is_gone(&self, base: Stamp, stamp: Stamp, mark: Stamp) -> bool {
        let present = self.base(mark);
        let is_after_all = base.incarnation == NOBODY && present.incarnation == NOBODY;
        stamp <= mark || base < present && !is_after_all
    }

    /// Prepares for an addition to this base. If there was no value, everything older has expired and been forgotten
    /// elsewhere, and is dropped here too.
    pub(crate) fn begin_at(&mut self, base: Stamp) {
        if base.incarnation == NOBODY {
            self.raise(behind(base.version));
        }
    }

    fn counts(&self, part: &Part, mark: Stamp) -> bool {
        self.is_current(part.base, mark)
    }

    /// Merges a write. Its stamp must be after the mark.
    pub fn write(&mut self, stamp: Stamp, content: Content, mark: Stamp) -> Merged {
        self.write_until(stamp, content, None, mark)
    }

    /// Merges a write of a value that may expire. Its stamp must be after the mark.
    pub(crate) fn write_until(
        &mut self,
        stamp: Stamp,
        content: Content,
        expire_at: Option<u64>,
        mark: Stamp,
    ) -> Merged {
        let bases = self.parts.iter().map(|part| part.base);
        let bases = bases.chain(self.sketches.iter().map(|sketch| sketch.base));
        let began = bases.filter(|base| base.incarnation == NOBODY).max();
        if began.is_some_and(|began| stamp.version < began.version) {
            return Merged::Superseded;
        }
        if let Some((present, old)) = &mut self.last {
            if *present > stamp {
                return Merged::Superseded;
            }
            if *present == stamp {
                let fills =
                    matches!(old, Content::Dropped { .. }) && matches!(content, Content::Text(..));
                if fills {
                    *old = content;
                    return Merged::New;
                }
                return Merged::Known;
            }
        }
        self.last = Some((stamp, content));
        self.expire_at = expire_at;
        self.raise(mark);
        Merged::New
    }

    /// Merges the part of an incarnation.
    pub fn count(&mut self, part: Part, mark: Stamp) -> Merged {
        if self.is_gone(part.base, part.stamp, mark) {
            return Merged::Superseded;
        }
        self.begin_at(part.base);
        match self
            .parts
            .binary_search_by_key(&part.stamp.incarnation, |part| part.stamp.incarnation)
        {
            Ok(at) => {
                let present = &mut self.parts[at];
                if (present.base, present.stamp) >= (part.base, part.stamp) {
                    return Merged::Known;
                }
                *present = part;
            }
            Err(at) => self.parts.insert(at, part),
        }
        Merged::New
    }

    /// Returns base and total of the part that an incarnation has to emit to add `delta`. All changes up to version `settled`
    /// are known.
    pub fn next_part(
        &self,
        incarnation: Incarnation,
        delta: i64,
        mark: Stamp,
        settled: Version,
    ) -> (Stamp, i64) {
        let own = self
            .parts
            .iter()
            .find(|part| part.stamp.incarnation == incarnation);
        if let Some(own) = own.filter(|own| self.counts(own, mark)) {
            return (own.base, own.total.saturating_add(delta));
        }
        let others = self.parts.iter().filter(|part| self.counts(part, mark));
        let base = match others.map(|part| part.base).max() {
            _ if self.has_value() => self.stamp(),
            Some(base) => base,
            None => Stamp::new(self.base(mark).version.max(settled), NOBODY),
        };
        match own {
            // The part began without a value, just before a value of the same version arrived. Further additions stay
            // with it.
            Some(own) if own.base > base => (own.base, own.total.saturating_add(delta)),
            _ => (base, delta),
        }
    }

    /// Drops everything at or below a mark, and additions to bases that are gone.
    pub fn raise(&mut self, mark: Stamp) {
        if self.stamp() <= mark {
            self.last = None;
            self.expire_at = None;
        }
        let mut parts = std::mem::take(&mut self.parts);
        parts.retain(|part| !self.is_gone(part.base, part.stamp, mark));
        self.parts = parts;
        let mut sketches = std::mem::take(&mut self.sketches);
        sketches.retain(|sketch| !self.is_gone(sketch.base, sketch.stamp, mark));
        self.sketches = sketches;
    }

    /// Returns the sum of base value and parts; `None` if no part counts or the value is not an integer.
    pub fn sum(&self, shown: &[u8], mark: Stamp) -> Option<i64> {
        let base = match &self.last {
            Some((_, Content::Text(text, _))) => parse_i64(text)?,
            Some((_, Content::Shown)) => parse_i64(shown)?,
            Some((_, Content::Dropped { .. })) => return None,
            Some((_, Content::Tombstone)) | None => 0,
        };
        let mut counting = self
            .parts
            .iter()
            .filter(|part| self.counts(part, mark))
            .peekable();
        counting.peek()?;
        let sum = counting.fold(i128::from(base), |sum, part| sum + i128::from(part.total));
        Some(sum.clamp(i64::MIN.into(), i64::MAX.into()) as i64)
    }

    /// Splits the register into the value that clients see and the rest, which says `Shown` in place of the text.
    pub fn show(mut self, mark: Stamp) -> (Option<(Vec<u8>, StringEncoding)>, Register) {
        if let Some(sketch) = self.sketched(mark) {
            self.leave_out_shown(&sketch);
            return (Some((sketch, StringEncoding::Raw)), self);
        }
        if let Some(sum) = self.sum(&[], mark) {
            let text = itoa::Buffer::new().format(sum).as_bytes().to_vec();
            return (Some((text, StringEncoding::Int)), self);
        }
        match self.last.take() {
            Some((stamp, Content::Text(text, encoding))) => {
                self.last = Some((stamp, Content::Shown));
                (Some((text, encoding)), self)
            }
            last => (None, Register { last, ..self }),
        }
    }

    /// Restores the register of an entry with metadata: the inverse of [`Register::show`].
    pub fn hide(mut self, entry: Entry) -> Register {
        self.put_shown_back(entry.value());
        if let Some((_, content @ Content::Shown)) = &mut self.last {
            let encoding = entry.encoding();
            *content = Content::Text(entry.into_text(), encoding);
        }
        self
    }

    /// Returns the digest sums of its items.
    pub fn sums(&self, name: u64, mark: Stamp) -> Sums {
        let mut sums = Sums::default();
        match &self.last {
            Some((stamp, Content::Tombstone)) => {
                sums.add_to(false, plain_item(Item::Tombstone, name, *stamp));
            }
            Some((stamp, _)) => sums.add_to(true, plain_item(Item::Register, name, *stamp)),
            None => {}
        }
        for part in &self.parts {
            let hash = item(Item::Part, name, part.stamp, part.base, part.total);
            sums.add_to(self.counts(part, mark), hash);
        }
        for sketch in &self.sketches {
            let total = sketch.hash as i64;
            let hash = item(Item::Sketch, name, sketch.stamp, sketch.base, total);
            sums.add_to(self.is_current(sketch.base, mark), hash);
        }
        sums
    }

    /// Memory that the register owns, in bytes.
    pub fn allocated_bytes(&self) -> usize {
        use coterie_base::allocator::size_class;
        let text = match &self.last {
            Some((_, Content::Text(text, _))) => size_class(text.capacity()),
            _ => 0,
        };
        let sketches = self.sketches.iter();
        let values = sketches.map(|sketch| size_class(sketch.value.capacity()));
        text + size_class(self.parts.capacity() * size_of::<Part>())
            + size_class(self.sketches.capacity() * size_of::<Sketch>())
            + values.sum::<usize>()
    }
}

coterie_base::defragment_fields!(Register: parts);
coterie_base::defragment_fields!(Part);
