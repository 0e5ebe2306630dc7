//! A vector set as the store sees it.

use std::sync::Arc;

use coterie_types::codec::{Reader, Writer};
use coterie_types::defragment::Defragment;
use coterie_types::{
    Change, Command, DataType, Event, Malformed, RdbField, RdbPlace, Slices, Tag, Value,
    shared_bytes, size_class,
};
use coterie_vector::{Point, Projection};

use crate::edit::{self, Edit};
use crate::element::{self, Element, Elements, Member, attributes_from};
use crate::graph::{self, SharedGraph, Version};
use crate::shape::{DEFAULT_EF_CONSTRUCTION, Shape};
use crate::{describe, rdb};

pub const TAG: Tag = Tag(7);

/// Smaller sets are scanned faster than searched, and get a graph only when a command shows it.
const LARGE: usize = if cfg!(test) { 8 } else { 256 };

/// The data type `vectorset`.
pub struct VectorSetType;

#[derive(Clone)]
pub struct VectorSet {
    pub shape: Shape,
    pub projection: Option<Arc<Projection>>,
    pub elements: Elements,
    /// The number of elements that have attributes.
    pub attributed: usize,
    element_bytes: usize,
    pub graph: Arc<SharedGraph>,
    pub version: Version,
    /// The parts of a saved graph whose end is yet to come.
    graph_parts: Vec<Arc<[u8]>>,
}

impl VectorSet {
    pub fn new(shape: Shape, projection: Option<Projection>) -> Self {
        VectorSet {
            shape,
            projection: projection.map(Arc::new),
            elements: Elements::default(),
            attributed: 0,
            element_bytes: 0,
            graph: Arc::new(SharedGraph::new(shape)),
            version: Version::EMPTY,
            graph_parts: Vec::new(),
        }
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader(bytes);
        let shape = edit::read_shape(&mut reader)?;
        let projection = match reader.number()? {
            0 => None,
            inputs => Some(
                Projection::from_matrix(inputs, shape.quantizer.dimensions, reader.bytes()?)
                    .ok_or(Malformed)?,
            ),
        };
        reader.complete(VectorSet::new(shape, projection))
    }

    pub fn is_large(&self) -> bool {
        self.elements.len() >= LARGE
    }

    /// Returns the dimensions before the projection, if there is one.
    pub fn inputs(&self) -> Option<usize> {
        self.projection.as_ref().map(|it| it.inputs())
    }

    /// Adds or replaces an element.
    pub fn insert(&mut self, element: Element) {
        self.element_bytes += element::allocated_bytes(&element);
        self.attributed += usize::from(element.1.is_some());
        let old = self.elements.insert(element.0, element.1);
        self.changed(old);
    }

    /// Ends a change of the elements, which may have dropped one.
    fn changed(&mut self, dropped: Option<Element>) {
        if let Some(element) = dropped {
            self.element_bytes -= element::allocated_bytes(&element);
            self.attributed -= usize::from(element.1.is_some());
        }
        self.version = Version::next();
        self.graph_parts.clear();
    }

    fn add(&mut self, mut point: Point) {
        point.arrival = self.elements.len() as u32;
        let old = self.elements.entry(&*point.name);
        // An unchanged vector keeps its links.
        if old.is_none_or(|(Member(old), _)| {
            old.code != point.code || old.ef_construction != point.ef_construction
        }) {
            let attributes = old.and_then(|it| it.1.clone());
            self.insert((Member(point.into()), attributes));
        }
    }

    fn matrix_bytes(&self) -> usize {
        self.projection
            .as_ref()
            .map_or(0, |it| size_class(it.matrix().len()))
    }
}

impl DataType for VectorSetType {
    fn tag(&self) -> Tag {
        TAG
    }

