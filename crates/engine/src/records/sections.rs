//! Records that concern several partitions of a group, and reach a log whole or not at all.
//!
//! The payload of a [`SECTIONS`] record is a list of ordinary records, at most one for each partition and in ascending order:
//! kind `u8`, partition `u16`, database `u16`, version `u64`, length `u32`, payload. Numbers are little-endian. All of them
//! end where the outer record does.
//!
//! A follower's record of a batch has the sections of several transactions in a row. Those of one have the same end in the
//! leader's log.

use coterie_disk::wal::{LogOffset, Record, RecordHeader};
use coterie_protocol::{DatabaseId, PartitionId, Version};
use coterie_store::effect::MalformedEffect;

use crate::records::{BATCH, Payload, Problem, SECTIONS};
use crate::{Engine, MANY};

/// Size of a section without its payload, in bytes.
pub(crate) const HEADER_BYTES: usize = 17;

/// A record, or the part of one that concerns one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Section<'a> {
    /// End of the whole record in its log.
    pub end: LogOffset,
    pub version: Version,
    pub partition: PartitionId,
    pub database: DatabaseId,
    pub kind: u8,
    pub payload: &'a [u8],
}

impl<'a> Section<'a> {
    /// Decodes its payload.
    #[inline]
    pub(crate) fn decoded(&self) -> Result<Payload<'a>, Problem> {
        Payload::decode(self.kind, self.database, self.payload)
    }

    fn split(bytes: &'a [u8], end: LogOffset) -> Option<(Self, &'a [u8])> {
        let (&kind, rest) = bytes.split_first()?;
        let (partition, rest) = rest.split_first_chunk()?;
        let (database, rest) = rest.split_first_chunk()?;
        let (version, rest) = rest.split_first_chunk()?;
        let (length, rest) = rest.split_first_chunk()?;
        let (payload, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
        let section = Section {
            end,
            version: Version::from_bits(u64::from_le_bytes(*version)),
            partition: PartitionId(u16::from_le_bytes(*partition)),
            database: DatabaseId(u16::from_le_bytes(*database)),
            kind,
            payload,
        };
        Some((section, rest))
    }

    /// Appends it to the payload of a record.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let header = RecordHeader {
            version: self.version,
            partition: self.partition,
            database: self.database,
            kind: self.kind,
        };
        encode(header, out, |out| out.extend_from_slice(self.payload));
    }
}

/// Appends a section whose payload `write` appends.
pub(crate) fn encode(header: RecordHeader, out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) {
    let mut head = [0; HEADER_BYTES];
    head[0] = header.kind;
    head[1..3].copy_from_slice(&header.partition.0.to_le_bytes());
    head[3..5].copy_from_slice(&header.database.0.to_le_bytes());
    head[5..13].copy_from_slice(&header.version.to_bits().to_le_bytes());
    out.extend_from_slice(&head);
    let start = out.len();
    write(out);
    let length = (out.len() - start) as u32;
    out[start - 4..start].copy_from_slice(&length.to_le_bytes());
}

/// Reads the payload of a [`SECTIONS`] record that ends at an offset.
pub fn decode(
    payload: &[u8],
    end: LogOffset,
) -> impl Iterator<Item = Result<Section<'_>, MalformedEffect>> + Clone {
    decode_as(SECTIONS, payload, end)
}

fn decode_as(
    kind: u8,
    payload: &[u8],
    end: LogOffset,
) -> impl Iterator<Item = Result<Section<'_>, MalformedEffect>> + Clone {
    let (mut rest, mut last) = (payload, None);
    std::iter::from_fn(move || {
        let bytes = Some(std::mem::take(&mut rest)).filter(|bytes| !bytes.is_empty())?;
        match Section::split(bytes, end) {
            // Readers lock the partitions in this order.
            Some((section, after)) if kind == BATCH || last < Some(section.partition) => {
                (rest, last) = (after, Some(section.partition));
                Some(Ok(section))
            }
            _ => Some(Err(MalformedEffect {
                at: payload.len() - bytes.len(),
            })),
        }
    })
}

/// Returns the sections of a record. A record of any other kind is its own only section.
pub fn of<'a>(
    record: &Record<'a>,
) -> impl Iterator<Item = Result<Section<'a>, MalformedEffect>> + use<'a> {
    let whole = Section {
        end: record.end(),
        version: record.version,
        partition: record.partition,
        database: record.database,
        kind: record.kind,
        payload: record.payload,
    };
    let (only, several) = match record.kind {
        SECTIONS | BATCH => (None, record.payload),
        _ => (Some(Ok(whole)), &[][..]),
    };
    only.into_iter()
        .chain(decode_as(record.kind, several, whole.end))
}

/// Like [`of`], with the index of each section's transaction. Only a batch has more than one.
pub(crate) fn by_transaction<'a>(
    record: &Record<'a>,
) -> impl Iterator<Item = Result<(u32, Section<'a>), MalformedEffect>> + use<'a> {
    let (is_batch, mut index, mut last_end) = (record.kind == BATCH, 0, None);
    of(record).map(move |section| {
        let section = section?;
        if is_batch && let Ok(Payload::Followed(shipped, _)) = section.decoded() {
            index += u32::from(
                last_end
                    .replace(shipped.end)
                    .is_some_and(|it| it != shipped.end),
            );
        }
        Ok((index, section))
    })
}

impl Engine {
    /// Appends a record of sections. Its own version only tells the time.
    pub(crate) fn log_sections(&self, version: Version, sections: &[u8]) -> LogOffset {
        let header = RecordHeader {
            version,
            partition: MANY,
            database: DatabaseId::DEFAULT,
            kind: SECTIONS,
        };
        self.log.append(header, sections)
    }
}
