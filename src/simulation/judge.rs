//! Judges whether the calls on a key are linearizable, and each had its effect once at most.

use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Call {
    pub number: usize,
    pub key: &'static str,
    pub writes: bool,
    pub began: u64,
    pub ended: u64,
    pub outcome: Outcome,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// The key had so many writes after the call. A text also tells which call made the last one.
    Done(usize, Option<usize>),
    /// The call had no effect, and will have none.
    Refused(String),
    /// The call may have its effect at any time after it began.
    Unknown,
}

/// The value of a key.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Value {
    /// Number of writes.
    pub length: usize,
    /// The calls that made them, in order. A counter does not tell.
    pub writers: Vec<usize>,
}

/// Returns what is wrong with the calls on a key, given in the order in which they began, if it holds `last` in the end.
pub fn judge(calls: &[&Call], last: &Value) -> Result<(), String> {
    // Each call has a place: a write at twice the length that it made, a read behind the write that it saw.
    let mut order = Vec::new();
    for (index, write) in writers(calls, last)?.into_iter().enumerate() {
        order.push((2 * (index + 1), write));
    }
    for call in calls {
        let Outcome::Done(length, writer) = call.outcome else {
            continue;
        };
        let kept = length.checked_sub(1).and_then(|at| last.writers.get(at));
        if length > last.length || writer != kept.copied() {
            return Err(format!("lost: what {call:?} was told"));
        }
        if !call.writes {
            order.push((2 * length + 1, call));
        }
    }
    order.sort_by_key(|(place, call)| (*place, call.began));
    let mut youngest: Option<&Call> = None;
    for (_, call) in order {
        if let Some(other) = youngest
            && call.outcome != Outcome::Unknown
            && call.ended < other.began
        {
            return Err(format!("stale: {other:?} began after {call:?} ended"));
        }
        youngest = youngest.filter(|it| it.began > call.began).or(Some(call));
    }
    Ok(())
}

/// Returns what is wrong if a write has taken effect after a later one of its pipeline that was acknowledged.
pub fn judge_pipelines(
    calls: &[&Call],
    pipelines: &[Vec<usize>],
    last: &Value,
) -> Result<(), String> {
    let writes: BTreeMap<_, _> = calls
        .iter()
        .filter(|it| it.writes)
        .map(|it| (it.number, it))
        .collect();
    for pipeline in pipelines {
        let mut reached = 0;
        for call in pipeline.iter().filter_map(|number| writes.get(number)) {
            let length = match call.outcome {
                Outcome::Done(length, _) if length < reached => {
                    return Err(format!(
                        "reordered: {call:?} has overtaken a write of its pipeline"
                    ));
                }
                Outcome::Done(length, _) => length,
                _ => last
                    .writers
                    .iter()
                    .position(|it| *it == call.number)
                    .map_or(0, |at| at + 1),
            };
            reached = reached.max(length);
        }
    }
    Ok(())
}

/// Returns the call that made each write. Where neither a reply nor the value tells, the oldest call without an answer
/// fits best.
fn writers<'c>(calls: &[&'c Call], last: &Value) -> Result<Vec<&'c Call>, String> {
    let writes = || calls.iter().copied().filter(|call| call.writes);
    let mut told = BTreeMap::new();
    for call in writes() {
        if let Outcome::Done(length, _) = call.outcome
            && let Some(other) = told.insert(length, call)
        {
            return Err(format!("lost: {other:?} has the place of {call:?}"));
        }
    }
    let mut unknown = writes().filter(|call| call.outcome == Outcome::Unknown);
    let mut seen = BTreeSet::new();
    let writer = |length: usize| {
        let call = match last.writers.get(length - 1) {
            Some(number) => writes().find(|call| call.number == *number),
            None => told.get(&length).copied().or_else(|| unknown.next()),
        };
        match call {
            None => Err(format!("surplus: no call explains write {length}")),
            Some(call) if matches!(call.outcome, Outcome::Refused(_)) => {
                Err(format!("surplus: {call:?} had an effect"))
            }
            Some(call) if !seen.insert(call.number) => {
                Err(format!("surplus: {call:?} had its effect twice"))
            }
            Some(call) => Ok(call),
        }
    };
    (1..=last.length).map(writer).collect()
}

#[cfg(test)]
mod tests {
    use super::Outcome::{Done, Refused, Unknown};
    use super::*;

    const WRITE: bool = true;
    const READ: bool = false;

    /// Judges calls that begin at 0, 10, 20 and so on, and take this long each. Returns the verdict's first word.
    fn verdict(calls: &[(bool, Outcome)], time: u64, length: usize, writers: &[usize]) -> String {
        let call = |(number, (writes, outcome))| {
            let began = number as u64 * 10;
            Call {
                number,
                key: "key",
                writes,
                began,
                ended: began + time,
                outcome,
            }
        };
        let calls: Vec<Call> = calls.iter().cloned().enumerate().map(call).collect();
        let last = Value {
            length,
            writers: writers.to_vec(),
        };
        let verdict = judge(&calls.iter().collect::<Vec<_>>(), &last).err();
        verdict.map_or("right".into(), |text| text.split(':').take(1).collect())
    }

    #[test]
    fn only_calls_that_overlap_may_change_places() {
        for (calls, length) in [
            ([(WRITE, Done(1, None)), (READ, Done(0, None))], 1),
            ([(WRITE, Done(2, None)), (WRITE, Done(1, None))], 2),
            ([(READ, Done(1, None)), (WRITE, Unknown)], 1),
        ] {
            assert_eq!(verdict(&calls, 15, length, &[]), "right");
            assert_eq!(verdict(&calls, 5, length, &[]), "stale");
        }
    }

    #[test]
    fn a_write_without_an_answer_counts_once_at_most_and_a_refused_one_never() {
        let calls = [
            (WRITE, Unknown),
            (READ, Done(0, None)),
            (WRITE, Refused(String::new())),
        ];
        assert_eq!(verdict(&calls, 5, 0, &[]), "right");
        assert_eq!(verdict(&calls, 5, 1, &[0]), "right");
        assert_eq!(verdict(&calls, 5, 2, &[]), "surplus");
        assert_eq!(verdict(&calls, 5, 2, &[0, 0]), "surplus");
        assert_eq!(verdict(&calls, 5, 1, &[2]), "surplus");
    }

    #[test]
    fn what_a_client_was_told_stays() {
        let first = (WRITE, Done(1, None));
        assert_eq!(verdict(&[first.clone(), first.clone()], 15, 1, &[]), "lost");
        assert_eq!(verdict(&[first], 5, 0, &[]), "lost");
        let calls = [(WRITE, Unknown), (WRITE, Unknown), (READ, Done(1, Some(0)))];
        assert_eq!(verdict(&calls, 5, 1, &[0]), "right");
        assert_eq!(verdict(&calls, 5, 1, &[1]), "lost");
    }
}
