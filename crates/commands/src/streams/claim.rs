//! Transfer of pending entries to another consumer: `XCLAIM`, `XAUTOCLAIM`.

use std::collections::BTreeMap;

use coterie_executor::cold::pages::Loader;
use coterie_executor::{Call, CommandError, CommandResult, OffloadPolicy};
use coterie_protocol::text::parse_i64;
use coterie_protocol::{ReplyWriter, Request};
use coterie_store::{Fields, Group, Pending, PendingState, StreamId, StreamView};

use super::change::Change;
use super::consumer::{Attempt, Received};
use super::id::{first_of_range, id};
use super::release::{delivered_again, is_released};
use super::reply::{write_entry, write_id};
use super::{c_text, group, integer};

/// Number of pending entries that `XAUTOCLAIM` examines for each one that it may return.
const ATTEMPTS: usize = 10;
const COUNT_MAX: i64 = i64::MAX / 16;

/// Conditions for claiming an entry, and its state afterwards.
#[derive(Clone, Copy)]
struct Terms {
    now_ms: u64,
    min_idle_ms: i64,
    delivered_ms: u64,
    /// New number of deliveries; `None` to continue the present count.
    deliveries: Option<u64>,
    /// `FORCE`: also claims entries that are not pending.
    force: bool,
    /// `JUSTID`: returns only ids, which does not count as a delivery.
    ids_only: bool,
}

impl Terms {
    fn new(now_ms: u64, min_idle_ms: i64) -> Self {
        Terms {
            now_ms,
            min_idle_ms,
            delivered_ms: now_ms,
            deliveries: None,
            force: false,
            ids_only: false,
        }
    }

    fn is_idle(&self, delivered_ms: u64) -> bool {
        let idle_ms = self.now_ms as i64 - delivered_ms as i64;
        self.min_idle_ms == 0 || idle_ms >= self.min_idle_ms
    }

    /// Returns whether a pending entry may be claimed. One that was given back always may.
    fn admits(&self, pending: &Pending) -> bool {
        is_released(pending) || self.is_idle(pending.delivered_ms)
    }

    /// Returns a number of deliveries after the claim.
    fn count(&self, before: u64) -> u64 {
        if self.ids_only {
            before
        } else {
            delivered_again(before)
        }
    }

    /// Asks to write this many entries.
    fn allow_reply(
        &self,
        offload_policy: &OffloadPolicy,
        stream: StreamView<'_>,
        count: usize,
    ) -> CommandResult {
        offload_policy.allow_part(stream, if self.ids_only { 0 } else { count })
    }

    fn write(&self, reply: &mut ReplyWriter<'_>, entry: (StreamId, Fields<'_>)) {
        if self.ids_only {
            write_id(reply, entry.0);
        } else {
            write_entry(reply, entry);
        }
    }
}

fn min_idle(text: &[u8], error: &'static str) -> Result<i64, CommandError> {
    let parsed = parse_i64(text).ok_or(CommandError::line(error))?;
    Ok(parsed.max(0))
}

/// `XCLAIM`: transfers the pending entries with these ids to a consumer.
pub fn xclaim(call: &mut Call<'_, '_>) -> CommandResult {
    let request = call.request;
    let (key, name, consumer) = (request.arg(1), request.arg(2), request.arg(3));
    let now_ms = call.transaction.now_ms();
    // The data's time is held back while a source is followed, so the deliveries of that are all in its future.
    let latest_ms = match call.node.inbound.is_on() {
        true => call.node.now_ms().max(now_ms),
        false => now_ms,
    };
    let loader = call.loader();
    let (stream, group) = group(call.transaction, call.database, key, name)?;
    let (mut claim, last_id) = Claim::parse(request, now_ms)?;
    claim
        .terms
        .allow_reply(call.offload_policy, stream, claim.ids.len())?;
    loader.load_ids(stream, claim.ids.iter().copied())?;
    // The clocks of clients may differ a little: a time in the future means now.
    claim.terms.delivered_ms = claim.terms.delivered_ms.min(latest_ms);
    let mut change = Change::new(call.node);
    let mut state = group.state();
    if last_id > state.last_delivered {
        state.last_delivered = last_id;
        change.group(name, &state);
    }
    let attempt = Attempt::new(group, name, consumer);
    let mark = call.reply.begin_array();
    let claimed = claim.make(group, stream, call.reply);
    call.reply.end_array(mark, claimed.count);
    for (id, state) in claimed.changed {
        match state {
            None => change.settle(name, id),
            Some((delivered_ms, deliveries)) => {
                let state = PendingState {
                    consumer,
                    delivered_ms,
                    deliveries,
                };
                change.pending(name, id, &state);
            }
        }
    }
    attempt.finish(call, key, change, received(claimed.count > 0))
}

