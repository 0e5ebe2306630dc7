//! Encodes the effects that give a key a whole value: with its elements in blocks, in parts, and within a reservation.

use coterie_base::working_memory::{PoolExhausted, Reservation, SMALL_BYTES};
use coterie_protocol::DatabaseId;

pub(crate) use crate::effect::element_block::ElementBlockWriter;
use crate::effect::{Effect, Effects, Kind};
use crate::value::blocks::{Block, name_of};
use crate::{Entry, Score, element_effect};

/// Size from which a part takes no further effect.
const PART_BYTES: usize = 64 << 10;

/// Encoded effects on one key.
pub struct EncodedValue {
    parts: Vec<Vec<u8>>,
    bytes: usize,
    count: usize,
    reservation: Reservation,
}

impl EncodedValue {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the number of effects.
    pub fn count(&self) -> usize {
        self.count
    }

    /// Returns runs of whole effects.
    pub fn parts(&self) -> &[Vec<u8>] {
        &self.parts
    }

    pub fn effects(&self) -> impl Iterator<Item = Effect<'_>> {
        let effects = self
            .parts
            .iter()
            .flat_map(|it| Effects::new(DatabaseId::DEFAULT, it));
        effects.map(|it| it.expect("the encoder has written it").1)
    }
}

enum OpenBlock {
    Sequence(Block),
    Elements(ElementBlockWriter),
}

/// See the module.
pub struct ValueEncoder<'k> {
    key: &'k [u8],
    /// Whether elements go in blocks, which can't be merged.
    in_blocks: bool,
    block: Option<OpenBlock>,
    part: Vec<u8>,
    done: EncodedValue,
}

impl<'k> ValueEncoder<'k> {
    pub fn new(key: &'k [u8], in_blocks: bool, reservation: Reservation) -> Self {
        ValueEncoder {
            key,
            in_blocks,
            block: None,
            part: Vec::new(),
            done: EncodedValue {
                parts: Vec::new(),
                bytes: 0,
                count: 0,
                reservation,
            },
        }
    }

    /// Adds an effect on the key. All elements must be of one type.
    pub fn push(&mut self, effect: &Effect<'_>) -> Result<(), PoolExhausted> {
        match *effect {
            Effect::ElementSet {
                kind,
                element,
                value,
                ..
            } => self.push_element(kind, (element, value, None)),
            Effect::FieldUntil {
                kind,
                field,
                value,
                at,
                ..
            } => self.push_element(kind, (field, value, Some(at))),
            _ => {
                self.close_block()?;
                self.append(|out| effect.encode(out))
            }
        }
    }

    /// Adds the effects that give a missing key the value and expiry of an entry, all of which must be loaded.
    pub fn push_entry(&mut self, entry: &Entry) -> Result<(), PoolExhausted> {
        let key = self.key;
        if entry.kind() == Kind::String {
            let module = entry.module().map(|it| it.encoded_bytes_max());
            self.reserve(module.unwrap_or_else(|| entry.value().len()))?;
            return self.append(|out| entry.encode_as(key, false, out));
        }
        self.push_elements(entry)?;
        for (name, value) in entry.attributes() {
            self.push(&Effect::AttributeSet { key, name, value })?;
        }
        match entry.expire_at() {
            None => Ok(()),
            at => self.push(&Effect::ExpireAt { key, at }),
        }
    }

    /// The entry is locked, so this needs no reader, which would hash and sort the elements to keep its place.
    fn push_elements(&mut self, entry: &Entry) -> Result<(), PoolExhausted> {
        let (key, kind, mut pushed) = (self.key, entry.kind(), Ok(()));
        if let Some(mut blocks) = entry.blocks().filter(|_| self.in_blocks) {
            return blocks.try_for_each(|block| self.append(|out| block.encode_effect(key, out)));
        }
        if let Some(set) = entry.sorted_set() {
            // In their order, scores share prefixes, and are inserted faster.
            return set.members().try_for_each(|(member, score)| {
                self.push_element(kind, (&member, &Score::encode(score), None))
            });
        }
        entry.for_each_element(|name, value, at| {
            pushed = pushed.and_then(|()| self.push_element(kind, (name, value, at)));
        });
        pushed
    }

    fn push_element(
        &mut self,
        kind: Kind,
        element @ (name, value, at): (&[u8], &[u8], Option<u64>),
    ) -> Result<(), PoolExhausted> {
        let bytes = name.len() + value.len();
        let is_sequence = matches!(kind, Kind::List | Kind::Stream);
        // A block would save nothing of a long element, and take another copy.
        if !self.in_blocks || bytes > PART_BYTES {
            let effect = element_effect(kind, self.key, element);
            self.close_block()?;
            self.reserve(bytes)?;
            return self.append(|out| effect.encode(out));
        }
        if self.block.as_ref().is_some_and(|it| match it {
            OpenBlock::Sequence(block) => !block.has_room(value.len()),
            OpenBlock::Elements(block) => !block.takes(at),
        }) {
            self.close_block()?;
        }
        match self.block.get_or_insert_with(|| match is_sequence {
            true => OpenBlock::Sequence(Block::new(kind)),
            false => OpenBlock::Elements(ElementBlockWriter::new(kind, at)),
        }) {
            OpenBlock::Sequence(block) => {
                block.set(name_of(kind, name).expect("a position or ID"), value);
                if block.len() == 1 {
                    block.expect_more();
                }
            }
            OpenBlock::Elements(block) => block.push(name, value, at),
        }
        Ok(())
    }

    fn close_block(&mut self) -> Result<(), PoolExhausted> {
        let key = self.key;
        match self.block.take() {
            None => Ok(()),
            Some(OpenBlock::Sequence(block)) => {
                self.append(|out| block.view().encode_effect(key, out))
            }
            Some(OpenBlock::Elements(writer)) => {
                let (kind, block) = (writer.kind, &writer.finish());
                self.append(|out| Effect::BlockSet { kind, key, block }.encode(out))
            }
        }
    }

    /// Reserves the effects so far, and more bytes until the next one is complete. They count twice, so that a value fails
    /// early if there is no room for its copy in a record.
    fn reserve(&mut self, more: usize) -> Result<(), PoolExhausted> {
        match self.done.bytes + self.part.len() + more {
            ..=SMALL_BYTES => Ok(()),
            bytes => self.done.reservation.try_resize(2 * bytes),
        }
    }

    /// Appends one effect.
    fn append(&mut self, encode: impl FnOnce(&mut Vec<u8>)) -> Result<(), PoolExhausted> {
        encode(&mut self.part);
        self.done.count += 1;
        if self.part.len() >= PART_BYTES {
            self.part.shrink_to_fit();
            self.close_part();
        }
        self.reserve(0)
    }

    fn close_part(&mut self) {
        if !self.part.is_empty() {
            self.done.bytes += self.part.len();
            self.done.parts.push(std::mem::take(&mut self.part));
        }
    }

    pub fn finish(mut self) -> Result<EncodedValue, PoolExhausted> {
        self.close_block()?;
        self.close_part();
        let reservation = &mut self.done.reservation;
        reservation.resize(reservation.bytes().min(self.done.bytes));
        Ok(self.done)
    }
}
