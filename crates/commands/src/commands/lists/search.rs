//! Finds the elements of a list that have a value.

use super::End;
use crate::executor::CommandResult;
use crate::executor::cold::shelves::Loader;
use crate::store::{ListView, Position};

/// Compares the `count` elements from an end inward. Calls `found` with the distance from that end and the position of
/// each match, as long as it returns `true`.
pub fn for_each_match(
    loader: Loader<'_>,
    list: ListView<'_>,
    value: &[u8],
    (end, count): (End, usize),
    found: &mut dyn FnMut(usize, Position) -> bool,
) -> CommandResult {
    let mut compared = 0;
    loader.search(
        list,
        end.indices(count, list.len()),
        end.inward(),
        |part, indices| {
            let before = compared;
            compared += indices.len();
            let goes_on = |(at, (position, is_equal)): (usize, (Position, bool))| {
                !is_equal || found(before + at, position)
            };
            Ok(match end {
                End::Left => part
                    .compared(value)
                    .take(indices.len())
                    .enumerate()
                    .all(goes_on),
                End::Right => part
                    .compared(value)
                    .rev()
                    .take(indices.len())
                    .enumerate()
                    .all(goes_on),
            })
        },
    )
}
