//! Messages between a subscription and the nodes that read changes for it.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use coterie_protocol::{NodeId, PartitionId};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::{ChangesError, Cursor, Progress, Scope};
use crate::order::Position;

/// First byte of a request, which no other call of `Service::Order` has.
pub const FEED_REQUEST: u8 = 0x66;

/// A committed position for each of some partitions.
pub(super) type Targets = BTreeMap<PartitionId, Position>;

/// The work of one source.
#[derive(Serialize, Deserialize)]
pub(super) struct Plan {
    pub scope: Scope,
    pub partitions: Vec<PartitionId>,
    /// Has no entries for other partitions.
    pub cursor: Cursor,
    /// With targets, any node reads its history up to them. Otherwise the leader follows its log.
    pub until: Option<Targets>,
    /// Whether it has all partitions that the consumer needs of a grouped record.
    pub is_whole: bool,
    pub heartbeat: Duration,
}

/// Sources are named by random numbers.
#[derive(Serialize, Deserialize)]
pub(super) enum Request {
    /// Starts a source, and asks for its first delivery.
    Open(u64, Box<Plan>),
    Next(u64),
    Close(u64),
    /// Asks the leader of partitions for their committed ends.
    Ends(Vec<PartitionId>),
    /// Asks any node for the last positions that are not beyond a bound.
    Locate(Vec<PartitionId>, Position),
    /// Passes an encoded request on to another node.
    Relay(NodeId, Vec<u8>),
}

/// The reason why a source ends. It is empty if the targets are reached.
#[derive(Default, Debug, Serialize, Deserialize)]
pub(super) struct Gap {
    /// The changes up to these positions must come from another source.
    pub elsewhere: Targets,
    /// The history of these partitions does not continue from the cursor.
    pub lost: Vec<PartitionId>,
    /// These need a snapshot because of a `SWAPDB` or a change of the consistency mode.
    pub swapped: Vec<PartitionId>,
}

/// A time relative to the arrival of a request, since nodes share no clock.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) enum RelativeTime {
    Before(Duration),
    After(Duration),
}

impl RelativeTime {
    pub fn of(time: Instant, arrival: Instant) -> RelativeTime {
        time.checked_duration_since(arrival)
            .map_or_else(|| RelativeTime::Before(arrival - time), RelativeTime::After)
    }

    /// Returns a lower bound by the clock of the request's sender, whose rate may differ a little.
    pub fn earliest(self, sent: Instant) -> Option<Instant> {
        match self {
            RelativeTime::Before(it) => sent.checked_sub(it.saturating_add(it / 128)),
            RelativeTime::After(it) => Some(sent + (it - it / 128).min(sent.elapsed())),
        }
    }
}

/// The answer to any request.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Delivery {
    /// They follow the encoded rest.
    #[serde(skip)]
    pub items: Bytes,
    /// Whether the items go on in the next delivery, which also has the other fields.
    pub is_partial: bool,
    /// Everything is delivered that was committed by this time.
    pub complete: Option<RelativeTime>,
    /// Whether the source's partitions are at one point of one log.
    pub is_cut: bool,
    pub end: Option<Gap>,
    /// The answer to `Ends` and `Locate`.
    pub found: Vec<(PartitionId, Progress)>,
}

pub(super) type Answer = Result<Delivery, ChangesError>;

impl Request {
    pub fn encode(&self) -> Vec<u8> {
        postcard::to_stdvec(&(FEED_REQUEST, self)).expect("plain data can be encoded")
    }

    pub fn decode(bytes: &[u8]) -> Result<Request, ChangesError> {
        let decoded = postcard::from_bytes::<(u8, Request)>(bytes);
        Ok(decoded.map_err(|_| ChangesError::Malformed)?.1)
    }
}

pub(super) fn encode_answer(answer: &Answer) -> Vec<u8> {
    let mut bytes = postcard::to_stdvec(answer).expect("plain data can be encoded");
    if let Ok(delivery) = answer {
        bytes.extend_from_slice(&delivery.items);
    }
    bytes
}

pub(super) fn decode_answer(bytes: &Bytes) -> Answer {
    let (answer, rest) =
        postcard::take_from_bytes::<Answer>(bytes).map_err(|_| ChangesError::Malformed)?;
    Ok(Delivery {
        items: bytes.slice_ref(rest),
        ..answer?
    })
}
