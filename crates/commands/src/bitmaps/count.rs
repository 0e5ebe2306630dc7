//! Counting and finding bits: `BITCOUNT`, `BITPOS`, `BITRANGEINTARRAY`.

use coterie_base::simd::vectorized;
use coterie_executor::{Call, CommandError, CommandResult, OffloadPolicy};
use coterie_protocol::Request;
use coterie_protocol::text::parse_i64;

use crate::value::string_of;

/// Number of bytes that count as one element of a search.
const BLOCK_BYTES: usize = 64;

/// A range of bits, both ends included.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct BitRange {
    first: u64,
    last: u64,
}

impl BitRange {
    fn bytes(self) -> usize {
        (self.last / 8 - self.first / 8) as usize + 1
    }
}

/// Unit of the positions in a range.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Unit {
    Byte,
    Bit,
}

impl Unit {
    fn parse(word: &[u8]) -> Result<Unit, CommandError> {
        if word.eq_ignore_ascii_case(b"BIT") {
            Ok(Unit::Bit)
        } else if word.eq_ignore_ascii_case(b"BYTE") {
            Ok(Unit::Byte)
        } else {
            Err(CommandError::Syntax)
        }
    }
}

/// Start and end of a range as the client gave them.
type Range = (i64, i64, Unit);

fn parse_index(text: &[u8]) -> Result<i64, CommandError> {
    parse_i64(text).ok_or(CommandError::NotInteger)
}

/// Returns the bits from `start` to `end` in a string of `length` bytes. Negative positions count from the end. `None`
/// if the range is empty.
fn resolve(start: i64, end: i64, unit: Unit, length: usize) -> Option<BitRange> {
    let bits = if unit == Unit::Bit { 1 } else { 8 };
    let total = length as i64 * 8 / bits;
    let index = |at: i64| if at < 0 { (total + at).max(0) } else { at };
    let (start, end) = (index(start), index(end).min(total - 1));
    (start <= end).then(|| BitRange {
        first: (start * bits) as u64,
        last: (end * bits + bits - 1) as u64,
    })
}

/// The same, but a reversed range is empty even if both its ends lie before the first byte.
fn resolve_ordered(start: i64, end: i64, unit: Unit, length: usize) -> Option<BitRange> {
    resolve(start, end, unit, length).filter(|_| start >= 0 || start <= end)
}

/// Parses the optional start, end and unit at these three arguments, in the order in which Redis checks them.
fn parse_range(
    request: Request<'_>,
    at: usize,
    is_unit_first: bool,
) -> Result<Range, CommandError> {
    if request.len() > at + 3 {
        return Err(CommandError::Syntax);
    }
    let start = request.get(at).map_or(Ok(0), parse_index)?;
    let end = request.get(at + 1).map_or(Ok(-1), parse_index);
    match request.get(at + 2).map_or(Ok(Unit::Byte), Unit::parse) {
        Err(error) if is_unit_first => Err(error),
        unit => Ok((start, end?, unit?)),
    }
}

/// Returns the call's string with the range; `None` if it is missing. Redis 7.0 looks at the range only if there is a string.
fn operands<'t>(
    call: &'t mut Call<'_, '_>,
    range: Result<Range, CommandError>,
) -> Result<Option<(&'t [u8], Range)>, CommandError> {
    match range {
        Err(error) if !call.node.acts_as_redis_7_0() => Err(error),
        range => string_of(call.transaction.get(call.database, call.request.arg(1)))?
            .map(|entry| Ok((entry.value(), range?)))
            .transpose(),
    }
}

