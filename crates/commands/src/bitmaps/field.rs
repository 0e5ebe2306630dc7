//! `BITFIELD`: integers of any width at any place in a string.
//!
//! The operations of one call work on copies of the bytes that they may change. The copies are then written as one
//! change of the key.

use std::ops::Range;

use coterie_base::events::EventClasses;
use coterie_executor::{Call, CommandError, CommandResult, KeyFlags};
use coterie_protocol::Request;
use coterie_protocol::text::parse_i64;
use coterie_store::Entry;
use coterie_store::effect::{Effect, StringEncoding};

use super::check_offset;
use crate::value::string_of;

/// Maximum gap in bytes between fields that are copied and written together. One more effect in the log takes as many
/// bytes.
const JOINED_GAP_BYTES: usize = 32;

/// Integer type such as `u8` or `i16`.
#[derive(Clone, Copy, Debug)]
struct Kind {
    signed: bool,
    /// Number of bits: 1 to 64 if signed, 1 to 63 if unsigned.
    bits: u32,
}

impl Kind {
    fn parse(text: &[u8]) -> Result<Kind, CommandError> {
        let (signed, digits) = match text {
            [b'i', digits @ ..] => (true, digits),
            [b'u', digits @ ..] => (false, digits),
            _ => (false, &[][..]),
        };
        parse_i64(digits)
            .and_then(|bits| u32::try_from(bits).ok())
            .filter(|bits| (1..=if signed { 64 } else { 63 }).contains(bits))
            .map(|bits| Kind { signed, bits })
            .ok_or(CommandError::line(
                "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.",
            ))
    }

    fn max(self) -> i128 {
        (1 << (self.bits - u32::from(self.signed))) - 1
    }

    fn min(self) -> i128 {
        if self.signed { -self.max() - 1 } else { 0 }
    }

    /// Returns the number of this type that has the same low bits.
    fn wrap(self, number: i128) -> i64 {
        let unused = i128::BITS - self.bits;
        let shifted = number << unused;
        if self.signed {
            (shifted >> unused) as i64
        } else {
            (shifted.cast_unsigned() >> unused) as i64
        }
    }
}

/// `OVERFLOW`: what happens to a number that does not fit its type.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Overflow {
    Wrap,
    Saturate,
    Fail,
}

impl Overflow {
    fn parse(word: &[u8]) -> Result<Overflow, CommandError> {
        if word.eq_ignore_ascii_case(b"WRAP") {
            Ok(Overflow::Wrap)
        } else if word.eq_ignore_ascii_case(b"SAT") {
            Ok(Overflow::Saturate)
        } else if word.eq_ignore_ascii_case(b"FAIL") {
            Ok(Overflow::Fail)
        } else {
            Err(CommandError::line("ERR Invalid OVERFLOW type specified"))
        }
    }
}

#[derive(Clone, Copy)]
enum Action {
    Get,
    Set(i64),
    Add(i64),
}

/// One operation of a call.
struct Operation {
    action: Action,
    kind: Kind,
    /// Position of the first bit.
    offset: u64,
    overflow: Overflow,
}

impl Operation {
    fn writes(&self) -> bool {
        !matches!(self.action, Action::Get)
    }

    /// Returns the number to store in place of `old`; `None` if the operation fails.
    fn result(&self, old: i64) -> Option<i64> {
        let (kind, number) = (self.kind, self.number(old));
        if (kind.min()..=kind.max()).contains(&number) {
            return Some(number as i64);
        }
        match self.overflow {
            Overflow::Wrap => Some(kind.wrap(number)),
            Overflow::Saturate if number > kind.max() => Some(kind.max() as i64),
            Overflow::Saturate => Some(kind.min() as i64),
            Overflow::Fail => None,
        }
    }

    /// Returns the exact result, which may not fit the type.
    fn number(&self, old: i64) -> i128 {
        match self.action {
            Action::Get => old.into(),
            Action::Add(increment) => i128::from(old) + i128::from(increment),
            // With `SAT`, Redis treats a negative number for an unsigned type as a large one. For a signed type, a
            // number that is 2^63 or more below the maximum counts as too large instead of too small.
            Action::Set(value) if !self.kind.signed => value.cast_unsigned().into(),
            Action::Set(value) => match i128::from(value) {
                value if self.kind.max() - value > i64::MAX.into() && self.kind.bits < 64 => {
                    value + (1 << 64)
                }
                value => value,
            },
        }
    }

