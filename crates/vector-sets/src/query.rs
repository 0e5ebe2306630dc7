//! Finds the nearest elements: through the graph where it has them, and otherwise by a scan.

use std::cell::OnceCell;
use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::sync::Arc;

use coterie_types::command::{Host, Outcome};
use coterie_vector::{Code, Node, Point};

use crate::element::{Attributes, Element, Member, PointId, changes};
use crate::filter::Filter;
use crate::graph::State;
use crate::set::VectorSet;

/// The nanoseconds that it takes to find a change between two snapshots.
const CHANGE_WORK: usize = 500;
/// The nanoseconds that it takes to sort a result and share its element.
const HIT_WORK: usize = 300;
/// The default of `FILTER-EF`, for each result.
const EFFORT_PER_RESULT: usize = 100;

pub struct Query<'a> {
    pub set: &'a VectorSet,
    pub host: &'a dyn Host,
    pub origin: Code,
    pub count: usize,
    /// The least number of candidates that a search of the graph keeps.
    pub ef: usize,
    pub distance_max: f32,
    pub filter: Option<Filter<'a>>,
    /// With a filter, the most nodes whose neighbors are tried.
    pub effort: Option<usize>,
    pub is_exact: bool,
}

pub struct Hit {
    pub distance: f32,
    pub element: Element,
}

#[derive(Clone, Copy)]
struct Candidate<'a> {
    distance: f32,
    point: &'a Arc<Point>,
    attributes: &'a Attributes,
}

impl Candidate<'_> {
    /// Names break ties, so that exact results are the same on all replicas.
    fn order(&self, other: &Self) -> Ordering {
        self.distance
            .total_cmp(&other.distance)
            .then_with(|| self.point.name.cmp(&other.point.name))
    }
}

