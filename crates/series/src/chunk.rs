//! The bytes of a chunk: its encoding, its first value, and a stream of bits with the other samples.
//!
//! Compressed streams have delta-of-delta timestamps and XOR values, in the same code as Redis' files.

use coterie_types::chunks::{Chunk, ChunkBytes};

use crate::bits::{BitReader, BitWriter, Bits};
use crate::options::Encoding;
use crate::sample::{Interval, Sample, TIME_MAX};

pub const HEADER_BYTES: usize = 1 + size_of::<f64>();
/// The time to decode or encode a sample.
pub const SAMPLE_NANOSECONDS: usize = 15;

/// The widths of a signed delta of deltas. The n-th follows n ones.
const WIDTHS: [u32; 6] = [5, 8, 11, 15, 32, 64];
const LEADING_BITS: u32 = 5;
const WIDTH_BITS: u32 = 6;

/// The state that the code of the next sample depends on.
#[derive(Clone, Copy)]
pub struct Context {
    pub sample: Sample,
    pub delta: u64,
    /// The zeros on both sides of the *window*: the bits in which recent values differ.
    pub leading: u32,
    pub trailing: u32,
}

impl Context {
    fn new(sample: Sample) -> Context {
        Context {
            sample,
            delta: 0,
            leading: 32,
            trailing: 32,
        }
    }

    fn window(&self) -> u32 {
        64 - self.leading - self.trailing
    }

    fn encode(&mut self, sample: Sample, encoding: Encoding) -> [Bits; 2] {
        let code = match encoding {
            Encoding::Compressed => [
                self.encode_time(sample.time),
                self.encode_value(sample.value),
            ],
            Encoding::Uncompressed => {
                [sample.time, sample.value.to_bits()].map(|it| Bits::new(it, 64))
            }
        };
        self.sample = sample;
        code
    }

    fn encode_time(&mut self, time: u64) -> Bits {
        let delta = time - self.sample.time;
        let change = delta.wrapping_sub(std::mem::replace(&mut self.delta, delta));
        if change == 0 {
            return Bits::new(0, 1);
        }
        let class = WIDTHS
            .iter()
            .take_while(|it| extend_sign(change, **it) != change)
            .count();
        let ones = class as u32 + 1;
        Bits::new((1 << ones) - 1, (ones + 1).min(WIDTHS.len() as u32)).and(change, WIDTHS[class])
    }

    fn encode_value(&mut self, value: f64) -> Bits {
        let change = value.to_bits() ^ self.sample.value.to_bits();
        if change == 0 {
            return Bits::new(0, 1);
        }
        let leading = change.leading_zeros().min((1 << LEADING_BITS) - 1);
        let trailing = change.trailing_zeros();
        let width = 64 - leading - trailing;
        let fits = leading >= self.leading && trailing >= self.trailing;
        let prefix = if fits && self.window() < LEADING_BITS + WIDTH_BITS + width {
            Bits::new(0b01, 2)
        } else {
            (self.leading, self.trailing) = (leading, trailing);
            Bits::new(0b11, 2)
                .and(leading.into(), LEADING_BITS)
                .and((width - 1).into(), WIDTH_BITS)
        };
        prefix.and(change >> self.trailing, self.window())
    }

    #[inline(always)]
    fn decode(&mut self, bits: &mut BitReader<'_>) -> Option<Sample> {
        if let Some(class) = bits.unary(WIDTHS.len() as u32).checked_sub(1) {
            let width = WIDTHS[class as usize];
            self.delta = self
                .delta
                .wrapping_add(extend_sign(bits.take(width), width));
        }
        let (mut value, ones) = (self.sample.value.to_bits(), bits.unary(2));
        if ones == 2 {
            let leading = bits.take(LEADING_BITS) as u32;
            self.trailing = (63 - leading).checked_sub(bits.take(WIDTH_BITS) as u32)?;
            self.leading = leading;
        }
        if ones > 0 {
            value ^= bits.take(Some(self.window()).filter(|it| *it > 0)?) << self.trailing;
        }
        Some(Sample {
            time: self.sample.time.wrapping_add(self.delta),
            value: f64::from_bits(value),
        })
    }
}

fn extend_sign(number: u64, width: u32) -> u64 {
    (number.cast_signed() << (64 - width) >> (64 - width)).cast_unsigned()
}

/// A chunk that has at least one sample, and takes later ones.
#[derive(Clone)]
pub struct OpenChunk {
    pub bits: BitWriter,
    pub context: Context,
    pub first: Sample,
    pub count: u32,
    encoding: Encoding,
}

