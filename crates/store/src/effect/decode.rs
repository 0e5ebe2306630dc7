//! Reads the effects of a payload. `codec.rs` describes their encoding.

use coterie_protocol::{DatabaseId, Incarnation, Stamp, Version};
use coterie_types::codec::Reader;

use super::codec::{DATABASE, EXPIRY, MOVED_FROM, SKIP};
use super::{
    Effect, Kind, MalformedEffect, MovedFrom, OperationId, OperationKind, StringEncoding, Timing,
};
use crate::ConsistencyMode;
use crate::value::blocks::BlockView;
use crate::value::module::{hides_unknown_type, known_tag};

/// Returns whether a payload begins as [`encode_expiry`](super::encode_expiry) begins it.
pub fn is_expiry(payload: &[u8]) -> bool {
    let mut reader = Effects::new(DatabaseId::DEFAULT, payload);
    reader.byte() == Some(15)
        && reader
            .stamp()
            .is_some_and(|stamp| stamp.incarnation == EXPIRY)
}

/// Iterator over the effects of a payload, each with its database. The first database is that of the record.
pub struct Effects<'a> {
    payload: &'a [u8],
    at: usize,
    database: DatabaseId,
    /// Stamp of the next effect.
    stamp: Stamp,
    /// Versions that markers have skipped since [`Effects::take_skipped`].
    skipped: u64,
    /// The consistency mode that the effects are for, if it is known.
    mode: Option<ConsistencyMode>,
}

/// Iterator over the effects of a payload, each with its database and stamp. Both start as those of the record.
pub struct Stamped<'a>(Effects<'a>);

impl<'a> Stamped<'a> {
    /// Reads the effects of a record's payload.
    pub fn new(database: DatabaseId, stamp: Stamp, payload: &'a [u8]) -> Self {
        Stamped(Effects {
            stamp,
            ..Effects::new(database, payload)
        })
    }

    /// See [`Effects::of`].
    pub fn of(self, mode: ConsistencyMode) -> Self {
        Stamped(self.0.of(mode))
    }
}

impl<'a> Iterator for Stamped<'a> {
    type Item = Result<(DatabaseId, Effect<'a>, Stamp), MalformedEffect>;

    fn next(&mut self) -> Option<Self::Item> {
        let read = self.0.next()?;
        // The reader has already advanced to the stamp of the next effect.
        let version = Version::from_bits(self.0.stamp.version.to_bits().saturating_sub(1));
        let stamp = Stamp::new(version, self.0.stamp.incarnation);
        Some(read.map(|(database, effect)| (database, effect, stamp)))
    }
}

impl<'a> Effects<'a> {
    /// Reads the effects of a record's payload.
    #[inline]
    pub fn new(database: DatabaseId, payload: &'a [u8]) -> Self {
        Effects {
            payload,
            at: payload.len() - Timing::split(payload).1.len(),
            mode: None,
            database,
            stamp: Stamp::ZERO,
            skipped: 0,
        }
    }

    /// Counts effects as malformed that are not valid in this consistency mode.
    pub fn of(self, mode: ConsistencyMode) -> Self {
        Effects {
            mode: Some(mode),
            ..self
        }
    }

    /// Number of bytes read so far.
    pub fn consumed(&self) -> usize {
        self.at
    }

    /// Returns the marker that follows the effect which was just read, if there is one.
    #[inline]
    pub fn moved_from(&self) -> Option<MovedFrom<'a>> {
        self.payload
            .get(self.at)
            .filter(|tag| **tag == MOVED_FROM)?;
        Effects {
            at: self.at + 1,
            ..*self
        }
        .read_moved_from()
    }

