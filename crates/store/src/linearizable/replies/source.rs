//! Names the parts of a value to which a recorded reply may refer, and reads their strings.

use std::ops::Range;

use coterie_protocol::Incarnation;
use serde::{Deserialize, Serialize};

use super::STRING_BYTES_MIN;
use crate::effect::{Effect, Kind, OperationId, OperationKind};
use crate::value::blocks::name_of;
use crate::value::cold::Wait;
use crate::value::collection::Bounds;
use crate::{Attribute, Entry, GroupState, StreamView};

/// Like intents, sources are logged as operations of a reserved origin, which readers of data pass over.
const ORIGIN: Incarnation = Incarnation(u16::MAX);
const KIND: OperationKind = OperationKind {
    again: true,
    many: false,
};

/// Number of elements that a source may have. Its effect is small, so followers apply it on the thread of their links.
const ELEMENTS_MAX: usize = 1024;

/// A part of a value.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum Selection<'a> {
    Whole,
    /// The value of a hash field.
    Field(&'a [u8]),
    /// The elements of a list or stream from one position or ID to another.
    Range(u128, u128),
}

impl<'a> Selection<'a> {
    /// Returns the parts of a value that some effects remove, overwrite or deliver to a consumer.
    pub fn affected_by(effects: &[Effect<'a>], entry: &Entry) -> Vec<Self> {
        match effects.iter().any(Effect::replaces_key) {
            true => vec![Selection::Whole],
            false => effects
                .iter()
                .filter_map(|it| Self::of(it, entry))
                .take(ELEMENTS_MAX)
                .collect(),
        }
    }

    fn of(effect: &Effect<'a>, entry: &Entry) -> Option<Self> {
        match *effect {
            Effect::ElementSet {
                kind: Kind::Hash,
                element,
                ..
            }
            | Effect::ElementDelete {
                kind: Kind::Hash,
                element,
                ..
            }
            | Effect::FieldUntil {
                kind: Kind::Hash,
                field: element,
                ..
            } => Some(Selection::Field(element)),
            Effect::ElementDelete { kind, element, .. } => {
                name_of(kind, element).map(|name| Selection::Range(name, name))
            }
            Effect::AttributeSet { name, value, .. } => {
                Self::delivered(entry.stream()?, name, value)
            }
            _ => match Bounds::of(effect)? {
                Bounds::Names(first, last) => Some(Selection::Range(first, last)),
                Bounds::Members(..) => None,
            },
        }
    }

    fn delivered(stream: StreamView<'_>, attribute: &[u8], value: &[u8]) -> Option<Self> {
        let last_of = |group: &[u8]| Some(stream.group(group)?.state().last_delivered);
        let ids = match Attribute::decode(attribute)? {
            Attribute::Group(group) => [
                last_of(group)?.next()?,
                GroupState::decode(value)?.last_delivered,
            ],
            Attribute::Pending(group, id) if id <= last_of(group)? => [id, id],
            _ => return None,
        };
        let [first, last] = ids.map(|id| u128::from_be_bytes(id.to_bytes()));
        Some(Selection::Range(first, last))
    }

    /// Visits the long strings in some parts of a resident value. Returns `None` if they have too many elements, or are unreadable.
    pub fn read(
        all: &[Self],
        entry: &Entry,
        now_ms: u64,
        mut visit: impl FnMut(&[u8]),
    ) -> Option<()> {
        let visit = |string: &[u8]| {
            if string.len() >= STRING_BYTES_MIN {
                visit(string);
            }
        };
        let mut reader = Reader {
            entry,
            now_ms,
            elements_left: ELEMENTS_MAX,
            visit,
        };
        all.iter().try_for_each(|it| reader.read(*it))
    }
}

struct Reader<'e, V> {
    entry: &'e Entry,
    now_ms: u64,
    elements_left: usize,
    visit: V,
}

