//! Answers a forwarded write in one round trip, by sending its reply in the log stream of its origin.
//!
//! `crates/replication/docs/early-replies.md` has the rules E1 to E5. Integers are little-endian:
//!
//! | part | content |
//! | --- | --- |
//! | message | [`EARLY_REPLIES`], its number `u64`, number of terms `u32`, terms, replies |
//! | term | partition `u16`, term `u64` |
//! | reply | the id of the caller's process `u64`, call `u64`, body as `u32` and bytes |
//! | receipt, in `Service::Consensus` | [`RECEIPT`], the number `u64`, whether the replies were released `u8` |

mod queue;

use bytes::Bytes;
use coterie_cluster::transport::{CallId, Inbound};
use coterie_consensus::Term;
use coterie_disk::wal::LogOffset;
use coterie_protocol::PartitionId;
use smallvec::SmallVec;

use crate::Barrier;
use crate::wire::linearizable::EARLY_REPLIES;
use crate::wire::{Malformed, Reader, put_bytes};
pub(crate) use queue::ReplyQueue;

/// First byte of a receipt. No `Renewal` begins with it.
pub(crate) const RECEIPT: u8 = 0x69;

/// Partitions with the terms of their changes. One partition stands for a whole group.
type Terms = SmallVec<(PartitionId, Term), 1>;

/// Replies that their origin releases together.
#[derive(Default)]
pub struct EarlyReplies {
    terms: Terms,
    /// The end of the last change that they depend on.
    end: LogOffset,
    needs_sync: bool,
    encoded: Vec<u8>,
}

impl EarlyReplies {
    /// Adds the reply to a call, with the commit that it waits for and the terms of those changes.
    pub fn add(
        &mut self,
        (caller, call): (&Inbound, CallId),
        body: &[u8],
        commit: &Barrier,
        terms: impl Iterator<Item = (PartitionId, Term)>,
    ) {
        for condition in commit.conditions() {
            self.end = self.end.max(condition.offset);
            self.needs_sync |= condition.quorum.terms.synced;
        }
        for (partition, term) in terms {
            let entry = (
                if term.is_grouped() {
                    PartitionId(0)
                } else {
                    partition
                },
                term,
            );
            if let Err(index) = self.terms.binary_search(&entry) {
                self.terms.insert(index, entry);
            }
        }
        self.encoded.reserve(20 + body.len());
        self.encoded.extend(caller.process_id().to_le_bytes());
        self.encoded.extend(call.to_le_bytes());
        put_bytes(&mut self.encoded, body);
    }

    fn encode(&self, number: u64, out: &mut Vec<u8>) {
        out.push(EARLY_REPLIES);
        out.extend(number.to_le_bytes());
        out.extend((self.terms.len() as u32).to_le_bytes());
        for (partition, term) in &self.terms {
            out.extend(partition.0.to_le_bytes());
            out.extend(term.to_bits().to_le_bytes());
        }
        out.extend_from_slice(&self.encoded);
    }
}

/// A message as its origin has received it.
pub(crate) struct Received {
    number: u64,
    pub terms: Terms,
    /// Each with the id of the process that has made the call.
    pub replies: SmallVec<(u64, CallId, Bytes), 1>,
}

impl Received {
    /// Reads what follows the tag.
    pub fn decode(body: &Bytes) -> Result<Self, Malformed> {
        let mut from = Reader::new(body);
        let (number, mut terms, mut replies) = (from.u64()?, Terms::new(), SmallVec::new());
        for _ in 0..from.u32()? {
            terms.push((PartitionId(from.u16()?), Term::from_bits(from.u64()?)));
        }
        while !from.is_empty() {
            replies.push((from.u64()?, from.u64()?, body.slice_ref(from.bytes()?)));
        }
        Ok(Received {
            number,
            terms,
            replies,
        })
    }

    pub fn receipt(&self, is_released: bool) -> [u8; 10] {
        let mut receipt = [RECEIPT; 10];
        receipt[1..9].copy_from_slice(&self.number.to_le_bytes());
        receipt[9] = is_released.into();
        receipt
    }
}
