//! The elements of a set, which its snapshots and its graph share, and their encoding.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::sync::Arc;

use coterie_types::codec::{Reader, Writer};
use coterie_types::{CowMap, Malformed, shared_bytes, size_class};
use coterie_vector::{Code, Point, Quantizer};

/// Never empty, and usually a JSON object.
pub type Attributes = Option<Arc<[u8]>>;
pub type Element = (Member, Attributes);
pub type Elements = CowMap<Member, Attributes>;

/// A point, ordered by its name.
#[derive(Clone)]
pub struct Member(pub Arc<Point>);

/// The identity of a point while it is allocated. A new vector under an old name is another point.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct PointId(usize);

impl PointId {
    pub fn of(point: &Arc<Point>) -> Self {
        PointId(Arc::as_ptr(point).addr())
    }
}

impl Member {
    pub fn id(&self) -> PointId {
        PointId::of(&self.0)
    }

    pub fn name(&self) -> &[u8] {
        &self.0.name
    }

    pub fn code(&self) -> &Code {
        &self.0.code
    }
}

impl Borrow<[u8]> for Member {
    fn borrow(&self) -> &[u8] {
        self.name()
    }
}

impl Ord for Member {
    fn cmp(&self, other: &Self) -> Ordering {
        // A comparison of snapshots mostly meets the same point twice, and need not fetch its name.
        if self.id() == other.id() {
            Ordering::Equal
        } else {
            self.name().cmp(other.name())
        }
    }
}

impl PartialOrd for Member {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Member {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Member {}

/// Commands and encodings write missing attributes as an empty string.
pub fn attributes_from(text: &[u8]) -> Attributes {
    (!text.is_empty()).then(|| text.into())
}

pub fn text_of(attributes: &Attributes) -> &[u8] {
    attributes.as_deref().unwrap_or_default()
}

/// Returns the memory of an element, which also bounds its encoding.
pub fn allocated_bytes((member, attributes): &Element) -> usize {
    let point = shared_bytes(size_of::<Point>())
        + size_class(member.name().len())
        + size_class(member.code().bytes.len());
    point + attributes.as_ref().map_or(0, |it| shared_bytes(it.len()))
}

/// Returns the old and the new element of each name that has changed.
pub fn changes<'e>(
    old: &'e Elements,
    new: &'e Elements,
) -> impl Iterator<Item = [Option<&'e Element>; 2]> {
    let identity =
        |(member, attributes): &Element| (member.id(), attributes.as_ref().map(|it| it.as_ptr()));
    old.unshared(new)
        .filter(move |[old, new]| old.map(identity) != new.map(identity))
}

pub fn put_point(point: &Point, out: &mut Vec<u8>) {
    out.put_bytes(&point.name);
    out.put_number(point.ef_construction.into());
    out.extend(point.code.norm.to_le_bytes());
    out.extend(point.code.range.to_le_bytes());
    out.extend_from_slice(&point.code.bytes);
}

pub fn read_point(reader: &mut Reader<'_>, quantizer: Quantizer) -> Result<Point, Malformed> {
    let (name, ef_construction) = (reader.bytes()?.into(), reader.number()?);
    let [norm, range] = [reader.array()?, reader.array()?].map(f32::from_le_bytes);
    let bytes = reader.take(quantizer.code_size())?.into();
    Ok(Point {
        name,
        code: Code { bytes, norm, range },
        ef_construction,
        arrival: 0,
    })
}