    fn parse(
        request: Request<'_>,
        index: usize,
        overflow: Overflow,
        limit: u64,
    ) -> Result<(Operation, usize), CommandError> {
        let word = request.arg(index);
        let left = request.len() - index - 1;
        let is = |name: &[u8]| word.eq_ignore_ascii_case(name);
        let writes = is(b"SET") || is(b"INCRBY");
        if !(is(b"GET") && left >= 2 || writes && left >= 3) {
            return Err(CommandError::Syntax);
        }
        let kind = Kind::parse(request.arg(index + 1))?;
        let offset = parse_offset(request.arg(index + 2), kind, limit)?;
        let action = if writes {
            let number = parse_i64(request.arg(index + 3)).ok_or(CommandError::NotInteger)?;
            if is(b"SET") {
                Action::Set(number)
            } else {
                Action::Add(number)
            }
        } else {
            Action::Get
        };
        let operation = Operation {
            action,
            kind,
            offset,
            overflow,
        };
        Ok((operation, if writes { 4 } else { 3 }))
    }
}

/// Parses the position of a bit. After `#`, the number is multiplied by the width of the type.
fn parse_offset(text: &[u8], kind: Kind, limit: u64) -> Result<u64, CommandError> {
    let offset = match text {
        [b'#', index @ ..] => {
            parse_i64(index).and_then(|index| index.checked_mul(kind.bits.into()))
        }
        index => parse_i64(index),
    };
    check_offset(offset, limit)
}

fn parse(call: &Call<'_, '_>) -> Result<Vec<Operation>, CommandError> {
    let request = call.request;
    let limit = call.node.config.load().proto_max_bulk_len;
    let mut overflow = Overflow::Wrap;
    let mut operations = Vec::new();
    let mut index = 2;
    while index < request.len() {
        let is_overflow = request.arg(index).eq_ignore_ascii_case(b"OVERFLOW");
        if let Some(word) = request.get(index + 1).filter(|_| is_overflow) {
            overflow = Overflow::parse(word)?;
            index += 2;
        } else {
            let (operation, arguments) = Operation::parse(request, index, overflow, limit)?;
            operations.push(operation);
            index += arguments;
        }
    }
    Ok(operations)
}

/// Copy of a part of the string that operations may change.
struct Piece {
    /// Position of the first byte.
    start: usize,
    bytes: Vec<u8>,
    /// Whether any byte has changed.
    changed: bool,
}

impl Piece {
    fn new(range: Range<usize>, value: &[u8]) -> Piece {
        let known = value.get(range.start..).unwrap_or_default();
        let mut bytes = Vec::with_capacity(range.len());
        bytes.extend_from_slice(&known[..known.len().min(range.len())]);
        bytes.resize(range.len(), 0);
        Piece {
            start: range.start,
            bytes,
            changed: false,
        }
    }

    fn end(&self) -> usize {
        self.start + self.bytes.len()
    }
}

/// The string as the operations of one call see it.
struct View<'v> {
    /// Value before the call.
    value: &'v [u8],
    /// Parts that may change, in order and without overlap.
    pieces: Vec<Piece>,
}

impl<'v> View<'v> {
    fn new(value: &'v [u8], operations: &[Operation]) -> Self {
        let writes = operations.iter().filter(|operation| operation.writes());
        let mut fields: Vec<Range<usize>> = writes.map(|write| Field::of(write).bytes).collect();
        fields.sort_unstable_by_key(|field| field.start);
        fields.dedup_by(|next, last| {
            let joined = next.start <= last.end + JOINED_GAP_BYTES;
            if joined {
                last.end = last.end.max(next.end);
            }
            joined
        });
        let pieces = fields
            .into_iter()
            .map(|range| Piece::new(range, value))
            .collect();
        View { value, pieces }
    }

