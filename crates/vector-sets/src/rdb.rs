//! Redis' encoding of a set, which `crates/vector-sets/README.md` lays out.

use std::collections::HashMap;
use std::sync::Arc;

use coterie_types::Malformed;
use coterie_types::RdbField::{self, Text, Unsigned};
use coterie_vector::{Code, Layers, Node, Point, Projection, Quantization};

use crate::element::{Member, attributes_from, text_of};
use crate::graph::SharedGraph;
use crate::set::VectorSet;
use crate::shape::{DEFAULT_EF_CONSTRUCTION, Shape};

pub const VERSION: u16 = 0;

const HAS_PROJECTION: u64 = 1;
const HAS_ATTRIBUTES: u64 = 2;
/// `M` shares a number with the quantization, which has the lowest byte.
const M_SHIFT: u32 = 8;
/// A flag beside a node's level: each list is followed by its farthest link. Without it, Redis finds that link itself.
const HAS_FARTHEST: u64 = 1 << 24;
/// Exported nodes have at most so many layers.
const LAYERS_MAX: usize = 16;

pub fn write(set: &VectorSet) -> Vec<RdbField<'_>> {
    let (Shape { quantizer, m }, count) = (set.shape, set.elements.len());
    let form = (m << M_SHIFT) | quantizer.quantization as usize;
    let flags = u64::from(set.projection.is_some()) * HAS_PROJECTION
        + u64::from(set.attributed > 0) * HAS_ATTRIBUTES;
    let mut fields = Vec::from(
        [
            quantizer.dimensions as u64,
            count as u64,
            form as u64,
            flags,
        ]
        .map(Unsigned),
    );
    if let Some(projection) = &set.projection {
        fields.extend([
            Unsigned(projection.inputs() as u64),
            Text(projection.matrix().into()),
        ]);
    }
    let id = |rank: Node| u64::from(rank) + 1;
    let mut numbers = Vec::new();
    for (((member, attributes), mut layers), rank) in
        set.elements.iter().zip(set.graph.export(set)).zip(0..)
    {
        let code = member.code();
        layers.truncate(LAYERS_MAX);
        numbers.extend([id(rank), layers.len() as u64 - 1]);
        for (layer, list) in layers.into_iter().enumerate() {
            let capacity = list.len().max(if layer == 0 { 2 * m } else { m });
            numbers.extend([list.len() as u64, capacity as u64]);
            numbers.extend(list.into_iter().map(id));
        }
        numbers.push((u64::from(code.range.to_bits()) << 32) | u64::from(code.norm.to_bits()));
        fields.push(Text(member.name().into()));
        fields.extend((set.attributed > 0).then(|| Text(text_of(attributes).into())));
        fields.extend([Text(code.bytes[..].into()), Unsigned(numbers.len() as u64)]);
        fields.extend(numbers.drain(..).map(Unsigned));
    }
    fields
}

pub fn read(fields: &[RdbField<'_>]) -> Result<VectorSet, Malformed> {
    let mut fields = Fields(fields);
    let (dimensions, count, form, flags): (usize, Node, usize, u64) = (
        fields.number()?,
        fields.number()?,
        fields.number()?,
        fields.number()?,
    );
    let shape = Shape::from_numbers(dimensions, form % (1 << M_SHIFT), form >> M_SHIFT)?;
    ensure(flags <= (HAS_PROJECTION | HAS_ATTRIBUTES))?;
    let projection = match flags & HAS_PROJECTION {
        0 => None,
        _ => Some(
            Projection::from_matrix(fields.number()?, dimensions, fields.text()?)
                .ok_or(Malformed)?,
        ),
    };
    let (mut set, mut nodes, mut points) = (
        VectorSet::new(shape, projection),
        HashMap::new(),
        Vec::new(),
    );
    for node in 0..count {
        let name = fields.text()?.into();
        let attributes = if flags & HAS_ATTRIBUTES == 0 {
            None
        } else {
            attributes_from(fields.text()?)
        };
        let (id, code, links) = read_node(&mut fields, shape)?;
        let point = Arc::new(Point {
            name,
            code,
            ef_construction: DEFAULT_EF_CONSTRUCTION,
            arrival: 0,
        });
        set.insert((Member(point.clone()), attributes));
        nodes.insert(id, node);
        points.push((point, links));
    }
    ensure(
        fields.0.is_empty() && set.elements.len() == points.len() && nodes.len() == points.len(),
    )?;
    let linked = points
        .into_iter()
        .map(|(point, links)| Ok((point, read_layers(links, &nodes)?)));
    let graph = shape
        .empty_graph()
        .import(linked.collect::<Result<_, Malformed>>()?)
        .map_err(|_| Malformed)?;
    if set.is_large() {
        set.graph = Arc::new(SharedGraph::with_graph(&set, graph));
    }
    Ok(set)
}

/// Returns the ID and the vector of a node, and the fields of its links.
fn read_node<'f>(
    fields: &mut Fields<'f>,
    shape: Shape,
) -> Result<(u64, Code, Fields<'f>), Malformed> {
    let (bytes, count): (_, usize) = (fields.text()?, fields.number()?);
    let Some([Unsigned(id), links @ .., Unsigned(scales)]) = fields.0.split_off(..count) else {
        return Err(Malformed);
    };
    ensure(bytes.len() == shape.quantizer.code_size())?;
    let range = match shape.quantizer.quantization {
        Quantization::Int8 => f32::from_bits((scales >> 32) as u32),
        // Redis leaves arbitrary bits here.
        Quantization::Float32 | Quantization::Binary => 0.0,
    };
    Ok((
        *id,
        Code {
            bytes: bytes.into(),
            norm: f32::from_bits(*scales as u32),
            range,
        },
        Fields(links),
    ))
}

fn read_layers(mut fields: Fields<'_>, nodes: &HashMap<u64, Node>) -> Result<Layers, Malformed> {
    let (level, mut layers) = (fields.number::<u64>()?, Layers::new());
    for _ in 0..=level & !HAS_FARTHEST {
        let (length, _capacity): (u64, u64) = (fields.number()?, fields.number()?);
        let list = (0..length).map(|_| {
            nodes
                .get(&fields.number::<u64>()?)
                .copied()
                .ok_or(Malformed)
        });
        layers.push(list.collect::<Result<_, _>>()?);
        if level & HAS_FARTHEST != 0 {
            fields.number::<u64>()?;
        }
    }
    ensure(fields.0.is_empty()).map(|()| layers)
}

fn ensure(holds: bool) -> Result<(), Malformed> {
    holds.then_some(()).ok_or(Malformed)
}

/// The unread fields.
struct Fields<'f>(&'f [RdbField<'f>]);

impl<'f> Fields<'f> {
    fn number<T: TryFrom<u64>>(&mut self) -> Result<T, Malformed> {
        match self.0.split_off_first() {
            Some(&Unsigned(number)) => number.try_into().map_err(|_| Malformed),
            _ => Err(Malformed),
        }
    }

    fn text(&mut self) -> Result<&'f [u8], Malformed> {
        match self.0.split_off_first() {
            Some(Text(text)) => Ok(text),
            _ => Err(Malformed),
        }
    }
}