    #[cold]
    fn read_moved_from(&mut self) -> Option<MovedFrom<'a>> {
        Some(MovedFrom {
            database: self.database_id()?,
            key: self.bytes()?,
            effects: usize::try_from(self.varint()?).ok().filter(|it| *it > 0)?,
        })
    }

    /// Returns how many versions were skipped before the effects that were read since the last call.
    #[inline]
    pub fn take_skipped(&mut self) -> u64 {
        std::mem::take(&mut self.skipped)
    }

    fn read(&mut self) -> Option<(DatabaseId, Effect<'a>)> {
        loop {
            let effect = match self.byte()? {
                tag @ (1 | 2) => {
                    let encoding = StringEncoding::from_u8(self.byte()?)?;
                    let expire_at = if tag == 2 { Some(self.fixed()?) } else { None };
                    Effect::Put {
                        encoding,
                        expire_at,
                        key: self.bytes()?,
                        value: self.bytes()?,
                    }
                }
                3 => Effect::Splice {
                    offset: self.offset()?,
                    key: self.bytes()?,
                    bytes: self.bytes()?,
                },
                4 => Effect::ExpireAt {
                    at: Some(self.fixed()?),
                    key: self.bytes()?,
                },
                5 => Effect::ExpireAt {
                    at: None,
                    key: self.bytes()?,
                },
                6 => Effect::Delete { key: self.bytes()? },
                7 => Effect::Clear,
                8 => Effect::Swap {
                    with: self.database_id()?,
                },
                DATABASE => {
                    self.database = self.database_id()?;
                    continue;
                }
                SKIP => {
                    let versions = u64::from(u32::try_from(self.varint()?).ok()?);
                    self.stamp.version = Version(self.stamp.version.0.checked_add(versions)?);
                    self.skipped += versions;
                    continue;
                }
                10 => Effect::PutPadded {
                    offset: self.offset()?,
                    key: self.bytes()?,
                    bytes: self.bytes()?,
                },
                11 => {
                    let kind = Kind::from_u8(self.byte()?)?;
                    let (key, element) = (self.bytes()?, self.bytes()?);
                    if !has_elements_like(kind, element) {
                        return None;
                    }
                    Effect::ElementSet {
                        kind,
                        key,
                        element,
                        value: self.bytes()?,
                    }
                }
                12 => Effect::ElementDelete {
                    kind: Kind::from_u8(self.byte()?).filter(|kind| *kind != Kind::String)?,
                    key: self.bytes()?,
                    element: self.bytes()?,
                },
                13 => Effect::Count {
                    base: self.stamp()?,
                    total: self.fixed()? as i64,
                    delta: unzigzag(self.varint()?),
                    key: self.bytes()?,
                },
                14 => Effect::HashCount {
                    base: self.stamp()?,
                    total: self.fixed()? as i64,
                    delta: unzigzag(self.varint()?),
                    key: self.bytes()?,
                    field: self.bytes()?,
                },
                22 => Effect::Sketch {
                    base: self.stamp()?,
                    key: self.bytes()?,
                    value: self.bytes()?,
                },
                15 => {
                    self.stamp = self.stamp()?;
                    continue;
                }
                16 => Effect::Lapsed {
                    at: self.fixed()?,
                    key: self.bytes()?,
                },
                17 => Effect::AttributeSet {
                    key: self.bytes()?,
                    name: self.bytes()?,
                    value: self.bytes()?,
                },
                18 => Effect::AttributeDelete {
                    key: self.bytes()?,
                    name: self.bytes()?,
                },
                19 => Effect::StreamTrim {
                    below: self.array()?,
                    key: self.bytes()?,
                },
                24 => Effect::Anew {
                    settled: Version::from_bits(u64::from_le_bytes(self.array()?)),
                    key: self.bytes()?,
                },
                20 => Effect::Assertion {
                    kind: Kind::from_u8(self.byte()?)?,
                    key: self.bytes()?,
                },
                21 => {
                    let flags = self.byte()?;
                    Effect::Operation {
                        kind: OperationKind {
                            again: flags & 1 != 0,
                            many: flags & 2 != 0,
                        },
                        id: OperationId {
                            origin: Incarnation(u16::try_from(self.varint()?).ok()?),
                            number: self.varint()?,
                        },
                        settled: self.varint()?,
                        key: self.bytes()?,
                        reply: self.bytes()?,
                    }
                }
                tag @ (23 | 39) => Effect::FieldUntil {
                    kind: if tag == 39 { Kind::Set } else { Kind::Hash },
                    at: self.fixed()?,
                    key: self.bytes()?,
                    field: self.bytes()?,
                    value: self.bytes()?,
                },
                25 => {
                    let kind = Kind::from_u8(self.byte()?)?;
                    let (key, block) = (self.bytes()?, self.bytes()?);
                    let effect = Effect::BlockSet { kind, key, block };
                    if kind == Kind::String {
                        let (within, from) = block.split_first_chunk()?;
                        let within = DatabaseId(u16::from_le_bytes(*within));
                        Effect::Copy { key, within, from }
                    } else if let Some(block) = effect.element_block() {
                        // Whoever applies foreign effects has named their consistency mode. Most others only look at keys.
                        (self.mode.is_none() || block.is_valid()).then_some(effect)?
                    } else {
                        BlockView::checked(kind, block).map(|_| effect)?
                    }
                }
                32 => Effect::Rename {
                    key: self.bytes()?,
                    within: self.database_id()?,
                    from: self.bytes()?,
                },
                MOVED_FROM => {
                    self.read_moved_from()?;
                    continue;
                }
                26 => Effect::RangeDelete {
                    kind: Kind::from_u8(self.byte()?).filter(|kind| *kind != Kind::String)?,
                    key: self.bytes()?,
                    first: self.bytes()?,
                    last: self.bytes()?,
                },
                form @ (29 | 30) => {
                    let tag = known_tag(self.byte()?)?;
                    Effect::ModulePut {
                        tag,
                        expire_at: if form == 30 {
                            Some(self.fixed()?)
                        } else {
                            None
                        },
                        key: self.bytes()?,
                        value: self.bytes().filter(|it| !hides_unknown_type(tag, it))?,
                    }
                }
                31 => Effect::ModuleEdit {
                    tag: known_tag(self.byte()?)?,
                    key: self.bytes()?,
                    edit: self.bytes()?,
                },
                tag @ (37 | 38) => Effect::FieldExpireAt {
                    at: if tag == 37 { Some(self.fixed()?) } else { None },
                    key: self.bytes()?,
                    field: self.bytes()?,
                },
                _ => return None,
            };
            self.stamp.version = self.stamp.version.successor();
            return Some((self.database, effect));
        }
    }

    fn byte(&mut self) -> Option<u8> {
        let byte = *self.payload.get(self.at)?;
        self.at += 1;
        Some(byte)
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let bytes = self.payload.get(self.at..self.at.checked_add(N)?)?;
        self.at += N;
        bytes.try_into().ok()
    }

    fn fixed(&mut self) -> Option<u64> {
        self.array().map(u64::from_le_bytes)
    }

    fn varint(&mut self) -> Option<u64> {
        let mut rest = Reader(self.payload.get(self.at..)?);
        let number = rest.number().ok()?;
        self.at = self.payload.len() - rest.0.len();
        Some(number)
    }

    /// Reads an offset in a string. No string has a TiB, and the end of the change must not overflow.
    fn offset(&mut self) -> Option<u64> {
        self.varint().filter(|offset| *offset < 1 << 40)
    }

    #[inline]
    fn bytes(&mut self) -> Option<&'a [u8]> {
        let mut rest = Reader(self.payload.get(self.at..)?);
        let bytes = rest.bytes().ok()?;
        self.at = self.payload.len() - rest.0.len();
        Some(bytes)
    }

    fn stamp(&mut self) -> Option<Stamp> {
        let version = Version::from_bits(self.fixed()?);
        let incarnation = Incarnation(u16::try_from(self.varint()?).ok()?);
        Some(Stamp::new(version, incarnation))
    }

    fn database_id(&mut self) -> Option<DatabaseId> {
        Some(DatabaseId(u16::try_from(self.varint()?).ok()?))
    }
}

