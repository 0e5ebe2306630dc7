//! Cuts a large batch into parts and joins them, so that pings and requests on the same link don't wait for all of it.
//!
//! A part is [`MARK`], a byte that is 1 for the last one, and a slice of the batch. Each but the last is acknowledged with
//! an empty body; the last one as the batch. With a 2 in place of that byte, the id of a [precopy](super::precopy) follows,
//! and then the front of a batch that ends with that payload.

use std::borrow::Cow;

use bytes::Bytes;
use coterie_base::offload::offload;
use coterie_base::working_memory::Reservation;
use coterie_disk::wal::{Log, MAX_PAYLOAD};
use coterie_store::effect::Effect;

use super::precopy::FRONT_BYTES;
use crate::wire::Malformed;

/// Size of a part's slice. Only batches of several times that are cut.
pub(crate) const SLICE_BYTES: usize = 256 << 10;
/// Bytes under way up to which the next part of a large batch is sent.
pub(crate) const PARTS_BYTES: usize = 2 << 20;
/// Size from which a batch is cut.
pub(crate) const CUT_FROM_BYTES: usize = 1 << 20;
/// No batch is larger: it ends with the first record that fills it.
const BATCH_BYTES_MAX: usize = MAX_PAYLOAD + CUT_FROM_BYTES;
/// Stands where a batch has its epoch.
const MARK: [u8; 8] = [0xff; 8];

/// Cuts a batch into parts. The header of each overwrites the end of the slice before it, so only the first one is copied.
pub(crate) struct Cutter {
    batch: Vec<u8>,
    /// Start of the next slice.
    at: usize,
}

impl Cutter {
    pub fn new(batch: Vec<u8>) -> Self {
        Cutter { batch, at: 0 }
    }

    pub fn next_part(&mut self) -> Option<Cow<'_, [u8]>> {
        let (start, end) = (self.at, self.batch.len().min(self.at + SLICE_BYTES));
        if start == end {
            return None;
        }
        self.at = end;
        let mut header = [u8::from(end == self.batch.len()); MARK.len() + 1];
        header[..MARK.len()].copy_from_slice(&MARK);
        if start == 0 {
            return Some(Cow::Owned([&header[..], &self.batch[..end]].concat()));
        }
        let part = &mut self.batch[start - header.len()..end];
        part[..header.len()].copy_from_slice(&header);
        Some(Cow::Borrowed(&*part))
    }
}

/// Returns the message for a batch whose payload the follower has already.
pub(crate) fn reference(id: u64, front: &[u8]) -> Vec<u8> {
    debug_assert_eq!(front.len(), FRONT_BYTES);
    [&MARK[..], &[2], &id.to_le_bytes(), front].concat()
}

/// The parts of a batch that have come so far.
#[derive(Default)]
pub(crate) struct Parts {
    slices: Vec<Bytes>,
    bytes: usize,
    /// One for each slice.
    pub reserved: Vec<Reservation>,
}

/// Kind of a message of a stream.
#[derive(PartialEq, Debug)]
pub(crate) enum Added {
    /// A batch that was not cut.
    Whole,
    /// A part that others follow.
    Part,
    /// The last part. These are the slices of its batch.
    Last(Vec<Bytes>),
    /// The id of a precopy, and the front of its batch.
    Reference(u64, [u8; FRONT_BYTES]),
}

impl Parts {
    pub fn is_empty(&self) -> bool {
        self.slices.is_empty()
    }

    /// Takes the next message of a stream.
    pub fn add(&mut self, body: &Bytes) -> Result<Added, Malformed> {
        let (is_last, slice) = match body.strip_prefix(&MARK) {
            None if self.is_empty() => return Ok(Added::Whole),
            Some([1, slice @ ..]) => (true, slice),
            Some([0, slice @ ..]) if slice.len() == SLICE_BYTES => (false, slice),
            Some([2, rest @ ..]) if self.is_empty() => {
                let (id, front) = rest.split_first_chunk().ok_or(Malformed)?;
                let front = front.try_into().map_err(|_| Malformed)?;
                return Ok(Added::Reference(u64::from_le_bytes(*id), front));
            }
            _ => return Err(Malformed),
        };
        self.bytes += slice.len();
        if self.bytes > BATCH_BYTES_MAX {
            return Err(Malformed);
        }
        self.slices.push(body.slice_ref(slice));
        Ok(match is_last {
            true => Added::Last(std::mem::take(self).slices),
            false => Added::Part,
        })
    }
}

/// Joins slices on another thread, while the log prepares room for them.
pub(crate) async fn join(log: &Log, slices: Vec<Bytes>) -> Vec<u8> {
    let bytes = slices.iter().map(Bytes::len).sum();
    log.make_room(Effect::encoded_bytes_max(0, bytes));
    offload(move || {
        let mut batch = Vec::with_capacity(bytes);
        // Each is freed as soon as it is copied.
        for slice in slices {
            batch.extend_from_slice(&slice);
        }
        batch
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cut(batch: &[u8]) -> impl Iterator<Item = Vec<u8>> {
        let mut cutter = Cutter::new(batch.to_vec());
        std::iter::from_fn(move || cutter.next_part().map(Cow::into_owned))
    }

    #[test]
    fn parts_come_together_and_nothing_comes_between_them() {
        let mut parts = Parts::default();
        for length in [4 * SLICE_BYTES, 4 * SLICE_BYTES + 1] {
            let batch: Vec<u8> = (0..length).map(|at| (at % 251) as u8).collect();
            let mut added: Vec<_> = cut(&batch).map(|part| parts.add(&part.into())).collect();
            let Some(Ok(Added::Last(slices))) = added.pop() else {
                panic!("no last part");
            };
            assert!(added.iter().all(|it| matches!(it, Ok(Added::Part))));
            assert_eq!(slices.concat(), batch);
        }
        let other = Bytes::from(vec![0; 28]);
        assert!(matches!(parts.add(&other), Ok(Added::Whole)));
        let first = cut(&vec![0; CUT_FROM_BYTES]).next().unwrap();
        assert!(matches!(parts.add(&first.into()), Ok(Added::Part)));
        assert!(parts.add(&other).is_err());
        let reference = Bytes::from(reference(9, &[1; FRONT_BYTES]));
        assert!(parts.add(&reference).is_err());
        let added = Parts::default().add(&reference);
        assert_eq!(added.ok(), Some(Added::Reference(9, [1; FRONT_BYTES])));
        assert!(Parts::default().add(&reference.slice(..60)).is_err());
        assert!(parts.add(&MARK.to_vec().into()).is_err());
    }
}
