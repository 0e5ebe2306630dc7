//! Moves a set out of sparse slabs. The graph knows its points by their addresses, so both change together.

use std::sync::Arc;

use coterie_base::allocator::defragment::{Defragment, Defragmenter, Progress};
use coterie_vector::{Node, Point};

use super::{SharedGraph, State};
use crate::element::{Elements, Member, attributes_from, text_of};
use crate::set::VectorSet;

impl Defragment for VectorSet {
    fn defragment(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        // A snapshot or an older basis would keep the former points.
        if Arc::get_mut(&mut self.graph).is_none() || self.graph.lags_behind(self) {
            return Ok(());
        }
        // The basis is empty or equals the elements, whose nodes it would keep shared.
        self.graph.state.write().basis = Elements::default();
        let progress =
            defragmenter.each([move_elements, move_containers], |part, it| part(self, it));
        if self.graph.is_settled_at(self.version) {
            self.graph.state.write().basis = self.elements.clone();
        }
        progress
    }
}

fn move_elements(set: &mut VectorSet, defragmenter: &mut Defragmenter) -> Progress {
    let (mut nodes, mut state) = (set.graph.nodes.lock(), set.graph.state.write());
    defragmenter.each(0..set.elements.len(), |rank, it| {
        let (old, attributes) = set.elements.at(rank).expect("the rank is below the length");
        if should_move(&old.0, it) || attributes.iter().any(|text| it.should_move_shared(text)) {
            let copy = Member(Arc::new(Point::clone(&old.0)));
            let attributes = attributes_from(text_of(attributes));
            if let Some(node) = nodes.remove(&old.id()) {
                nodes.insert(copy.id(), node);
                state.graph.replace(node, copy.0.clone());
                state.attributes[node as usize].clone_from(&attributes);
            }
            set.elements.insert(copy, attributes);
        }
        Ok(())
    })
}

fn move_containers(set: &mut VectorSet, defragmenter: &mut Defragmenter) -> Progress {
    defragmenter.parts(&mut [&mut set.elements, &mut set.graph])
}

fn should_move(point: &Arc<Point>, defragmenter: &mut Defragmenter) -> bool {
    defragmenter.should_move_box(&point.code.bytes)
        || defragmenter.should_move_box(&point.name)
        || defragmenter.should_move_shared(point)
}

// `move_elements` moves the points.
coterie_base::defragment_fields!(Member);

impl Defragment for SharedGraph {
    fn defragment(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        defragmenter.parts(&mut [&mut *self.nodes.lock(), &mut *self.state.write()])
    }
}

impl Defragment for State {
    fn defragment(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        let graph = &mut self.graph;
        defragmenter.each(0..graph.points().len() as Node, |node, it| {
            // Only the graph has a removed point, until the next sweep.
            if let Some(point) = &graph.points()[node as usize]
                && Arc::strong_count(point) == 1
                && should_move(point, it)
            {
                let copy = Arc::new(Point::clone(point));
                graph.replace(node, copy);
            }
            graph.link_allocations_mut(node).defragment(it)
        })
    }
}
