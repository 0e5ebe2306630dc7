//! The compressed bitmaps of Redis 8.12, which become strings.
//!
//! A value is the length of the string, and the positions of its set bits in the portable 64-bit format of Roaring
//! (<https://github.com/RoaringBitmap/RoaringFormatSpec>).

use crate::reader::{DecodeError, Read, Reader};
use crate::{BYTES_MAX, Dialect, kinds};

/// The first number of a 32-bit bitmap without runs, and the lower half of that of one with runs.
const COOKIE: u32 = 12346;
const COOKIE_WITH_RUNS: u32 = 12347;
/// Number of containers from which a bitmap with runs lists their offsets.
const OFFSETS_MIN: usize = 4;
/// Most positions in a container that is an array.
const ARRAY_MAX: usize = 4096;
/// Bytes of the string that one container stands for.
const CONTAINER_BYTES: usize = 8192;

/// Returns the length of the string that a value without its footer becomes, if it is a compressed bitmap.
pub fn bitmap_bytes((value, dialect): (&[u8], Dialect)) -> Option<usize> {
    let encoded = value
        .strip_prefix(&[kinds::BITMAP])
        .filter(|_| dialect == Dialect::Redis)?;
    length(&mut Reader::new(encoded, 0)).ok()
}

/// Reads the length of the string, which must fit into a record.
pub(crate) fn length(reader: &mut Reader<'_>) -> Read<usize> {
    let length = reader.number()?;
    let fits = |bytes: &usize| Reader::new(&[], BYTES_MAX).charge_element(*bytes).is_ok();
    (usize::try_from(length).ok().filter(fits)).ok_or(DecodeError::BitmapTooLarge(length))
}

/// Decodes a value whose type has been read.
pub(crate) fn decode(reader: &mut Reader<'_>) -> Read<Vec<u8>> {
    let length = length(reader)?;
    let portable = reader.string()?;
    reader.charge_element(length)?;
    let mut string = vec![0; length];
    let (mut input, mut last) = (Reader::new(&portable, 0), None);
    for _ in 0..u64::from_le_bytes(input.array()?) {
        let high = u64::from(u32::from_le_bytes(input.array()?));
        for (key, container) in header(&mut input)? {
            let index = high << 16 | u64::from(key);
            // The order also keeps a small input from filling the same bytes over and over.
            if last.replace(index) >= Some(index) {
                return Err(DecodeError::Malformed);
            }
            let bytes = string.chunks_mut(CONTAINER_BYTES).nth(index as usize);
            container.read(&mut input, bytes.ok_or(DecodeError::Malformed)?)?;
        }
    }
    input
        .rest()
        .is_empty()
        .then_some(string)
        .ok_or(DecodeError::Malformed)
}

/// The form of 65,536 consecutive bits.
#[derive(Clone, Copy)]
enum Container {
    /// This many positions.
    Array(usize),
    Bitset,
    Runs,
}

fn short(input: &mut Reader<'_>) -> Read<u16> {
    input.array().map(u16::from_le_bytes)
}

/// Reads the header of a 32-bit bitmap. Returns its containers, each behind the upper half of its positions.
fn header(input: &mut Reader<'_>) -> Read<Vec<(u16, Container)>> {
    let cookie = u32::from_le_bytes(input.array()?);
    let (count, runs) = if cookie == COOKIE {
        (u32::from_le_bytes(input.array()?) as usize, None)
    } else if cookie & 0xffff == COOKIE_WITH_RUNS {
        let count = (cookie >> 16) as usize + 1;
        (count, Some(input.take(count.div_ceil(8))?))
    } else {
        return Err(DecodeError::Malformed);
    };
    if count > 1 << 16 {
        return Err(DecodeError::Malformed);
    }
    let mut containers = Vec::new();
    for index in 0..count {
        let (key, cardinality) = (short(input)?, usize::from(short(input)?) + 1);
        let container = match runs {
            Some(runs) if runs[index / 8] & (1 << (index % 8)) != 0 => Container::Runs,
            _ if cardinality <= ARRAY_MAX => Container::Array(cardinality),
            _ => Container::Bitset,
        };
        containers.push((key, container));
    }
    if runs.is_none() || count >= OFFSETS_MIN {
        input.take(count * size_of::<u32>())?;
    }
    Ok(containers)
}

impl Container {
    /// Sets its bits in its part of the string, which may end early.
    fn read(self, input: &mut Reader<'_>, bytes: &mut [u8]) -> Read<()> {
        match self {
            Container::Array(count) => {
                for _ in 0..count {
                    let position = short(input)?.into();
                    set_bits(bytes, position, position)?;
                }
            }
            Container::Bitset => {
                let (within, beyond) = input.take(CONTAINER_BYTES)?.split_at(bytes.len());
                if beyond.iter().any(|byte| *byte != 0) {
                    return Err(DecodeError::Malformed);
                }
                // Roaring counts from the least significant bit, and Redis from the most significant one.
                for (byte, bits) in bytes.iter_mut().zip(within) {
                    *byte = bits.reverse_bits();
                }
            }
            Container::Runs => {
                let mut end = 0;
                for _ in 0..short(input)? {
                    let first = usize::from(short(input)?);
                    if first < end {
                        return Err(DecodeError::Malformed);
                    }
                    end = first + usize::from(short(input)?) + 1;
                    set_bits(bytes, first, end - 1)?;
                }
            }
        }
        Ok(())
    }
}

/// Sets the bits from `first` to `last`, both included.
fn set_bits(bytes: &mut [u8], first: usize, last: usize) -> Read<()> {
    let (head, tail) = (0xff_u8 >> (first % 8), 0xff_u8 << (7 - last % 8));
    match bytes.get_mut(first / 8..=last / 8) {
        Some([only]) => *only |= head & tail,
        Some([front, middle @ .., back]) => {
            *front |= head;
            middle.fill(0xff);
            *back |= tail;
        }
        _ => return Err(DecodeError::Malformed),
    }
    Ok(())
}
