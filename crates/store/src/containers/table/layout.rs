//! Saves and restores the places of a table's elements, which depend on its history and determine the order of iteration.

use bytes::{Buf, BufMut};

use super::{Buckets, DEPTH_MAX, Hashed, Segment, Table, bucket_hash};

impl<T: Hashed> Table<T> {
    /// Returns the depth, then for each segment its depth, prefix, number of buckets, and a byte for each of these.
    pub fn layout(&self) -> Vec<u8> {
        let mut out = vec![self.depth as u8];
        for segment in &self.segments {
            let occupancy = segment.elements.occupancy();
            out.put_u8(segment.depth as u8);
            out.put_u32_le(segment.prefix);
            out.put_u32_le(occupancy.len() as u32);
            out.extend(occupancy);
        }
        out
    }

    /// Rebuilds a table with the same seed, from its elements in the order of [`Table::iter`].
    pub(crate) fn with_layout(mut layout: &[u8], elements: Vec<T>, seed: u64) -> Option<Self> {
        let depth = layout
            .try_get_u8()
            .ok()
            .map(u32::from)
            .filter(|it| *it <= DEPTH_MAX)?;
        let mut table = Table {
            directory: vec![0; 1 << depth].into(),
            depth,
            segments: Vec::with_capacity(1),
            length: elements.len(),
            slot_bytes: 0,
            index_bytes: 0,
            seed,
        };
        let mut rest = elements.into_iter();
        while let Ok(depth) = layout.try_get_u8().map(u32::from) {
            let (prefix, buckets) = (layout.try_get_u32_le().ok()?, layout.try_get_u32_le().ok()?);
            if depth > table.depth || prefix >> depth != 0 {
                return None;
            }
            let mut hashed = (rest.by_ref()).map(|it| (bucket_hash(it.hash_with(seed), depth), it));
            let elements =
                Buckets::with_occupancy(layout.split_off(..buckets as usize)?, &mut hashed)?;
            table.slot_bytes += elements.allocated_bytes();
            table.point(prefix, depth, table.segments.len() as u32);
            table.segments.push(Segment {
                elements,
                depth,
                prefix,
            });
        }
        table.measure_index();
        (rest.len() == 0 && !table.segments.is_empty()).then_some(table)
    }
}