fn received(has_claimed: bool) -> Received {
    match has_claimed {
        true => Received::Pending,
        false => Received::Nothing,
    }
}

/// Arguments of `XCLAIM`.
struct Claim {
    ids: Vec<StreamId>,
    terms: Terms,
}

/// Result of `XCLAIM`: time and number of deliveries for each id, or `None` if the entry is no longer pending.
struct Claimed {
    changed: BTreeMap<StreamId, Option<(u64, u64)>>,
    count: usize,
}

impl Claim {
    /// Parses the arguments. Also returns the id given with `LASTID`.
    fn parse(request: Request<'_>, now_ms: u64) -> Result<(Self, StreamId), CommandError> {
        let min_idle_ms = min_idle(
            request.arg(4),
            "ERR Invalid min-idle-time argument for XCLAIM",
        )?;
        let ids: Vec<StreamId> = request
            .iter()
            .skip(5)
            .map_while(|text| id(text).ok())
            .collect();
        let terms = Terms::new(now_ms, min_idle_ms);
        let mut claim = Claim { ids, terms };
        let last_id = claim.parse_options(request)?;
        Ok((claim, last_id))
    }

    /// Parses the options after the ids. Returns the id given with `LASTID`.
    fn parse_options(&mut self, request: Request<'_>) -> Result<StreamId, CommandError> {
        let Claim { ids, terms } = self;
        let now_ms = terms.now_ms;
        let mut last_id = StreamId::MIN;
        let mut delivered_ms = -1;
        let mut at = 5 + ids.len();
        while let Some(word) = request.get(at) {
            let is = |name: &str| word.eq_ignore_ascii_case(name.as_bytes());
            let value = request.get(at + 1);
            let number = |error: &'static str| {
                let number = value.and_then(parse_i64);
                number.ok_or(CommandError::line(error))
            };
            at += 2;
            match value {
                _ if is("force") => {
                    terms.force = true;
                    at -= 1;
                }
                _ if is("justid") => {
                    terms.ids_only = true;
                    at -= 1;
                }
                Some(_) if is("idle") => {
                    let idle = number("ERR Invalid IDLE option argument for XCLAIM")?;
                    delivered_ms = (now_ms as i64).wrapping_sub(idle);
                }
                Some(_) if is("time") => {
                    delivered_ms = number("ERR Invalid TIME option argument for XCLAIM")?;
                }
                Some(_) if is("retrycount") => {
                    let count = number("ERR Invalid RETRYCOUNT option argument for XCLAIM")?;
                    terms.deliveries = u64::try_from(count).ok();
                }
                Some(value) if is("lastid") => last_id = id(value)?,
                _ => {
                    return Err(CommandError::quoting(
                        "ERR Unrecognized XCLAIM option '",
                        c_text(word),
                        "'",
                    ));
                }
            }
        }
        terms.delivered_ms = u64::try_from(delivered_ms).unwrap_or(now_ms);
        Ok(last_id)
    }

    /// Claims entries and writes them to the reply.
    fn make(&self, group: &Group, stream: StreamView<'_>, reply: &mut ReplyWriter<'_>) -> Claimed {
        let terms = &self.terms;
        let mut claimed = Claimed {
            changed: BTreeMap::new(),
            count: 0,
        };
        for &id in &self.ids {
            // An id may be given more than once.
            let known = match claimed.changed.get(&id) {
                Some(state) => state.map(|(at_ms, deliveries)| (terms.is_idle(at_ms), deliveries)),
                None => (group.pending().get(&id)).map(|it| (terms.admits(it), it.deliveries)),
            };
            let Some(fields) = stream.fields(id) else {
                if known.is_some() {
                    claimed.changed.insert(id, None);
                }
                continue;
            };
            let before = match known {
                Some((false, _)) => continue,
                Some((true, deliveries)) => deliveries,
                // An entry that was not pending counts as delivered once before.
                None if terms.force => 1,
                None => continue,
            };
            let counted = terms.count(before);
            let deliveries = terms.deliveries.unwrap_or(counted);
            let state = Some((terms.delivered_ms, deliveries));
            claimed.changed.insert(id, state);
            terms.write(reply, (id, fields));
            claimed.count += 1;
        }
        claimed
    }
}

