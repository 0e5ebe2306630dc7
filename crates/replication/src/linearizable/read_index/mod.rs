//! Lets followers answer linearizable reads. `crates/consensus/src/reads.rs` has the rules.
//!
//! A follower sends a numbered request for all reads that have arrived. Its leader answers in its log stream, behind all that it
//! has logged so far, so whoever has the answer has applied all that.

mod answer;
mod request;

use coterie_consensus::{Committed, Permit, Term};
use coterie_protocol::PartitionId;

use crate::commit::waiters::Ticket;
use crate::wire::linearizable::ANSWER;
use crate::wire::{Malformed, Reader};
pub(crate) use answer::Permits;
pub use request::{Asked, ReadRequests};

/// First byte of a request, before its number `u64`. No `Renewal` begins with it.
pub(crate) const REQUEST: u8 = 0x65;

/// A leader's answer. Times are Unix milliseconds.
#[derive(PartialEq, Debug)]
pub struct ReadIndex {
    /// It is for this request and all earlier ones.
    number: u64,
    /// The leader's time.
    pub time_ms: u64,
    /// The leader has shown no key as expired whose deadline is this or later (F3).
    pub expired_until_ms: u64,
    runs: Runs,
}

/// Runs of partitions in ascending order: the last of each, and the permit for all of them.
type Runs = Vec<(PartitionId, Option<Permit>)>;

impl ReadIndex {
    /// Returns whether it was requested after a ticket was drawn (F1).
    #[inline]
    pub fn serves(&self, ticket: Ticket) -> bool {
        coterie_base::test_hooks::inject_bug!(ReusesReadIndex, return true);
        self.number >= ticket.0
    }

    /// Returns the permit for a partition; `None` if its reads have to be forwarded.
    #[inline]
    pub fn permit(&self, partition: PartitionId) -> Option<Permit> {
        let run = self.runs.partition_point(|(last, _)| *last < partition);
        self.runs.get(run)?.1
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.push(ANSWER);
        for number in [self.number, self.time_ms, self.expired_until_ms] {
            out.extend(number.to_le_bytes());
        }
        for (last, permit) in &self.runs {
            out.extend(last.0.to_le_bytes());
            let Some(Permit { term, committed }) = permit else {
                out.push(0);
                continue;
            };
            match committed {
                Committed::All => out.push(1),
                Committed::UpTo(end) => {
                    out.push(2);
                    out.extend(end.to_u64().to_le_bytes());
                }
            }
            out.extend(term.to_bits().to_le_bytes());
        }
    }

    /// Reads what follows the tag.
    pub(crate) fn decode(body: &[u8]) -> Result<ReadIndex, Malformed> {
        let mut from = Reader::new(body);
        let (number, time_ms, expired_until_ms) = (from.u64()?, from.u64()?, from.u64()?);
        let mut runs = Vec::new();
        while !from.is_empty() {
            let last = PartitionId(from.u16()?);
            let committed = match from.u8()? {
                0 => None,
                1 => Some(Committed::All),
                2 => Some(Committed::UpTo(from.offset()?)),
                _ => return Err(Malformed),
            };
            let permit = committed.map(|committed| {
                let term = Term::from_bits(from.u64()?);
                Ok(Permit { term, committed })
            });
            runs.push((last, permit.transpose()?));
        }
        Ok(ReadIndex {
            number,
            time_ms,
            expired_until_ms,
            runs,
        })
    }
}

#[cfg(test)]
mod tests {
    use coterie_disk::wal::LogOffset;
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn each_partition_gets_the_permit_of_its_run() {
        let permit = |term, committed| {
            let term = Term::from_bits(term);
            Some(Permit { term, committed })
        };
        let first = permit(7, Committed::All);
        let second = permit(9, Committed::UpTo(LogOffset::from_u64(64)));
        let runs = [(1, first), (2, None), (4, second)];
        let index = ReadIndex {
            number: 3,
            time_ms: 4,
            expired_until_ms: 5,
            runs: runs.map(|(last, it)| (PartitionId(last), it)).into(),
        };
        let mut bytes = Vec::new();
        index.encode(&mut bytes);
        assert_eq!(ReadIndex::decode(&bytes[1..]).as_ref(), Ok(&index));
        let permits = [0, 1, 2, 3, 4, 5].map(|it| index.permit(PartitionId(it)));
        assert_eq!(permits, [first, first, None, second, second, None]);
    }

    proptest! {
        #[test]
        fn fuzz_read_index(bytes in prop::collection::vec(0..4u8, 0..80), partition in any::<u16>()) {
            let _ = ReadIndex::decode(&bytes).map(|it| it.permit(PartitionId(partition)));
        }
    }
}
