//! Native clients that log in as an ACL user at a client port. No I/O.
//!
//! After `AUTH`, the client sends [`SWITCH`]. The node answers with a simple string, `<newest version> <node id>`, and the
//! [preamble](super::PREAMBLE). Only frames follow: pings, and the calls of service [`Client`](super::client).
//!
//! With another's [request id](super::request_id), a user could read a recorded reply or suppress a write. So nodes sign
//! each block of ids for its user, and a call must bring the blocks of its ids.
//!
//! | body | fields |
//! | --- | --- |
//! | reply to a call for ids | a signed block, or nothing |
//! | call with signed ids | 5 `u8`, number of blocks `u16`, the blocks in the order of their use, a call with ids |
//! | signed block | its first id, HMAC-SHA256 of that id and the user's name under the cluster secret |

use super::client::has_one_request;
use super::execute::Malformed;
use super::request_id::{BLOCK, RequestId, has_several_tags, issued, split_tags};
use super::{Fields, NEWEST_VERSION, Secret};
use crate::NodeId;

/// The command that switches a RESP connection to frames.
pub const SWITCH: &str = "COTERIE.NATIVE";

const SIGNED: u8 = 5;
const LABEL: &[u8] = b"coterie request ids\0";
/// Largest call with several requests, in bytes. Decoded, short requests take many times their size.
const PIPELINE_BYTES_MAX: usize = 2 << 20;

/// Returns a node's answer to [`SWITCH`].
pub fn welcome(node: NodeId) -> String {
    format!("{NEWEST_VERSION} {node}")
}

/// Decodes that answer: the newest version that both sides speak, and the node.
pub fn read_welcome(text: &str) -> Option<(u16, NodeId)> {
    let mut words = text.split(' ');
    let version = NEWEST_VERSION.min(words.next()?.parse().ok()?);
    Some((version, words.next()?.parse().ok()?))
}

/// Proof that a block of request ids was issued to a user.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SignedBlock {
    first: RequestId,
    signature: [u8; 32],
}

impl SignedBlock {
    /// Size of an encoded block, in bytes.
    pub const BYTES: usize = 50;

    /// Signs the block that begins with this id; `None` if the secret has fewer than 16 bytes.
    pub fn new(first: RequestId, user: &[u8], secret: &Secret) -> Option<SignedBlock> {
        let signature = secret.sign(&[LABEL, &issued(Some(first)), user]);
        secret.is_long().then_some(SignedBlock { first, signature })
    }

    /// Returns whether it was signed for this user with this secret.
    pub fn is_for(&self, user: &[u8], secret: &Secret) -> bool {
        secret.is_long()
            && secret.verify(&[LABEL, &issued(Some(self.first)), user], &self.signature)
    }

    /// Encodes the reply to a call for ids.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(Self::BYTES);
        self.first.put(&mut out);
        out.extend_from_slice(&self.signature);
        out
    }

    /// Decodes the reply to a call for ids; `None` if it has no signature.
    pub fn decode(body: &[u8]) -> Option<SignedBlock> {
        Self::take(&mut Fields(body))
    }

    fn take(fields: &mut Fields<'_>) -> Option<SignedBlock> {
        Some(SignedBlock {
            first: RequestId::take(fields)?,
            signature: fields.array()?,
        })
    }

    fn contains(&self, id: &RequestId) -> bool {
        (id.origin, id.settled) == (self.first.origin, self.first.settled)
            && id
                .number
                .checked_sub(self.first.number)
                .is_some_and(|place| place < BLOCK)
    }
}

/// Encodes the start of a call, given the block of each of its ids: nothing if there are none.
pub fn begin_signed(mut blocks: Vec<SignedBlock>) -> Vec<u8> {
    blocks.dedup();
    if blocks.is_empty() {
        return Vec::new();
    }
    let mut out = vec![SIGNED];
    out.extend_from_slice(&(blocks.len() as u16).to_le_bytes());
    out.extend(blocks.iter().flat_map(SignedBlock::encode));
    out
}

/// Splits the body of a user's call into its signed blocks, if it has any, and the rest.
///
/// # Errors
/// The body is malformed, or has several requests and over 2 MiB.
pub fn split_signed(body: &[u8]) -> Result<(Vec<SignedBlock>, &[u8]), Malformed> {
    let (mut blocks, mut rest) = (Vec::new(), body);
    if let Some(mut fields) = body.strip_prefix(&[SIGNED]).map(Fields) {
        let count = fields.u16().filter(|count| u64::from(*count) <= BLOCK);
        for _ in 0..count.ok_or(Malformed)? {
            blocks.push(SignedBlock::take(&mut fields).ok_or(Malformed)?);
        }
        rest = fields.0;
    }
    let fits = rest.len() <= PIPELINE_BYTES_MAX
        || !has_several_tags(rest) && has_one_request(split_tags(rest)?.1);
    fits.then_some((blocks, rest)).ok_or(Malformed)
}

/// Returns whether the blocks contain all these ids, in their order.
pub fn cover(blocks: &[SignedBlock], ids: &[Option<RequestId>]) -> bool {
    let mut ids = ids.iter().flatten().peekable();
    for block in blocks {
        while ids.next_if(|id| block.contains(id)).is_some() {}
    }
    ids.next().is_none()
}

#[cfg(test)]
mod tests {
    use super::super::client::{add_request, begin_execute};
    use super::super::execute::ExecuteHead;
    use super::super::request_id::tags;
    use super::*;
    use crate::{Incarnation, OwnedRequest};

    #[test]
    fn a_block_proves_only_its_own_ids_for_its_own_user() {
        let secret = Secret::new("0123456789abcdef");
        let id = |incarnation, number, settled| {
            RequestId::new(Incarnation(incarnation), number, settled)
        };
        let block = SignedBlock::new(id(1, 9, 7), b"alice", &secret).unwrap();
        assert!(block.is_for(b"alice", &secret) && !block.is_for(b"bob", &secret));
        assert!(!block.is_for(b"alice", &Secret::new("fedcba9876543210")));
        let moved = SignedBlock {
            first: id(1, 10, 7),
            ..block
        };
        assert!(!moved.is_for(b"alice", &secret));
        assert_eq!(
            SignedBlock::new(block.first, b"alice", &Secret::new("short")),
            None
        );

        assert!(cover(
            &[block],
            &[Some(id(1, 9, 7)), None, Some(id(1, 8 + BLOCK, 7))]
        ));
        for other in [id(2, 9, 7), id(1, 8, 7), id(1, 9 + BLOCK, 7), id(1, 9, 8)] {
            assert!(!cover(&[block], &[Some(other)]), "{other:?}");
        }

        assert_eq!(block.encode().len(), SignedBlock::BYTES);
        let body = begin_signed(vec![block, block, moved]);
        assert_eq!(split_signed(&body), Ok((vec![block, moved], &[][..])));
        for cut in 1..body.len() {
            assert_eq!(split_signed(&body[..cut]), Err(Malformed));
        }
    }

    #[test]
    fn a_large_call_has_one_request() {
        let id = Some(RequestId::new(Incarnation(1), 1, 1));
        let mut call = begin_execute(&ExecuteHead::default());
        add_request(
            OwnedRequest::new(&[vec![0_u8; PIPELINE_BYTES_MAX]]).request(),
            &mut call,
        );
        assert!(split_signed(&[tags(&[id]), call.clone()].concat()).is_ok());
        assert!(split_signed(&[tags(&[id, None]), call.clone()].concat()).is_err());
        add_request(OwnedRequest::new(&["PING"]).request(), &mut call);
        assert!(split_signed(&call).is_err());
    }
}