impl OpenChunk {
    pub fn new(first: Sample, encoding: Encoding) -> OpenChunk {
        OpenChunk {
            bits: BitWriter::default(),
            context: Context::new(first),
            first,
            count: 1,
            encoding,
        }
    }

    /// Encodes ascending samples, however many bytes they take.
    pub fn of(mut samples: impl Iterator<Item = Sample>, encoding: Encoding) -> Option<OpenChunk> {
        let mut chunk = OpenChunk::new(samples.next()?, encoding);
        samples
            .all(|it| chunk.push(it, usize::MAX))
            .then_some(chunk)
    }

    pub fn interval(&self) -> Interval {
        Interval::new(self.first.time, self.context.sample.time)
    }

    fn prepare(&self, sample: Sample, capacity: usize) -> Option<(Context, [Bits; 2])> {
        let mut context = self.context;
        let code = context.encode(sample, self.encoding);
        let width = self.bits.width() + (code[0].width + code[1].width) as usize;
        (width.div_ceil(8) <= capacity).then_some((context, code))
    }

    /// Returns whether the stream would have at most `capacity` bytes with this sample.
    pub fn has_room(&self, sample: Sample, capacity: usize) -> bool {
        self.prepare(sample, capacity).is_some()
    }

    /// Appends a sample if there is room, and returns whether there was.
    pub fn push(&mut self, sample: Sample, capacity: usize) -> bool {
        let Some((context, [time, value])) = self.prepare(sample, capacity) else {
            return false;
        };
        self.bits.put(time);
        self.bits.put(value);
        self.context = context;
        self.count += 1;
        true
    }

    pub fn samples(&self) -> Samples<'_> {
        Samples::new(self.first, self.count, self.bits.bytes(), self.encoding)
    }

    pub fn sealed(&self) -> Chunk {
        let parts: [&[u8]; 3] = [
            &[self.encoding as u8],
            &self.first.value.to_le_bytes(),
            self.bits.bytes(),
        ];
        Chunk {
            first: self.first.time,
            last: self.context.sample.time,
            count: self.count,
            bytes: ChunkBytes::Resident(parts.concat().into()),
        }
    }
}

/// Decodes a chunk. Whatever its bytes, the timestamps ascend: it ends early at any damage.
pub struct Samples<'a> {
    bits: BitReader<'a>,
    context: Context,
    left: u32,
    time_max: u64,
    encoding: Encoding,
}

impl<'a> Samples<'a> {
    pub fn new(first: Sample, count: u32, stream: &'a [u8], encoding: Encoding) -> Self {
        Samples {
            bits: BitReader::new(stream),
            context: Context::new(first),
            left: count,
            time_max: TIME_MAX,
            encoding,
        }
    }

    /// The chunk must have been loaded.
    pub fn of(chunk: &'a Chunk) -> Self {
        if let Some((&[encoding, ref value @ ..], stream)) =
            chunk.bytes().split_first_chunk::<HEADER_BYTES>()
            && let Ok(encoding) = Encoding::numbered(encoding)
        {
            let first = Sample {
                time: chunk.first,
                value: f64::from_le_bytes(*value),
            };
            return Samples {
                time_max: chunk.last,
                ..Samples::new(first, chunk.count, stream, encoding)
            };
        }
        Samples::new(Sample::default(), 0, &[], Encoding::Compressed)
    }
}

impl Iterator for Samples<'_> {
    type Item = Sample;

    #[inline(always)]
    fn next(&mut self) -> Option<Sample> {
        self.left = self.left.checked_sub(1)?;
        let sample = self.context.sample;
        let next = match self.encoding {
            Encoding::Compressed => self.context.decode(&mut self.bits),
            Encoding::Uncompressed => Some(Sample {
                time: self.bits.take(64),
                value: f64::from_bits(self.bits.take(64)),
            }),
        };
        match next.filter(|it| {
            sample.time < it.time && it.time <= self.time_max && !self.bits.has_overrun()
        }) {
            Some(next) => self.context.sample = next,
            None => self.left = 0,
        }
        Some(sample)
    }
}

/// Decodes a compressed stream of Redis, whose timestamps need not ascend.
pub fn unordered_samples(first: Sample, stream: &[u8]) -> impl Iterator<Item = Sample> {
    let (mut bits, mut context) = (BitReader::new(stream), Context::new(first));
    std::iter::successors(Some(first), move |previous| {
        context.sample = *previous;
        context.decode(&mut bits).filter(|_| !bits.has_overrun())
    })
}

pub fn interval_of(chunk: &Chunk) -> Interval {
    Interval::new(chunk.first, chunk.last)
}

coterie_types::defragment_fields!(OpenChunk: bits);
