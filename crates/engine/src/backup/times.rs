//! Gives all changes of a record one time, so that no point in time lies within a transaction of a group.
//!
//! Each section has the version of its own partition, whose clock may be ahead of the others.

use std::collections::BTreeMap;
use std::ops::Range;

use super::{Change, Item, Position, encode_change};
use crate::records::payloads::decode_changes;
use crate::records::{JOINED, Payload};

/// The earliest and latest time of each transaction that came with the start of a term. Such a one has a record for each
/// partition, and no times but its versions, so it can't be aligned.
#[derive(Default)]
pub struct Unaligned(BTreeMap<Position, Range<u64>>);

impl Unaligned {
    fn note(&mut self, item: &Item<'_>, floor_ms: u64) {
        if item.kind == JOINED
            && let Some(Payload::Joined(replica, changes)) = item.decoded()
        {
            for change in decode_changes(changes).unwrap_or_default() {
                let transaction = (replica.position().term.to_bits(), change.end.to_u64());
                let time_ms = change.version.millis();
                let times = self.0.entry(transaction).or_insert(time_ms..time_ms);
                *times = times.start.min(time_ms)..times.end.max(time_ms).max(floor_ms);
            }
        }
    }

    /// Returns the times at which a restore would have part of one, or lack an earlier change.
    pub fn split_times(&self) -> Vec<Range<u64>> {
        let mut ranges = Vec::from_iter(self.0.values().filter(|it| !it.is_empty()).cloned());
        ranges.sort_by_key(|it| it.start);
        ranges.dedup_by(|next, last| {
            let overlaps = next.start <= last.end;
            if overlaps {
                last.end = last.end.max(next.end);
            }
            overlaps
        });
        ranges
    }
}

/// Encodes changes, each with the latest time of its record. `floors` has, by partition, the time to which one was last moved:
/// the following changes must not be earlier, or a restore would apply them without it.
pub fn align_times(
    changes: &[Change<'_>],
    floors: &mut [u64],
    unaligned: &mut Unaligned,
) -> Vec<u8> {
    let mut out = Vec::new();
    for record in changes.chunk_by(|one, next| one.end == next.end) {
        let times = record.iter().filter_map(|change| {
            let floor = floors.get(change.partition.index())?;
            let (item, _) = Item::split(change.item)?;
            unaligned.note(&item, *floor);
            Some(item.time_ms.max(*floor))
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
