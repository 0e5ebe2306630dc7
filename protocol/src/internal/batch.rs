//! Requests of one client that are forwarded to a leader together: body of a call of service `Execute`, and of its reply.
//!
//! | what | fields |
//! | --- | --- |
//! | call | a [head](super::execute), whether it is sequential `u8`, client `u64`, number of fences `u32`, fences, items, queue `u8` |
//! | fence | partition `u16`, number of an operation `u64` |
//! | item | partition `u16`, kind `u8` (0 read, 1 write, 2 write whose operation follows), optional operation, request |
//! | reply | RESP replies, where each ends `u32`, their number `u32` |
//!
//! A request with an empty reply, or beyond the last one, was not executed.

use std::ops::Range;

use super::Fields;
use super::execute::{
    BATCH, ExecuteHead, FLAGS_AT, Malformed, Operation, put_head, put_operation, put_request,
    take_bytes, take_head, take_operation,
};
use crate::request::Span;
use crate::{OwnedRequest, PartitionId, Request};

const READ: u8 = 0;
const WRITE: u8 = 1;
const IDENTIFIED: u8 = 2;

/// What the requests of a batch have in common.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Head {
    /// The client's settings. Items are numbered consecutively, from the number of the operation on.
    pub execute: ExecuteHead,
    /// Whether all requests keep their order, and not only those of a partition.
    pub is_sequential: bool,
    /// The id of the client if it tracks keys, or else 0. It is told what its scripts read, and which changes are its own.
    pub client: u64,
    /// Operations that the origin has [given up](Operation::given_up), with their partitions.
    pub fences: Vec<(PartitionId, u64)>,
    /// Batches with the same number begin in the order in which they were sent.
    pub queue: u8,
}

impl Head {
    /// Returns a partition that stands for all whose requests keep their order with those of this one.
    #[inline]
    pub fn order_of(&self, partition: PartitionId) -> PartitionId {
        match self.is_sequential {
            true => PartitionId(0),
            false => partition,
        }
    }

    /// Encodes a call with the items that [`put_item`] has written.
    pub fn encode(&self, items: &[u8]) -> Vec<u8> {
        let mut out = Vec::with_capacity(128 + items.len());
        put_head(&self.execute, &mut out);
        out[FLAGS_AT] |= BATCH;
        out.push(self.is_sequential.into());
        out.extend_from_slice(&self.client.to_le_bytes());
        out.extend_from_slice(&(self.fences.len() as u32).to_le_bytes());
        for (partition, number) in &self.fences {
            out.extend_from_slice(&partition.0.to_le_bytes());
            out.extend_from_slice(&number.to_le_bytes());
        }
        out.extend_from_slice(items);
        out.push(self.queue);
        out
    }
}

/// Returns the [queue](Head::queue) of a call; `None` if it is a single request.
pub fn queue_of(body: &[u8]) -> Option<u8> {
    body.get(FLAGS_AT).filter(|flags| **flags & BATCH != 0)?;
    body.last().copied()
}

/// Appends a request with the fields of its [`Item`].
pub fn put_item(
    partition: PartitionId,
    writes: bool,
    operation: Option<&Operation>,
    request: Request<'_>,
    out: &mut Vec<u8>,
) {
    out.extend_from_slice(&partition.0.to_le_bytes());
    match operation {
        Some(operation) => {
            out.push(IDENTIFIED);
            put_operation(operation, out);
        }
        None => out.push(if writes { WRITE } else { READ }),
    }
    put_request(request.iter(), out);
}

/// Returns the request of the first of some items.
pub fn first_request(items: &[u8]) -> Option<OwnedRequest> {
    let mut spans = Vec::new();
    take_item(&mut Fields(items), 0, &mut spans)?;
    Some(Request::new(items, &spans).into())
}

/// A request of a decoded batch.
#[derive(Debug)]
pub struct Item {
    /// The partition by which it was routed.
    pub partition: PartitionId,
    /// Whether it may write.
    pub writes: bool,
    /// The id that a native client has given it.
    pub operation: Option<Box<Operation>>,
    bytes: Range<usize>,
    spans: Range<usize>,
}

/// Reads the item at the offset `start` of a body. Its spans count from there.
fn take_item(fields: &mut Fields<'_>, start: usize, spans: &mut Vec<Span>) -> Option<Item> {
    let (available, first_span) = (fields.0.len(), spans.len());
    let (partition, kind) = (PartitionId(fields.u16()?), fields.u8()?);
    let operation = match kind {
        READ | WRITE => None,
        IDENTIFIED => Some(Box::new(take_operation(fields)?)),
        _ => return None,
    };
    for _ in 0..fields.array().map(u32::from_le_bytes)? {
        let length = take_bytes(fields)?.len();
        spans.push(Span::new(available - fields.0.len() - length, length));
    }
    (spans.len() > first_span).then_some(Item {
        partition,
        writes: kind != READ,
        operation,
        bytes: start..start + available - fields.0.len(),
        spans: first_span..spans.len(),
    })
}