/// `BITCOUNT`: returns the number of set bits.
pub fn bitcount(call: &mut Call<'_, '_>) -> CommandResult {
    let (request, offload_policy) = (call.request, call.offload_policy);
    let range = match request.len() {
        3 => Err(CommandError::Syntax),
        _ => parse_range(request, 2, false),
    };
    let Some((value, (start, end, unit))) = operands(call, range)? else {
        call.reply.integer(0);
        return Ok(());
    };
    let range = resolve_ordered(start, end, unit, value.len());
    offload_policy.allow_bytes(range.map_or(0, BitRange::bytes))?;
    let count = range.map_or(0, |range| count_ones(value, range));
    call.reply.integer(count as i64);
    Ok(())
}

/// Returns the number of set bits in the range.
fn count_ones(value: &[u8], BitRange { first, last }: BitRange) -> u64 {
    let bytes = &value[(first / 8) as usize..=(last / 8) as usize];
    let (words, rest) = bytes.as_chunks::<8>();
    let in_words = vectorized(
        #[inline(always)]
        || {
            let mut ones = 0;
            for word in words {
                ones += u64::from(u64::from_ne_bytes(*word).count_ones());
            }
            ones
        },
    );
    let in_rest: u32 = rest.iter().map(|byte| byte.count_ones()).sum();
    let (head, tail) = (u16::from(bytes[0]), u16::from(bytes[bytes.len() - 1]));
    let before = (head >> (8 - first % 8)).count_ones();
    let after = (tail & (0xff >> (last % 8 + 1))).count_ones();
    in_words + u64::from(in_rest) - u64::from(before) - u64::from(after)
}

/// `BITPOS`: returns the position of the first set or clear bit.
pub fn bitpos(call: &mut Call<'_, '_>) -> CommandResult {
    let (request, offload_policy) = (call.request, call.offload_policy);
    let bit = match parse_index(request.arg(2))? {
        0 => false,
        1 => true,
        _ => {
            return Err(CommandError::line("ERR The bit argument must be 1 or 0."));
        }
    };
    let Some((value, (start, end, unit))) = operands(call, parse_range(request, 3, true))? else {
        // A missing key is an endless row of zeros.
        call.reply.integer(if bit { -1 } else { 0 });
        return Ok(());
    };
    let Some(range) = resolve(start, end, unit, value.len()) else {
        call.reply.integer(-1);
        return Ok(());
    };
    let found = match search(offload_policy, value, bit, range)? {
        Some(at) => at as i64,
        // Without `end`, the string counts as followed by zeros.
        None if !bit && request.len() < 5 => range.last as i64 + 1,
        None => -1,
    };
    call.reply.integer(found);
    Ok(())
}

/// `BITRANGEINTARRAY`: returns the positions of the set or clear bits in a range.
pub fn bitrangeintarray(call: &mut Call<'_, '_>) -> CommandResult {
    let (request, offload_policy) = (call.request, call.offload_policy);
    let (start, end) = (parse_index(request.arg(2))?, parse_index(request.arg(3))?);
    let (mut unit, mut limit, mut bit) = (Unit::Byte, usize::MAX, true);
    let mut words = request.iter().skip(4);
    while let Some(word) = words.next() {
        if word.eq_ignore_ascii_case(b"limit") {
            let number = parse_index(words.next().ok_or(CommandError::Syntax)?)?;
            limit = usize::try_from(number)
                .map_err(|_| CommandError::line("ERR LIMIT can't be negative"))?;
        } else if word.eq_ignore_ascii_case(b"zeros") {
            bit = false;
        } else {
            unit = Unit::parse(word)?;
        }
    }
    let entry = string_of(call.transaction.get(call.database, request.arg(1)))?;
    let value = entry.map_or(&[][..], |entry| entry.value());
    let Some(range) = resolve_ordered(start, end, unit, value.len()).filter(|_| limit > 0) else {
        call.reply.array(0);
        return Ok(());
    };
    let (mark, mut rest, mut count) = (call.reply.begin_array(), range, 0);
    while rest.first <= rest.last
        && !call.reply.has_overflowed()
        && let Some(at) = search(offload_policy, value, bit, rest)?
    {
        offload_policy.allow_elements(count)?;
        offload_policy.allow_bytes(BitRange { last: at, ..range }.bytes())?;
        call.reply.integer(at as i64);
        (rest.first, count) = (at + 1, count + 1);
        if count == limit {
            // A range of bytes ends with a whole byte, so that the next call can begin with the next one.
            rest.last = if unit == Unit::Byte { at | 7 } else { at };
        }
    }
    call.reply.end_array(mark, count);
    Ok(())
}

