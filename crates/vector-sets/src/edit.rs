//! The edits of a set, and their encoding.

use coterie_types::codec::{Reader, Writer};
use coterie_types::{Malformed, SLICE_BYTES};
use coterie_vector::Point;

use crate::element::{Element, Elements, Member, attributes_from, put_point, read_point, text_of};
use crate::shape::Shape;

const ADD: u8 = 0;
const REMOVE: u8 = 1;
const SET_ATTRIBUTES: u8 = 2;
const LOAD: u8 = 3;
const GRAPH_PART: u8 = 4;
const GRAPH_END: u8 = 5;

/// Edits with vectors repeat the shape, because watches describe them without the set.
pub enum Edit<'a> {
    /// Sets the vector of an element, which keeps any attributes.
    Add {
        shape: Shape,
        point: Point,
        /// The vector as it was given, in the form of `FP32`. Only from this do Redis replicas compute the same point.
        input: &'a [u8],
    },
    Remove {
        name: &'a [u8],
    },
    SetAttributes {
        name: &'a [u8],
        text: &'a [u8],
    },
    /// A slice of the elements.
    Load {
        shape: Shape,
        elements: Vec<Element>,
    },
    /// The next bytes of a saved graph.
    GraphPart(&'a [u8]),
    GraphEnd,
}

impl<'a> Edit<'a> {
    pub fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Edit::Add {
                shape,
                point,
                input,
            } => {
                out.push(ADD);
                put_shape(*shape, out);
                put_point(point, out);
                out.put_bytes(input);
            }
            Edit::Remove { name } => {
                out.push(REMOVE);
                out.put_bytes(name);
            }
            Edit::SetAttributes { name, text } => {
                out.push(SET_ATTRIBUTES);
                out.put_bytes(name);
                out.put_bytes(text);
            }
            Edit::Load { shape, elements } => {
                out.push(LOAD);
                put_shape(*shape, out);
                elements.iter().for_each(|it| put_element(it, out));
            }
            Edit::GraphPart(bytes) => {
                out.push(GRAPH_PART);
                out.put_bytes(bytes);
            }
            Edit::GraphEnd => out.push(GRAPH_END),
        }
    }

    pub fn encoded(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.encode(&mut out);
        out
    }

    pub fn decode(bytes: &'a [u8]) -> Result<Self, Malformed> {
        let reader = &mut Reader(bytes);
        let edit = match reader.byte()? {
            ADD => {
                let shape = read_shape(reader)?;
                let point = read_point(reader, shape.quantizer)?;
                let input = reader.bytes()?;
                Edit::Add {
                    shape,
                    point,
                    input,
                }
            }
            REMOVE => Edit::Remove {
                name: reader.bytes()?,
            },
            SET_ATTRIBUTES => Edit::SetAttributes {
                name: reader.bytes()?,
                text: reader.bytes()?,
            },
            LOAD => {
                let (shape, mut elements) = (read_shape(reader)?, Vec::new());
                while !reader.is_empty() {
                    let member = Member(read_point(reader, shape.quantizer)?.into());
                    elements.push((member, attributes_from(reader.bytes()?)));
                }
                Edit::Load { shape, elements }
            }
            GRAPH_PART => Edit::GraphPart(reader.bytes()?),
            GRAPH_END => Edit::GraphEnd,
            _ => return Err(Malformed),
        };
        reader.is_empty().then_some(edit).ok_or(Malformed)
    }
}

/// Returns the edits that load all elements.
pub fn slices(shape: Shape, all: Elements) -> impl Iterator<Item = Vec<u8>> {
    let mut ranks = 0..all.len();
    std::iter::from_fn(move || {
        if ranks.is_empty() {
            return None;
        }
        let mut slice = Edit::Load {
            shape,
            elements: Vec::new(),
        }
        .encoded();
        for element in all.between(ranks.clone()) {
            put_element(element, &mut slice);
            ranks.start += 1;
            if slice.len() >= SLICE_BYTES {
                break;
            }
        }
        Some(slice)
    })
}

fn put_element((member, attributes): &Element, out: &mut Vec<u8>) {
    put_point(&member.0, out);
    out.put_bytes(text_of(attributes));
}

pub fn put_shape(Shape { quantizer, m }: Shape, out: &mut Vec<u8>) {
    for number in [quantizer.dimensions, quantizer.quantization as usize, m] {
        out.put_number(number as u64);
    }
}

pub fn read_shape(reader: &mut Reader<'_>) -> Result<Shape, Malformed> {
    Shape::from_numbers(reader.number()?, reader.number()?, reader.number()?)
}
