//! Requests forwarded to another node: body of a call of service `Execute`, and a part of the calls of service
//! `Client`.
//!
//! A head, then a request. `bytes` is a `u32` length and that many bytes.
//!
//! | what | fields |
//! | --- | --- |
//! | head | epoch `u64`, time of sending in Unix milliseconds `u64`, database `u16`, flags `u8` (1 RESP3, 2 reads update access times, 4 local reads, 8 an operation follows, 16 rights follow, 32 may be passed on, 64 a [batch](super::batch) follows instead of a request, 128 a sender follows), read level `u8`, write level `u8`, partitions `bytes` (a bit each; empty for no restriction), optional operation, optional rights `bytes`, optional [sender](super::sender) |
//! | operation | incarnation of the origin `u16`, number `u64`, settled `u64`, number of those given up `u8`, for each its number `u64` and 12 zeros; earlier versions tell here which nodes were asked before (20 bytes each) |
//! | request | number of arguments `u32`, arguments `bytes` |
//!
//! A level is 0 for the database's policy, 254 for a majority, 255 for all, otherwise a number of replicas.
//!
//! For `FLUSHALL`, the databases to leave alone may follow within `partitions`, behind the bytes for all partitions of
//! the cluster: a number of words `u16`, then each word `u64`, a bit for each database. Earlier versions ignore them.

use super::sender::Sender;
use super::{Capability, Fields};
use crate::{DatabaseId, Epoch, Incarnation, Quorum};

/// Error for a body that is truncated or malformed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("malformed body")]
pub struct Malformed;

/// Header of a forwarded request.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ExecuteHead {
    /// Topology epoch by which the request was routed.
    pub epoch: Epoch,
    /// Time of sending, in Unix milliseconds by the sender's clock. A write that arrives much later is refused, as its
    /// sender may have retried it elsewhere by then. 0 turns this check off.
    pub sent_ms: u64,
    /// Database selected in the session.
    pub database: DatabaseId,
    /// Whether the replies are RESP3 rather than RESP2.
    pub resp3: bool,
    /// Whether reads update the access data of keys for LRU and LFU eviction (see `CLIENT NO-TOUCH`).
    pub touch: bool,
    /// Number of replicas that a read needs; `None` for the database's policy.
    pub read: Option<Quorum>,
    /// Number of replicas that a write needs; `None` for the database's policy.
    pub write: Option<Quorum>,
    /// Whether a read uses only the executing replica, however stale its data.
    pub local: bool,
    /// Bit set of the partitions to which a command over the whole key space is restricted; empty for commands on keys.
    pub partitions: Vec<u8>,
    /// Identity of a write that must not be executed twice; `None` for all other commands.
    pub operation: Option<Operation>,
    /// ACL rules of the user who runs a script, checked for each of its commands; empty for a user without
    /// restrictions.
    pub rights: Vec<u8>,
    /// The client that another node forwards the request for.
    pub sender: Option<Sender>,
}

impl ExecuteHead {
    /// Leaves out what a node with this version of the protocol can't read.
    #[inline]
    pub fn fit(&mut self, version: u16) {
        if !Capability::Clients.is_in(version) {
            self.sender = None;
        }
    }
}

/// Identity of a write that must be executed exactly once, whichever node executes it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Operation {
    /// Node that answers the client.
    pub origin: Incarnation,
    /// Number of the write: unique for the origin, and increasing.
    pub number: u64,
    /// Watermark: the origin has the replies to all operations with smaller numbers, so that they can be forgotten.
    pub settled: u64,
    /// Later operations on the same partition that are over though they may still arrive: they must not be executed any
    /// more. With them this one, if it was sent before. At most [`GIVEN_UP_MAX`].
    pub given_up: Vec<u64>,
}

/// Maximum number of operations that another one says are over.
pub const GIVEN_UP_MAX: usize = u8::MAX as usize;
/// Padding behind the number of an operation that is over. Earlier versions have a node's id in the place of both.
const NO_NODE: [u8; 12] = [0; 12];

const RESP3: u8 = 1;
const TOUCH: u8 = 2;
const LOCAL: u8 = 4;
const OPERATION: u8 = 8;
const RIGHTS: u8 = 16;
const RELAYED: u8 = 32;
pub(super) const BATCH: u8 = 64;
const SENDER: u8 = 128;
/// Place of the flags in a body: behind epoch, time and database.
pub(super) const FLAGS_AT: usize = 18;

