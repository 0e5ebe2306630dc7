//! The outcome of a request: its encoded reply, and whether it has taken effect.
//!
//! Handlers and other nodes deliver RESP, in which the error code has that meaning (I3). Only this file interprets codes.

pub mod limit;
pub mod refusals;

use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;

use coterie_protocol::text::parse_u64;
use coterie_protocol::{Frame, ReplyWriter, Request, RespVersion, frame};
use serde::de::DeserializeOwned;
use smallvec::SmallVec;

use crate::CommandError;
use crate::node::Node;
use crate::table::Command;
use refusals::{is_refusal, runs_script};

/// The encoded `OK`, which is the same in both versions of the protocol.
pub const OK: &[u8] = b"+OK\r\n";
/// Reply to a write that too few replicas have acknowledged in time (I3).
pub const WRITE_UNKNOWN: &[u8] =
    b"NOQUORUM Not enough replicas acknowledged the write in time. It may have taken effect.";
/// Reply when a write was executed but its reply was not recorded, or when that is no longer known.
pub const REPLY_LOST: &str = "NOQUORUM The node that executed the write has failed, and its reply is lost. The write may have taken effect.";
/// Reply to a read that too few replicas have answered in time.
pub(crate) const READ_FAILED: &[u8] = b"NOQUORUM Not enough replicas answered in time.";
/// Begins the reply of a node that has cleared only the first partitions of its share of a flush. Their number follows.
const CLEARED_ONLY: &[u8] = b"NOQUORUM Partitions that were cleared before a leader changed: ";

/// Returns the error of a share of a flush whose first `count` partitions are cleared, and whose others are untouched.
pub(crate) fn cleared_only(count: usize) -> Vec<u8> {
    [CLEARED_ONLY, count.to_string().as_bytes()].concat()
}

/// Whether a request has taken effect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Status {
    /// It has.
    Applied,
    /// It has ended with an error that another attempt would repeat.
    Failed,
    /// It has not, for a reason that may pass.
    Refused(Refusal),
    /// A write may have. A read has no result.
    Unknown,
}

/// Why a request was not executed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// The node does not lead or hold the partition.
    WrongNode,
    /// The partition has no leader.
    NoLeader,
    /// Too few replicas can be reached.
    NoReplicas,
    /// Memory or the disk is full, or a script is running.
    Overloaded,
    /// Its request id can't be recorded.
    BadId,
}

impl Status {
    /// Returns the status of an encoded reply.
    pub fn of(reply: &[u8]) -> Status {
        let Some(line) = error_line(reply) else {
            return Status::Applied;
        };
        match line.split(|byte| *byte == b' ').next().unwrap_or_default() {
            b"NOQUORUM" => Status::Unknown,
            b"TRYAGAIN" => Status::Refused(Refusal::WrongNode),
            b"CLUSTERDOWN" => Status::Refused(Refusal::NoLeader),
            b"NOREPLICAS" => Status::Refused(Refusal::NoReplicas),
            b"OOM" | b"MISCONF" | b"BUSY" => Status::Refused(Refusal::Overloaded),
            b"NOID" => Status::Refused(Refusal::BadId),
            _ => Status::Failed,
        }
    }

    /// Returns whether the request was refused because its node reaches too few replicas.
    pub(crate) fn lacks_quorum(self) -> bool {
        matches!(
            self,
            Status::Refused(Refusal::NoLeader | Refusal::NoReplicas)
        )
    }

    /// Returns whether another leader, or the same one later, may give a better answer.
    pub fn needs_leader(self) -> bool {
        self.lacks_quorum() || matches!(self, Status::Unknown | Status::Refused(Refusal::WrongNode))
    }
}

/// The outcome of one request.
#[derive(Clone)]
pub struct Reply<B = Vec<u8>> {
    pub status: Status,
    /// The reply in the protocol version of the session.
    pub bytes: B,
}

impl<B: AsRef<[u8]>> Reply<B> {
    /// Takes a reply that a handler or another node has written.
    pub fn new(bytes: B) -> Self {
        Reply {
            status: Status::of(bytes.as_ref()),
            bytes,
        }
    }

