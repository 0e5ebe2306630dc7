//! Encodes and decodes the payloads that start a term or hold a replica's state.

use coterie_consensus::{Position, ReplicaState, State, Term};
use coterie_disk::wal::LogOffset;
use coterie_protocol::{DatabaseId, Version};
use coterie_store::PastChange;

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

/// Appends the state of a replica.
pub(crate) fn encode_replica(replica: &ReplicaState, out: &mut Vec<u8>) {
    let position = replica.position();
    for number in [
        replica.voted_term().to_bits(),
        position.term.to_bits(),
        position.end.to_u64(),
    ] {
        out.extend_from_slice(&number.to_le_bytes());
    }
    let (state, by) = match replica.state() {
        State::OutOfSync => (0, Term::ZERO),
        State::InSync => (1, Term::ZERO),
        State::SnapshotTransfer(by) => (2, by),
    };
    out.push(state);
    out.extend_from_slice(&by.to_bits().to_le_bytes());
    out.push(u8::from(replica.may_have_lost_log()));
}

/// Reads what [`encode_replica`] has written.
pub(crate) fn decode_replica(bytes: &[u8]) -> Option<ReplicaState> {
    let [voted_term, term, end] = numbers(bytes)?;
    let (state, rest) = bytes.get(24..)?.split_first()?;
    let [by] = numbers(rest)?;
    let state = match state {
        0 => State::OutOfSync,
        1 => State::InSync,
        2 => State::SnapshotTransfer(Term::from_bits(by)),
        _ => return None,
    };
    let position = Position::new(Term::from_bits(term), LogOffset::from_u64(end));
    let may_have_lost_log = *rest.get(8)? != 0;
    Some(ReplicaState::restored(
        Term::from_bits(voted_term),
        position,
        state,
        may_have_lost_log,
    ))
}

/// Size of a replica's encoded state, in bytes.
pub(crate) const REPLICA_BYTES: usize = 34;

/// Appends changes: for each where it ends `u64`, its version `u64`, database `u16`, size `u32`, and its effects. Numbers are
/// little-endian.
pub(crate) fn encode_changes(changes: &[PastChange], out: &mut Vec<u8>) {
    for change in changes {
        out.extend_from_slice(&change.end.to_u64().to_le_bytes());
        out.extend_from_slice(&change.version.to_bits().to_le_bytes());
        out.extend_from_slice(&change.database.0.to_le_bytes());
        out.extend_from_slice(&(change.effects.len() as u32).to_le_bytes());
        out.extend_from_slice(&change.effects);
    }
}

/// Reads changes; `None` if these bytes are none.
pub(crate) fn decode_changes(mut bytes: &[u8]) -> Option<Vec<PastChange>> {
    let mut changes = Vec::new();
    while !bytes.is_empty() {
        let (end, rest) = bytes.split_first_chunk()?;
        let (version, rest) = rest.split_first_chunk()?;
        let (database, rest) = rest.split_first_chunk()?;
        let (size, rest) = rest.split_first_chunk()?;
        let (effects, rest) = rest.split_at_checked(u32::from_le_bytes(*size) as usize)?;
        changes.push(PastChange {
            end: LogOffset::from_u64(u64::from_le_bytes(*end)),
            version: Version::from_bits(u64::from_le_bytes(*version)),
            database: DatabaseId(u16::from_le_bytes(*database)),
            effects: effects.to_vec(),
        });
        bytes = rest;
    }
    Some(changes)
}

/// A step in the history of a partition. The start of a term is one without effects.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LoggedChange<'a> {
    /// The position after it.
    pub position: Position,
    pub version: Version,
    /// Database of its first effect.
    pub database: DatabaseId,
    pub effects: &'a [u8],
}

impl<'a> LoggedChange<'a> {
    /// Returns a change without a time of its own.
    pub fn untimed(position: Position, effects: &'a [u8]) -> Self {
        LoggedChange {
            position,
            version: Version::ZERO,
            database: DatabaseId::DEFAULT,
            effects,
        }
    }

    /// Returns the database of its first effect, and the effects.
    pub fn payload(&self) -> (DatabaseId, &'a [u8]) {
        (self.database, self.effects)
    }
}
