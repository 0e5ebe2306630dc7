//! Encodes and decodes the payloads that start a term or describe a copy.

use coterie_disk::wal::LogOffset;
use coterie_order::{PartitionCopy, Position, State, Term};
use coterie_store::PastChange;

use crate::past::{decode_changes, encode_changes};

/// Payload of the record that starts a term.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StartBody {
    /// The term.
    pub term: Term,
    /// Where its leader went on from.
    pub after: Position,
    /// The latest changes up to there, if another replica lacks them.
    pub past: Vec<PastChange>,
    /// Where the change before those ends.
    pub from: LogOffset,
}

impl StartBody {
    /// Appends it.
    pub fn encode(&self, out: &mut Vec<u8>) {
        for number in [
            self.term.to_bits(),
            self.after.term.to_bits(),
            self.after.end.to_u64(),
        ] {
            out.extend_from_slice(&number.to_le_bytes());
        }
        if !self.past.is_empty() {
            out.extend_from_slice(&self.from.to_u64().to_le_bytes());
            encode_changes(&self.past, out);
        }
    }

    /// Reads it; `None` if these bytes are none.
    pub fn decode(body: &[u8]) -> Option<StartBody> {
        let [term, after, end] = numbers(body)?;
        let past = &body[24..];
        let (from, past) = match past.split_first_chunk() {
            Some((from, changes)) => (u64::from_le_bytes(*from), decode_changes(changes)?),
            None if past.is_empty() => (0, Vec::new()),
            None => return None,
        };
        Some(StartBody {
            term: Term::from_bits(term),
            after: Position::new(Term::from_bits(after), LogOffset::from_u64(end)),
            past,
            from: LogOffset::from_u64(from),
        })
    }
}

pub(crate) fn numbers<const N: usize>(bytes: &[u8]) -> Option<[u64; N]> {
    Some(bytes.as_chunks().0.first_chunk()?.map(u64::from_le_bytes))
}

/// Appends what is known of a copy.
pub(crate) fn encode_copy(copy: &PartitionCopy, out: &mut Vec<u8>) {
    let position = copy.position();
    for number in [
        copy.promised().to_bits(),
        position.term.to_bits(),
        position.end.to_u64(),
    ] {
        out.extend_from_slice(&number.to_le_bytes());
    }
    let (state, by) = match copy.state() {
        State::Apart => (0, Term::ZERO),
        State::InStep => (1, Term::ZERO),
        State::Filling(by) => (2, by),
    };
    out.push(state);
    out.extend_from_slice(&by.to_bits().to_le_bytes());
    out.push(u8::from(copy.is_short()));
}

/// Reads what [`encode_copy`] has written.
pub(crate) fn decode_copy(bytes: &[u8]) -> Option<PartitionCopy> {
    let [promised, term, end] = numbers(bytes)?;
    let (state, rest) = bytes.get(24..)?.split_first()?;
    let [by] = numbers(rest)?;
    let state = match state {
        0 => State::Apart,
        1 => State::InStep,
        2 => State::Filling(Term::from_bits(by)),
        _ => return None,
    };
    let position = Position::new(Term::from_bits(term), LogOffset::from_u64(end));
    let is_short = *rest.get(8)? != 0;
    Some(PartitionCopy::restored(
        Term::from_bits(promised),
        position,
        state,
        is_short,
    ))
}
