//! Normalized vectors as Redis' vector sets store them, and their cosine distances.
//!
//! The operations are ordered so that each stored bit is the same as in Redis.

use crate::element::Element;
use crate::kernel::{self, Term};

/// The 8-bit integer that stands for the largest component.
const STEPS: f32 = 127.0;
/// The distance between opposite vectors.
const FARTHEST: f32 = 2.0;

/// The form of each component.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quantization {
    Float32 = 0,
    Int8 = 1,
    /// One bit says whether it is positive.
    Binary = 2,
}

impl Quantization {
    /// Checkpoints and RDB files name a form by its position here.
    pub const ALL: [Self; 3] = [Self::Float32, Self::Int8, Self::Binary];
}

/// A quantized vector. Any bytes of the right length are valid.
#[derive(Clone, Debug, PartialEq)]
pub struct Code {
    /// They are an allocation of their own, because usual dimensions fill a size class exactly.
    pub bytes: Box<[u8]>,
    /// The length before normalization.
    pub norm: f32,
    /// The magnitude of the largest normalized component. Only [`Quantization::Int8`] uses it.
    pub range: f32,
}

/// The form and dimensions that the vectors of a set share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quantizer {
    pub quantization: Quantization,
    pub dimensions: usize,
}

impl Quantizer {
    /// Up to here, no sum of products of 8-bit integers overflows.
    pub const MAX_DIMENSIONS: usize = 65_536;

    /// Returns the length of [`Code::bytes`].
    pub fn code_size(self) -> usize {
        match self.quantization {
            Quantization::Float32 => 4 * self.dimensions,
            Quantization::Int8 => self.dimensions,
            Quantization::Binary => 8 * self.dimensions.div_ceil(64),
        }
    }

    pub fn encode(self, vector: &[f32]) -> Code {
        assert_eq!(vector.len(), self.dimensions);
        let norm = Some(norm(vector)).filter(|it| *it != 0.0).unwrap_or(1.0);
        let normalized = vector.iter().map(|it| it / norm);
        let (mut bytes, mut range) = (vec![0; self.code_size()].into_boxed_slice(), 0.0);
        match self.quantization {
            Quantization::Float32 => {
                normalized
                    .zip(bytes.as_chunks_mut().0)
                    .for_each(|(it, to)| *to = it.to_le_bytes());
            }
            Quantization::Int8 => {
                range = normalized.clone().map(f32::abs).fold(0.0, f32::max);
                let scale = STEPS / range;
                normalized
                    .zip(&mut bytes)
                    .for_each(|(it, to)| *to = (it * scale).round() as i8 as u8);
            }
            Quantization::Binary => {
                normalized
                    .enumerate()
                    .for_each(|(at, it)| bytes[at / 8] |= u8::from(it > 0.0) << (at % 8));
            }
        }
        Code { bytes, norm, range }
    }

    /// Approximates the vector that was encoded. Bits become 1 or -1.
    pub fn decode(self, Code { bytes, norm, range }: &Code) -> Vec<f32> {
        let widen = |byte: &u8| f32::from(*byte as i8) * range / STEPS * norm;
        let sign = |at: usize| {
            if (bytes[at / 8] >> (at % 8)) & 1 == 1 {
                1.0
            } else {
                -1.0
            }
        };
        match self.quantization {
            Quantization::Float32 => floats(bytes).map(|it| it * norm).collect(),
            Quantization::Int8 => bytes.iter().map(widen).collect(),
            Quantization::Binary => (0..self.dimensions).map(sign).collect(),
        }
    }

    /// Returns a distance from 0 to 2. Where the arithmetic gives NaN, it is 2.
    pub fn distance(self, a: &Code, b: &Code) -> f32 {
        let product = |element| kernel::sum(element, Term::Product, &a.bytes, &b.bytes) as f32;
        let distance = match self.quantization {
            Quantization::Float32 => 1.0 - product(Element::Float32),
            Quantization::Int8 => {
                1.0 - product(Element::Int8) * ((a.range / STEPS) * (b.range / STEPS))
            }
            Quantization::Binary => {
                kernel::differing_bits(&a.bytes, &b.bytes) as f32 * FARTHEST
                    / self.dimensions as f32
            }
        };
        if distance.is_nan() {
            FARTHEST
        } else {
            distance.clamp(0.0, FARTHEST)
        }
    }
}

/// Reads little-endian floats.
pub fn floats(bytes: &[u8]) -> impl Iterator<Item = f32> {
    bytes.as_chunks().0.iter().copied().map(f32::from_le_bytes)
}

/// Writes little-endian floats.
pub fn blob(vector: &[f32]) -> Vec<u8> {
    Vec::from_iter(vector.iter().map(|it| it.to_le_bytes())).into_flattened()
}

fn norm(vector: &[f32]) -> f32 {
    let (groups, rest) = vector.as_chunks();
    let groups = groups
        .iter()
        .map(|[a, b, c, d]| a * a + b * b + c * c + d * d);
    groups
        .chain(rest.iter().map(|it| it * it))
        .sum::<f32>()
        .sqrt()
}
