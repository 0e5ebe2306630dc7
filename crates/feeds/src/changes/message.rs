//! Messages between a subscription and the nodes that read changes for it.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use coterie_cluster::transport::endpoint::{Endpoint, encode, released};
use coterie_consensus::Position;
use coterie_protocol::{NodeId, PartitionId};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::{ChangesError, Cursor, Progress, Scope};

pub(super) const ENDPOINT: Endpoint<Request, Answer> = Endpoint {
    is_periodic: true,
    encode_reply: encode_answer,
    decode_reply: decode_answer,
    ..Endpoint::at(released::CHANGES)
};

/// First byte of an answer that has [`Delivery::held_bytes`]. Others begin with the variant of their `Result`.
const HELD_BYTES: u8 = 2;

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
    Relay(
        NodeId,
        #[serde(with = "coterie_store::byte_string")] Vec<u8>,
    ),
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
    /// The memory that the source keeps for the next deliveries. It precedes the encoded rest, after [`HELD_BYTES`].
    #[serde(skip)]
    pub held_bytes: usize,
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

fn encode_answer(answer: &Answer) -> Vec<u8> {
    let mut bytes = match answer {
        Ok(it) => {
            let held_bytes = u32::try_from(it.held_bytes).unwrap_or(u32::MAX);
            encode(&(HELD_BYTES, held_bytes, answer))
        }
        Err(_) => encode(answer),
    };
    if let Ok(delivery) = answer {
        bytes.extend_from_slice(&delivery.items);
    }
    bytes
}

fn decode_answer(bytes: &Bytes) -> Option<Answer> {
    let (held_bytes, rest) = match &bytes[..] {
        [HELD_BYTES, rest @ ..] => postcard::take_from_bytes::<u32>(rest).ok()?,
        rest => (0, rest),
    };
    let (answer, rest) = postcard::take_from_bytes::<Answer>(rest).ok()?;
    Some(answer.map(|delivery| Delivery {
        items: bytes.slice_ref(rest),
        held_bytes: held_bytes as usize,
        ..delivery
    }))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn fuzz_requests_and_answers(bytes in crate::changes::fuzzing::bytes()) {
            if let Some(request) = (ENDPOINT.decode_request)(&bytes) {
                prop_assert!((ENDPOINT.decode_request)(&encode(&request)).is_some());
            }
            let complete = decode_answer(&bytes.into()).and_then(|it| it.ok()?.complete);
            let _ = complete.map(|it| it.earliest(Instant::now()));
        }
    }
}
