//! Streams of bits, which fill each byte from its lowest bit on.

use coterie_types::size_class;

/// The lowest `width` bits of a number. The others are zero.
#[derive(Clone, Copy, Default)]
pub struct Bits {
    number: u128,
    pub width: u32,
}

impl Bits {
    pub fn new(number: u64, width: u32) -> Bits {
        Bits {
            number: u128::from(number) & ((1 << width) - 1),
            width,
        }
    }

    /// Appends bits, up to 120 in all.
    pub fn and(self, number: u64, width: u32) -> Bits {
        Bits {
            number: self.number | Bits::new(number, width).number << self.width,
            width: self.width + width,
        }
    }
}

#[derive(Clone, Default)]
pub struct BitWriter {
    bytes: Vec<u8>,
    /// The unused bits of the last byte.
    spare: u32,
}

impl BitWriter {
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub fn width(&self) -> usize {
        self.bytes.len() * 8 - self.spare as usize
    }

    pub fn put(&mut self, bits: Bits) {
        if let Some(last) = self.bytes.last_mut() {
            *last |= (bits.number << (8 - self.spare)) as u8;
        }
        let more = bits.width.saturating_sub(self.spare).div_ceil(8);
        let length = self.bytes.len() + more as usize;
        if length > self.bytes.capacity() {
            self.bytes
                .reserve_exact(size_class(length) - self.bytes.len());
        }
        self.bytes
            .extend_from_slice(&(bits.number >> self.spare).to_le_bytes()[..more as usize]);
        self.spare = self.spare + more * 8 - bits.width;
    }
}

/// Reads zeros beyond the end.
pub struct BitReader<'a> {
    bytes: &'a [u8],
    position: usize,
}

impl<'a> BitReader<'a> {
    /// The bits that eight bytes have behind any position in the first.
    const PEEKED: u32 = 57;

    pub fn new(bytes: &'a [u8]) -> Self {
        BitReader { bytes, position: 0 }
    }

    pub(crate) fn has_overrun(&self) -> bool {
        self.position > self.bytes.len() * 8
    }

    #[inline(always)]
    fn peek(&self, position: usize) -> u64 {
        let start = position / 8;
        let word = match self
            .bytes
            .get(start..start + 8)
            .and_then(<[u8]>::first_chunk)
        {
            Some(bytes) => u64::from_le_bytes(*bytes),
            None => last_word(self.bytes.get(start..).unwrap_or_default()),
        };
        word >> (position % 8)
    }

    /// Reads from 1 to 64 bits.
    #[inline(always)]
    pub fn take(&mut self, width: u32) -> u64 {
        let mut number = self.peek(self.position);
        if width > Self::PEEKED {
            number |= self.peek(self.position + 8) << 8;
        }
        self.position += width as usize;
        number & u64::MAX >> (64 - width)
    }

    /// Counts ones up to a zero, which is left out after `limit` of them.
    #[inline(always)]
    pub(crate) fn unary(&mut self, limit: u32) -> u32 {
        let word = self.peek(self.position);
        // Regular samples predict this branch, so the next read need not wait for the count.
        if word & 1 == 0 {
            self.position += 1;
            return 0;
        }
        let ones = word.trailing_ones().min(limit);
        self.position += (ones + 1).min(limit) as usize;
        ones
    }
}

#[cold]
#[inline(never)]
fn last_word(bytes: &[u8]) -> u64 {
    bytes.iter().rfold(0, |word, it| word << 8 | u64::from(*it))
}

coterie_types::defragment_fields!(BitWriter: bytes);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_width_is_read_back_at_every_offset() {
        const PATTERN: u64 = 0xfe5a_c396_7b1d_e4af;
        for (offset, width) in (1..=8).flat_map(|offset| (1..=64).map(move |it| (offset, it))) {
            let mut writer = BitWriter::default();
            writer.put(Bits::new(0, offset).and(PATTERN, width).and(1, 1));
            let mut reader = BitReader::new(writer.bytes());
            let read = [offset, width, 64].map(|it| reader.take(it));
            assert_eq!(read, [0, PATTERN << (64 - width) >> (64 - width), 1]);
            assert!(reader.has_overrun());
        }
    }
}