impl Query<'_> {
    /// Returns the results, the nearest first.
    pub fn run(&self) -> Outcome<Vec<Hit>> {
        let kept = self.width().min(self.set.elements.len());
        self.host
            .reserve(kept * (size_of::<Candidate<'_>>() + size_of::<Hit>()))?;
        if !self.is_exact
            && let Some(hits) = self.through_graph()?
        {
            return Ok(hits);
        }
        self.select(self.measure(self.set.elements.iter())?)
    }

    fn width(&self) -> usize {
        self.ef.max(self.count)
    }

    fn effort(&self) -> usize {
        if self.filter.is_none() || self.is_exact {
            return usize::MAX;
        }
        let default = self
            .count
            .saturating_mul(EFFORT_PER_RESULT)
            .max(2 * self.ef);
        self.effort.unwrap_or(default)
    }

    fn allow_distances(&self, count: usize) -> Outcome {
        self.host.allow_work(count * self.set.shape.distance_work())
    }

    /// Returns `None` if a scan is the better way.
    fn through_graph(&self) -> Outcome<Option<Vec<Hit>>> {
        let visits = self.set.shape.visits(self.width());
        if self.set.elements.len() <= visits {
            return Ok(None);
        }
        let state = self.set.graph.read(self.host)?;
        if state.graph.live() <= visits || state.graph.is_depleted() {
            return Ok(None);
        }
        let (mut stale, mut unlinked) = (BTreeSet::new(), Vec::new());
        for [old, new] in changes(&state.basis, &self.set.elements) {
            self.host.allow_work(CHANGE_WORK)?;
            stale.extend(old.map(|it| it.0.id()));
            unlinked.extend(new);
            if stale.len().max(unlinked.len()) > self.set.elements.len() / 2 {
                return Ok(None);
            }
        }
        self.host
            .allow_work(state.unlinked.len() * size_of::<&Element>())?;
        unlinked.extend(
            state
                .unlinked
                .iter()
                .filter(|it| !stale.contains(&it.0.id())),
        );
        let mut candidates = self.measure(unlinked.into_iter())?;
        candidates.extend(
            self.walk(&state, &stale)?
                .into_iter()
                .map(|(node, distance)| Candidate {
                    distance,
                    point: state.graph.point(node),
                    attributes: &state.attributes[node as usize],
                }),
        );
        self.select(candidates).map(Some)
    }

    /// Searches the graph for nodes that pass the filter, and have not changed since the basis.
    fn walk(&self, state: &State, stale: &BTreeSet<PointId>) -> Outcome<Vec<(Node, f32)>> {
        // The expected work comes first, so that a long search leaves the worker before it begins.
        let (mut announced, mut effort) = (self.set.shape.visits(self.width()), 0..self.effort());
        self.allow_distances(announced)?;
        let failure = OnceCell::new();
        let holds = |outcome: Outcome<bool>| outcome.map_err(|it| failure.set(it)).unwrap_or(false);
        let accept = |node| {
            (stale.is_empty() || !stale.contains(&PointId::of(state.graph.point(node))))
                && (self.filter.is_none() || holds(self.passes(&state.attributes[node as usize])))
        };
        let mut proceed = |distances: usize| {
            let excess = distances.saturating_sub(announced);
            announced = announced.saturating_sub(distances);
            failure.get().is_none()
                && effort.next().is_some()
                && (excess == 0 || holds(self.allow_distances(excess).map(|()| true)))
        };
        let found = state
            .graph
            .search(&self.origin, self.width(), &accept, &mut proceed);
        failure.into_inner().map_or(Ok(found), Err)
    }

    fn measure<'e>(
        &self,
        elements: impl ExactSizeIterator<Item = &'e Element>,
    ) -> Outcome<Vec<Candidate<'e>>> {
        self.allow_distances(elements.len())?;
        self.host
            .reserve(elements.len() * size_of::<Candidate<'_>>())?;
        let measure = |(Member(point), attributes): &'e Element| Candidate {
            distance: self.set.shape.quantizer.distance(&self.origin, &point.code),
            point,
            attributes,
        };
        Ok(elements.map(measure).collect())
    }

    /// Returns the nearest candidates that pass the filter. It sorts and filters no more of them than that takes.
    fn select(&self, mut candidates: Vec<Candidate<'_>>) -> Outcome<Vec<Hit>> {
        candidates.retain(|it| it.distance <= self.distance_max);
        self.host
            .allow_work(self.count.min(candidates.len()) * HIT_WORK)?;
        // The same effort would reach at most so many in the graph.
        let reach = self.effort().saturating_mul(2 * self.set.shape.m);
        let (mut rest, _) = split_nearest(&mut candidates, reach);
        let (mut hits, mut batch_size) = (Vec::new(), self.count);
        while !rest.is_empty() {
            let batch;
            (batch, rest) = split_nearest(rest, batch_size);
            batch.sort_unstable_by(Candidate::order);
            for &mut Candidate {
                distance,
                point,
                attributes,
            } in batch
            {
                if self.passes(attributes)? {
                    hits.push(Hit {
                        distance,
                        element: (Member(point.clone()), attributes.clone()),
                    });
                }
                if hits.len() == self.count {
                    return Ok(hits);
                }
            }
            batch_size = batch_size.saturating_mul(8);
        }
        Ok(hits)
    }

    fn passes(&self, attributes: &Attributes) -> Outcome<bool> {
        match (&self.filter, attributes) {
            (None, _) => Ok(true),
            (Some(_), None) => Ok(false),
            (Some(filter), Some(text)) => filter
                .announce(text, self.host)
                .map(|()| filter.matches(text)),
        }
    }
}

/// Separates up to `count` nearest candidates from the others.
fn split_nearest<'s, 'c>(
    all: &'s mut [Candidate<'c>],
    count: usize,
) -> (&'s mut [Candidate<'c>], &'s mut [Candidate<'c>]) {
    if count < all.len() {
        all.select_nth_unstable_by(count, Candidate::order);
    }
    all.split_at_mut(count.min(all.len()))
}
