//! A module value of which only the first parts have arrived.
//!
//! It has a type of its own, so that no command can take it for the whole (K4), while logs, checkpoints and replicas keep it like
//! any other value. Its last part replaces it by the value within.

use std::sync::Arc;

use coterie_types::chunks::Chunks;
use coterie_types::codec::{Reader, Writer};
use coterie_types::{Command, Event, RdbField, RdbPlace, Slices, shared_bytes};

use super::{Change, DataType, Malformed, Tag, Value, unshared};

/// A restore, a standby, a resynchronization and a checkpoint may each copy the unfinished copy of the one before.
const DEPTH_MAX: usize = 64;

#[derive(Clone)]
pub struct Partial {
    /// For each unfinished copy, the index of the part that it needs next. The last copy is the one to go on.
    pub(crate) next: Vec<u64>,
    pub(crate) value: Arc<dyn Value>,
    /// A copy of a partial value drops the derived state, whose remaining parts would then not fit.
    takes_derived: bool,
}

/// The edit of a partial value.
pub struct Part<'a> {
    /// Number of unfinished copies before its own.
    pub(crate) depth: usize,
    /// The head has index 0.
    pub index: u64,
    pub(crate) tag: Tag,
    pub(crate) is_derived: bool,
    pub(crate) is_last: bool,
    /// Edits of the value within, each behind its length.
    pub(crate) edits: &'a [u8],
}

impl<'a> Part<'a> {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = vec![self.tag.0, self.is_derived.into(), self.is_last.into()];
        out.put_number(self.depth as u64);
        out.put_number(self.index);
        out.extend_from_slice(self.edits);
        out
    }

    pub fn decode(bytes: &'a [u8]) -> Result<Self, Malformed> {
        let mut reader = Reader(bytes);
        Ok(Part {
            tag: Tag(reader.byte()?),
            is_derived: reader.byte()? != 0,
            is_last: reader.byte()? != 0,
            depth: reader.number()?,
            index: reader.number()?,
            edits: reader.0,
        })
    }

    /// Returns whether a value needs this part next.
    pub fn continues(&self, value: &dyn Value) -> bool {
        value
            .downcast::<Partial>()
            .is_some_and(|it| it.next.get(self.depth..) == Some(&[self.index]))
    }

    /// Returns whether a value has got this part already.
    pub fn is_in(&self, value: &dyn Value) -> bool {
        let (next, value) = Partial::split(value);
        value.data_type().tag() == self.tag
            && next.get(self.depth).is_none_or(|it| *it > self.index)
    }

    fn try_for_each(
        &self,
        mut visit: impl FnMut(&[u8]) -> Result<(), Malformed>,
    ) -> Result<(), Malformed> {
        let mut reader = Reader(self.edits);
        while !reader.is_empty() {
            visit(reader.bytes()?)?;
        }
        Ok(())
    }
}

impl Partial {
    pub const TAG: Tag = Tag(0);

    /// Returns the unfinished copies of any value, and the value within.
    pub fn split(value: &dyn Value) -> (&[u64], &dyn Value) {
        value
            .downcast::<Partial>()
            .map_or((&[], value), |it| (&it.next, &*it.value))
    }

    /// Appends what precedes the encoding of the value within. Without an unfinished copy, it decodes as that value.
    pub fn encode_prefix(next: &[u64], tag: Tag, out: &mut Vec<u8>) {
        out.put_number(next.len() as u64);
        next.iter().for_each(|it| out.put_number(*it));
        out.push(tag.0);
    }
}

fn inner_type(tag: Tag) -> Result<&'static dyn DataType, Malformed> {
    tag.data_type()
        .filter(|_| tag != Partial::TAG)
        .ok_or(Malformed)
}

fn decode_prefix(reader: &mut Reader<'_>) -> Result<(Vec<u64>, Tag), Malformed> {
    let depth = Some(reader.number::<usize>()?)
        .filter(|it| *it <= DEPTH_MAX)
        .ok_or(Malformed)?;
    let next = (0..depth)
        .map(|_| reader.number())
        .collect::<Result<_, _>>()?;
    Ok((next, Tag(reader.byte()?)))
}

