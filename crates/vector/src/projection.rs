//! A matrix that reduces the dimensions of vectors.

use std::array::from_fn;

use crate::quantizer::{Quantizer, floats};

/// So many rows are summed side by side, which hides the latency of addition and keeps its order.
const ROWS_AT_ONCE: usize = 8;

#[derive(Debug)]
pub struct Projection {
    inputs: usize,
    /// Little-endian floats, in a row for each output.
    matrix: Box<[u8]>,
}

impl Projection {
    /// Returns the matrix of Redis 8.8, which is the scaled corner of a Hadamard matrix.
    pub fn hadamard(inputs: usize, outputs: usize) -> Self {
        let scale = (inputs as f64).sqrt().recip() as f32;
        let mut matrix = Vec::with_capacity(inputs * outputs);
        for row in 0..outputs {
            let entry = |column: usize| [scale, -scale][(row & column).count_ones() as usize % 2];
            matrix.extend((0..inputs).map(entry).map(f32::to_le_bytes));
        }
        Self {
            inputs,
            matrix: matrix.into_flattened().into(),
        }
    }

    /// Takes any matrix of this shape.
    pub fn from_matrix(inputs: usize, outputs: usize, matrix: &[u8]) -> Option<Self> {
        let fits = (1..=Quantizer::MAX_DIMENSIONS).contains(&inputs)
            && outputs.checked_mul(4 * inputs) == Some(matrix.len());
        fits.then(|| Self {
            inputs,
            matrix: matrix.into(),
        })
    }

    pub fn inputs(&self) -> usize {
        self.inputs
    }

    pub fn matrix(&self) -> &[u8] {
        &self.matrix
    }

    pub fn apply(&self, vector: &[f32]) -> Vec<f32> {
        assert_eq!(vector.len(), self.inputs);
        let rows = Vec::from_iter(self.matrix.chunks(4 * self.inputs));
        let (groups, rest) = rows.as_chunks::<ROWS_AT_ONCE>();
        let mut outputs = Vec::with_capacity(rows.len());
        for group in groups {
            let group = group.map(|row| &row.as_chunks().0[..vector.len()]);
            let mut sums = [0.0; ROWS_AT_ONCE];
            for (column, input) in vector.iter().enumerate() {
                sums = from_fn(|row| sums[row] + input * f32::from_le_bytes(group[row][column]));
            }
            outputs.extend(sums);
        }
        outputs.extend(
            rest.iter()
                .map(|row| floats(row).zip(vector).fold(0.0, |sum, (a, b)| sum + a * b)),
        );
        outputs
    }
}
