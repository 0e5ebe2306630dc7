//! Finds the elements of a list that have a value.

use coterie_executor::cold::pages::Loader;
use coterie_executor::{CommandResult, OffloadPolicy};
use coterie_store::{ListView, Position, Weighed};

use super::End;

/// Compares the `count` elements from an end inward. Calls `found` with the distance from that end and the position of
/// each match, as long as it returns `true`.
pub fn for_each_match(
    (loader, offload_policy): (Loader<'_>, &OffloadPolicy),
    list: ListView<'_>,
    value: &[u8],
    (end, count): (End, usize),
    found: &mut dyn FnMut(usize, Position) -> bool,
) -> CommandResult {
    offload_policy.search(count.min(list.len()), list.element_bytes(), |tried| {
        let (mut compared, mut wants_more) = (0, true);
        let indices = end.indices(tried, list.len());
        loader.search(list, indices, end.inward(), |part, indices| {
            let before = compared;
            compared += indices.len();
            let goes_on = |(at, (position, is_equal)): (usize, (Position, bool))| {
                !is_equal || found(before + at, position)
            };
            wants_more = match end {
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
            };
            Ok(wants_more)
        })?;
        Ok(!wants_more)
    })
}