fn level_byte(level: Option<Quorum>) -> u8 {
    match level {
        None => 0,
        Some(Quorum::Majority) => 254,
        Some(Quorum::All) => 255,
        Some(Quorum::Count(count)) => count.clamp(1, 253),
    }
}

fn byte_level(byte: u8) -> Option<Quorum> {
    match byte {
        0 => None,
        254 => Some(Quorum::Majority),
        255 => Some(Quorum::All),
        count => Some(Quorum::Count(count)),
    }
}

pub(super) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    debug_assert!(u32::try_from(bytes.len()).is_ok());
    out.extend_from_slice(&(bytes.len() as u32).to_le_bytes());
    out.extend_from_slice(bytes);
}

pub(super) fn take_bytes<'a>(fields: &mut Fields<'a>) -> Option<&'a [u8]> {
    let length = fields.array().map(u32::from_le_bytes)?;
    fields.bytes(length as usize)
}

pub(super) fn put_head(head: &ExecuteHead, out: &mut Vec<u8>) {
    out.extend_from_slice(&head.epoch.0.to_le_bytes());
    out.extend_from_slice(&head.sent_ms.to_le_bytes());
    out.extend_from_slice(&head.database.0.to_le_bytes());
    let resp3 = if head.resp3 { RESP3 } else { 0 };
    let touch = if head.touch { TOUCH } else { 0 };
    let local = if head.local { LOCAL } else { 0 };
    let operation = head.operation.as_ref().map_or(0, |_| OPERATION);
    let rights = if head.rights.is_empty() { 0 } else { RIGHTS };
    let sender = if head.sender.is_some() { SENDER } else { 0 };
    out.push(resp3 | touch | local | operation | rights | sender);
    out.push(level_byte(head.read));
    out.push(level_byte(head.write));
    put_bytes(out, &head.partitions);
    if let Some(operation) = &head.operation {
        put_operation(operation, out);
    }
    if !head.rights.is_empty() {
        put_bytes(out, &head.rights);
    }
    if let Some(sender) = &head.sender {
        sender.put(out);
    }
}

pub(super) fn put_operation(operation: &Operation, out: &mut Vec<u8>) {
    out.extend_from_slice(&operation.origin.0.to_le_bytes());
    out.extend_from_slice(&operation.number.to_le_bytes());
    out.extend_from_slice(&operation.settled.to_le_bytes());
    let given_up = operation.given_up.iter().take(GIVEN_UP_MAX);
    out.push(given_up.len() as u8);
    for number in given_up {
        out.extend_from_slice(&number.to_le_bytes());
        out.extend_from_slice(&NO_NODE);
    }
}

pub(super) fn take_operation(fields: &mut Fields<'_>) -> Option<Operation> {
    let origin = Incarnation(fields.u16()?);
    let (number, settled) = (fields.u64()?, fields.u64()?);
    let mut given_up = Vec::new();
    for _ in 0..fields.u8()? {
        let number = fields.u64()?;
        if fields.bytes(NO_NODE.len())? == NO_NODE {
            given_up.push(number);
        }
    }
    Some(Operation {
        origin,
        number,
        settled,
        given_up,
    })
}

pub(super) fn take_head(fields: &mut Fields<'_>) -> Option<ExecuteHead> {
    let epoch = Epoch(fields.u64()?);
    let sent_ms = fields.u64()?;
    let database = DatabaseId(fields.u16()?);
    let flags = fields.u8()?;
    Some(ExecuteHead {
        epoch,
        sent_ms,
        database,
        resp3: flags & RESP3 != 0,
        touch: flags & TOUCH != 0,
        local: flags & LOCAL != 0,
        read: byte_level(fields.u8()?),
        write: byte_level(fields.u8()?),
        partitions: take_bytes(fields)?.to_vec(),
        operation: match flags & OPERATION {
            0 => None,
            _ => Some(take_operation(fields)?),
        },
        rights: match flags & RIGHTS {
            0 => Vec::new(),
            _ => take_bytes(fields)?.to_vec(),
        },
        sender: match flags & SENDER {
            0 => None,
            _ => Some(Sender::take(fields)?),
        },
    })
}

pub(super) fn put_request<'a>(
    arguments: impl ExactSizeIterator<Item = &'a [u8]>,
    out: &mut Vec<u8>,
) {
    out.extend_from_slice(&(arguments.len() as u32).to_le_bytes());
    for argument in arguments {
        put_bytes(out, argument);
    }
}