    /// Returns the index of the last piece that starts at this byte or before it.
    fn piece(&self, index: usize) -> Option<usize> {
        self.pieces
            .partition_point(|piece| piece.start <= index)
            .checked_sub(1)
    }

    /// Returns a byte; those beyond the end are zero.
    fn byte(&self, index: usize) -> u8 {
        let in_piece = self.piece(index).and_then(|piece| {
            let piece = &self.pieces[piece];
            piece.bytes.get(index - piece.start)
        });
        in_piece.or(self.value.get(index)).copied().unwrap_or(0)
    }

    /// Returns the bytes that contain a field, as one number.
    fn bytes(&self, field: &Field) -> u128 {
        field.bytes.clone().fold(0, |number, index| {
            number << 8 | u128::from(self.byte(index))
        })
    }

    fn read(&self, operation: &Operation) -> i64 {
        let field = Field::of(operation);
        let number = self.bytes(&field) >> field.shift;
        operation.kind.wrap(number.cast_signed())
    }

    /// Writes the field of an operation, which must be one of those that the view was created for.
    fn write(&mut self, operation: &Operation, number: i64) {
        let field = Field::of(operation);
        let old = self.bytes(&field);
        let mask = ((1 << operation.kind.bits) - 1) << field.shift;
        let bits = i128::from(number).cast_unsigned() << field.shift;
        let new = old & !mask | bits & mask;
        let Some(piece) = self.piece(field.bytes.start) else {
            debug_assert!(false, "every write has its piece");
            return;
        };
        let piece = &mut self.pieces[piece];
        piece.changed |= new != old;
        let (first, count) = (field.bytes.start - piece.start, field.bytes.len());
        let new = &new.to_be_bytes()[size_of::<u128>() - count..];
        piece.bytes[first..first + count].copy_from_slice(new);
    }

    /// Returns the pieces to write. Even if every operation failed, the string is extended to the end of the last piece
    /// and counts as edited in place, which `OBJECT ENCODING` shows (`raw`). `edited` says whether it counted so
    /// before.
    fn into_changes(self, edited: bool) -> Vec<Piece> {
        let last = self.pieces.last().map_or(0, Piece::end);
        let writes_last = !edited || last > self.value.len();
        self.pieces
            .into_iter()
            .filter(|piece| piece.changed || writes_last && piece.end() == last)
            .collect()
    }
}

/// Location of an operation's bits: the bytes that contain them, and the number of bits after them in the last byte.
struct Field {
    bytes: Range<usize>,
    shift: u32,
}

impl Field {
    fn of(operation: &Operation) -> Field {
        let end_bit = operation.offset + u64::from(operation.kind.bits);
        let end = end_bit.div_ceil(8);
        Field {
            bytes: (operation.offset / 8) as usize..end as usize,
            shift: (end * 8 - end_bit) as u32,
        }
    }
}

/// Returns how a `BITFIELD` accesses its key: read-only if all operations are `GET`. An invalid option counts as a
/// write.
pub fn key_flags(request: Request<'_>) -> KeyFlags {
    let mut index = 2;
    while let Some(word) = request.get(index) {
        let left = request.len() - index - 1;
        match word.to_ascii_lowercase().as_slice() {
            b"get" if left >= 2 => index += 3,
            b"overflow" if left >= 1 => index += 2,
            _ => return KeyFlags::RW | KeyFlags::ACCESS | KeyFlags::UPDATE,
        }
    }
    KeyFlags::RO | KeyFlags::ACCESS
}

/// `BITFIELD`: reads and changes integers of any width.
pub fn bitfield(call: &mut Call<'_, '_>) -> CommandResult {
    let operations = parse(call)?;
    if !operations.iter().any(Operation::writes) {
        call.transaction.count_lookups();
    }
    execute(call, &operations)
}

/// `BITFIELD_RO`: reads integers of any width.
pub fn bitfield_ro(call: &mut Call<'_, '_>) -> CommandResult {
    let operations = parse(call)?;
    if operations.iter().any(Operation::writes) {
        return Err(CommandError::line(
            "ERR BITFIELD_RO only supports the GET subcommand",
        ));
    }
    execute(call, &operations)
}

