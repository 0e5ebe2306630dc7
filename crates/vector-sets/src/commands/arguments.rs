//! Reads the vectors and options of `VADD` and `VSIM`.

use std::ops::RangeBounds;

use coterie_protocol::Request;
use coterie_protocol::text::{parse_f64, parse_i64};
use coterie_types::command::{Error, Host, Outcome};
use coterie_vector::{Projection, floats};

use super::ITEM_WORK;
use crate::set::VectorSet;
use crate::shape::DIMENSIONS;

/// The name of a vector in errors.
pub const VECTOR: &str = "vector specification";

/// The unread arguments.
pub struct Arguments<'a>(pub Request<'a>);

impl<'a> Arguments<'a> {
    pub fn take(&mut self) -> Option<&'a [u8]> {
        let first = self.0.get(0)?;
        self.0 = self.0.skip(1);
        Some(first)
    }

    /// Takes this word if it is next.
    pub fn flag(&mut self, word: &str) -> bool {
        self.0
            .get(0)
            .is_some_and(|it| it.eq_ignore_ascii_case(word.as_bytes()))
            && self.take().is_some()
    }

    /// Takes this word and returns its value, if both are next.
    pub fn option(&mut self, word: &str) -> Option<&'a [u8]> {
        (self.0.len() > 1 && self.flag(word)).then(|| self.take())?
    }

    /// Does the same for an integer within a range.
    pub fn integer(
        &mut self,
        word: &str,
        range: impl RangeBounds<usize>,
    ) -> Outcome<Option<usize>> {
        let parse = |text| {
            usize::try_from(parse_i64(text)?)
                .ok()
                .filter(|it| range.contains(it))
        };
        self.option(word)
            .map(|it| parse(it).ok_or_else(|| invalid(word)))
            .transpose()
    }

    pub fn vector(&mut self, host: &dyn Host) -> Outcome<Vec<f32>> {
        let vector = if let Some(blob) = self.option("FP32") {
            (blob.len().is_multiple_of(4) && DIMENSIONS.contains(&(blob.len() / 4)))
                .then(|| floats(blob).collect())
        } else if let Ok(Some(count)) = self.integer("VALUES", DIMENSIONS) {
            host.allow_work(count * ITEM_WORK)?;
            (0..count)
                .map(|_| Some(parse_f64(self.take()?)? as f32))
                .collect()
        } else {
            None
        };
        vector.ok_or_else(|| invalid(VECTOR))
    }
}

pub fn project(projection: &Projection, vector: &[f32], host: &dyn Host) -> Outcome<Vec<f32>> {
    let (given, expected) = (vector.len(), projection.inputs());
    if given != expected {
        let line = format!(
            "ERR Input dimension mismatch for projection - got {given} but projection expects {expected}"
        );
        return Err(Error::Line(line.into()));
    }
    host.allow_work(projection.matrix().len() / 8)?;
    Ok(projection.apply(vector))
}

pub fn invalid(subject: &str) -> Error {
    Error::Line(format!("ERR invalid {subject}").into())
}

pub fn mismatch(set: &VectorSet, vector: &[f32]) -> Error {
    let (given, expected) = (vector.len(), set.shape.quantizer.dimensions);
    Error::Line(
        format!("ERR Vector dimension mismatch - got {given} but set has {expected}").into(),
    )
}
