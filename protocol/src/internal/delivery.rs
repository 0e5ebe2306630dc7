//! Subscriber counts, fences and expiries: more frames of service `PubSub`. They share
//! the [`envelope`](super::envelope) and the order of the [other frames](super::pubsub).
//!
//! | kind | what | fields |
//! | --- | --- | --- |
//! | 10 | subscriber counts | whether they replace all earlier ones `u8`, then for each: topic `u8`, name `bytes`, count `u64` |
//! | 11 | a fence | [`Fence`] `u8`, number `u64` |
//! | 12 | its acknowledgement | the same |
//! | 13 | a key has expired | whether it is a repetition `u8`, database `u16`, deadline `u64`, key `bytes` |
//! | 14 | a client of the receiver has changed keys | 0 `u8`, its id `u64`, then each key `bytes` |
//! | 15 | watermarks of `expired` events | 0 `u8`, then for each: partition `u16`, whether it is for eventually consistent databases `u8`, deadline `u64` |
//! | 16 | a script has read keys for a client of the receiver | as for 14 |
//! | 17 | the fields of a hash's event | 0 `u8`, database `u16`, name `bytes`, key `bytes`, list of fields `bytes` |

use super::Fields;
use super::execute::{Malformed, put_bytes, take_bytes};
use crate::{DatabaseId, PartitionId};

/// What the receiver of a fence waits for before it acknowledges. It has handled all earlier frames in any case.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fence {
    /// Nothing more.
    Received,
    /// It has sent the messages of all changes that it has made so far.
    Sent,
    /// The writes that it has forwarded so far are answered.
    Forwarded,
}

/// A topic (0 channel, 1 pattern, 2 shard channel), a name, and the number of its subscribers.
pub type Count<'a> = (u8, &'a [u8], u64);

/// A partition, whether its eventually consistent databases are meant or the others, and a time in Unix milliseconds.
pub type PartitionWatermark = (PartitionId, bool, u64);

