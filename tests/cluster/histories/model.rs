//! Checks that the history of a key is linearizable: a single server can have given its replies.
//!
//! This is the search of Wing and Gong, which remembers the states that it has been in.

use std::collections::HashSet;

/// A request on one key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Request {
    /// Returns the last value: of a register, the only one.
    Last,
    /// Returns the number of values.
    Count,
    Set(i64),
    /// Sets the second value if there is the first; `None` is a missing key. Returns 1 if so.
    Swap(Option<i64>, Option<i64>),
    /// Returns the new value.
    Increment,
    /// Adds a value at the end. Returns the number of values.
    Push(i64),
    /// Adds a value in ascending order, unless it is there. Returns 1 if it is new.
    Insert(i64),
    /// Returns 1 if the value was there.
    Remove(i64),
    /// Takes the first value.
    Pop,
}

/// The reply to a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// A number, or none.
    Told(Option<i64>),
    /// The request may take effect at any later time, or never.
    Unknown,
}

/// A request, when it was sent and answered, and with what.
#[derive(Clone, Copy, Debug)]
pub struct Event {
    pub sent: u128,
    pub answered: u128,
    pub request: Request,
    pub outcome: Outcome,
}

/// Executes a request on the values of a key.
fn execute(values: &mut Vec<i64>, request: Request) -> Option<i64> {
    let last = values.last().copied();
    match request {
        Request::Last => last,
        Request::Count => Some(values.len() as i64),
        Request::Set(value) => {
            *values = vec![value];
            Some(1)
        }
        Request::Swap(old, _) if old != last => Some(0),
        Request::Swap(_, new) => {
            *values = new.into_iter().collect();
            Some(1)
        }
        Request::Increment => {
            *values = vec![last.unwrap_or(0) + 1];
            Some(values[0])
        }
        Request::Push(value) => {
            values.push(value);
            Some(values.len() as i64)
        }
        Request::Insert(value) => {
            let place = values.binary_search(&value).err();
            Some(place.map(|at| values.insert(at, value)).is_some().into())
        }
        Request::Remove(value) => {
            let place = values.binary_search(&value).ok();
            Some(place.map(|at| values.remove(at)).is_some().into())
        }
        Request::Pop => last.map(|_| values.remove(0)),
    }
}

/// Returns whether the requests can be put in one order in which each has its reply, between its own two times.
pub fn is_linearizable(history: &[Event]) -> bool {
    // The requests that are not in the order yet, and the values after the others.
    let mut states = vec![((0..history.len()).collect::<Vec<_>>(), Vec::new())];
    let mut seen = HashSet::new();
    while let Some((left, before)) = states.pop() {
        let told = left
            .iter()
            .map(|at| history[*at])
            .filter(|event| event.outcome != Outcome::Unknown);
        let Some(first_answer) = told.map(|event| event.answered).min() else {
            return true;
        };
        for &next in left.iter().filter(|at| history[**at].sent <= first_answer) {
            let mut values = before.clone();
            let reply = Outcome::Told(execute(&mut values, history[next].request));
            if [reply, Outcome::Unknown].contains(&history[next].outcome) {
                let state: (Vec<usize>, _) = (
                    left.iter().copied().filter(|at| *at != next).collect(),
                    values,
                );
                if seen.insert(state.clone()) {
                    states.push(state);
                }
            }
        }
    }
    false
}

#[test]
fn histories_that_no_server_has_are_found() {
    use Outcome::Unknown;
    use Request::*;
    let told = |number| Outcome::Told(Some(number));
    let none = Outcome::Told(None);
    let event = |(sent, answered), (request, outcome)| Event {
        sent,
        answered,
        request,
        outcome,
    };
    let in_turn = |ops: &[(Request, Outcome)]| {
        let events = (0..)
            .zip(ops)
            .map(|(at, op)| event((2 * at, 2 * at + 1), *op));
        is_linearizable(&events.collect::<Vec<_>>())
    };
    let lock = |token| (Swap(None, Some(token)), told(1));
    let update = |new| (Swap(Some(1), Some(new)), told(1));
    for (fault, ops) in [
        ("a stale read", vec![lock(1), update(2), (Last, told(1))]),
        ("a lock held twice", vec![lock(1), lock(2)]),
        ("a lost update", vec![lock(1), update(2), update(3)]),
        ("counted twice", vec![(Increment, Unknown), (Last, told(2))]),
        (
            "taken back",
            vec![(Set(1), Unknown), (Last, told(1)), (Last, none)],
        ),
        ("a lost item", vec![(Push(7), told(1)), (Pop, none)]),
        (
            "taken twice",
            vec![(Push(7), told(1)), (Pop, told(7)), (Pop, told(7))],
        ),
        (
            "back from the dead",
            vec![(Insert(7), told(1)), (Remove(7), told(1)), (Count, told(1))],
        ),
    ] {
        assert!(!in_turn(&ops), "{fault}");
        assert!(in_turn(&ops[..ops.len() - 1]), "{fault}");
    }
    let late = [(Set(1), Unknown), (Last, none), (Last, told(1))];
    assert!(in_turn(&late));
    let overlapping = [
        event((0, 9), (Increment, told(2))),
        event((1, 2), (Increment, told(1))),
    ];
    assert!(is_linearizable(&overlapping));
}
