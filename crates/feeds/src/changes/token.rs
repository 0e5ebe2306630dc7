//! The text form of a cursor, which users store.
//!
//! It is base64url of a format byte, a [`Token`] in postcard, and a CRC-32. If one position stands for all partitions, it
//! replaces theirs, and a digest of the exact ones proves later that the history still has them.

use std::fmt;
use std::str::FromStr;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use coterie_consensus::Position;
use coterie_protocol::{DatabaseId, PartitionId};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::{ChangesError, Copied, Cursor, Mark, Progress};

const FORMAT: u8 = 1;
/// No token is longer, even with 16,384 partitions.
const TEXT_BYTES_MAX: usize = 2 << 20;

/// Flags in the first number of a row. The database of a snapshot follows above them.
const PRESENT: u64 = 1;
const COPYING: u64 = 2;
const NEEDS_READER: u64 = 4;
const FLAG_BITS: u32 = 3;

/// An entry of a cursor: flags, place of the snapshot, term, end and mark.
type Row = [u64; 7];

/// A cursor in compact form.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Token {
    history: [u8; 8],
    label: u32,
    /// Present if the positions are only upper bounds.
    pub(super) digest: Option<[u8; 8]>,
    /// Runs of equal numbers: the XOR with the previous run, and the length.
    columns: [Vec<(u64, u16)>; 7],
}

fn row_of(progress: Progress) -> Row {
    let (flags, place) = progress.snapshot.map_or((0, 0), |it| {
        let (database, place) = it.next;
        let flags = COPYING | (u64::from(it.needs_reader) * NEEDS_READER);
        (flags | (u64::from(database.0) << FLAG_BITS), place)
    });
    let (term, end) = progress.position.to_bits();
    let [watermark, run, offset] = progress.mark.to_bits();
    [PRESENT | flags, place, term, end, watermark, run, offset]
}

fn progress_of([flags, place, term, end, mark @ ..]: Row) -> Option<Progress> {
    let copied = Copied {
        next: (DatabaseId((flags >> FLAG_BITS) as u16), place),
        needs_reader: flags & NEEDS_READER != 0,
    };
    (flags & PRESENT != 0).then_some(Progress {
        position: Position::from_bits((term, end)),
        snapshot: (flags & COPYING != 0).then_some(copied),
        mark: Mark::from_bits(mark),
    })
}

impl Cursor {
    /// Returns its compact form, with a number that the caller can check when it comes back.
    pub fn token(&self, label: u32) -> Token {
        let highest = self.iter().map(|(_, it)| it.position).max();
        let bound = highest.filter(|_| self.is_cut && self.iter().count() > 1);
        let (mut columns, mut last) = (<[Vec<(u64, u16)>; 7]>::default(), Row::default());
        for partition in (0..self.partitions()).map(PartitionId) {
            let row = self.get(partition).map_or(Row::default(), |it| {
                let position = bound.unwrap_or(it.position);
                row_of(Progress { position, ..it })
            });
            for (index, column) in columns.iter_mut().enumerate() {
                match (row[index] ^ last[index], column.last_mut()) {
                    (0, Some((_, length))) => *length += 1,
                    (difference, _) => column.push((difference, 1)),
                }
            }
            last = row;
        }
        // Trailing zeros need no run, except in the column that tells the number of partitions.
        for (column, last) in columns.iter_mut().zip(last).skip(1) {
            column.pop_if(|_| last == 0);
        }
        Token {
            history: self.history().to_le_bytes(),
            label,
            digest: bound.map(|_| self.digest()),
            columns,
        }
    }

    /// Returns a hash of its positions.
    pub(super) fn digest(&self) -> [u8; 8] {
        let mut bytes = Vec::with_capacity(16 * usize::from(self.partitions()));
        for (term, end) in self.iter().map(|(_, it)| it.position.to_bits()) {
            bytes.extend_from_slice(&term.to_le_bytes());
            bytes.extend_from_slice(&end.to_le_bytes());
        }
        xxh3_64(&bytes).to_le_bytes()
    }
}

impl Token {
    pub fn label(&self) -> u32 {
        self.label
    }

