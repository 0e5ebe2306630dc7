//! Checks that the history of a key is linearizable: a single server can have given its replies.
//!
//! This is the search of Wing and Gong, which remembers the states that it has been in.

use std::collections::HashSet;

use super::Flaw;
use super::model::Model;
use crate::history::{Event, Micros};

/// Number of states after which the search gives up, which bounds its memory.
const STATES_MAX: usize = 1_000_000;

/// A beginning of an order. Events are numbered by the time at which they were sent.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct State {
    /// Events from this one on can't be next, since they were sent after an open one was answered.
    horizon: usize,
    /// Events before the horizon that are not in the order yet.
    open: Vec<usize>,
    model: Model,
}

impl State {
    /// Moves the horizon as far as possible. Returns the open event that was answered first.
    fn widen<'e>(&mut self, events: &[&'e Event]) -> Option<&'e Event> {
        loop {
            let told = self
                .open
                .iter()
                .map(|at| events[*at])
                .filter(|event| event.told().is_some());
            let due = told.min_by_key(|event| event.answered);
            let limit = due.map_or(Micros::MAX, |event| event.answered);
            if events
                .get(self.horizon)
                .is_none_or(|next| next.sent > limit)
            {
                return due;
            }
            self.open.push(self.horizon);
            self.horizon += 1;
        }
    }

    /// Returns the state after one of the open events, if that can be next.
    fn after(&self, place: usize, events: &[&Event]) -> Option<State> {
        let event = events[self.open[place]];
        let goes_first =
            |at: &usize| events[*at].client == event.client && events[*at].told().is_some();
        if event.client.is_some() && self.open[..place].iter().any(goes_first) {
            return None;
        }
        let mut next = self.clone();
        next.open.remove(place);
        let reply = next.model.execute(event.request);
        match event.told() {
            Some(told) => told == reply,
            // Without an effect, it may as well stay open.
            None => next.model != self.model,
        }
        .then_some(next)
    }
}

/// Looks for an order of the requests in which each has its reply, between its own two times.
pub fn linearize(history: &[Event]) -> Result<(), Flaw> {
    let matters = |event: &&Event| event.told().is_some() || event.is_in_doubt();
    let mut events: Vec<&Event> = history.iter().filter(matters).collect();
    events.sort_by_key(|event| event.sent);
    let mut states = vec![State::default()];
    let mut seen = HashSet::new();
    let mut furthest: Option<(&Event, Vec<i64>)> = None;
    while let Some(mut state) = states.pop() {
        let Some(due) = state.widen(&events) else {
            return Ok(());
        };
        if seen.len() > STATES_MAX {
            return Err(Flaw::Undecided);
        }
        // The last one is tried first: the earliest answer, and writes in doubt only if nothing else works.
        let mut places: Vec<usize> = (0..state.open.len()).collect();
        places.sort_by_key(|place| {
            let event = events[state.open[*place]];
            (event.told().is_some(), Micros::MAX - event.answered)
        });
        let next = places
            .into_iter()
            .filter_map(|place| state.after(place, &events));
        states.extend(next.filter(|next| seen.insert(next.clone())));
        if furthest
            .as_ref()
            .is_none_or(|(event, _)| event.answered < due.answered)
        {
            furthest = Some((due, state.model.values));
        }
    }
    let (event, values) = furthest.expect("the first state had an event that was due");
    Err(Flaw::NoOrder(Box::new(event.clone()), values))
}