/// Reads the arguments of a request; `None` if it is truncated or has no arguments.
pub(super) fn take_request<'a>(fields: &mut Fields<'a>) -> Option<Vec<&'a [u8]>> {
    let count = fields.array().map(u32::from_le_bytes)?;
    let mut arguments = Vec::new();
    for _ in 0..count {
        arguments.push(take_bytes(fields)?);
    }
    (!arguments.is_empty()).then_some(arguments)
}

/// Encodes a forwarded request.
pub fn execution<'a>(
    head: &ExecuteHead,
    arguments: impl ExactSizeIterator<Item = &'a [u8]>,
) -> Vec<u8> {
    let mut out = Vec::with_capacity(128);
    put_head(head, &mut out);
    put_request(arguments, &mut out);
    out
}

/// Lets the receiver of an encoded request pass it on to the node that leads the partition, which its sender can't reach.
pub fn let_pass_on(body: &mut [u8]) {
    if let Some(flags) = body.get_mut(FLAGS_AT) {
        *flags |= RELAYED;
    }
}

/// Returns whether the receiver of an encoded request may pass it on.
pub fn may_be_passed_on(body: &[u8]) -> bool {
    body.get(FLAGS_AT).is_some_and(|flags| flags & RELAYED != 0)
}

/// Decodes a forwarded request: its head and its arguments.
///
/// # Errors
/// The body is malformed.
pub fn read_execution(body: &[u8]) -> Result<(ExecuteHead, Vec<&[u8]>), Malformed> {
    let mut fields = Fields(body);
    let head = take_head(&mut fields).ok_or(Malformed)?;
    let arguments = take_request(&mut fields).ok_or(Malformed)?;
    if fields.0.is_empty() {
        Ok((head, arguments))
    } else {
        Err(Malformed)
    }
}

#[cfg(test)]
pub(super) mod tests {
    use proptest::prelude::*;

    use super::super::sender::Identity;
    use super::*;

    fn operations() -> impl Strategy<Value = Operation> {
        let given_up = prop::collection::vec(any::<u64>(), 0..3);
        (any::<(u16, u64, u64)>(), given_up).prop_map(|((origin, number, settled), given_up)| {
            Operation {
                origin: Incarnation(origin),
                number,
                settled,
                given_up,
            }
        })
    }

    fn senders() -> impl Strategy<Value = Sender> {
        any::<(bool, String, Vec<u8>)>().prop_map(|(is_part, address, name)| {
            let (name, user) = (&name[..], &name[..]);
            let mut sender = Sender::new(&Identity {
                address,
                name,
                user,
            });
            sender.is_part = is_part;
            sender
        })
    }

    pub(crate) fn heads() -> impl Strategy<Value = ExecuteHead> {
        let level = || any::<u8>().prop_map(byte_level);
        (
            (any::<u64>(), any::<u64>(), any::<u16>()),
            any::<[bool; 3]>(),
            (level(), level()),
            prop::collection::vec(any::<u8>(), 0..40),
            prop::option::of(operations()),
            prop::collection::vec(any::<u8>(), 0..40),
            prop::option::of(senders()),
        )
            .prop_map(
                |(
                    (epoch, sent_ms, database),
                    [resp3, touch, local],
                    (read, write),
                    partitions,
                    operation,
                    rights,
                    sender,
                )| {
                    ExecuteHead {
                        epoch: Epoch(epoch),
                        sent_ms,
                        database: DatabaseId(database),
                        resp3,
                        touch,
                        read,
                        write,
                        local,
                        partitions,
                        operation,
                        rights,
                        sender,
                    }
                },
            )
    }

    pub(crate) fn requests() -> impl Strategy<Value = Vec<Vec<u8>>> {
        prop::collection::vec(prop::collection::vec(any::<u8>(), 0..40), 1..5)
    }

    proptest! {
        #[test]
        fn executions_round_trip(head in heads(), arguments in requests()) {
            let body = execution(&head, arguments.iter().map(Vec::as_slice));
            let (again, words) = read_execution(&body).unwrap();
            prop_assert_eq!(again, head);
            prop_assert_eq!(words, arguments);
            for cut in 0..body.len() {
                prop_assert_eq!(read_execution(&body[..cut]), Err(Malformed));
            }
        }

        #[test]
        fn the_last_release_is_sent_no_sender(mut head in heads()) {
            head.fit(Capability::Clients.since() - 1);
            prop_assert_eq!(execution(&head, std::iter::once(&b"PING"[..]))[FLAGS_AT] & SENDER, 0);
        }

        #[test]
        fn fuzz_bodies(body in prop::collection::vec(any::<u8>(), 0..300)) {
            let _ = read_execution(&body);
        }
    }
}
