//! `VADD`, `VREM` and `VSETATTR`.

use coterie_types::command::{Call, Error, Host, Outcome};
use coterie_vector::{Point, Projection, Quantization, Quantizer, blob};

use super::arguments::{Arguments, VECTOR, invalid, mismatch, project};
use super::{element_of, set_of};
use crate::edit::Edit;
use crate::element::{Member, attributes_from};
use crate::set::{TAG, VectorSet};
use crate::shape::{DEFAULT_EF_CONSTRUCTION, DEFAULT_M, DIMENSIONS, EF, M, Shape, option_of};

/// The matrix is logged in one record.
const MATRIX_BYTES_MAX: usize = 128 << 20;

/// The arguments of `VADD`.
struct Addition<'a> {
    reduced: Option<usize>,
    vector: Vec<f32>,
    name: &'a [u8],
    quantization: Quantization,
    m: usize,
    ef: u32,
    attributes: Option<&'a [u8]>,
}

pub fn vadd(call: &mut Call<'_, '_>) -> Outcome {
    let addition = Addition::parse(Arguments(call.request.skip(2)), call.host)?;
    let Some(set) = set_of(call)? else {
        call.writes
            .put(call.request.arg(1), &addition.new_set(call.host)?);
        call.reply.boolean(true);
        return Ok(());
    };
    addition.check(set)?;
    let point = addition.point(set, call.host)?;
    let input = &blob(&addition.vector);
    edit(
        call,
        Edit::Add {
            shape: set.shape,
            point,
            input,
        },
    );
    if let Some(text) = addition.attributes {
        edit(
            call,
            Edit::SetAttributes {
                name: addition.name,
                text,
            },
        );
    }
    call.reply
        .boolean(set.elements.get(addition.name).is_none());
    Ok(())
}

impl<'a> Addition<'a> {
    fn parse(mut arguments: Arguments<'a>, host: &dyn Host) -> Outcome<Self> {
        let reduced = arguments
            .integer("REDUCE", DIMENSIONS)
            .map_err(|_| invalid(VECTOR))?;
        let vector = arguments.vector(host)?;
        if reduced.is_some_and(|it| it > vector.len()) {
            return Err(invalid(VECTOR));
        }
        let mut addition = Addition {
            reduced,
            vector,
            name: arguments.take().ok_or(Error::Arity)?,
            quantization: Quantization::Int8,
            m: DEFAULT_M,
            ef: DEFAULT_EF_CONSTRUCTION,
            attributes: None,
        };
        while !arguments.0.is_empty() {
            if let Some(quantization) = Quantization::ALL
                .into_iter()
                .find(|it| arguments.flag(option_of(*it)))
            {
                addition.quantization = quantization;
            } else if let Some(m) = arguments.integer("M", M)? {
                addition.m = m;
            } else if let Some(ef) = arguments.integer("EF", EF)? {
                addition.ef = ef as u32;
            } else if let Some(text) = arguments.option("SETATTR") {
                addition.attributes = Some(text);
            } else if !arguments.flag("CAS") {
                return Err(invalid("option after element"));
            }
        }
        Ok(addition)
    }

    fn new_set(&self, host: &dyn Host) -> Outcome<VectorSet> {
        let quantizer = Quantizer {
            quantization: self.quantization,
            dimensions: self.reduced.unwrap_or(self.vector.len()),
        };
        let projection = self
            .reduced
            .map(|it| new_projection(self.vector.len(), it, host))
            .transpose()?;
        let mut set = VectorSet::new(
            Shape {
                quantizer,
                m: self.m,
            },
            projection,
        );
        set.insert((
            Member(self.point(&set, host)?.into()),
            self.attributes.and_then(attributes_from),
        ));
        Ok(set)
    }

    /// Each addition must repeat the options of the first.
    fn check(&self, set: &VectorSet) -> Outcome {
        let dimensions = if set.projection.is_some() {
            self.reduced
        } else {
            Some(self.vector.len())
        };
        if self.quantization != set.shape.quantizer.quantization {
            Err(Error::line(
                "ERR asked quantization mismatch with existing vector set",
            ))
        } else if self.m != set.shape.m {
            Err(Error::line(
                "ERR asked M value mismatch with existing vector set",
            ))
        } else if dimensions != Some(set.shape.quantizer.dimensions) {
            Err(mismatch(set, &self.vector))
        } else if self.reduced.is_some() && set.projection.is_none() {
            Err(Error::line(
                "ERR cannot add projection to existing set without projection",
            ))
        } else {
            Ok(())
        }
    }

    fn point(&self, set: &VectorSet, host: &dyn Host) -> Outcome<Point> {
        let projected = set
            .projection
            .as_ref()
            .map(|it| project(it, &self.vector, host))
            .transpose()?;
        let code = set
            .shape
            .quantizer
            .encode(projected.as_ref().unwrap_or(&self.vector));
        Ok(Point {
            name: self.name.into(),
            code,
            ef_construction: self.ef,
            arrival: 0,
        })
    }
}

fn new_projection(inputs: usize, outputs: usize, host: &dyn Host) -> Outcome<Projection> {
    let bytes = inputs * outputs * size_of::<f32>();
    if bytes > MATRIX_BYTES_MAX {
        let line = format!(
            "ERR the matrix of REDUCE would exceed {} MiB",
            MATRIX_BYTES_MAX >> 20
        );
        return Err(Error::Line(line.into()));
    }
    host.allow_memory(bytes)?;
    host.allow_work(bytes)?;
    Ok(Projection::hadamard(inputs, outputs))
}

pub fn vrem(call: &mut Call<'_, '_>) -> Outcome {
    let found = element_of(call)?;
    match found {
        Some((set, _)) if set.elements.len() == 1 => call.writes.delete(call.request.arg(1)),
        Some((_, (member, _))) => edit(
            call,
            Edit::Remove {
                name: member.name(),
            },
        ),
        None => {}
    }
    call.reply.boolean(found.is_some());
    Ok(())
}

pub fn vsetattr(call: &mut Call<'_, '_>) -> Outcome {
    let exists = element_of(call)?.is_some();
    if exists {
        edit(
            call,
            Edit::SetAttributes {
                name: call.request.arg(2),
                text: call.request.arg(3),
            },
        );
    }
    call.reply.boolean(exists);
    Ok(())
}

fn edit(call: &mut Call<'_, '_>, edit: Edit<'_>) {
    call.writes
        .edit(TAG, call.request.arg(1), |out| edit.encode(out));
}
