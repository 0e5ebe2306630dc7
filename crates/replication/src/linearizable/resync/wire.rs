//! Messages of a partial resynchronization. No I/O; integers are little-endian, and a position is a term and an end, `u64` each.
//!
//! | message | content |
//! | --- | --- |
//! | question, a `Service::Consensus` call | [`QUESTION`], then for each partition: its number `u16`, the leader's term `u64`, the highest position that may be common |
//! | answer | for each partition that can resume: its number `u16`, position, base, time `u64`, deletions as `u32` and bytes |
//! | steps, the only item of a batch | [`STEPS`](crate::wire::linearizable::STEPS), then for each: partition `u16`, term `u64`, action `u8` (a position follows 0), position, version `u64`, database `u16`, data as `u32` and bytes |

use std::collections::BTreeMap;

use coterie_consensus::{Position, Term};
use coterie_engine::linearizable::resync::Divergence;
use coterie_engine::records::payloads::LoggedChange;
use coterie_protocol::{DatabaseId, PartitionId, Version};
use coterie_store::linearizable::divergence::{DIVERGED_BYTES_MAX, DivergedKeys};

use crate::wire::{Malformed, Reader, put_bytes};

/// First byte of a question. No `Ask` begins with it.
pub const QUESTION: u8 = 0x62;

pub type Question = BTreeMap<PartitionId, (Term, Position)>;
pub type Divergences = BTreeMap<PartitionId, Divergence>;

fn put_position(position: Position, out: &mut Vec<u8>) {
    let (term, end) = position.to_bits();
    out.extend_from_slice([term, end].map(u64::to_le_bytes).as_flattened());
}

fn read_position(from: &mut Reader<'_>) -> Result<Position, Malformed> {
    Ok(Position::from_bits((from.u64()?, from.u64()?)))
}

/// Reads a list whose elements each begin with the number of one of so many partitions.
fn read_list<'a, T, C: FromIterator<(PartitionId, T)>>(
    body: &'a [u8],
    partitions: u16,
    mut read: impl FnMut(&mut Reader<'a>) -> Result<T, Malformed>,
) -> Result<C, Malformed> {
    let mut from = Reader::new(body);
    let mut element = |from: &mut Reader<'a>| match from.u16()? {
        number if number < partitions => Ok((PartitionId(number), read(from)?)),
        _ => Err(Malformed),
    };
    std::iter::from_fn(|| (!from.is_empty()).then(|| element(&mut from))).collect()
}

pub fn question(question: &Question) -> Vec<u8> {
    let mut out = vec![QUESTION];
    for (partition, (term, limit)) in question {
        out.extend_from_slice(&partition.0.to_le_bytes());
        out.extend_from_slice(&term.to_bits().to_le_bytes());
        put_position(*limit, &mut out);
    }
    out
}

/// Reads a question without its first byte.
pub fn read_question(body: &[u8], partitions: u16) -> Result<Question, Malformed> {
    read_list(body, partitions, |from| {
        Ok((Term::from_bits(from.u64()?), read_position(from)?))
    })
}

pub fn answer(divergences: &Divergences) -> Vec<u8> {
    let mut out = Vec::new();
    for (partition, divergence) in divergences {
        out.extend_from_slice(&partition.0.to_le_bytes());
        put_position(divergence.position, &mut out);
        put_position(divergence.base, &mut out);
        out.extend_from_slice(&divergence.time_ms.to_le_bytes());
        put_bytes(&mut out, &divergence.keys.deletions());
    }
    out
}

pub fn read_answer(body: &[u8], partitions: u16) -> Result<Divergences, Malformed> {
    let mut budget = DIVERGED_BYTES_MAX;
    read_list(body, partitions, |from| {
        let (position, base, time_ms) = (read_position(from)?, read_position(from)?, from.u64()?);
        let keys = DivergedKeys::decode(from.bytes()?, &mut budget).ok_or(Malformed)?;
        Ok(Divergence {
            position,
            base,
            time_ms,
            keys,
        })
    })
}

/// What a replica does with the change of a [`Step`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Action {
    /// Goes back from this position to that of the change, which deletes the diverged keys.
    Rewind(Position),
    /// Applies it.
    Replay,
    /// Restores keys from it. In place of effects, it has a block like those of a checkpoint.
    Restore,
    /// Takes the request table from it, and is in sync at its position.
    Finish,
}

/// An instruction of the leader of a term.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Step<'a> {
    pub term: Term,
    pub action: Action,
    pub change: LoggedChange<'a>,
}

pub fn put_step(
    (partition, term): (PartitionId, Term),
    action: Action,
    change: LoggedChange<'_>,
    out: &mut Vec<u8>,
) {
    out.extend_from_slice(&partition.0.to_le_bytes());
    out.extend_from_slice(&term.to_bits().to_le_bytes());
    match action {
        Action::Rewind(from) => {
            out.push(0);
            put_position(from, out);
        }
        Action::Replay => out.push(1),
        Action::Restore => out.push(2),
        Action::Finish => out.push(3),
    }
    put_position(change.position, out);
    out.extend_from_slice(&change.version.to_bits().to_le_bytes());
    out.extend_from_slice(&change.database.0.to_le_bytes());
    put_bytes(out, change.effects);
}

/// Returns whether steps without their tag are the first of a replay.
pub fn begin_replay(body: &[u8]) -> bool {
    const ACTION_AT: usize = size_of::<u16>() + size_of::<u64>();
    body.get(ACTION_AT) == Some(&0)
}

/// Reads steps without their tag.
pub fn read_steps(body: &[u8], partitions: u16) -> Result<Vec<(PartitionId, Step<'_>)>, Malformed> {
    read_list(body, partitions, |from| {
        let term = Term::from_bits(from.u64()?);
        let action = match from.u8()? {
            0 => Action::Rewind(read_position(from)?),
            1 => Action::Replay,
            2 => Action::Restore,
            3 => Action::Finish,
            _ => return Err(Malformed),
        };
        let change = LoggedChange {
            position: read_position(from)?,
            version: Version::from_bits(from.u64()?),
            database: DatabaseId(from.u16()?),
            effects: from.bytes()?,
        };
        Ok(Step {
            term,
            action,
            change,
        })
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_step_is_read_only_whole_and_for_a_partition_that_exists() {
        let (id, term) = (PartitionId(3), Term::from_bits(9));
        let change = LoggedChange::untimed(Position::from_bits((1, 2)), b"effects");
        let rewind = Action::Rewind(Position::from_bits((4, 5)));
        for action in [rewind, Action::Replay, Action::Restore, Action::Finish] {
            let mut body = Vec::new();
            put_step((id, term), action, change, &mut body);
            assert_eq!(
                read_steps(&body, 4),
                Ok(vec![(
                    id,
                    Step {
                        term,
                        action,
                        change
                    }
                )])
            );
            assert_eq!(begin_replay(&body), action == rewind);
            assert_eq!(read_steps(&body, 3), Err(Malformed));
            assert!((1..body.len()).all(|length| read_steps(&body[..length], 4).is_err()));
        }
    }

    proptest! {
        #[test]
        fn fuzz_resync_bodies(body in prop::collection::vec(prop_oneof![4 => Just(0), 1 => 0u8..8], 0..200)) {
            let _ = (read_question(&body, 8), read_answer(&body, 8), read_steps(&body, 8));
        }
    }
}
