//! The background work of an HNSW index: linking new vectors, and freeing removed ones.

use super::Index;
use crate::graph::{Link, Sweep};
use crate::space::Vector;

/// One step frees at most so many vectors.
const FREES_PER_STEP: usize = 1024;

/// A change that [`Index::prepare`] has computed, for [`Index::apply`] of the same index.
#[derive(Debug)]
pub struct Step {
    /// The number of steps that the index had applied before.
    after: u64,
    work: Work,
}

#[derive(Debug)]
enum Work {
    /// The vector shows whether the node was removed, or used again, since the step was prepared.
    Link(Link, Vector),
    Sweep(Sweep),
    Free,
}

impl Index {
    /// Returns whether [`Index::prepare`] has a step, in constant time.
    pub fn has_work(&self) -> bool {
        !self.garbage.is_empty() || !self.unlinked.is_empty() || self.graph.needs_sweep()
    }

    /// Computes the next step, which takes about as long as linking one vector. Queries can run
    /// meanwhile, and the index may change before the step is applied.
    pub fn prepare(&self) -> Option<Step> {
        // Sweeping and linking take turns, so that neither starves the other.
        let sweeps =
            self.graph.needs_sweep() && (self.steps.is_multiple_of(2) || self.unlinked.is_empty());
        let work = if !self.garbage.is_empty() {
            Work::Free
        } else if sweeps {
            Work::Sweep(self.graph.plan_sweep(&self.storage))
        } else {
            let node = self.unlinked.first()?.0;
            let ef = self.algorithm.hnsw().ef_construction;
            let link = self
                .graph
                .plan_link(&self.storage, node, ef, usize::MAX, self.steps);
            Work::Link(link, self.storage.vector(node).clone())
        };
        Some(Step {
            after: self.steps,
            work,
        })
    }

    /// Applies a step without computing any distance. It is dropped if another step was applied
    /// since it was prepared, so a second thread does not speed up one index.
    pub fn apply(&mut self, step: Step) {
        if step.after != self.steps {
            return;
        }
        self.steps = self.steps.wrapping_add(1);
        match step.work {
            Work::Link(link, vector) => {
                let slot = self.storage.get(link.node);
                let is_unchanged = slot.is_some_and(|slot| slot.vector == vector);
                if is_unchanged && self.unlinked.remove(&link.node).is_some() {
                    self.graph.link(link);
                }
            }
            Work::Sweep(sweep) => {
                for node in self.graph.sweep(sweep) {
                    if self.storage.document(node).is_some() {
                        self.unlinked.insert(node, ());
                    } else {
                        self.garbage.push(node);
                    }
                }
            }
            Work::Free => {
                let rest = self.garbage.len().saturating_sub(FREES_PER_STEP);
                for node in self.garbage.split_off(rest) {
                    self.free(node);
                }
            }
        }
    }

    /// Prepares and applies one step, and returns whether there was one.
    pub fn step(&mut self) -> bool {
        self.prepare().map(|step| self.apply(step)).is_some()
    }
}
