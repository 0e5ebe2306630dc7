//! Request ids of native clients, by which a write that is sent again is executed once: bodies of service `Client`.
//!
//! | body | fields |
//! | --- | --- |
//! | call for ids | 3 `u8`, database `u16` |
//! | … its reply | the first of [`BLOCK`] consecutive ids; empty if writes to the database are not deduplicated |
//! | call with ids | 4 `u8`, number of requests `u32`, a tag for each, then a [call to execute](super::client) |
//! | tag | `u8` (0 no id, 1 an id follows, 2 the same, and the request may have been executed) |
//! | id | origin `u16`, number `u64`, settled `u64` |
//!
//! Any node accepts the ids of any other. It never executes a request with an id unless it records that id with the changes.

use super::Fields;
use super::execute::Malformed;
use crate::{DatabaseId, Incarnation};

const ISSUE: u8 = 3;
const TAGGED: u8 = 4;

/// Number of ids that a node issues at once.
pub const BLOCK: u64 = 512;
/// The bit that turns the incarnation of a node into the origin of the ids that it issues. No node's incarnation has it.
pub const CLIENT_ORIGIN: u16 = 1 << 15;
/// Error for a request whose id can't be recorded, or is too old. It may be sent without one if it was not sent before.
pub const NO_ID: &str = "NOID This request can't be deduplicated, and was not executed";

/// Identity of a native client's write, unique in its cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RequestId {
    /// The issuing node's incarnation, with [`CLIENT_ORIGIN`].
    pub origin: Incarnation,
    /// Unique for the origin, and increasing.
    pub number: u64,
    /// Watermark: ids of the origin with smaller numbers have expired.
    pub settled: u64,
    /// Whether an earlier attempt may have been executed, or may still arrive.
    pub is_resent: bool,
}

impl RequestId {
    /// Returns an unused id of the node with this incarnation.
    pub fn new(issuer: Incarnation, number: u64, settled: u64) -> Self {
        RequestId {
            origin: Incarnation(issuer.0 | CLIENT_ORIGIN),
            number,
            settled,
            is_resent: false,
        }
    }

    pub(super) fn put(self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.origin.0.to_le_bytes());
        out.extend_from_slice(&self.number.to_le_bytes());
        out.extend_from_slice(&self.settled.to_le_bytes());
    }

    pub(super) fn take(fields: &mut Fields<'_>) -> Option<Self> {
        let id = RequestId::new(Incarnation(fields.u16()?), fields.u64()?, fields.u64()?);
        (id.settled <= id.number).then_some(id)
    }
}

/// Encodes the body of a call for ids.
pub fn issue_call(database: DatabaseId) -> Vec<u8> {
    [&[ISSUE][..], &database.0.to_le_bytes()].concat()
}

/// Decodes the body of a call for ids; `None` if it is another call.
pub fn read_issue_call(body: &[u8]) -> Option<DatabaseId> {
    let database = body.strip_prefix(&[ISSUE])?.try_into().ok()?;
    Some(DatabaseId(u16::from_le_bytes(database)))
}

/// Encodes the reply to a call for ids.
pub fn issued(first: Option<RequestId>) -> Vec<u8> {
    let mut out = Vec::new();
    if let Some(first) = first {
        first.put(&mut out);
    }
    out
}

/// Decodes the reply to a call for ids: the first of them, if there are any.
pub fn read_issued(body: &[u8]) -> Option<RequestId> {
    RequestId::take(&mut Fields(body)).filter(|first| first.number <= u64::MAX - BLOCK)
}

/// Encodes what precedes a call to execute requests with these ids: nothing if none has one.
pub fn tags(ids: &[Option<RequestId>]) -> Vec<u8> {
    if ids.iter().all(Option::is_none) {
        return Vec::new();
    }
    let mut out = vec![TAGGED];
    out.extend_from_slice(&(ids.len() as u32).to_le_bytes());
    for id in ids {
        out.push(id.map_or(0, |id| 1 + u8::from(id.is_resent)));
        if let Some(id) = id {
            id.put(&mut out);
        }
    }
    out
}

/// Returns whether the body of a call announces more than one tag.
pub(super) fn has_several_tags(body: &[u8]) -> bool {
    matches!(body, [TAGGED, rest @ ..] if !rest.starts_with(&1_u32.to_le_bytes()))
}

/// Splits the body of a call into the ids of its requests, if it has any, and the rest.
///
/// # Errors
/// The body is malformed.
pub fn split_tags(body: &[u8]) -> Result<(Vec<Option<RequestId>>, &[u8]), Malformed> {
    let Some(mut fields) = body.strip_prefix(&[TAGGED]).map(Fields) else {
        return Ok((Vec::new(), body));
    };
    let mut ids = Vec::new();
    for _ in 0..fields.array().map(u32::from_le_bytes).ok_or(Malformed)? {
        ids.push(match fields.u8() {
            Some(0) => None,
            Some(tag @ (1 | 2)) => Some(RequestId {
                is_resent: tag == 2,
                ..RequestId::take(&mut fields).ok_or(Malformed)?
            }),
            _ => return Err(Malformed),
        });
    }
    Ok((ids, fields.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_round_trip_and_truncated_ones_are_refused() {
        let id = RequestId::new(Incarnation(3), 9, 7);
        for first in [Some(id), None] {
            assert_eq!(read_issued(&issued(first)), first);
        }
        let ids = vec![
            Some(id),
            None,
            Some(RequestId {
                is_resent: true,
                ..id
            }),
        ];
        let body = tags(&ids);
        assert_eq!(split_tags(&body), Ok((ids, &[][..])));
        for cut in 1..body.len() {
            assert_eq!(split_tags(&body[..cut]), Err(Malformed));
        }
        assert!(
            tags(&[None]).is_empty(),
            "earlier versions read such a call"
        );
    }
}
