//! Judges the history of a key. No I/O, no clock.

mod linearizable;
mod model;
#[cfg(test)]
mod tests;

use std::collections::{HashMap, HashSet};

pub use linearizable::linearize;

use crate::history::{Event, History, Micros, Outcome, Request};

/// A key may expire this much early or late: clocks of nodes follow steps of this size.
const EXPIRY_SLACK: Micros = 100_000;
/// Resolution with which the time is measured that a power loss has undone.
const LOSS_STEP: Micros = 50_000;

/// The reason for which a history is not accepted.
#[derive(Debug, thiserror::Error)]
pub enum Flaw {
    #[error("no order of the requests explains {0}; the longest one has the values {1:?}")]
    NoOrder(Box<Event>, Vec<i64>),
    #[error("the balances don't add up to 0: {0}")]
    Sum(Box<Event>),
    #[error("handed out twice: {0}")]
    Twice(Box<Event>),
    #[error("never published: {0}")]
    Invented(Box<Event>),
    #[error("overtaken by a later message of its publisher: {0}")]
    Overtaken(Box<Event>),
    /// No violation, but no proof either.
    #[error("the search for an order takes too long")]
    Undecided,
}

/// Judges a history. Returns the age of the oldest acknowledged write that an outage has undone, rounded up; 0 if none.
pub fn judge(history: &History) -> Result<Micros, Flaw> {
    let events = &history.events;
    let has = |is: fn(Request) -> bool| events.iter().any(|event| is(event.request));
    if has(|request| matches!(request, Request::Publish(_) | Request::Hear(_))) {
        return check_messages(events).map(|()| 0);
    }
    check_sums(events)?;
    let mut all = events.clone();
    all.extend(events.iter().filter_map(expiry));
    let whole = check_deliveries(events).and_then(|()| linearize(&all));
    if whole.is_ok() || history.outages.is_empty() {
        return whole.map(|()| 0);
    }
    linearize(&with_outages(&all, history, Micros::MAX))?;
    let longest = history
        .outages
        .iter()
        .map(|it| it.began.saturating_sub(it.safe))
        .max();
    let steps: Vec<Micros> = (1..=longest.unwrap_or(0) / LOSS_STEP).collect();
    let too_few = steps.partition_point(|steps| {
        linearize(&with_outages(&all, history, steps * LOSS_STEP)).is_err()
    });
    Ok((too_few as Micros + 1) * LOSS_STEP)
}

/// Returns the expiry of a lease as a request that removes it.
fn expiry(event: &Event) -> Option<Event> {
    let Request::Lease(value, lasts) = event.request else {
        return None;
    };
    let earliest = (event.sent + lasts).saturating_sub(EXPIRY_SLACK);
    let latest = event.answered + lasts + EXPIRY_SLACK;
    let removal = Request::Swap(Some(value), None);
    (event.told() != Some(&[0]))
        .then(|| Event::new(earliest, latest, removal, event.outcome.clone()))
}

/// Adds requests by which each outage undoes as much as it may, but no more than `most`.
fn with_outages(events: &[Event], history: &History, most: Micros) -> Vec<Event> {
    let mut all = events.to_vec();
    for outage in &history.outages {
        let safe = outage.safe.max(outage.began.saturating_sub(most));
        // A lease that is undone does not expire, and one that is brought back expires again.
        let is_expiry = |event: &Event| {
            event.client.is_none() && matches!(event.request, Request::Swap(_, None))
        };
        let mut again = Vec::new();
        for event in all
            .iter_mut()
            .filter(|event| is_expiry(event) && event.told().is_some())
        {
            let is_granted_before = |lease: &Event| {
                lease.sent <= outage.dark
                    && expiry(lease).is_some_and(|it| it.request == event.request)
            };
            if event.answered >= safe && events.iter().any(is_granted_before) {
                event.outcome = Outcome::Unknown("power loss".to_owned());
                again.push(event.clone());
            }
        }
        all.extend(again);
        let done = Outcome::Told(Vec::new());
        all.push(Event::new(safe, outage.dark, Request::Sync, done.clone()));
        all.push(Event::new(
            outage.dark + 1,
            outage.dark + 1,
            Request::Revert,
            done,
        ));
    }
    all
}

/// Fails with the first event that is wrong.
fn refuse(
    events: &[Event],
    flaw: fn(Box<Event>) -> Flaw,
    mut is_wrong: impl FnMut(&Event) -> bool,
) -> Result<(), Flaw> {
    let wrong = events.iter().find(|event| is_wrong(event));
    wrong.map_or(Ok(()), |event| Err(flaw(Box::new(event.clone()))))
}

fn check_sums(events: &[Event]) -> Result<(), Flaw> {
    refuse(events, Flaw::Sum, |event| {
        event.request == Request::Balances
            && event.told().is_some_and(|all| all.iter().sum::<i64>() != 0)
    })
}

fn check_deliveries(events: &[Event]) -> Result<(), Flaw> {
    let mut delivered = HashSet::new();
    refuse(events, Flaw::Twice, |event| {
        match (event.request, event.told()) {
            (Request::Deliver, Some(&[item])) => !delivered.insert(item),
            _ => false,
        }
    })
}

/// A subscriber may miss messages, but gets the others once, and those of one publisher in order.
fn check_messages(events: &[Event]) -> Result<(), Flaw> {
    let published: HashMap<i64, &Event> = (events.iter())
        .filter_map(|event| match (event.request, &event.outcome) {
            (Request::Publish(message), Outcome::Told(_) | Outcome::Unknown(_)) => {
                Some((message, event))
            }
            _ => None,
        })
        .collect();
    let mut heard = HashSet::new();
    let mut latest = HashMap::new();
    for event in events {
        let Request::Hear(message) = event.request else {
            continue;
        };
        let boxed = || Box::new(event.clone());
        let origin = published
            .get(&message)
            .ok_or_else(|| Flaw::Invented(boxed()))?;
        if !heard.insert((event.client, message)) {
            return Err(Flaw::Twice(boxed()));
        }
        if origin.told().is_some()
            && latest.insert((event.client, origin.client), message) > Some(message)
        {
            return Err(Flaw::Overtaken(boxed()));
        }
    }
    Ok(())
}
