//! Valid vectors of one type and size, and the distances between them.

use crate::element::Element;
use crate::kernel::{self, Term};

/// The most elements that a vector can have.
pub const MAX_DIMENSIONS: usize = 32_768;

/// A measure of distance, as Redis reports it. Smaller is nearer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Metric {
    /// The square of the Euclidean distance.
    L2,
    /// One minus the inner product.
    InnerProduct,
    /// One minus the cosine. A vector of zeros is at distance 1 from every vector.
    Cosine,
}

impl Metric {
    /// Checkpoints name a metric by its position here, so new metrics go at the end.
    pub const ALL: [Self; 3] = [Self::L2, Self::InnerProduct, Self::Cosine];

    /// Returns the name in `FT.CREATE`.
    pub fn name(self) -> &'static str {
        match self {
            Self::L2 => "L2",
            Self::InnerProduct => "IP",
            Self::Cosine => "COSINE",
        }
    }

    /// Finds a metric by its name, in any case.
    pub fn from_name(name: &[u8]) -> Option<Self> {
        let is_named = |metric: &Self| name.eq_ignore_ascii_case(metric.name().as_bytes());
        Self::ALL.into_iter().find(is_named)
    }
}

/// The reason why a space or a vector was refused. Positions count from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VectorError {
    #[error("a vector must have 1 to {MAX_DIMENSIONS} dimensions, not {0}")]
    Dimensions(usize),
    #[error("the vector has {actual} bytes instead of {expected}")]
    BlobSize { expected: usize, actual: usize },
    #[error("the vector has {actual} elements instead of {expected}")]
    Length { expected: usize, actual: usize },
    #[error("element {position} of the vector is NaN or infinite")]
    NotFinite { position: usize },
    #[error("element {position} of the vector does not fit the type {}", element.name())]
    OutOfRange { position: usize, element: Element },
}

/// A vector of finite elements. It has a meaning only in the [`Space`] that parsed it.
#[derive(Clone, Debug, PartialEq)]
pub struct Vector {
    blob: Box<[u8]>,
    /// The factor that normalizes the vector for its metric.
    scale: f64,
}

impl Vector {
    /// Returns the elements in little-endian form, as they were given.
    pub fn blob(&self) -> &[u8] {
        &self.blob
    }

    pub(crate) fn allocation_mut(&mut self) -> &mut Box<[u8]> {
        &mut self.blob
    }
}

/// The element type, dimensions and metric that the vectors of an index share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    element: Element,
    dimensions: usize,
    metric: Metric,
}

impl Space {
    pub fn new(element: Element, dimensions: usize, metric: Metric) -> Result<Self, VectorError> {
        if !(1..=MAX_DIMENSIONS).contains(&dimensions) {
            return Err(VectorError::Dimensions(dimensions));
        }
        Ok(Self {
            element,
            dimensions,
            metric,
        })
    }

    pub fn element(&self) -> Element {
        self.element
    }

    pub fn dimensions(&self) -> usize {
        self.dimensions
    }

    pub fn metric(&self) -> Metric {
        self.metric
    }

    /// Returns the bytes of each vector.
    pub fn blob_size(&self) -> usize {
        self.dimensions * self.element.size()
    }

    /// Parses little-endian elements, as hash fields and query parameters hold them.
    pub fn parse_blob(&self, blob: &[u8]) -> Result<Vector, VectorError> {
        let (expected, actual) = (self.blob_size(), blob.len());
        if actual != expected {
            return Err(VectorError::BlobSize { expected, actual });
        }
        match self.element.first_not_finite(blob) {
            Some(position) => Err(VectorError::NotFinite { position }),
            None => Ok(self.vector(blob.into())),
        }
    }

    /// Converts the numbers of a JSON array. Floats are rounded, and integers must be exact.
    pub fn parse_numbers(&self, numbers: &[f64]) -> Result<Vector, VectorError> {
        let (expected, actual) = (self.dimensions, numbers.len());
        if actual != expected {
            return Err(VectorError::Length { expected, actual });
        }
        let element = self.element;
        let mut blob = Vec::with_capacity(self.blob_size());
        for (position, &number) in numbers.iter().enumerate() {
            if !number.is_finite() {
                return Err(VectorError::NotFinite { position });
            }
            let written = element.write(number, &mut blob);
            written.ok_or(VectorError::OutOfRange { position, element })?;
        }
        Ok(self.vector(blob.into()))
    }

    fn vector(&self, blob: Box<[u8]>) -> Vector {
        let norm = match self.metric {
            Metric::Cosine => kernel::sum(self.element, Term::Product, &blob, &blob).sqrt(),
            Metric::L2 | Metric::InnerProduct => 1.0,
        };
        let scale = if norm > 0.0 { norm.recip() } else { 0.0 };
        Vector { blob, scale }
    }

