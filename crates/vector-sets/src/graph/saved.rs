//! The graph in checkpoints: the occupants of its nodes, and then their links.
//!
//! An element is saved as its rank. Any other node has its vector, because searches still pass through it.

use coterie_types::codec::{Reader, Writer};
use coterie_types::{Malformed, SLICE_BYTES};
use coterie_vector::Occupant;

use super::{SharedGraph, ranks};
use crate::edit::Edit;
use crate::element::{put_point, read_point};
use crate::set::VectorSet;

const VACANT: u8 = 0;
const ELEMENT: u8 = 1;
const REMOVED: u8 = 2;

/// Returns the edits that give a copy of a set the graph as it is now.
pub fn save(set: &VectorSet) -> Vec<Vec<u8>> {
    let nodes = set.graph.nodes.lock();
    if nodes.is_empty() {
        return Vec::new();
    }
    let (graph, mut out) = (&set.graph.state.read().graph, Vec::new());
    out.put_number(graph.points().len() as u64);
    for occupant in graph
        .points()
        .iter()
        .zip(ranks(set, &nodes, graph.points().len()))
    {
        match occupant {
            (None, _) => out.push(VACANT),
            (Some(_), Some(rank)) => {
                out.push(ELEMENT);
                out.put_number(rank.into());
            }
            (Some(point), None) => {
                out.push(REMOVED);
                put_point(point, &mut out);
            }
        }
    }
    graph.encode(&mut out);
    out.chunks(SLICE_BYTES)
        .map(Edit::GraphPart)
        .chain([Edit::GraphEnd])
        .map(|it| it.encoded())
        .collect()
}

pub fn load(set: &VectorSet, bytes: &[u8]) -> Result<SharedGraph, Malformed> {
    let mut unclaimed = Vec::from_iter(set.elements.iter().map(|(member, _)| Some(member)));
    let (reader, mut occupants) = (&mut Reader(bytes), Vec::new());
    for _ in 0..reader.number::<u32>()? {
        occupants.push(match reader.byte()? {
            VACANT => Occupant::None,
            ELEMENT => {
                let member = unclaimed
                    .get_mut(reader.number::<usize>()?)
                    .and_then(Option::take);
                Occupant::Live(member.ok_or(Malformed)?.0.clone())
            }
            REMOVED => Occupant::Removed(read_point(reader, set.shape.quantizer)?.into()),
            _ => return Err(Malformed),
        });
    }
    let graph = set
        .shape
        .empty_graph()
        .decode(occupants, reader.0)
        .map_err(|_| Malformed)?;
    Ok(SharedGraph::with_graph(set, graph))
}