    fn name(&self) -> &'static str {
        "vectorset"
    }

    fn decode(&self, bytes: &[u8]) -> Result<Arc<dyn Value>, Malformed> {
        Ok(Arc::new(VectorSet::decode(bytes)?))
    }

    fn rdb_version(&self) -> u16 {
        rdb::VERSION
    }

    fn read_rdb(&self, version: u16, fields: &[RdbField<'_>]) -> Result<Arc<dyn Value>, Malformed> {
        match version {
            rdb::VERSION => Ok(Arc::new(rdb::read(fields)?)),
            _ => Err(Malformed),
        }
    }

    fn describe(&self, change: Change<'_>) -> Result<Vec<Event>, Malformed> {
        describe::events(change)
    }

    fn may_change_indexes(&self, _: &[u8]) -> bool {
        false
    }
}

impl Value for VectorSet {
    fn data_type(&self) -> &'static dyn DataType {
        &VectorSetType
    }

    fn allocated_bytes(&self) -> usize {
        let graph =
            shared_bytes(size_of::<SharedGraph>()) + self.elements.len() * self.shape.node_bytes();
        shared_bytes(size_of::<Self>())
            + self.matrix_bytes()
            + self.elements.allocated_bytes()
            + self.element_bytes
            + graph
    }

    fn encoded_bytes_max(&self) -> usize {
        const HEAD_BYTES_MAX: usize = 32;
        HEAD_BYTES_MAX + self.matrix_bytes() + self.element_bytes
    }

    fn encode_head(&self, out: &mut Vec<u8>) {
        edit::put_shape(self.shape, out);
        out.put_number(self.inputs().unwrap_or(0) as u64);
        self.projection
            .iter()
            .for_each(|it| out.put_bytes(it.matrix()));
    }

    fn slices(&self) -> Slices {
        Box::new(edit::slices(self.shape, self.elements.clone()))
    }

    fn derived_slices(&self) -> Slices {
        // The work begins with the first slice, when the key is no longer locked.
        Box::new(
            self.is_large()
                .then(|| self.clone())
                .into_iter()
                .flat_map(|it| graph::save(&it)),
        )
    }

    fn allocations_mut(&mut self) -> Option<&mut dyn Defragment> {
        Some(self)
    }

    fn snapshot(&self) -> Arc<dyn Value> {
        Arc::new(self.clone())
    }

    fn apply(&mut self, edit: &[u8]) -> Result<(), Malformed> {
        match Edit::decode(edit)? {
            Edit::Add { shape, .. } | Edit::Load { shape, .. }
                if shape.quantizer != self.shape.quantizer =>
            {
                return Err(Malformed);
            }
            Edit::Add { point, .. } => self.add(point),
            Edit::Load { elements, .. } => elements.into_iter().for_each(|it| self.insert(it)),
            Edit::Remove { name } => {
                let old = self.elements.remove(name).ok_or(Malformed)?;
                self.changed(Some(old));
            }
            Edit::SetAttributes { name, text } => {
                let (member, _) = self.elements.entry(name).ok_or(Malformed)?;
                self.insert((member.clone(), attributes_from(text)));
            }
            Edit::GraphPart(bytes) => self.graph_parts.push(bytes.into()),
            Edit::GraphEnd => {
                let saved = std::mem::take(&mut self.graph_parts).concat();
                // A graph that does not fit is built anew, which loses no data.
                if let Ok(graph) = graph::load(self, &saved) {
                    self.graph = Arc::new(graph);
                }
            }
        }
        Ok(())
    }

    fn to_rdb(&self, _: RdbPlace<'_>) -> Vec<RdbField<'_>> {
        rdb::write(self)
    }

    fn oldest_redis(&self) -> Option<(u8, u8)> {
        Some((8, 0))
    }

    fn rdb_work(&self) -> usize {
        // A small set gets a new graph. That of a large one may have to catch up, and its links are made mutual.
        let count = self.elements.len();
        let linking = count.saturating_mul(self.shape.link_work(DEFAULT_EF_CONSTRUCTION, count));
        linking.saturating_add(self.encoded_bytes_max())
    }

    fn commands_for(&self, edit: &[u8]) -> Option<Vec<Command>> {
        describe::commands(self, Edit::decode(edit).ok()?)
    }

    fn stays_in_memory(&self) -> bool {
        self.is_large()
    }

    fn needs_maintenance(&self) -> bool {
        self.graph.lags_behind(self)
    }

    fn maintain(&self) {
        self.graph.maintain(self);
    }
}