impl<V: FnMut(&[u8])> Reader<'_, V> {
    fn read(&mut self, selection: Selection<'_>) -> Option<()> {
        let (entry, now_ms) = (self.entry, self.now_ms);
        // Each replica removes expired fields when it likes.
        let is_live = |expire_at: Option<u64>| expire_at.is_none_or(|at| at >= now_ms);
        match (selection, entry.kind()) {
            (Selection::Whole, Kind::String) => (self.visit)(entry.value()),
            (Selection::Whole, Kind::List | Kind::Stream) => self.read_range(0, u128::MAX)?,
            (Selection::Range(first, last), _) => self.read_range(first, last)?,
            (Selection::Whole, _) => {
                self.count(
                    0..entry.element_count() - entry.lapsed_fields(now_ms, usize::MAX).len(),
                )?;
                entry.for_each_element(|name, value, expire_at| {
                    if is_live(expire_at) {
                        (self.visit)(name);
                        (self.visit)(value);
                    }
                });
            }
            (Selection::Field(field), _) => {
                let hash = entry.hash()?;
                if let Some(value) = hash.value(field).filter(|_| is_live(hash.expire_at(field))) {
                    (self.visit)(&value);
                }
            }
        }
        Some(())
    }

    fn read_range(&mut self, first: u128, last: u128) -> Option<()> {
        let indices = self.load_range(first, last)?;
        if let Some(list) = self.entry.list() {
            list.values_at(indices).for_each(|it| (self.visit)(&it));
        } else {
            let entries = self.entry.stream()?.entries(indices);
            entries
                .flat_map(|(_, fields)| fields)
                .for_each(&mut self.visit);
        }
        Some(())
    }

    /// Returns the indices of a range. A leader names no cold values, but a follower may be alone in having a disk tier.
    fn load_range(&mut self, first: u128, last: u128) -> Option<Range<usize>> {
        let Some(collection) = self.entry.collection() else {
            let packed = self.entry.list()?;
            let names = || {
                packed
                    .positions_at(0..packed.len())
                    .filter_map(|it| name_of(Kind::List, it.as_bytes()))
            };
            return self.count(
                names().take_while(|it| *it < first).count()
                    ..names().take_while(|it| *it <= last).count(),
            );
        };
        let blocks = collection.blocks()?;
        for name in [first, last.saturating_add(1)] {
            blocks
                .cold_across(name)
                .map(|it| it.load(Wait::Required))
                .transpose()
                .ok()?;
        }
        let indices = self.count(collection.indices(Bounds::Names(first, last)))?;
        blocks
            .cold_at(indices.clone())
            .try_for_each(|it| it.load(Wait::Required))
            .ok()?;
        Some(indices)
    }

    fn count(&mut self, indices: Range<usize>) -> Option<Range<usize>> {
        self.elements_left = self.elements_left.checked_sub(indices.len())?;
        (indices.start <= indices.end).then_some(indices)
    }
}

/// An effect that adds parts of a key's value to the dictionary of the next reply.
pub struct Source<'a> {
    pub key: &'a [u8],
    /// Its number among the sources of the reply. The first one empties the dictionary.
    pub index: u64,
    /// The [encoded](Source::encode) selections.
    pub selections: &'a [u8],
}

impl<'a> Source<'a> {
    pub fn encode(selections: &[Selection<'_>]) -> Vec<u8> {
        postcard::to_vec(selections).expect("plain data can be encoded")
    }

    pub fn decode(&self) -> Option<Vec<Selection<'a>>> {
        postcard::from_bytes(self.selections).ok()
    }

    pub fn effect(&self) -> Effect<'a> {
        Effect::Operation {
            key: self.key,
            id: OperationId {
                origin: ORIGIN,
                number: self.index,
            },
            settled: 0,
            kind: KIND,
            reply: self.selections,
        }
    }

    #[inline]
    pub fn of(effect: &Effect<'a>) -> Option<Self> {
        match *effect {
            Effect::Operation {
                key,
                id,
                kind: KIND,
                reply,
                ..
            } if id.origin == ORIGIN => Some(Source {
                key,
                index: id.number,
                selections: reply,
            }),
            _ => None,
        }
    }
}
