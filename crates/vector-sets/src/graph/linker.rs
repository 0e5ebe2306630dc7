//! Brings the graph up to a snapshot. It computes and frees while searches go on, and excludes them only to store results.

use std::cmp::Reverse;
use std::mem::replace;
use std::sync::atomic::Ordering::Relaxed;

use super::{Nodes, SharedGraph, State};
use crate::element::changes;
use crate::set::VectorSet;
use crate::shape::DEFAULT_EF_CONSTRUCTION;

pub struct Linker<'a> {
    shared: &'a SharedGraph,
    nodes: &'a mut Nodes,
    set: &'a VectorSet,
}

impl<'a> Linker<'a> {
    pub fn new(shared: &'a SharedGraph, nodes: &'a mut Nodes, set: &'a VectorSet) -> Self {
        Linker { shared, nodes, set }
    }

    /// Works until the graph is settled, or for about this many nanoseconds.
    pub fn run(mut self, budget: usize) {
        let mut work = 0;
        while work < budget && !self.shared.is_settled_at(self.set.version) {
            if self.can_rebase() {
                self.rebase();
            }
            if self.is_obsolete() {
                self.clear();
                self.rebase();
            }
            work += self.sweep() + self.link();
            self.shared
                .settled
                .store(self.shared.state.read().settled().0, Relaxed);
        }
    }

    /// The basis stays until all of it is linked, so that no change has to be looked up among the unlinked elements.
    fn can_rebase(&self) -> bool {
        let state = self.shared.state.read();
        state.version != self.set.version && state.unlinked.is_empty()
    }

    /// Returns whether a new graph is less work than this one.
    fn is_obsolete(&self) -> bool {
        let state = self.shared.state.read();
        state.graph.is_depleted() || state.unlinked.len() > 2 * self.set.elements.len()
    }

    fn clear(&mut self) {
        self.nodes.clear();
        let _old = replace(&mut *self.shared.state.write(), State::new(self.set.shape));
    }

    /// Makes the snapshot the basis.
    fn rebase(&mut self) {
        let old_basis = self.shared.state.read().basis.clone();
        let (mut removed, mut attributed, mut added) = (Vec::new(), Vec::new(), Vec::new());
        for change in changes(&old_basis, &self.set.elements) {
            match change {
                [Some(old), Some(new)] if old.0.id() == new.0.id() => {
                    attributed.push((self.nodes[&old.0.id()], new.1.clone()))
                }
                [old, new] => {
                    removed.extend(old.and_then(|it| self.nodes.remove(&it.0.id())));
                    added.extend(new.cloned());
                }
            }
        }
        added.sort_by_cached_key(|(member, _)| Reverse(member.0.arrival));
        let mut state = self.shared.state.write();
        for node in removed {
            state.graph.remove(node);
            state.attributes[node as usize] = None;
        }
        for (node, attributes) in attributed {
            state.attributes[node as usize] = attributes;
        }
        (state.basis, state.version, state.unlinked) =
            (self.set.elements.clone(), self.set.version, added);
    }

    /// Continues to take out removed nodes, if there are enough of them. Returns the work.
    fn sweep(&self) -> usize {
        let plan = match &self.shared.state.read().graph {
            graph if graph.needs_sweep() => graph.plan_sweep(),
            _ => return 0,
        };
        let _freed = self.shared.state.write().graph.apply(plan);
        self.set
            .shape
            .link_work(DEFAULT_EF_CONSTRUCTION, self.nodes.len())
    }

    /// Links an element, if one is left. Returns the work.
    fn link(&mut self) -> usize {
        let Some((member, attributes)) = self.shared.state.read().unlinked.last().cloned() else {
            return 0;
        };
        let node = self.shared.state.write().graph.add(member.0.clone());
        self.nodes.insert(member.id(), node);
        let plan = self.shared.state.read().graph.plan_link(node);
        let state = &mut *self.shared.state.write();
        state.graph.apply(plan);
        state.attributes.resize(state.graph.points().len(), None);
        state.attributes[node as usize] = attributes;
        state.unlinked.pop();
        if state.unlinked.is_empty() {
            state.unlinked = Vec::new();
        }
        self.set
            .shape
            .link_work(member.0.ef_construction, self.nodes.len())
    }
}
