//! `XREAD` and the arguments that it shares with `XREADGROUP`.

use std::ops::Range;
use std::time::Duration;

use coterie_executor::call::wait::{Patience, Wait};
use coterie_executor::cold::pages::Direction;
use coterie_executor::spec::Positions;
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_protocol::text::parse_i64;
use coterie_protocol::{OwnedRequest, Request, frame};
use coterie_store::{Kind, StreamId, StreamView};

use super::budget::Budget;
use super::id::id;
use super::reply::{write_entry, write_streams};
use super::stream;
use crate::timeout::milliseconds;
use crate::value::stream_of;

/// Maximum number of entries per stream that Redis 7.0 returns after a wait, if `COUNT` is not given.
const COUNT_AFTER_WAITING: usize = 1000;
/// Length of the header of a reply with one stream, `*1` or `%1`, which `MAXSIZE` does not count.
const ONE_STREAM_BYTES: usize = 4;

/// The arguments of `XREAD` and `XREADGROUP`.
pub struct Reading<'a> {
    /// Time to wait for entries (`BLOCK`). `Some(None)` waits for ever, `None` does not wait.
    pub block: Option<Option<Duration>>,
    /// Maximum number of entries per stream; 0 for no limit.
    pub count: usize,
    /// Limits for all streams together.
    pub budget: Budget,
    /// `NOACK`: delivered entries do not become pending.
    pub no_ack: bool,
    /// `CLAIM`: pending entries that have been idle for this many milliseconds are delivered before new ones.
    pub min_idle_ms: Option<u64>,
    /// Names of the group and the consumer.
    pub group: Option<(&'a [u8], &'a [u8])>,
    /// Positions of the keys among the arguments; the same number of ids follows.
    pub keys: Range<usize>,
}

impl<'a> Reading<'a> {
    /// Parses the arguments.
    ///
    /// # Errors
    /// The arguments are invalid. The texts are those of Redis.
    pub fn parse(request: Request<'a>, is_group: bool) -> Result<Self, CommandError> {
        let mut reading = Reading {
            block: None,
            count: 0,
            budget: Budget::default(),
            no_ack: false,
            min_idle_ms: None,
            group: None,
            keys: 0..0,
        };
        let mut at = 1;
        while at < request.len() {
            let more = request.len() - at - 1;
            let is = |name: &str| request.arg(at).eq_ignore_ascii_case(name.as_bytes());
            if is("block") && more > 0 {
                reading.block = Some(milliseconds(request.arg(at + 1))?);
                at += 2;
            } else if is("count") && more > 0 {
                let count = parse_i64(request.arg(at + 1)).ok_or(CommandError::NotInteger)?;
                reading.count = usize::try_from(count).unwrap_or(0);
                at += 2;
            } else if is("maxcount") && more > 0 {
                reading.budget.entries_max = Some(Budget::parse("MAXCOUNT", request.arg(at + 1))?);
                at += 2;
            } else if is("maxsize") && more > 0 {
                reading.budget.bytes_max = Some(Budget::parse("MAXSIZE", request.arg(at + 1))?);
                at += 2;
            } else if is("streams") && more > 0 {
                reading.keys = streams(request, at + 1, is_group)?;
                break;
            } else if is("group") && more >= 2 {
                only_in_group(is_group, "GROUP")?;
                reading.group = Some((request.arg(at + 1), request.arg(at + 2)));
                at += 3;
            } else if is("claim") && more > 0 {
                only_in_group(is_group, "CLAIM")?;
                reading.min_idle_ms = Some(min_idle(request.arg(at + 1))?);
                at += 2;
            } else if is("noack") {
                only_in_group(is_group, "NOACK")?;
                reading.no_ack = true;
                at += 1;
            } else {
                return Err(CommandError::Syntax);
            }
        }
        if reading.keys.is_empty() {
            return Err(CommandError::Syntax);
        }
        if reading
            .budget
            .entries_max
            .is_some_and(|max| max < reading.count)
        {
            return Err(CommandError::line(
                "ERR MAXCOUNT must be greater than or equal to COUNT",
            ));
        }
        Ok(reading)
    }