fn execute(call: &mut Call<'_, '_>, operations: &[Operation]) -> CommandResult {
    let key = call.request.arg(1);
    let entry = string_of(call.transaction.get(call.database, key))?;
    let mut view = View::new(entry.map_or(&[][..], Entry::value), operations);
    call.reply.array(operations.len());
    for operation in operations {
        let old = view.read(operation);
        let result = operation.result(old);
        if let Some(new) = result.filter(|_| operation.writes()) {
            view.write(operation, new);
        }
        match (operation.action, result) {
            (_, None) => call.reply.null(),
            (Action::Set(_), Some(_)) => call.reply.integer(old),
            (_, Some(new)) => call.reply.integer(new),
        }
    }
    let exists = entry.is_some();
    let edited = entry.is_some_and(|entry| entry.encoding() == StringEncoding::Raw);
    let pieces = view.into_changes(edited);
    if pieces.is_empty() {
        return Ok(());
    }
    // The last piece is written first, so that the string grows only once.
    let effects: Vec<Effect<'_>> = pieces
        .iter()
        .rev()
        .enumerate()
        .map(|(index, piece)| {
            let (offset, bytes) = (piece.start as u64, &piece.bytes[..]);
            if index == 0 && !exists {
                Effect::PutPadded { key, offset, bytes }
            } else {
                Effect::Splice { key, offset, bytes }
            }
        })
        .collect();
    call.allow_edit(&effects[0])?;
    call.reserve(&effects, 0)?;
    call.transaction.apply_all(call.database, &effects);
    call.notify(EventClasses::STRING, "setbit", key);
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn operation(signed: bool, bits: u32, offset: u64, action: Action) -> Operation {
        Operation {
            action,
            kind: Kind { signed, bits },
            offset,
            overflow: Overflow::Wrap,
        }
    }

    proptest! {
        #[test]
        fn what_is_written_is_read_and_the_rest_stays(
            value in prop::collection::vec(any::<u8>(), 0..80),
            writes in prop::collection::vec((0u64..2000, 1u32..=64, any::<i64>()), 1..8),
        ) {
            let writes: Vec<_> = writes
                .into_iter()
                .map(|(offset, bits, number)| operation(true, bits, offset, Action::Set(number)))
                .collect();
            let mut view = View::new(&value, &writes);
            let read_bit = |view: &View<'_>, at| view.read(&operation(false, 1, at, Action::Get));
            for write in &writes {
                let before: Vec<_> = (0..2100).map(|at| read_bit(&view, at)).collect();
                let Action::Set(number) = write.action else { unreachable!() };
                let number = write.kind.wrap(number.into());
                view.write(write, number);
                prop_assert_eq!(view.read(write), number);
                let inside = write.offset..write.offset + u64::from(write.kind.bits);
                for at in (0..2100).filter(|at| !inside.contains(at)) {
                    prop_assert_eq!(read_bit(&view, at), before[at as usize]);
                }
            }
            let pieces = &view.pieces;
            prop_assert!(pieces.windows(2).all(|pair| pair[0].end() + JOINED_GAP_BYTES < pair[1].start));
        }

        #[test]
        fn a_sum_wraps_saturates_or_fails(signed: bool, bits in 1u32..=63, old: i64, increment: i64) {
            let mut add = operation(signed, bits, 0, Action::Add(increment));
            let old = add.kind.wrap(old.into());
            let exact = i128::from(old) + i128::from(increment);
            let range = add.kind.min()..=add.kind.max();
            let wrapped = i128::from(add.result(old).unwrap());
            prop_assert!(range.contains(&wrapped));
            prop_assert_eq!((wrapped - exact) % (1 << bits), 0);
            add.overflow = Overflow::Saturate;
            let clamped = exact.clamp(*range.start(), *range.end());
            prop_assert_eq!(add.result(old).map(i128::from), Some(clamped));
            add.overflow = Overflow::Fail;
            let checked = range.contains(&exact).then_some(exact);
            prop_assert_eq!(add.result(old).map(i128::from), checked);
        }
    }
}