impl<'a> Iterator for Effects<'a> {
    type Item = Result<(DatabaseId, Effect<'a>), MalformedEffect>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.at >= self.payload.len() {
            return None;
        }
        let at = self.at;
        let effect = self
            .read()
            .filter(|(_, effect)| self.mode.is_none_or(|mode| effect.suits(mode)));
        let effect = effect.ok_or(MalformedEffect { at });
        if effect.is_err() {
            self.at = self.payload.len();
        }
        Some(effect)
    }
}

/// Whether an element's length is valid for this type of collection; false for strings.
fn has_elements_like(kind: Kind, element: &[u8]) -> bool {
    match kind {
        Kind::String => false,
        Kind::Hash | Kind::Set | Kind::SortedSet => true,
        Kind::List => element.len() == 10,
        Kind::Stream => element.len() == 16,
    }
}

fn unzigzag(value: u64) -> i64 {
    (value >> 1) as i64 ^ -((value & 1) as i64)
}

/// Splits off the incarnation at the beginning of a payload.
pub fn split_incarnation(payload: &[u8]) -> Option<(Incarnation, &[u8])> {
    // The first byte is no tag here, whatever it looks like.
    let mut reader = Effects {
        at: 0,
        ..Effects::new(DatabaseId(0), payload)
    };
    let incarnation = Incarnation(u16::try_from(reader.varint()?).ok()?);
    Some((incarnation, &payload[reader.at..]))
}
