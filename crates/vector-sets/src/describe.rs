//! Describes changes as the events of a watch, and as commands for Redis.

use coterie_protocol::watch::EventType;
use coterie_types::{Change, Command, DataType, Event, Malformed};
use coterie_vector::{Point, blob};

use crate::edit::Edit;
use crate::element::Element;
use crate::set::{VectorSet, VectorSetType};
use crate::shape::{Shape, option_of};

pub fn events(change: Change<'_>) -> Result<Vec<Event>, Malformed> {
    let edit = match change {
        Change::Edit(edit) => Edit::decode(edit)?,
        Change::Put(value) => {
            let set = VectorSet::decode(value)?;
            let created = event(EventType::Create, None, Some(VectorSetType.name().into()));
            let elements = set.elements.iter().flat_map(|it| loaded(set.shape, it));
            return Ok(std::iter::once(created).chain(elements).collect());
        }
    };
    Ok(match edit {
        Edit::Add { shape, point, .. } => vec![added(shape, &point)],
        Edit::Remove { name } => vec![event(EventType::VectorRemove, Some(name), None)],
        Edit::SetAttributes { name, text } => vec![attributed(name, text)],
        Edit::Load { shape, elements } => {
            elements.iter().flat_map(|it| loaded(shape, it)).collect()
        }
        Edit::GraphPart(_) | Edit::GraphEnd => Vec::new(),
    })
}

fn loaded(shape: Shape, (member, attributes): &Element) -> impl Iterator<Item = Event> {
    std::iter::once(added(shape, &member.0))
        .chain(attributes.iter().map(|it| attributed(member.name(), it)))
}

fn added(shape: Shape, point: &Point) -> Event {
    event(
        EventType::VectorAdd,
        Some(&point.name),
        Some(blob(&shape.quantizer.decode(&point.code))),
    )
}

fn attributed(name: &[u8], text: &[u8]) -> Event {
    event(
        EventType::VectorSetAttributes,
        Some(name),
        Some(text.into()),
    )
}

fn event(kind: EventType, element: Option<&[u8]>, value: Option<Vec<u8>>) -> Event {
    Event {
        name: kind.name(),
        element: element.map(Vec::from),
        value,
        ..Event::default()
    }
}

pub fn commands(set: &VectorSet, edit: Edit<'_>) -> Option<Vec<Command>> {
    let (name, arguments) = match edit {
        Edit::Add {
            shape,
            point,
            input,
        } => {
            let number = |number: usize| number.to_string().into_bytes();
            let mut arguments = Vec::new();
            if set.projection.is_some() {
                arguments.extend(["REDUCE".into(), number(shape.quantizer.dimensions)]);
            }
            arguments.extend(["FP32".into(), input.into(), point.name.into()]);
            arguments.push(option_of(shape.quantizer.quantization).into());
            arguments.extend([
                "M".into(),
                number(shape.m),
                "EF".into(),
                number(point.ef_construction as usize),
            ]);
            ("VADD", arguments)
        }
        Edit::Remove { name } => ("VREM", vec![name.into()]),
        Edit::SetAttributes { name, text } => ("VSETATTR", vec![name.into(), text.into()]),
        Edit::Load { .. } => return None,
        Edit::GraphPart(_) | Edit::GraphEnd => return Some(Vec::new()),
    };
    Some(vec![Command { name, arguments }])
}
