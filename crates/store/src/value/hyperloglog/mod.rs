//! HyperLogLog sketches in the string format of Redis: representation and operations.
//!
//! A sketch has 16384 registers. The lowest 14 bits of an element's hash choose a register. It keeps the longest run of
//! zeros, plus one, with which the remaining bits of such a hash began, from the lowest on (Flajolet, Fusy, Gandouet
//! and Meunier, "HyperLogLog: the analysis of a near-optimal cardinality estimation algorithm", 2007).
//!
//! # Representation
//! | bytes | content |
//! | --- | --- |
//! | 0–3 | `HYLL` |
//! | 4 | 0 dense, 1 sparse |
//! | 5–7 | unused |
//! | 8–15 | the cached estimate, little-endian; it is stale if the highest bit is set |
//! | 16– | the registers: dense in 6 bits each, lowest bits first; sparse as runs, see `sparse.rs` |

mod estimate;
mod hash;
mod join;
mod sparse;
#[cfg(test)]
mod tests;

use coterie_base::simd::vectorized;

pub use estimate::estimate;
pub use join::join;
pub use sparse::Run;

/// Number of registers.
pub(crate) const REGISTERS: usize = 1 << REGISTER_BITS;
/// Bits of a hash that choose the register.
const REGISTER_BITS: u32 = 14;
/// Bits of a dense register.
const WIDTH: usize = 6;

const MAGIC: &[u8; 4] = b"HYLL";
const ENCODING_AT: usize = 4;
const CACHE_AT: usize = 8;
/// Length of the header before the registers, in bytes.
const HEADER: usize = 16;
/// Length of a dense sketch, in bytes.
const DENSE_BYTES: usize = HEADER + REGISTERS * WIDTH / 8;
/// Flag in the last byte of the cached estimate: it is stale.
const STALE: u8 = 0x80;

/// The values of all registers.
pub type Registers = [u8; REGISTERS];

/// Error for a string that is not a sketch, or whose runs do not cover exactly 16384 registers.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the registers are malformed")]
pub struct Corrupted;

/// Representation of the registers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Encoding {
    /// 6 bits each.
    Dense,
    /// As runs of equal values.
    Sparse,
}

/// Returns the encoding of a string that begins like a sketch; `None` for any other. Sparse registers may still be
/// malformed.
pub fn encoding(string: &[u8]) -> Option<Encoding> {
    if string.len() < HEADER || !string.starts_with(MAGIC) {
        return None;
    }
    match string[ENCODING_AT] {
        0 => (string.len() == DENSE_BYTES).then_some(Encoding::Dense),
        1 => Some(Encoding::Sparse),
        _ => None,
    }
}

/// Returns the cached estimate; `None` if it is stale.
pub fn cached(string: &[u8]) -> Option<u64> {
    let bytes = string.get(CACHE_AT..HEADER)?.try_into().ok()?;
    let number = u64::from_le_bytes(bytes);
    (number >> 63 == 0).then_some(number)
}

/// Returns the offset and the bytes with which a sketch caches an estimate.
pub fn cache(estimate: u64) -> (usize, [u8; HEADER - CACHE_AT]) {
    (CACHE_AT, estimate.to_le_bytes())
}

/// Iterates over the runs of a sparse sketch.
pub fn runs(string: &[u8]) -> impl Iterator<Item = Run> {
    let mut rest = string.get(HEADER..).unwrap_or_default();
    std::iter::from_fn(move || {
        let run = Run::first(rest)?;
        rest = rest.get(run.bytes()..).unwrap_or_default();
        Some(run)
    })
}

/// Raises registers to the values in a string. Fails if the string is not a well-formed sketch.
pub fn merge_into(string: &[u8], registers: &mut Registers) -> Result<(), Corrupted> {
    match encoding(string).ok_or(Corrupted)? {
        Encoding::Dense => {
            vectorized(
                #[inline(always)]
                || merge_dense(&string[HEADER..], registers),
            );
            Ok(())
        }
        Encoding::Sparse => {
            let mut at = 0;
            for run in runs(string) {
                let end = at + run.length();
                let covered = registers.get_mut(at..end).ok_or(Corrupted)?;
                if let Run::Value { value, .. } = run {
                    for register in covered {
                        *register = (*register).max(value);
                    }
                }
                at = end;
            }
            if at == REGISTERS {
                Ok(())
            } else {
                Err(Corrupted)
            }
        }
    }
}

/// Unpacks and compares in two loops, which vectorize better than one.
#[inline(always)]
fn merge_dense(dense: &[u8], registers: &mut Registers) {
    let mut unpacked = [0; REGISTERS];
    let (fours, _) = unpacked.as_chunks_mut::<4>();
    for (four, &[a, b, c]) in fours.iter_mut().zip(dense.as_chunks::<3>().0) {
        four[0] = a;
        four[1] = a >> 6 | b << 2;
        four[2] = b >> 4 | c << 4;
        four[3] = c >> 2;
    }
    for (register, value) in registers.iter_mut().zip(&unpacked) {
        *register = (*register).max(value & 0x3f);
    }
}

/// Returns the registers of a string. Fails if it is not a well-formed sketch.
pub fn registers_of(string: &[u8]) -> Result<Box<Registers>, Corrupted> {
    let mut registers = no_registers();
    merge_into(string, &mut registers)?;
    Ok(registers)
}

/// Returns the registers of an empty sketch.
pub fn no_registers() -> Box<Registers> {
    Box::new([0; REGISTERS])
}