    /// Returns its entries for a cluster with this many partitions.
    pub(super) fn expand(&self, partitions: u16) -> Result<Cursor, ChangesError> {
        let count: usize = self.columns[0].iter().map(|run| usize::from(run.1)).sum();
        if count != usize::from(partitions) {
            return Err(ChangesError::ForeignCursor);
        }
        let mut rows = vec![Row::default(); count];
        for (index, column) in self.columns.iter().enumerate() {
            let (mut rest, mut number) = (rows.iter_mut(), 0);
            for &(difference, length) in column {
                number ^= difference;
                rest.by_ref()
                    .take(length.into())
                    .for_each(|row| row[index] = number);
            }
        }
        let mut cursor = Cursor::new(u64::from_le_bytes(self.history), partitions);
        for (partition, row) in (0..partitions).map(PartitionId).zip(rows) {
            cursor.set(partition, progress_of(row));
        }
        Ok(cursor)
    }

    fn decode(text: &str) -> Option<Token> {
        let text = Some(text).filter(|it| it.len() <= TEXT_BYTES_MAX)?;
        let bytes = BASE64_URL_SAFE_NO_PAD.decode(text).ok()?;
        let (body, checksum) = bytes.split_last_chunk::<4>()?;
        let is_sound = crc32fast::hash(body) == u32::from_le_bytes(*checksum);
        postcard::from_bytes(body.strip_prefix(&[FORMAT]).filter(|_| is_sound)?).ok()
    }
}

impl fmt::Display for Token {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut bytes = postcard::to_vec(&(FORMAT, self)).map_err(|_| fmt::Error)?;
        let checksum = crc32fast::hash(&bytes);
        bytes.extend_from_slice(&checksum.to_le_bytes());
        formatter.write_str(&BASE64_URL_SAFE_NO_PAD.encode(bytes))
    }
}

impl FromStr for Token {
    type Err = ChangesError;

    fn from_str(text: &str) -> Result<Token, ChangesError> {
        Token::decode(text).ok_or(ChangesError::DamagedCursor)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn cursor(row: impl Fn(u64) -> Row) -> Cursor {
        let mut cursor = Cursor::new(u64::MAX - 7, 256);
        (0..256).for_each(|id| cursor.set(PartitionId(id), progress_of(row(id.into()))));
        cursor
    }

    #[test]
    fn a_token_has_every_entry_of_its_cursor() {
        let cursor = cursor(|id| [id % 41, id << 30, id % 3, id * 977, id / 100 % 2, 5, id]);
        let token: Token = cursor.token(9).to_string().parse().unwrap();
        assert_eq!((token.label(), token.digest), (9, None));
        assert_eq!(token.expand(256), Ok(cursor));
        assert_eq!(token.expand(16), Err(ChangesError::ForeignCursor));
    }

    #[test]
    fn a_cut_is_short_and_any_damage_is_noticed() {
        let mut cursor = cursor(|id| [PRESENT, 0, 1 << 62, (9 << 32) + id, 0, 0, 0]);
        cursor.is_cut = true;
        let text = cursor.token(u32::MAX).to_string();
        assert!(text.len() < 80, "{text}");
        let token: Token = text.parse().unwrap();
        assert_eq!(token.digest, Some(cursor.digest()));
        assert_eq!(
            token.expand(256).unwrap().get(PartitionId(0)),
            cursor.get(PartitionId(255))
        );
        for at in 0..text.len() {
            let other = if &text[at..=at] == "A" { "B" } else { "A" };
            let changed = [&text[..at], other, &text[at + 1..]].concat();
            for damaged in [changed.as_str(), &text[..at]] {
                assert_eq!(damaged.parse::<Token>(), Err(ChangesError::DamagedCursor));
            }
        }
    }

    proptest! {
        #[test]
        fn fuzz_tokens(edits in prop::collection::vec(any::<(prop::sample::Index, u8)>(), 1..4)) {
            let token = cursor(|id| [id / 100, 1, 2, 3, 1, 5, id / 50]).token(9);
            let mut bytes = postcard::to_vec(&(FORMAT, token)).unwrap();
            for (at, byte) in edits {
                *at.get_mut(&mut bytes) = byte;
            }
            bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
            let _ = Token::decode(&BASE64_URL_SAFE_NO_PAD.encode(bytes)).map(|it| it.expand(256));
        }
    }
}
