//! Encodes a snapshot of a module value in parts, without a lock and with few of its cold chunks in memory.

use std::iter::Peekable;
use std::sync::Arc;

use coterie_base::test_hooks::Limit;
use coterie_types::codec::Writer;
use coterie_types::{SLICE_BYTES, Slices};

use super::{Part, Partial, Tag, Value};
use crate::Entry;
use crate::effect::Effect;
use crate::value::cold::{ColdError, read_chunks};

/// Size from which a part takes no further edit.
const PART_BYTES: Limit = Limit::new(4 * SLICE_BYTES).in_unit_tests(16);
/// Size above which a value is not encoded under its lock.
const LARGE_BYTES: Limit = Limit::new(SLICE_BYTES).in_unit_tests(64);

/// Whether a copy gets the derived state of module values, or computes it again.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Derived {
    Included,
    Omitted,
}

/// One step of a [`Transfer`].
pub enum Step {
    /// The encoding of a value, which is partial unless it is the only step.
    Head(Tag, Vec<u8>),
    /// An encoded [`Part`].
    Part(Vec<u8>),
}

/// The rest of a value that is being copied.
pub struct Transfer {
    value: Arc<dyn Value>,
    expire_at: Option<u64>,
    slices: Peekable<Slices>,
    /// Rank of the next chunk.
    rank: usize,
    skips_cold: bool,
    derived: Peekable<Slices>,
    /// Number of steps so far.
    pub index: u64,
}

impl Transfer {
    pub fn new(value: Arc<dyn Value>, derived: Derived) -> Self {
        let source = (derived == Derived::Included).then(|| value.clone());
        // They are asked for only after the unlock, since that may wait for maintenance.
        let derived: Slices = Box::new(source.into_iter().flat_map(|it| it.derived_slices()));
        Transfer {
            slices: value.slices().peekable(),
            value,
            expire_at: None,
            rank: 0,
            skips_cold: false,
            derived: derived.peekable(),
            index: 0,
        }
    }

    /// Leaves out the chunks that are on disk.
    pub fn skip_cold(&mut self) {
        self.skips_cold = true;
    }

    fn has_edits(&mut self) -> bool {
        self.slices.peek().is_some() || self.value.chunks().is_some_and(|it| self.rank < it.len())
    }

    pub fn is_done(&mut self) -> bool {
        self.index > 0 && !self.has_edits() && self.derived.peek().is_none()
    }

    /// Returns about `bytes` of slices and chunks, as they follow the head in the value's encoding. Blocks.
    fn next_edits(&mut self, bytes: usize) -> Result<Vec<u8>, ColdError> {
        let mut out = take(&mut self.slices, bytes);
        let Some(all) = self.value.chunks() else {
            return Ok(out);
        };
        let (mut rest, mut chunks, mut length) =
            (all.starting_at(self.rank), Vec::new(), out.len());
        while length < bytes
            && let Some(chunk) = rest.next()
        {
            self.rank += 1;
            if !(self.skips_cold && chunk.is_cold()) {
                length += chunk.length();
                chunks.push(chunk);
            }
        }
        let mut edit = Vec::new();
        for chunk in read_chunks(&chunks)? {
            edit.clear();
            chunk.encode_insert(&mut edit);
            out.put_bytes(&edit);
        }
        Ok(out)
    }

    /// Returns the next step, of about this size. Blocks.
    pub fn next_step(&mut self, bytes: usize) -> Result<Step, ColdError> {
        let index = self.index;
        let is_derived = index > 0 && !self.has_edits();
        let edits = &match is_derived {
            true => take(&mut self.derived, bytes),
            false => self.next_edits(bytes)?,
        };
        self.index += 1;
        let is_last = self.is_done();
        let (next, value) = Partial::split(&*self.value);
        let (depth, mut tag) = (next.len(), value.data_type().tag());
        if index > 0 {
            return Ok(Step::Part(
                Part {
                    depth,
                    index,
                    tag,
                    is_derived,
                    is_last,
                    edits,
                }
                .encode(),
            ));
        }
        let (mut head, mut next) = (Vec::new(), next.to_vec());
        next.extend((!is_last).then_some(self.index));
        if !next.is_empty() {
            Partial::encode_prefix(&next, tag, &mut head);
            tag = Partial::TAG;
        }
        value.encode_head(&mut head);
        head.extend_from_slice(edits);
        Ok(Step::Head(tag, head))
    }

    /// Appends the effects of the next step. Returns whether there are more. Blocks.
    pub fn encode_next(&mut self, key: &[u8], out: &mut Vec<u8>) -> Result<bool, ColdError> {
        let step = self.next_step(PART_BYTES.get())?;
        // The key must not expire between its parts.
        let expire_at = self.expire_at.filter(|_| self.is_done());
        match step {
            Step::Head(tag, ref value) => Effect::ModulePut {
                tag,
                key,
                value,
                expire_at,
            }
            .encode(out),
            Step::Part(ref edit) => {
                Effect::ModuleEdit {
                    tag: Partial::TAG,
                    key,
                    edit,
                }
                .encode(out);
                if expire_at.is_some() {
                    Effect::ExpireAt { key, at: expire_at }.encode(out);
                }
            }
        }
        Ok(!self.is_done())
    }

    /// Checks that the cold chunks of about this many steps can be read. Blocks.
    pub fn verify(&self, steps: usize) -> Result<(), ColdError> {
        if self.value.chunks().is_none_or(|it| it.cold_len() == 0) {
            return Ok(());
        }
        let mut trial = Transfer::new(self.value.clone(), Derived::Omitted);
        (0..steps).try_for_each(|_| trial.next_edits(PART_BYTES.get()).map(drop))
    }
}

/// Returns about `bytes` of edits, each behind its length.
fn take(edits: &mut Peekable<Slices>, bytes: usize) -> Vec<u8> {
    let mut out = Vec::new();
    while out.len() < bytes
        && let Some(edit) = edits.next_if(|_| true)
    {
        out.put_bytes(&edit);
    }
    out
}

/// Visits the encoding of a value piece by piece. Blocks for cold chunks.
pub fn visit_encoding(
    value: &Arc<dyn Value>,
    mut visit: impl FnMut(&[u8]),
) -> Result<(), ColdError> {
    visit(&value.encoded_head());
    let mut transfer = Transfer::new(value.clone(), Derived::Omitted);
    while transfer.has_edits() {
        visit(&transfer.next_edits(PART_BYTES.get())?);
    }
    Ok(())
}

impl Entry {
    /// Whether it has a module value that should be encoded from a snapshot, after the unlock.
    pub fn is_large_module(&self) -> bool {
        self.own_module()
            .is_some_and(|it| it.encoded_bytes_max() > LARGE_BYTES.get() || self.has_cold_pages())
    }

    /// Takes that snapshot.
    pub fn transfer(&self, derived: Derived) -> Option<Transfer> {
        let value = self.own_module().filter(|_| self.is_large_module())?;
        Some(Transfer {
            expire_at: self.expire_at(),
            ..Transfer::new(value.clone(), derived)
        })
    }

    /// Appends the effects that add the derived state to those of [`Entry::encode`].
    pub fn encode_derived(&self, out: &mut Vec<u8>) {
        self.encode_derived_as(self.key(), out);
    }

    pub(crate) fn encode_derived_as(&self, key: &[u8], out: &mut Vec<u8>) {
        if let Some(value) = self.own_module() {
            let tag = value.data_type().tag();
            for edit in value.derived_slices() {
                Effect::ModuleEdit {
                    tag,
                    key,
                    edit: &edit,
                }
                .encode(out);
            }
        }
    }
}
