//! Checks the rules of the change feed and of standby clusters in every order of events, within bounds.
//!
//! Each model assumes what the one before it shows: `cursor`, `snapshot`, `apply`, `rewind`. They model the rules of
//! `crates/feeds/docs/changes.md` and `crates/feeds/docs/regions.md`, and run none of the code that implements them.

mod apply;
mod cursor;
mod data;
mod rewind;
mod snapshot;

use std::collections::HashSet;
use std::fmt::Debug;
use std::hash::{DefaultHasher, Hash, Hasher};

/// The number of steps for a model with few enough states to visit all.
const UNBOUNDED: usize = usize::MAX;

trait Model: Clone + Hash {
    /// A rule that is broken on purpose.
    type Bug: Copy + Debug;
    type Event: Copy + Debug;

    fn first(bug: Option<Self::Bug>) -> Self;
    fn events() -> Vec<Self::Event>;
    /// Returns `None`, and changes nothing, if the event can't happen now.
    fn step(&mut self, event: Self::Event) -> Option<()>;
    fn is_right(&self) -> bool;
}

fn require(condition: bool) -> Option<()> {
    condition.then_some(())
}

/// Returns the number of reachable states, or a shortest sequence of events that goes wrong.
fn search<M: Model>(bug: Option<M::Bug>, steps: usize) -> Result<usize, Vec<M::Event>> {
    let (events, mut seen) = (M::events(), HashSet::new());
    let mut level = vec![(M::first(bug), Vec::new())];
    while level.first().is_some_and(|(_, path)| path.len() < steps) {
        for (before, path) in std::mem::take(&mut level) {
            let mut world = before.clone();
            for &event in &events {
                if world.step(event).is_none() {
                    continue;
                }
                let after = std::mem::replace(&mut world, before.clone());
                let mut hasher = DefaultHasher::new();
                after.hash(&mut hasher);
                if seen.insert(hasher.finish()) {
                    let path = [&path[..], &[event]].concat();
                    if !after.is_right() {
                        return Err(path);
                    }
                    level.push((after, path));
                }
            }
        }
    }
    Ok(seen.len())
}

/// Checks that the rules hold, and that the same search finds each bug.
fn check<M: Model>(steps: usize, bugs: &[M::Bug]) {
    match search::<M>(None, steps) {
        Ok(states) => println!("{states} states"),
        Err(events) => panic!("the rules fail after {events:?}"),
    }
    for &bug in bugs {
        match search::<M>(Some(bug), steps) {
            Ok(states) => panic!("{bug:?} is not noticed in {states} states"),
            Err(events) => println!("{bug:?}: {events:?}"),
        }
    }
}