/// Body of a frame.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DeliveryFrame<'a> {
    /// Subscribers at the sender.
    Subscribers {
        /// Whether it has no others.
        is_complete: bool,
        /// Their numbers.
        counts: Vec<Count<'a>>,
    },
    /// A fence and its number.
    Fence(Fence, u64),
    /// Acknowledges all fences of a kind up to a number.
    Acknowledged(Fence, u64),
    /// An `expired` event, which the receiver can tell from others of the same key.
    Expired {
        /// Whether another node may have sent it before a failover.
        is_repeated: bool,
        /// Database of the key.
        database: DatabaseId,
        /// When the key was due, in Unix milliseconds.
        deadline: u64,
        /// The key.
        key: &'a [u8],
    },
    /// The receiver's [client](super::batch::Head::client) with this id has changed these keys.
    ChangedBy(u64, Vec<&'a [u8]>),
    /// The `expired` events of all keys that were due before these times have arrived at their subscribers' nodes.
    Watermarks(Vec<PartitionWatermark>),
    /// A script has read these keys for the receiver's client with this id.
    ReadBy(u64, Vec<&'a [u8]>),
    /// An event of a hash, for the channels that name its fields.
    Subkeys {
        /// Database of the key.
        database: DatabaseId,
        /// Name of the event.
        name: &'a [u8],
        /// The key.
        key: &'a [u8],
        /// The fields, as subscribers get them.
        subkeys: &'a [u8],
    },
}

impl<'a> DeliveryFrame<'a> {
    /// Encodes a body.
    pub fn encode(&self) -> Vec<u8> {
        let numbered = |kind: u8, fence: Fence, number: u64| {
            [&[kind, fence as u8][..], &number.to_le_bytes()].concat()
        };
        let keys_of = |kind: u8, client: u64, keys: &[&[u8]]| {
            let mut out = [&[kind, 0][..], &client.to_le_bytes()].concat();
            keys.iter().for_each(|key| put_bytes(&mut out, key));
            out
        };
        match *self {
            DeliveryFrame::Subscribers {
                is_complete,
                ref counts,
            } => {
                let mut out = vec![10, is_complete.into()];
                for (topic, name, count) in counts {
                    out.push(*topic);
                    put_bytes(&mut out, name);
                    out.extend_from_slice(&count.to_le_bytes());
                }
                out
            }
            DeliveryFrame::ChangedBy(client, ref keys) => keys_of(14, client, keys),
            DeliveryFrame::ReadBy(client, ref keys) => keys_of(16, client, keys),
            DeliveryFrame::Subkeys {
                database,
                name,
                key,
                subkeys,
            } => {
                let mut out = [[17, 0], database.0.to_le_bytes()].concat();
                for part in [name, key, subkeys] {
                    put_bytes(&mut out, part);
                }
                out
            }
            DeliveryFrame::Watermarks(ref watermarks) => {
                let mut out = vec![15, 0];
                for &(partition, is_eventual, before) in watermarks {
                    out.extend_from_slice(&partition.0.to_le_bytes());
                    out.push(is_eventual.into());
                    out.extend_from_slice(&before.to_le_bytes());
                }
                out
            }
            DeliveryFrame::Fence(fence, number) => numbered(11, fence, number),
            DeliveryFrame::Acknowledged(fence, number) => numbered(12, fence, number),
            DeliveryFrame::Expired {
                is_repeated,
                database,
                deadline,
                key,
            } => {
                let mut out = vec![13, is_repeated.into()];
                out.extend_from_slice(&database.0.to_le_bytes());
                out.extend_from_slice(&deadline.to_le_bytes());
                put_bytes(&mut out, key);
                out
            }
        }
    }

    /// Decodes a body.
    ///
    /// # Errors
    /// The body is malformed.
    pub fn decode(body: &'a [u8]) -> Result<Self, Malformed> {
        let mut fields = Fields(body);
        let frame = Self::take(&mut fields);
        frame.filter(|_| fields.0.is_empty()).ok_or(Malformed)
    }

    fn take(fields: &mut Fields<'a>) -> Option<Self> {
        const FENCES: [Fence; 3] = [Fence::Received, Fence::Sent, Fence::Forwarded];
        Some(match (fields.u8()?, usize::from(fields.u8()?)) {
            (10, flag @ 0..2) => {
                let mut counts = Vec::new();
                while !fields.0.is_empty() {
                    let topic = fields.u8().filter(|topic| *topic < 3)?;
                    counts.push((topic, take_bytes(fields)?, fields.u64()?));
                }
                DeliveryFrame::Subscribers {
                    is_complete: flag == 1,
                    counts,
                }
            }
            (11, fence) => DeliveryFrame::Fence(*FENCES.get(fence)?, fields.u64()?),
            (12, fence) => DeliveryFrame::Acknowledged(*FENCES.get(fence)?, fields.u64()?),
            (13, flag @ 0..2) => DeliveryFrame::Expired {
                is_repeated: flag == 1,
                database: DatabaseId(fields.u16()?),
                deadline: fields.u64()?,
                key: take_bytes(fields)?,
            },
            (kind @ (14 | 16), 0) => {
                let (client, mut keys) = (fields.u64()?, Vec::new());
                while !fields.0.is_empty() {
                    keys.push(take_bytes(fields)?);
                }
                match kind {
                    14 => DeliveryFrame::ChangedBy(client, keys),
                    _ => DeliveryFrame::ReadBy(client, keys),
                }
            }
            (15, 0) => {
                let mut watermarks = Vec::new();
                while !fields.0.is_empty() {
                    let partition = PartitionId(fields.u16()?);
                    let is_eventual = fields.u8().filter(|flag| *flag < 2)? == 1;
                    watermarks.push((partition, is_eventual, fields.u64()?));
                }
                DeliveryFrame::Watermarks(watermarks)
            }
            (17, 0) => DeliveryFrame::Subkeys {
                database: DatabaseId(fields.u16()?),
                name: take_bytes(fields)?,
                key: take_bytes(fields)?,
                subkeys: take_bytes(fields)?,
            },
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_as_documented() {
        let frames: [(DeliveryFrame<'_>, &[u8]); 7] = [
            (
                DeliveryFrame::Subkeys {
                    database: DatabaseId(2),
                    name: b"hset",
                    key: b"k",
                    subkeys: b"1:f",
                },
                b"\x11\0\x02\0\x04\0\0\0hset\x01\0\0\0k\x03\0\0\x001:f",
            ),
            (
                DeliveryFrame::Watermarks(vec![(PartitionId(3), true, 9)]),
                b"\x0f\0\x03\0\x01\x09\0\0\0\0\0\0\0",
            ),
            (
                DeliveryFrame::ChangedBy(7, vec![&b"k"[..]]),
                b"\x0e\0\x07\0\0\0\0\0\0\0\x01\0\0\0k",
            ),
            (
                DeliveryFrame::Subscribers {
                    is_complete: true,
                    counts: vec![(2, &b"a"[..], 3)],
                },
                b"\x0a\x01\x02\x01\0\0\0a\x03\0\0\0\0\0\0\0",
            ),
            (
                DeliveryFrame::Fence(Fence::Sent, 5),
                b"\x0b\x01\x05\0\0\0\0\0\0\0",
            ),
            (
                DeliveryFrame::Acknowledged(Fence::Forwarded, 5),
                b"\x0c\x02\x05\0\0\0\0\0\0\0",
            ),
            (
                DeliveryFrame::Expired {
                    is_repeated: false,
                    database: DatabaseId(2),
                    deadline: 9,
                    key: b"k",
                },
                b"\x0d\0\x02\0\x09\0\0\0\0\0\0\0\x01\0\0\0k",
            ),
        ];
        for (frame, body) in frames {
            assert_eq!(frame.encode(), body);
            assert_eq!(DeliveryFrame::decode(body), Ok(frame));
            assert_eq!(
                DeliveryFrame::decode(&body[..body.len() - 1]),
                Err(Malformed)
            );
            assert_eq!(
                DeliveryFrame::decode(&[body, b"x"].concat()),
                Err(Malformed)
            );
        }
    }
}
