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
    pub fn new(bytes: &'a [u8]) -> Self {
        BitReader { bytes, position: 0 }
    }

    pub fn has_overrun(&self) -> bool {
        self.position > self.bytes.len() * 8
    }

    #[inline]
    fn peek(&self) -> u64 {
        let rest = self.bytes.get(self.position / 8..).unwrap_or_default();
        let window = match rest.first_chunk() {
            Some(bytes) => u128::from_le_bytes(*bytes),
            None => rest
                .iter()
                .rfold(0, |window, it| window << 8 | u128::from(*it)),
        };
        (window >> (self.position % 8)) as u64
    }

    /// Reads from 1 to 64 bits.
    #[inline]
    pub fn take(&mut self, width: u32) -> u64 {
        let number = self.peek() & u64::MAX >> (64 - width);
        self.position += width as usize;
        number
    }

    /// Counts ones up to a zero, which is left out after `limit` of them.
    #[inline]
    pub fn unary(&mut self, limit: u32) -> u32 {
        let ones = self.peek().trailing_ones().min(limit);
        self.position += (ones + 1).min(limit) as usize;
        ones
    }
}