/// A decoded call. The arguments stay in its body.
#[derive(Debug)]
pub struct Call<B> {
    /// What its requests have in common.
    pub head: Head,
    /// Its requests, in the client's order.
    pub items: Vec<Item>,
    body: B,
    spans: Vec<Span>,
}

impl<B: AsRef<[u8]>> Call<B> {
    /// Decodes a body.
    ///
    /// # Errors
    /// The body is malformed.
    pub fn decode(body: B) -> Result<Self, Malformed> {
        Self::read(body).ok_or(Malformed)
    }

    fn read(body: B) -> Option<Self> {
        let (&queue, rest) = body.as_ref().split_last()?;
        let mut fields = Fields(rest);
        let mut head = Head {
            execute: take_head(&mut fields)?,
            is_sequential: fields.u8()? != 0,
            client: fields.u64()?,
            fences: Vec::new(),
            queue,
        };
        for _ in 0..fields.array().map(u32::from_le_bytes)? {
            head.fences
                .push((PartitionId(fields.u16()?), fields.u64()?));
        }
        let expected = (fields.0.len() / 32).min(128);
        let (mut items, mut spans) = (
            Vec::with_capacity(expected),
            Vec::with_capacity(3 * expected),
        );
        while !fields.0.is_empty() {
            let start = rest.len() - fields.0.len();
            items.push(take_item(&mut fields, start, &mut spans)?);
        }
        Some(Call {
            head,
            items,
            body,
            spans,
        })
    }

    /// Returns the request of the item at an index.
    #[inline]
    pub fn request(&self, index: usize) -> Request<'_> {
        let Item { bytes, spans, .. } = &self.items[index];
        Request::new(
            &self.body.as_ref()[bytes.clone()],
            &self.spans[spans.clone()],
        )
    }
}

/// Turns RESP replies, which end at these offsets, into the reply to a call.
pub fn put_ends(ends: &[usize], replies: &mut Vec<u8>) {
    replies.reserve_exact(4 * (ends.len() + 1));
    for number in ends.iter().copied().chain([ends.len()]) {
        replies.extend_from_slice(&(number as u32).to_le_bytes());
    }
}

/// Returns where the RESP replies in the reply to a call end; `None` if it is malformed.
pub fn read_ends(body: &[u8]) -> Option<Vec<usize>> {
    let number = |bytes: &[u8; 4]| u32::from_le_bytes(*bytes) as usize;
    let (rest, count) = body.split_last_chunk()?;
    let start = rest.len().checked_sub(number(count).checked_mul(4)?)?;
    let ends = Vec::from_iter(rest[start..].as_chunks().0.iter().map(number));
    (ends.is_sorted() && ends.last().is_none_or(|last| *last <= start)).then_some(ends)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::execute::tests::{heads, requests};
    use super::*;

    proptest! {
        #[test]
        fn calls_round_trip_and_survive_damage(
            execute in heads(),
            all in prop::collection::vec(requests(), 1..4),
            (queue, at, byte) in any::<(u8, prop::sample::Index, u8)>(),
        ) {
            let head = Head { execute, is_sequential: true, client: 5, fences: vec![(PartitionId(3), 4)], queue };
            let (operation, mut items) = (head.execute.operation.as_ref(), Vec::new());
            for words in &all {
                put_item(PartitionId(7), true, operation, OwnedRequest::new(words).request(), &mut items);
            }
            prop_assert!(first_request(&items).unwrap().request().iter().eq(&all[0]));
            let mut body = head.encode(&items);
            let call = Call::decode(&body).unwrap();
            prop_assert_eq!((&call.head, queue_of(&body)), (&head, Some(queue)));
            for (index, words) in all.iter().enumerate() {
                prop_assert!(call.request(index).iter().eq(words));
                prop_assert_eq!(call.items[index].operation.as_deref(), operation);
            }
            *at.get_mut(&mut body) = byte;
            if let Ok(call) = Call::decode(&body) {
                prop_assert!((0..call.items.len()).all(|index| call.request(index).iter().last().is_some()));
            }
        }
    }

    #[test]
    fn replies_must_lie_in_the_body_in_their_order() {
        for (ends, is_valid) in [([2, 2, 4], true), ([2, 1, 4], false), ([2, 2, 5], false)] {
            let mut body = b"aabb".to_vec();
            put_ends(&ends, &mut body);
            assert_eq!(read_ends(&body), is_valid.then(|| ends.to_vec()));
        }
        assert_eq!(read_ends(&[255; 8]), None);
    }
}