    /// Returns the distance, which has single precision unless the elements are `FLOAT64`.
    /// It is never NaN: a sum that overflows gives an infinite distance.
    pub fn distance(&self, a: &Vector, b: &Vector) -> f64 {
        let sum = |term| kernel::sum(self.element, term, &a.blob, &b.blob);
        let round = |number: f64| match self.element {
            Element::Float64 => number,
            _ => f64::from(number as f32),
        };
        let distance = match self.metric {
            Metric::L2 => sum(Term::SquaredDifference),
            Metric::InnerProduct => 1.0 - sum(Term::Product),
            Metric::Cosine => {
                1.0 - round(sum(Term::Product) * (a.scale * b.scale)).clamp(-1.0, 1.0)
            }
        };
        if distance.is_nan() {
            f64::INFINITY
        } else {
            round(distance)
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::select;

    use super::*;

    fn space(element: Element, metric: Metric) -> Space {
        Space::new(element, 2, metric).unwrap()
    }

    #[test]
    fn every_type_has_the_distances_of_redis() {
        for element in Element::ALL {
            let distance = |metric, a: [f64; 2], b: [f64; 2]| {
                let space = space(element, metric);
                let [a, b] = [a, b].map(|numbers| space.parse_numbers(&numbers).unwrap());
                space.distance(&a, &b)
            };
            assert_eq!(distance(Metric::L2, [3.0, 4.0], [1.0, 0.0]), 20.0);
            assert_eq!(distance(Metric::InnerProduct, [3.0, 4.0], [2.0, 1.0]), -9.0);
            assert!((distance(Metric::Cosine, [3.0, 4.0], [2.0, 0.0]) - 0.4).abs() < 1e-7);
            assert_eq!(distance(Metric::Cosine, [3.0, 4.0], [3.0, 4.0]), 0.0);
            assert_eq!(distance(Metric::Cosine, [0.0, 0.0], [3.0, 4.0]), 1.0);
        }
    }

    #[test]
    fn errors_name_their_cause() {
        for dimensions in [0, MAX_DIMENSIONS + 1] {
            let refused = Space::new(Element::Int8, dimensions, Metric::L2);
            assert_eq!(refused, Err(VectorError::Dimensions(dimensions)));
        }
        let blob = |element, blob: &[u8]| space(element, Metric::L2).parse_blob(blob).unwrap_err();
        let numbers = |element, numbers: &[f64]| {
            space(element, Metric::L2)
                .parse_numbers(numbers)
                .unwrap_err()
        };
        let not_finite = VectorError::NotFinite { position: 1 };
        assert_eq!(
            blob(Element::Float32, &[0; 7]),
            VectorError::BlobSize {
                expected: 8,
                actual: 7
            }
        );
        assert_eq!(
            blob(Element::Float32, &[0, 0, 0, 0, 0, 0, 0xc0, 0x7f]),
            not_finite
        );
        assert_eq!(
            blob(Element::Float64, &[[0; 8], [0xff; 8]].concat()),
            not_finite
        );
        assert_eq!(blob(Element::Float16, &[0, 0, 0, 0xfc]), not_finite);
        assert_eq!(blob(Element::BFloat16, &[0, 0, 0x80, 0x7f]), not_finite);
        assert_eq!(
            numbers(Element::Int8, &[0.0]),
            VectorError::Length {
                expected: 2,
                actual: 1
            }
        );
        assert_eq!(numbers(Element::Float64, &[0.0, f64::NAN]), not_finite);
        for (element, number) in [
            (Element::Float32, 1e39),
            (Element::Float16, 7e4),
            (Element::BFloat16, -1e39),
            (Element::Int8, 128.0),
            (Element::Int8, 0.5),
            (Element::Uint8, -1.0),
        ] {
            assert_eq!(
                numbers(element, &[0.0, number]),
                VectorError::OutOfRange {
                    position: 1,
                    element
                }
            );
        }
    }

    proptest! {
        #[test]
        fn fuzz_accepted_vectors_have_symmetric_distances(
            element in select(&Element::ALL),
            metric in select(&Metric::ALL),
            bytes in any::<[u8; 16]>(),
            numbers in prop::array::uniform2(prop::num::f64::ANY),
        ) {
            let space = space(element, metric);
            let parsed = [space.parse_blob(&bytes[..space.blob_size()]), space.parse_numbers(&numbers)];
            for a in parsed.iter().flatten() {
                prop_assert_eq!(&space.parse_blob(a.blob()).unwrap(), a);
                for b in parsed.iter().flatten() {
                    prop_assert_eq!(space.distance(a, b), space.distance(b, a));
                }
            }
        }
    }
}
