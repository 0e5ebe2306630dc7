//! Gives all changes of a record one time, so that no point in time lies within a transaction of a group.
//!
//! Each section has the version of its own partition, whose clock may be ahead of the others.

use super::{Change, Item, encode_change};

/// Encodes changes, each with the latest time of its record. `floors` has, by partition, the time to which one was last moved:
/// the following changes must not be earlier, or a restore would apply them without it.
pub fn align_times(changes: &[Change<'_>], floors: &mut [u64]) -> Vec<u8> {
    let mut out = Vec::new();
    for record in changes.chunk_by(|one, next| one.end == next.end) {
        let times = record.iter().filter_map(|change| {
            let floor = floors.get(change.partition.index())?;
            Some(Item::split(change.item)?.0.time_ms.max(*floor))
        });
        let time_ms = times.max().unwrap_or_default();
        for change in record {
            let mut item = Item::split(change.item).map(|(item, _)| item);
            if let Some(item) = item.as_mut().filter(|it| it.time_ms < time_ms)
                && let Some(floor) = floors.get_mut(change.partition.index())
            {
                (item.time_ms, *floor) = (time_ms, time_ms);
            }
            encode_change(change.partition, change.end, item.as_ref(), &mut out);
        }
    }
    out
}