/// Returns the type of the value within an encoded partial one.
pub(crate) fn tag_within(bytes: &[u8]) -> Option<Tag> {
    decode_prefix(&mut Reader(bytes)).ok().map(|it| it.1)
}

pub struct PartialType;

impl DataType for PartialType {
    fn tag(&self) -> Tag {
        Partial::TAG
    }

    fn name(&self) -> &'static str {
        "partial--"
    }

    fn decode(&self, bytes: &[u8]) -> Result<Arc<dyn Value>, Malformed> {
        let mut reader = Reader(bytes);
        let (next, tag) = decode_prefix(&mut reader)?;
        let value = inner_type(tag)?.decode(reader.0)?;
        Ok(match next.last() {
            None => value,
            Some(&index) => Arc::new(Partial {
                next,
                value,
                takes_derived: index == 1,
            }),
        })
    }

    fn rdb_version(&self) -> u16 {
        0
    }

    fn read_rdb(&self, version: u16, fields: &[RdbField<'_>]) -> Result<Arc<dyn Value>, Malformed> {
        match (version, fields) {
            // The store must still be able to copy it.
            (0, [RdbField::Text(bytes)]) if Reader(bytes).number::<usize>()? < DEPTH_MAX / 2 => {
                self.decode(bytes)
            }
            _ => Err(Malformed),
        }
    }

    fn describe(&self, change: Change<'_>) -> Result<Vec<Event>, Malformed> {
        match change {
            Change::Put(bytes) => {
                let mut reader = Reader(bytes);
                inner_type(decode_prefix(&mut reader)?.1)?.describe(Change::Put(reader.0))
            }
            Change::Edit(bytes) => {
                let (part, mut events) = (Part::decode(bytes)?, Vec::new());
                let data_type = inner_type(part.tag)?;
                part.try_for_each(|it| {
                    data_type
                        .describe(Change::Edit(it))
                        .map(|it| events.extend(it))
                })?;
                Ok(events)
            }
        }
    }
}

impl Value for Partial {
    fn data_type(&self) -> &'static dyn DataType {
        &PartialType
    }

    fn allocated_bytes(&self) -> usize {
        shared_bytes(size_of::<Self>()) + self.value.allocated_bytes()
    }

    fn encoded_bytes_max(&self) -> usize {
        self.value.encoded_bytes_max() + 10 * (self.next.len() + 1)
    }

    fn encode_head(&self, out: &mut Vec<u8>) {
        Partial::encode_prefix(&self.next, self.value.data_type().tag(), out);
        self.value.encode_head(out);
    }

    /// They only ever follow the head in one encoding, or travel in a [`Part`].
    fn slices(&self) -> Slices {
        self.value.slices()
    }

    fn chunks(&self) -> Option<&Chunks> {
        self.value.chunks()
    }

    fn chunks_mut(&mut self) -> Option<&mut Chunks> {
        unshared(&mut self.value)?.chunks_mut()
    }

    fn snapshot(&self) -> Arc<dyn Value> {
        Arc::new(self.clone())
    }

    fn apply(&mut self, edit: &[u8]) -> Result<(), Malformed> {
        let part = Part::decode(edit)?;
        if !part.continues(self) || part.tag != self.value.data_type().tag() {
            return Err(Malformed);
        }
        if self.takes_derived || !part.is_derived {
            part.try_for_each(|it| coterie_types::edit(&mut self.value, it))?;
        }
        self.next.pop();
        match part.is_last {
            true => self.takes_derived = false,
            false => self.next.push(part.index.checked_add(1).ok_or(Malformed)?),
        }
        Ok(())
    }

    fn to_rdb(&self, _: RdbPlace<'_>) -> Vec<RdbField<'_>> {
        vec![RdbField::Text((self as &dyn Value).encoded().into())]
    }

    /// Redis replicas get the key once it is whole.
    fn commands_for(&self, edit: &[u8]) -> Option<Vec<Command>> {
        (!Part::decode(edit).ok()?.is_last).then(Vec::new)
    }

    fn stays_in_memory(&self) -> bool {
        true
    }
}