/// Like [`find`], but a long search is offloaded unless it ends early.
fn search(
    offload_policy: &OffloadPolicy,
    value: &[u8],
    bit: bool,
    range: BitRange,
) -> Result<Option<u64>, CommandError> {
    let mut found = None;
    offload_policy.search(range.bytes().div_ceil(BLOCK_BYTES), BLOCK_BYTES, |blocks| {
        let last = range
            .last
            .min(range.first + (blocks * BLOCK_BYTES) as u64 * 8);
        found = find(value, bit, BitRange { last, ..range });
        Ok(found.is_some())
    })?;
    Ok(found)
}

/// Returns the position of the first bit in the range that equals `bit`.
fn find(value: &[u8], bit: bool, BitRange { first, last }: BitRange) -> Option<u64> {
    // To find a clear bit, all bits are inverted and a set one is searched for.
    let flip = if bit { 0x00 } else { 0xff };
    let start = (first / 8) as usize;
    let at = |index: usize, byte: u8| index as u64 * 8 + u64::from(byte.leading_zeros());
    let head = (value[start] ^ flip) & (0xff >> (first % 8));
    let found = if head != 0 {
        Some(at(start, head))
    } else {
        let rest = &value[start + 1..=(last / 8) as usize];
        let (words, _) = rest.as_chunks::<8>();
        let skipped = 8 * words.iter().take_while(|word| **word == [flip; 8]).count();
        let index = skipped + rest[skipped..].iter().position(|byte| *byte != flip)?;
        Some(at(start + 1 + index, rest[index] ^ flip))
    };
    found.filter(|at| *at <= last)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn bit_at(value: &[u8], at: u64) -> bool {
        value[(at / 8) as usize] & 0x80 >> (at % 8) != 0
    }

    fn sparse_bytes() -> impl Strategy<Value = Vec<u8>> {
        let byte = prop_oneof![4 => Just(0u8), 4 => Just(0xff), 1 => any::<u8>()];
        prop::collection::vec(byte, 1..80)
    }

    proptest! {
        #[test]
        fn ranges_count_and_find_like_single_bits(
            value in sparse_bytes(),
            ends: (prop::sample::Index, prop::sample::Index),
            bit: bool,
        ) {
            let (a, b) = (ends.0.index(value.len() * 8) as u64, ends.1.index(value.len() * 8) as u64);
            let range = BitRange { first: a.min(b), last: a.max(b) };
            let all = || range.first..=range.last;
            let count = all().filter(|at| bit_at(&value, *at)).count() as u64;
            prop_assert_eq!(count_ones(&value, range), count);
            let found = all().find(|at| bit_at(&value, *at) == bit);
            prop_assert_eq!(find(&value, bit, range), found);
        }
    }

    #[test]
    fn negative_indexes_count_from_the_end_and_are_clamped() {
        let bits = |first, last| Some(BitRange { first, last });
        assert_eq!(resolve(0, -1, Unit::Byte, 3), bits(0, 23));
        assert_eq!(resolve(-2, 100, Unit::Byte, 3), bits(8, 23));
        assert_eq!(resolve(-5, -1, Unit::Bit, 3), bits(19, 23));
        assert_eq!(resolve(i64::MIN, i64::MAX, Unit::Bit, 3), bits(0, 23));
        assert_eq!(resolve(3, 5, Unit::Byte, 3), None);
        assert_eq!(resolve(0, -1, Unit::Byte, 0), None);
    }
}