    /// The same for the reply to a request that may run a script, whose own errors are final whatever their code.
    pub fn to(request: Request<'_>, bytes: B) -> Self {
        let mut reply = Reply::new(bytes);
        if matches!(reply.status, Status::Refused(_) | Status::Unknown)
            && runs_script(request)
            && !reply.error().is_some_and(is_refusal)
        {
            reply.status = Status::Failed;
        }
        reply
    }

    /// Returns the code and the message of an error; `None` for any other reply.
    pub fn error(&self) -> Option<&[u8]> {
        error_line(self.bytes.as_ref())
    }

    /// Returns the count of a [`cleared_only`]; `None` for any other reply.
    pub(crate) fn cleared_partitions(&self) -> Option<usize> {
        let count = parse_u64(self.error()?.strip_prefix(CLEARED_ONLY)?)?;
        usize::try_from(count).ok()
    }

    /// Returns whether no retry can give a better answer.
    pub fn is_final(&self) -> bool {
        !self.status.needs_leader()
            || self.error() == Some(REPLY_LOST.as_bytes())
            || self.bytes.as_ref() == limit::DROPPED
    }

    /// Returns the value or the error. A reply that the session has turned off counts as null.
    pub fn value(&self) -> Frame {
        let decoded = frame::decode(self.bytes.as_ref()).ok().flatten();
        decoded.map_or(Frame::Null, |(value, _)| value)
    }
}

/// The outcomes of a pipeline, in the order of its requests.
#[derive(Default)]
pub struct Replies {
    pub(crate) bytes: Vec<u8>,
    /// Where each reply ends.
    pub(crate) ends: SmallVec<usize, 2>,
}

impl Replies {
    /// Returns where the reply with this index begins.
    pub(crate) fn start(&self, index: usize) -> usize {
        index.checked_sub(1).map_or(0, |before| self.ends[before])
    }

    pub fn iter(&self) -> impl Iterator<Item = Reply<&[u8]>> {
        let ends = self.ends.iter().enumerate();
        ends.map(|(index, end)| Reply::new(&self.bytes[self.start(index)..*end]))
    }

    /// Returns the size of its buffers, used or not.
    pub fn allocated_bytes(&self) -> usize {
        self.bytes.capacity() + self.ends.capacity() * size_of::<usize>()
    }

    /// Returns all replies, one after the other.
    pub fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }

    /// Replaces whole replies from the index `first` on. That of a forwarded request is empty until then.
    pub(crate) fn correct(&mut self, first: usize, mut edits: Vec<Edit>) {
        sort(&mut edits);
        let mut left = edits.iter().peekable();
        let (mut old_start, mut new_end) = (self.start(first), self.start(first));
        for end in &mut self.ends[first..] {
            let old = old_start..*end;
            let edit = left.next_if(|(range, _)| *range == old);
            new_end += edit.map_or(old.len(), |(_, bytes)| bytes.len());
            (old_start, *end) = (old.end, new_end);
        }
        apply(edits, &mut self.bytes);
        debug_assert_eq!(new_end, self.bytes.len());
    }
}

/// Range of the output, and the bytes that replace it.
pub(crate) type Edit = (Range<usize>, Vec<u8>);

/// An insertion at the start of another range comes before it. Insertions at the same position keep their order.
fn sort(edits: &mut [Edit]) {
    edits.sort_by_key(|(range, _)| (range.start, range.end));
}

pub(crate) fn apply(mut edits: Vec<Edit>, out: &mut Vec<u8>) {
    if edits.is_empty() {
        return;
    }
    sort(&mut edits);
    let added: usize = edits.iter().map(|(_, bytes)| bytes.len()).sum();
    // Earlier replies stay where they are: a client that reads late may have very many.
    let start = edits[0].0.start;
    let tail = out.split_off(start);
    out.reserve(tail.len() + added);
    let mut copied = 0;
    for (range, bytes) in edits {
        out.extend_from_slice(&tail[copied..range.start - start]);
        out.extend_from_slice(&bytes);
        copied = range.end - start;
    }
    out.extend_from_slice(&tail[copied..]);
}