    /// Returns the id argument of the stream with this index.
    pub fn id(&self, request: Request<'a>, index: usize) -> &'a [u8] {
        request.arg(self.keys.end + index)
    }

    /// Returns the key of the stream with this index.
    pub fn key(&self, request: Request<'a>, index: usize) -> &'a [u8] {
        request.arg(self.keys.start + index)
    }

    /// Returns the maximum number of entries per stream for this call.
    pub fn limit(&self, patience: Patience<'_>) -> usize {
        match (self.count, patience) {
            (0, Patience::Used(..)) => COUNT_AFTER_WAITING,
            (0, Patience::Allowed) => usize::MAX,
            (count, _) => count,
        }
    }

    /// Replies that there are no entries, or waits for some if `BLOCK` was given. `refine` completes the wait.
    pub fn nothing(
        self,
        call: &mut Call<'_, '_>,
        refine: impl FnOnce(Wait) -> Wait,
    ) -> CommandResult {
        let Some(timeout) = self.block else {
            call.reply.null_array();
            return Ok(());
        };
        call.wait(refine(Wait::new(Kind::Stream, timeout, self.keys)))
    }
}

fn min_idle(text: &[u8]) -> Result<u64, CommandError> {
    let idle = parse_i64(text).ok_or(CommandError::line(
        "ERR min-idle-time is not an integer or out of range",
    ))?;
    u64::try_from(idle)
        .map_err(|_| CommandError::line("ERR min-idle-time must be a positive integer"))
}

/// Returns the positions of the keys that follow `STREAMS`.
fn streams(
    request: Request<'_>,
    first: usize,
    is_group: bool,
) -> Result<Range<usize>, CommandError> {
    let rest = request.len() - first;
    if rest.is_multiple_of(2) {
        return Ok(first..first + rest / 2);
    }
    let (command, ids) = match is_group {
        true => ("xreadgroup", "an ID or '>'"),
        false => ("xread", "an ID, '+', or '$'"),
    };
    Err(CommandError::err(format_args!(
        "Unbalanced '{command}' list of streams: for each stream key {ids} must be specified."
    )))
}

fn only_in_group(is_group: bool, option: &str) -> Result<(), CommandError> {
    if is_group {
        return Ok(());
    }
    Err(CommandError::err(format_args!(
        "The {option} option is only supported by XREADGROUP. You called XREAD instead."
    )))
}

/// Returns the positions of the keys of `XREAD` and `XREADGROUP`.
pub fn keys(request: Request<'_>) -> Positions {
    let mut at = 1;
    while let Some(word) = request.get(at) {
        let is = |name: &str| word.eq_ignore_ascii_case(name.as_bytes());
        at += match () {
            () if is("block") || is("count") || is("claim") => 2,
            () if is("maxcount") || is("maxsize") => 2,
            () if is("group") => 3,
            () if is("noack") => 1,
            () if is("streams") => {
                let rest = request.len() - at - 1;
                let first = at + 1;
                let count = if rest.is_multiple_of(2) { rest / 2 } else { 0 };
                return Positions {
                    range: first..first + count,
                    ..Positions::default()
                };
            }
            () => break,
        };
    }
    Positions::default()
}

/// `XREAD`: returns the entries after the given ids.
pub fn xread(call: &mut Call<'_, '_>) -> CommandResult {
    let request = call.request;
    let reading = Reading::parse(request, false)?;
    let patience = call.resumption();
    let mut after = Vec::new();
    for index in 0..reading.keys.len() {
        let key = reading.key(request, index);
        let entry = call.transaction.get(call.database, key);
        // After a wait, a stream that is named twice is served once.
        let is_used = matches!(patience, Patience::Used(..));
        let is_again = is_used && after.iter().any(|after| *after != StreamId::MAX);
        if is_again || patience.ignores(key, entry) {
            // No id is higher, so the stream is left out.
            after.push(StreamId::MAX);
            continue;
        }
        let stream = stream_of(entry)?;
        after.push(match super::c_text(reading.id(request, index)) {
            b"$" => stream.map_or(StreamId::MIN, StreamView::last_id),
            // In an empty stream, the entry that is last after a wait.
            b"+" => stream.and_then(|stream| stream.top_id().previous()).unwrap_or_default(),
            b">" => {
                return Err(CommandError::line(
                    "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.",
                ));
            }
            _ => id(reading.id(request, index))?,
        });
    }
    let (limit, budget, start) = (reading.limit(patience), &reading.budget, call.reply.len());
    let loader = call.loader();
    let (transaction, database) = (&mut *call.transaction, call.database);
    let served = write_streams(call.reply, 0..after.len(), |reply, index| {
        let key = reading.key(request, index);
        if after[index] == StreamId::MAX || budget.is_spent(reply.len() - start) {
            return Ok(false);
        }
        let Some(stream) = stream(transaction, database, key)? else {
            return Ok(false);
        };
        let new = loader.indices_after(stream, after[index], budget.limit(limit))?;
        if new.is_empty() {
            return Ok(false);
        }
        call.offload_policy.allow_part(stream, new.len())?;
        reply.bulk(key);
        let (mark, mut count) = (reply.begin_array(), 0);
        loader.read(stream, new, Direction::Forward, |part, indices| {
            for entry in part.entries(indices) {
                if !budget.take(reply.len() - start) {
                    return Ok(false);
                }
                write_entry(reply, entry);
                count += 1;
            }
            Ok(!reply.has_overflowed())
        })?;
        reply.end_array(mark, count);
        Ok::<bool, CommandError>(true)
    })?;
    if served {
        return Ok(());
    }
    let repeated = spelled_out(request, &reading, &after);
    reading.nothing(call, |wait| match repeated {
        Some(request) => wait.repeating(request),
        None => wait,
    })
}

/// Makes the reads of single streams keep to the budget of their request together, given their replies. Returns whether
/// those have too many entries.
pub(crate) fn fit_reads(
    request: Request<'_>,
    reads: &mut Vec<OwnedRequest>,
    replies: &[&[u8]],
) -> bool {
    let Ok(Reading { budget, .. }) = Reading::parse(request, true) else {
        return false;
    };
    if budget.entries_max.is_none() && budget.bytes_max.is_none() {
        return false;
    }
    let mut bytes = 0;
    for (index, reply) in replies.iter().enumerate() {
        let Some((head_bytes, entries)) = split_reply(reply) else {
            continue;
        };
        let (mut size, was_spent) = (bytes + head_bytes, budget.is_spent(bytes));
        let fits = |entry: &&&[u8]| {
            let has_room = budget.take(size);
            size += entry.len();
            has_room
        };
        let count = entries.iter().take_while(fits).count();
        if count > 0 {
            // Also if all of them fit, since `CLAIM` may find more by the next run.
            let mut words = Vec::from_iter(reads[index].request().iter());
            let (at, digits) = (words.len() - 3, count.to_string());
            words.splice(at..at, [&b"COUNT"[..], digits.as_bytes()]);
            reads[index] = OwnedRequest::new(&words);
        }
        if was_spent || count < entries.len() {
            reads.truncate(index + usize::from(count > 0));
            return true;
        }
        bytes += reply.len() - ONE_STREAM_BYTES;
    }
    false
}

/// Returns the bytes that count before the first entry of a reply with one stream, and its entries; `None` for a null.
fn split_reply(reply: &[u8]) -> Option<(usize, Vec<&[u8]>)> {
    let stream = reply.get(ONE_STREAM_BYTES..)?;
    let mut rest = stream;
    // RESP2 has an array around the key and its entries.
    while frame::next_token(&mut rest)?.kind != b'$' {}
    Some((stream.len() - rest.len(), frame::elements(rest)?))
}

/// Returns the request with explicit ids in place of `$`, which means the last id at this moment; `None` if there is no
/// `$`.
///
/// The last entry may not be committed yet. If a failover loses it, the reader skips new entries up to its id.
fn spelled_out(
    request: Request<'_>,
    reading: &Reading<'_>,
    after: &[StreamId],
) -> Option<OwnedRequest> {
    let ids_at = reading.keys.end;
    let mut ids = request.iter().skip(ids_at);
    if !ids.any(|id| super::c_text(id) == b"$") {
        return None;
    }
    let mut words: Vec<Vec<u8>> = request.iter().take(ids_at).map(<[u8]>::to_vec).collect();
    for (given, id) in request.iter().skip(ids_at).zip(after) {
        words.push(match super::c_text(given) {
            b"$" => format!("{}-{}", id.ms, id.sequence).into_bytes(),
            _ => given.to_vec(),
        });
    }
    Some(OwnedRequest::new(&words))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> OwnedRequest {
        OwnedRequest::new(&line.split(' ').collect::<Vec<_>>())
    }

    #[test]
    fn keys_are_found_behind_options_that_look_like_them() {
        let found = |line: &str| keys(words(line).request()).range;
        assert_eq!(found("XREAD STREAMS a b 0 0"), 2..4);
        assert_eq!(found("XREAD COUNT streams STREAMS streams 0"), 4..5);
        assert_eq!(
            found("XREADGROUP GROUP streams block NOACK STREAMS a >"),
            6..7
        );
        assert!(found("XREAD STREAMS a b 0").is_empty());
        assert!(found("XREAD FOO STREAMS a 0").is_empty());
        assert!(found("XREAD COUNT 1 STREAMS").is_empty());
    }
}
