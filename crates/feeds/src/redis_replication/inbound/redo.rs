//! Decides which commands of a pipeline are executed again after some have failed, and whether that is safe. No I/O.

use std::collections::HashSet;

use coterie_executor::reply::Status;

/// A command that was executed.
pub(super) struct Tried<'k> {
    pub(super) status: Status,
    pub(super) keys: Vec<&'k [u8]>,
    /// Whether its effect does not depend on the data, so that twice is as good as once.
    pub(super) is_blind: bool,
}

/// Returns the indexes of the commands that failed, and of the later ones on their keys. `None` if executing these
/// again could give another result than executing all once and in order.
pub(super) fn redo(tried: &[Tried<'_>]) -> Option<Vec<usize>> {
    let (mut again, mut concerned, mut changed) = (Vec::new(), HashSet::new(), HashSet::new());
    for (index, it) in tried.iter().enumerate() {
        if it.status != Status::Applied || it.keys.iter().any(|key| concerned.contains(key)) {
            again.push(index);
            concerned.extend(it.keys.iter().copied());
            if !matches!(it.status, Status::Refused(_)) {
                changed.extend(it.keys.iter().copied());
            }
        }
    }
    let is_safe = |it: &Tried<'_>| {
        it.is_blind
            || matches!(it.status, Status::Refused(_))
                && !it.keys.iter().any(|key| changed.contains(key))
    };
    again
        .iter()
        .all(|index| is_safe(&tried[*index]))
        .then_some(again)
}

#[cfg(test)]
mod tests {
    use coterie_executor::reply::Refusal;

    use super::Status::{Applied, Unknown};
    use super::*;

    const REFUSED: Status = Status::Refused(Refusal::NoLeader);
    const BLIND: bool = true;

    /// Each letter of a text is a key.
    fn again(commands: &[(Status, &str, bool)]) -> Option<Vec<usize>> {
        let tried = commands.iter().map(|&(status, keys, is_blind)| Tried {
            status,
            keys: keys.as_bytes().chunks(1).collect(),
            is_blind,
        });
        redo(&tried.collect::<Vec<_>>())
    }

    #[test]
    fn what_was_refused_is_repeated_unless_it_was_overtaken() {
        let refused = (REFUSED, "ab", !BLIND);
        assert_eq!(
            again(&[
                (Applied, "a", !BLIND),
                refused,
                (Applied, "c", !BLIND),
                refused
            ]),
            Some(vec![1, 3])
        );
        assert_eq!(again(&[refused, (Applied, "b", BLIND)]), None);
        assert_eq!(
            again(&[(REFUSED, "a", BLIND), (Applied, "a", !BLIND)]),
            None
        );
    }

    #[test]
    fn only_blind_writes_are_executed_twice_and_then_with_all_behind_them() {
        assert_eq!(again(&[(Unknown, "a", !BLIND)]), None);
        let chain = [
            (Unknown, "a", BLIND),
            (Applied, "ab", BLIND),
            (Applied, "c", !BLIND),
            (Applied, "b", BLIND),
        ];
        assert_eq!(again(&chain), Some(vec![0, 1, 3]));
        assert_eq!(again(&[chain[0], chain[1], (Applied, "b", !BLIND)]), None);
    }
}