/// Returns the code and the message of an encoded error; `None` for any other reply.
pub fn error_line(reply: &[u8]) -> Option<&[u8]> {
    let line = reply.strip_prefix(b"-")?;
    Some(line.strip_suffix(b"\r\n").unwrap_or(line))
}

/// Returns the content of an encoded bulk string; `None` for any other reply.
pub fn bulk(mut reply: &[u8]) -> Option<&[u8]> {
    let token = frame::next_token(&mut reply)?;
    (token.kind == b'$' && token.number >= 0).then_some(token.content)
}

/// Decodes the message in the reply to an internal command; `None` if it is an error.
pub fn decode<T: DeserializeOwned>(reply: &[u8]) -> Option<T> {
    postcard::from_bytes(bulk(reply)?).ok()
}

/// Returns the reply that `write` writes.
pub fn encoded(resp: RespVersion, write: impl FnOnce(&mut ReplyWriter<'_>)) -> Vec<u8> {
    let mut out = Vec::new();
    write(&mut ReplyWriter::new(&mut out, resp));
    out
}

/// Returns an encoded error.
pub fn error(resp: RespVersion, line: &[u8]) -> Vec<u8> {
    encoded(resp, |reply| reply.error(line))
}

/// Appends the error of a command that was executed, and counts the call as failed.
#[cold]
pub(crate) fn write_failure(
    node: &Node,
    command: &Command,
    resp: RespVersion,
    error: &CommandError,
    out: &mut Vec<u8>,
) {
    let counters = node.statistics.command(command.index);
    counters.failed.fetch_add(1, Relaxed);
    write_error(node, resp, error, out);
}

/// Appends an error reply, and counts the error.
#[cold]
pub fn write_error(node: &Node, resp: RespVersion, error: &CommandError, out: &mut Vec<u8>) {
    let line = error.to_line();
    node.statistics.count_error(&String::from_utf8_lossy(&line));
    ReplyWriter::new(out, resp).error(line);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_are_put_in_their_places() {
        let mut out = b"aabbcc".to_vec();
        let edits = vec![
            (2..4, b"B".to_vec()),
            (4..6, b"".to_vec()),
            (2..2, b"1".to_vec()),
            (2..2, b"2".to_vec()),
            (0..0, b"0".to_vec()),
            (6..6, b"3".to_vec()),
        ];
        apply(edits, &mut out);
        assert_eq!(out, b"0aa12B3");
    }

    #[test]
    fn each_request_keeps_its_reply_when_others_are_filled_in_or_replaced() {
        let mut replies = Replies {
            bytes: b":0\r\n+OK\r\n:4\r\n".to_vec(),
            ends: [4, 4, 4, 9, 13, 13].into_iter().collect(),
        };
        let edits = [
            (4..9, "-NOQUORUM x\r\n"),
            (4..4, ":1\r\n"),
            (4..4, ":22\r\n"),
            (13..13, ":5\r\n"),
        ];
        replies.correct(1, edits.map(|(range, text)| (range, text.into())).into());
        let texts = replies
            .iter()
            .map(|it| str::from_utf8(it.bytes).unwrap().trim());
        assert_eq!(
            Vec::from_iter(texts),
            [":0", ":1", ":22", "-NOQUORUM x", ":4", ":5"]
        );
    }

    #[test]
    fn a_lost_reply_is_not_asked_for_again() {
        let is_final = |line| Reply::new(error(RespVersion::Resp2, line)).is_final();
        assert!(is_final(REPLY_LOST.as_bytes()) && !is_final(WRITE_UNKNOWN));
    }

    #[test]
    fn a_code_counts_as_a_whole() {
        assert_eq!(
            Status::of(b"-BUSY Redis is busy\r\n"),
            Status::Refused(Refusal::Overloaded)
        );
        assert_eq!(Status::of(b"-BUSYKEY Target key\r\n"), Status::Failed);
        assert_eq!(Status::of(limit::TOO_LARGE), Status::Failed);
    }
}
