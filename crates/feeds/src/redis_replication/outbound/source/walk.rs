//! Turns a leader's snapshot into the pieces of an RDB file, as fast as they are asked for.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use coterie_base::lock::{Mutex, place};
use coterie_executor::node::{Node, usable_memory};
use coterie_protocol::PartitionId;
use coterie_rdb::cold::{ColdKeys, Output};
use coterie_rdb::export::Tally;
use coterie_rdb::requirement::Requirement;
use coterie_store::partition::tap::{Broken, LoadError, Snapshot};

use super::arrays::{Encoder, HeldArrays};
use super::read_ahead::ReadAhead;
use super::{Answer, PIECE_BYTES, SourceError, whole_bytes_max};

/// Time after which a piece is sent although it is not full, so that nobody times out.
const PIECE_WITHIN: Duration = Duration::from_millis(500);

pub(super) struct Walk {
    snapshot: Arc<Snapshot>,
    encoder: Arc<Encoder>,
    /// See [`Tally::unheard`].
    unheard: u64,
    /// Taken while a piece is made, and gone if that fails.
    rest: Mutex<Option<Rest>>,
    /// Locked while a piece is made.
    ahead: Mutex<ReadAhead, { place::TURN }>,
}

#[derive(Default)]
struct Rest {
    partitions: VecDeque<PartitionId>,
    cold: ColdKeys,
    arrays: HeldArrays,
    /// Encoded keys that did not fit into the last piece.
    unsent: Bytes,
}

impl Rest {
    fn has_keys(&self) -> bool {
        !self.partitions.is_empty() || !self.cold.is_empty()
    }
}

impl Drop for Walk {
    fn drop(&mut self) {
        self.snapshot.end(Broken::Closed);
    }
}

impl Walk {
    pub fn new(
        snapshot: Arc<Snapshot>,
        encoder: Arc<Encoder>,
        partitions: VecDeque<PartitionId>,
        unheard: u64,
        arrays: HeldArrays,
    ) -> Walk {
        let rest = Mutex::new(Some(Rest {
            partitions,
            arrays,
            ..Rest::default()
        }));
        Walk {
            snapshot,
            encoder,
            unheard,
            rest,
            ahead: Mutex::default(),
        }
    }

    /// Returns the requirements of the keys so far.
    pub fn requirements(&self) -> Vec<Requirement> {
        let mut all = self.encoder.file.requirements();
        all.extend(
            self.rest
                .lock()
                .as_ref()
                .and_then(|it| it.arrays.requirement()),
        );
        all
    }

    /// Returns the next piece. If it `may_split` keys, it fits into a message however large they are. Blocks.
    pub fn next_piece(&self, node: &Node, may_split: bool) -> Result<Answer, SourceError> {
        let mut ahead = self.ahead.lock();
        match ahead.pop().transpose()? {
            Some(piece) if piece.is_split && !may_split => Err(Broken::Overflow.into()),
            Some(piece) => Ok(piece),
            None => self.make_piece(node, may_split),
        }
    }

    /// Makes a piece before it is asked for. Returns whether it did. Blocks.
    pub fn read_ahead(&self, node: &Node) -> bool {
        let mut ahead = self.ahead.lock();
        if !self
            .rest
            .lock()
            .as_ref()
            .is_some_and(|it| it.has_keys() && it.arrays.fit())
        {
            return false;
        }
        let is_intact = ahead.push(&node.engine, self.make_piece(node, true));
        if !is_intact {
            // The receiver may not ask for a long time.
            self.snapshot.end(Broken::Closed);
            let rest = self.rest.lock().take();
            drop((rest, self.snapshot.take_large()));
        }
        is_intact
    }

    fn make_piece(&self, node: &Node, may_split: bool) -> Result<Answer, SourceError> {
        let mut rest = self.rest.lock().take().ok_or(Broken::Closed)?;
        if !rest.arrays.fit() {
            // The node that serves the replica has not heeded their requirement, and must not get a copy without them.
            return Err(Broken::Overflow.into());
        }
        let (mut bytes, mut tally) = (std::mem::take(&mut rest.unsent), Tally::default());
        if bytes.is_empty() {
            let keys = self.next_keys(node, &mut rest, may_split)?;
            (bytes, tally) = (keys.bytes.into(), keys.tally);
        }
        // A walk stops a little beyond the size of a piece, which is not worth another request.
        if may_split && bytes.len() > 2 * PIECE_BYTES {
            rest.unsent = bytes.split_off(PIECE_BYTES);
        }
        let is_split = !rest.unsent.is_empty() || rest.cold.is_split();
        let has_more = is_split || rest.has_keys() || !rest.arrays.fit();
        *self.rest.lock() = Some(rest);
        Ok(Answer {
            bytes: bytes.into(),
            tally,
            has_more,
            is_split,
            has_ambiguous_streams: self.encoder.file.has_ambiguous_streams(),
            has_arrays: self.encoder.file.has_arrays(),
            ..Answer::default()
        })
    }

    fn next_keys(
        &self,
        node: &Node,
        rest: &mut Rest,
        may_split: bool,
    ) -> Result<Output, SourceError> {
        let (store, began, mut out) = (node.engine.store(), Instant::now(), Output::default());
        let machine_bytes = usable_memory() as usize;
        while rest.has_keys() && out.bytes.len() < PIECE_BYTES && began.elapsed() < PIECE_WITHIN {
            if !rest.cold.is_empty() {
                let read = rest
                    .cold
                    .advance((store, machine_bytes), &self.encoder.file, &mut out);
                if let Err(error) = read {
                    // A flush ends the whole snapshot, which is the better reason.
                    self.snapshot.take()?;
                    return Err(error.into());
                }
            } else if let Some(&id) = rest.partitions.front() {
                if !store.lock(id).advance_snapshot(&self.snapshot) {
                    rest.partitions.pop_front();
                }
                rest.cold.pinned = self.snapshot.take_pinned();
                rest.cold.large = self.snapshot.take_large();
                std::thread::yield_now();
            }
            if !rest.cold.is_split() {
                let (mut bytes, tally) = self.snapshot.take()?;
                match out.bytes.is_empty() {
                    true => out.bytes = bytes,
                    false => out.bytes.append(&mut bytes),
                }
                out.tally.add(tally);
            }
        }
        while !may_split && rest.cold.is_split() {
            let bytes_max = whole_bytes_max(node);
            if out.bytes.len() > bytes_max {
                return Err(LoadError::TooLarge(bytes_max).into());
            }
            rest.cold
                .advance((store, machine_bytes), &self.encoder.file, &mut out)?;
        }
        out.emptied.append(&mut self.encoder.left_out.lock());
        for key in out.emptied.drain(..) {
            rest.arrays.add(store, key);
        }
        if !rest.has_keys() && rest.arrays.fit() {
            rest.arrays.send(store);
            out.tally.unheard = self.unheard;
        }
        Ok(out)
    }
}
