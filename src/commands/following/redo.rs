//! Decides which commands of a pipeline are executed again after some have failed, and whether that is safe. No I/O.

use std::collections::HashSet;

use crate::commands::reply_limit::TOO_LARGE;

/// The outcome of a command, as its reply tells it (I3).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Fate {
    /// It has taken effect.
    Done,
    /// It has not, for a reason that may pass.
    Refused,
    /// It may have taken effect.
    Unknown,
    /// It has not, and never will.
    Wrong,
}

impl Fate {
    pub(super) fn of(reply: &[u8]) -> Fate {
        let Some(line) = reply.strip_prefix(b"-").filter(|_| reply != TOO_LARGE) else {
            return Fate::Done;
        };
        match line.split(|byte| *byte == b' ').next().unwrap_or_default() {
            b"NOQUORUM" => Fate::Unknown,
            b"CLUSTERDOWN" | b"NOREPLICAS" | b"TRYAGAIN" | b"BUSY" | b"OOM" | b"MISCONF" => {
                Fate::Refused
            }
            _ => Fate::Wrong,
        }
    }
}

/// A command that was executed.
pub(super) struct Tried<'k> {
    pub(super) fate: Fate,
    pub(super) keys: Vec<&'k [u8]>,
    /// Whether its effect does not depend on the data, so that twice is as good as once.
    pub(super) is_blind: bool,
}

/// Returns the indexes of the commands that failed, and of the later ones on their keys. `None` if executing these
/// again could give another result than executing all once and in order.
pub(super) fn redo(tried: &[Tried<'_>]) -> Option<Vec<usize>> {
    let (mut again, mut concerned, mut changed) = (Vec::new(), HashSet::new(), HashSet::new());
    for (index, it) in tried.iter().enumerate() {
        if it.fate != Fate::Done || it.keys.iter().any(|key| concerned.contains(key)) {
            again.push(index);
            concerned.extend(it.keys.iter().copied());
            if it.fate != Fate::Refused {
                changed.extend(it.keys.iter().copied());
            }
        }
    }
    let is_safe = |it: &Tried<'_>| {
        it.is_blind || it.fate == Fate::Refused && !it.keys.iter().any(|key| changed.contains(key))
    };
    again
        .iter()
        .all(|index| is_safe(&tried[*index]))
        .then_some(again)
}

#[cfg(test)]
mod tests {
    use super::Fate::{Done, Refused, Unknown};
    use super::*;

    const BLIND: bool = true;

    /// Each letter of a text is a key.
    fn again(commands: &[(Fate, &str, bool)]) -> Option<Vec<usize>> {
        let tried = commands.iter().map(|&(fate, keys, is_blind)| Tried {
            fate,
            keys: keys.as_bytes().chunks(1).collect(),
            is_blind,
        });
        redo(&tried.collect::<Vec<_>>())
    }

    #[test]
    fn what_was_refused_is_repeated_unless_it_was_overtaken() {
        let refused = (Refused, "ab", !BLIND);
        assert_eq!(
            again(&[(Done, "a", !BLIND), refused, (Done, "c", !BLIND), refused]),
            Some(vec![1, 3])
        );
        assert_eq!(again(&[refused, (Done, "b", BLIND)]), None);
        assert_eq!(again(&[(Refused, "a", BLIND), (Done, "a", !BLIND)]), None);
    }

    #[test]
    fn only_blind_writes_are_executed_twice_and_then_with_all_behind_them() {
        assert_eq!(again(&[(Unknown, "a", !BLIND)]), None);
        let chain = [
            (Unknown, "a", BLIND),
            (Done, "ab", BLIND),
            (Done, "c", !BLIND),
            (Done, "b", BLIND),
        ];
        assert_eq!(again(&chain), Some(vec![0, 1, 3]));
        assert_eq!(again(&[chain[0], chain[1], (Done, "b", !BLIND)]), None);
    }

    #[test]
    fn a_code_counts_as_a_whole() {
        assert_eq!(Fate::of(b"-BUSY Redis is busy"), Refused);
        assert_eq!(Fate::of(b"-BUSYKEY Target key"), Fate::Wrong);
    }
}