/// `XAUTOCLAIM`: transfers entries that have been pending for long enough to a consumer.
pub fn xautoclaim(call: &mut Call<'_, '_>) -> CommandResult {
    let request = call.request;
    let (key, name, consumer) = (request.arg(1), request.arg(2), request.arg(3));
    let now_ms = call.transaction.now_ms();
    let min_idle_ms = min_idle(
        request.arg(4),
        "ERR Invalid min-idle-time argument for XAUTOCLAIM",
    )?;
    let first = first_of_range(request.arg(5))?;
    let (count, ids_only) = options(call)?;
    let terms = Terms {
        ids_only,
        ..Terms::new(now_ms, min_idle_ms)
    };
    let loader = call.loader();
    let (stream, group) = group(call.transaction, call.database, key, name)?;
    let attempts = count.saturating_mul(ATTEMPTS);
    (call.offload_policy).allow_elements(attempts.min(group.pending().len()))?;
    let attempt = Attempt::new(group, name, consumer);
    let mut walk = Walk {
        name,
        consumer,
        terms,
        offload_policy: call.offload_policy,
        loader,
        change: Change::new(call.node),
    };
    let has_claimed = walk.run(group, stream, first, count, call.reply)?;
    attempt.finish(call, key, walk.change, received(has_claimed))
}

/// Returns how many entries `XAUTOCLAIM` may return, and whether only their ids.
fn options(call: &Call<'_, '_>) -> Result<(usize, bool), CommandError> {
    let request = call.request;
    let (mut count, mut ids_only) = (100, false);
    let mut at = 6;
    while let Some(word) = request.get(at) {
        if word.eq_ignore_ascii_case(b"count") && at + 1 < request.len() {
            let number = integer(call, at + 1).ok();
            count = number
                .filter(|number| (1..=COUNT_MAX).contains(number))
                .ok_or(CommandError::line("ERR COUNT must be > 0"))?;
            at += 2;
        } else if word.eq_ignore_ascii_case(b"justid") {
            ids_only = true;
            at += 1;
        } else {
            return Err(CommandError::Syntax);
        }
    }
    Ok((count as usize, ids_only))
}

/// Scan of the pending entries of a group.
struct Walk<'a> {
    name: &'a [u8],
    consumer: &'a [u8],
    terms: Terms,
    offload_policy: &'a OffloadPolicy,
    loader: Loader<'a>,
    change: Change,
}

impl Walk<'_> {
    /// Claims entries that have been idle for long enough, and removes deleted ones from the pending entries. Writes
    /// the id to continue from, the claimed entries and the ids of the deleted ones. Returns whether any entry was
    /// claimed.
    fn run(
        &mut self,
        group: &Group,
        stream: StreamView<'_>,
        first: StreamId,
        count: usize,
        reply: &mut ReplyWriter<'_>,
    ) -> Result<bool, CommandError> {
        let mut pending = group.pending().range(first..);
        let mut attempts = count.saturating_mul(ATTEMPTS);
        let (mut claimed, mut deleted) = (Vec::new(), Vec::new());
        while attempts > 0 && claimed.len() + deleted.len() < count {
            attempts -= 1;
            let Some((&id, state)) = pending.next() else {
                break;
            };
            let Some(fields) = self.loader.fields(stream, id)? else {
                self.change.settle(self.name, id);
                deleted.push(id);
                continue;
            };
            if !self.terms.admits(state) {
                continue;
            }
            let next = PendingState {
                consumer: self.consumer,
                delivered_ms: self.terms.delivered_ms,
                deliveries: self.terms.count(state.deliveries),
            };
            self.change.pending(self.name, id, &next);
            claimed.push((id, fields));
        }
        self.terms
            .allow_reply(self.offload_policy, stream, claimed.len())?;
        reply.array(3);
        write_id(reply, pending.next().map_or(StreamId::MIN, |(id, _)| *id));
        reply.array(claimed.len());
        for entry in &claimed {
            self.terms.write(reply, entry.clone());
        }
        reply.array(deleted.len());
        deleted.iter().for_each(|id| write_id(reply, *id));
        Ok(!claimed.is_empty())
    }
}