/// Returns the index of an element's register, and the value that the element raises it to.
fn register_for(element: &[u8]) -> (usize, u8) {
    let hash = hash::murmur(element);
    // A sentinel bit above the hash limits the run of zeros.
    let rest = hash >> REGISTER_BITS | 1 << (u64::BITS - REGISTER_BITS);
    (hash as usize % REGISTERS, rest.trailing_zeros() as u8 + 1)
}

/// Returns whether a string is a dense sketch that none of these elements would change.
pub fn is_dense_with<'e>(string: &[u8], elements: impl Iterator<Item = &'e [u8]>) -> bool {
    let mut registers = elements.map(register_for);
    encoding(string) == Some(Encoding::Dense)
        && registers.all(|(index, value)| value <= dense_register(&string[HEADER..], index))
}

fn dense_register(dense: &[u8], index: usize) -> u8 {
    let (byte, shift) = (index * WIDTH / 8, index * WIDTH % 8);
    let low = u16::from(dense[byte]);
    let high = dense.get(byte + 1).copied().unwrap_or(0);
    ((low | u16::from(high) << 8) >> shift) as u8 & 0x3f
}

fn set_dense_register(dense: &mut [u8], index: usize, value: u8) {
    let (byte, shift) = (index * WIDTH / 8, index * WIDTH % 8);
    let mask = 0x3fu16 << shift;
    let value = u16::from(value) << shift;
    dense[byte] = dense[byte] & !(mask as u8) | value as u8;
    if let Some(next) = dense.get_mut(byte + 1) {
        *next = *next & !((mask >> 8) as u8) | (value >> 8) as u8;
    }
}

/// A sketch that can be changed.
#[derive(Clone, Debug)]
pub struct Sketch(Vec<u8>);

impl Default for Sketch {
    /// Returns an empty sketch.
    fn default() -> Self {
        let mut bytes = vec![0; HEADER];
        bytes[..MAGIC.len()].copy_from_slice(MAGIC);
        bytes[ENCODING_AT] = 1;
        Run::zeros(REGISTERS).encode(&mut bytes);
        let mut sketch = Sketch(bytes);
        sketch.invalidate();
        sketch
    }
}

impl Sketch {
    /// Copies a string; `None` if it does not begin like a sketch.
    pub fn of(string: &[u8]) -> Option<Self> {
        encoding(string).map(|_| Sketch(string.to_vec()))
    }

    /// Creates a sketch with these registers and no valid estimate. Its bytes depend on the registers alone.
    pub(crate) fn from_registers(registers: &Registers) -> Self {
        let Sketch(mut bytes) = Sketch::default();
        bytes.truncate(HEADER);
        if let Some(sketch) = sparse::pack(registers, bytes) {
            return Sketch(sketch);
        }
        let mut bytes = Sketch::default().0;
        bytes.truncate(HEADER);
        Sketch(dense(bytes, registers))
    }

    /// Returns the sketch as a string.
    pub fn bytes(&self) -> &[u8] {
        &self.0
    }

    /// Representation of the registers.
    pub fn encoding(&self) -> Encoding {
        match self.0[ENCODING_AT] {
            0 => Encoding::Dense,
            _ => Encoding::Sparse,
        }
    }

    /// Adds an element; returns whether a register was raised. A sparse sketch that would become longer than
    /// `sparse_max` bytes becomes dense.
    pub fn add(&mut self, element: &[u8], sparse_max: usize) -> Result<bool, Corrupted> {
        let (index, value) = register_for(element);
        self.raise(index, value, sparse_max)
    }

    /// Raises a register to a value; returns whether it was lower.
    pub fn raise(&mut self, index: usize, value: u8, sparse_max: usize) -> Result<bool, Corrupted> {
        debug_assert!(index < REGISTERS && value < 1 << WIDTH);
        if self.encoding() == Encoding::Sparse {
            match sparse::raise(&mut self.0, index, value, sparse_max)? {
                sparse::Raised::Not => return Ok(false),
                sparse::Raised::Done => {
                    self.invalidate();
                    return Ok(true);
                }
                sparse::Raised::NoRoom => self.make_dense()?,
            }
        }
        let dense = &mut self.0[HEADER..];
        let is_raised = value > dense_register(dense, index);
        if is_raised {
            set_dense_register(dense, index, value);
        }
        Ok(is_raised)
    }

    /// Converts the registers to the dense encoding. The cached estimate stays as it is.
    pub fn make_dense(&mut self) -> Result<(), Corrupted> {
        if self.encoding() == Encoding::Sparse {
            self.set_dense(&*registers_of(&self.0)?);
        }
        Ok(())
    }

    /// Replaces all registers, which become dense. The cached estimate stays as it is.
    pub fn set_dense(&mut self, registers: &Registers) {
        self.0.truncate(HEADER);
        self.0 = dense(std::mem::take(&mut self.0), registers);
    }

    /// Marks the cached estimate as stale.
    pub fn invalidate(&mut self) {
        self.0[HEADER - 1] |= STALE;
    }
}

/// Returns a dense sketch with this header.
fn dense(mut header: Vec<u8>, registers: &Registers) -> Vec<u8> {
    header[ENCODING_AT] = 0;
    header.resize(DENSE_BYTES, 0);
    let (triples, _) = header[HEADER..].as_chunks_mut::<3>();
    vectorized(
        #[inline(always)]
        || {
            for (triple, [a, b, c, d]) in triples.iter_mut().zip(registers.as_chunks::<4>().0) {
                *triple = [a | b << 6, b >> 2 | c << 4, c >> 4 | d << 2];
            }
        },
    );
    header
}
