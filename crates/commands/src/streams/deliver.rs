//! `XREADGROUP`: delivers each entry to one consumer of a group.

use std::ops::Bound;
use std::time::Duration;

use coterie_base::working_memory::SMALL_BYTES;
use coterie_executor::call::wait::Patience;
use coterie_executor::cold::pages::{Direction, Loader};
use coterie_executor::reply::limit;
use coterie_executor::working_memory::check_reply;
use coterie_executor::{Call, CommandError, CommandResult, OffloadPolicy};
use coterie_protocol::ReplyWriter;
use coterie_store::{Group, Kind, Paged, Pending, PendingState, StreamId, StreamView, Weighed};

use super::budget::Budget;
use super::change::Change;
use super::consumer::{Attempt, Received};
use super::id::id;
use super::progress::Progress;
use super::read::Reading;
use super::release::{delivered_again, is_held};
use super::reply::{write_claimed, write_entry, write_id};
use super::{no_group, stream};
use crate::value::stream_of;

/// Bytes that the id and the headers of an entry take in a reply, roughly.
const ENTRY_BYTES: usize = 64;

/// Least time until a client that waits with `CLAIM` looks again, so that short idle times don't keep it busy.
const LOOKS_APART: Duration = Duration::from_millis(100);

/// Entries of a stream that a consumer asks for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wanted {
    /// `>`: entries that were not delivered to any consumer of the group.
    New,
    /// Pending entries of this consumer after this id.
    History(StreamId),
    /// None, because this call serves another stream.
    Nothing,
}

/// `XREADGROUP`: delivers entries to a consumer of a group.
pub fn xreadgroup(call: &mut Call<'_, '_>) -> CommandResult {
    let request = call.request;
    let reading = Reading::parse(request, true)?;
    let Some((group, consumer)) = reading.group else {
        return Err(CommandError::line(
            "ERR Missing GROUP option for XREADGROUP",
        ));
    };
    // Later versions execute the command like a new one after a wait, also if its stream is gone.
    let is_7_0 = call.node.acts_as_redis_7_0();
    let patience = if is_7_0 {
        call.patience
    } else {
        Patience::Allowed
    };
    let mut wanted = Vec::new();
    for index in 0..reading.keys.len() {
        let key = reading.key(request, index);
        let given = reading.id(request, index);
        // After a wait, a stream that is named twice is served once.
        let is_used = matches!(patience, Patience::Used(..));
        wanted.push(if is_used && wanted.contains(&Wanted::New) {
            Wanted::Nothing
        } else {
            wanted_of(call, patience, key, given, group)?
        });
    }
    let delivery = Delivery {
        group,
        consumer,
        no_ack: reading.no_ack,
        min_idle_ms: reading.min_idle_ms,
        limit: reading.budget.limit(reading.limit(patience)),
        budget: &reading.budget,
        is_7_0,
        offload_policy: call.offload_policy,
        loader: call.loader(),
    };
    if wanted.len() > 1 && call.transaction.may_have_stubs() {
        // A damaged page must fail the command before the first stream is changed.
        for (index, wanted) in wanted.iter().enumerate() {
            delivery.load_key(call, reading.key(request, index), *wanted)?;
        }
    }
    // Entries are written to a buffer first: `deliver` needs the whole call, to which the reply belongs.
    let mut written = Vec::new();
    let mut out = call.reply.part(&mut written);
    let served = super::reply::write_streams(&mut out, 0..wanted.len(), |reply, index| {
        let key = reading.key(request, index);
        let limit = reading.budget.limit(delivery.limit);
        Delivery { limit, ..delivery }.deliver(call, reply, key, wanted[index])
    })?;
    if !served {
        let keys = reading.keys.clone().map(|at| request.arg(at));
        let due = keys.filter_map(|key| delivery.next_claim(call, key)).min();
        return reading.nothing(call, |wait| wait.anew_after(due));
    }
    call.reply.append(&out);
    Ok(())
}

/// Returns which entries of the stream at a key are asked for.
fn wanted_of(
    call: &mut Call<'_, '_>,
    patience: Patience<'_>,
    key: &[u8],
    given: &[u8],
    group: &[u8],
) -> Result<Wanted, CommandError> {
    let entry = call.transaction.get(call.database, key);
    if let Patience::Used(_, ready) = patience {
        if ready != key {
            return Ok(Wanted::Nothing);
        }
        let stream = entry.filter(|entry| entry.kind() == Kind::Stream);
        let Some(stream) = stream.and_then(|entry| entry.stream()) else {
            return Err(CommandError::line(
                "UNBLOCKED the stream key no longer exists",
            ));
        };
        return match stream.group(group) {
            Some(_) => Ok(Wanted::New),
            None => Err(CommandError::line(
                "NOGROUP the consumer group this client was blocked on no longer exists",
            )),
        };
    }
    let found = stream_of(entry)?.and_then(|stream| stream.group(group));
    if found.is_none() {
        return Err(no_group(key, group, " in XREADGROUP with GROUP option"));
    }
    match super::c_text(given) {
        b"$" => Err(CommandError::line(
            "ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by specifying a proper ID, or use the > ID to get new messages. The $ ID would just return an empty result set.",
        )),
        b"+" => Err(CommandError::line(
            "ERR The + ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by specifying a proper ID, or use the > ID to get new messages. The + ID would just return an empty result set.",
        )),
        b">" => Ok(Wanted::New),
        _ => Ok(match id(given)? {
            StreamId::MAX => Wanted::New,
            after => Wanted::History(after),
        }),
    }
}

struct Delivery<'a> {
    group: &'a [u8],
    consumer: &'a [u8],
    no_ack: bool,
    min_idle_ms: Option<u64>,
    limit: usize,
    budget: &'a Budget,
    is_7_0: bool,
    offload_policy: &'a OffloadPolicy,
    loader: Loader<'a>,
}

impl Delivery<'_> {
    /// Writes the key and the delivered entries, and records the delivery. Returns false if there is nothing to write.
    fn deliver(
        &self,
        call: &mut Call<'_, '_>,
        reply: &mut ReplyWriter<'_>,
        key: &[u8],
        wanted: Wanted,
    ) -> Result<bool, CommandError> {
        if wanted == Wanted::Nothing || self.budget.is_spent(reply.len()) {
            return Ok(false);
        }
        let now_ms = call.transaction.now_ms();
        let found = stream(call.transaction, call.database, key)?;
        let found = found.and_then(|stream| Some((stream, stream.group(self.group)?)));
        let Some((stream, group)) = found else {
            debug_assert!(false, "it was there, and is locked");
            return Ok(false);
        };
        let last_delivered = group.state().last_delivered;
        let is_behind = stream.top_id() > last_delivered;
        let idle = self.load(group, stream, wanted, now_ms)?;
        let attempt = Attempt::new(group, self.group, self.consumer);
        if wanted == Wanted::New && !is_behind && idle.is_empty() {
            // An entry wakes all consumers that wait, and must not cost a write for each.
            if let Patience::Allowed = call.patience {
                attempt.finish(call, key, Change::new(call.node), Received::Nothing)?;
            }
            return Ok(false);
        }
        if call.offload_policy.allow_part(stream, self.limit).is_err()
            || self.limit.saturating_mul(stream.element_bytes()) > SMALL_BYTES
        {
            let available = match wanted {
                Wanted::History(_) => {
                    (group.consumer(self.consumer)).map_or(0, |it| it.pending().len())
                }
                _ => stream
                    .indices(Bound::Excluded(last_delivered), Bound::Unbounded)
                    .len(),
            };
            // Deliveries from the streams before this one are undone.
            let count = self.limit.min(available + idle.len());
            call.offload_policy.allow_part(stream, count)?;
            // The entries are written twice, and take more room in a reply than in the stream.
            let entry_bytes = stream.element_bytes() + ENTRY_BYTES;
            let allowed = (self.budget.bytes_max).map_or(usize::MAX, |max| max + entry_bytes);
            check_reply(
                call.node,
                2 * (reply.len() + allowed.min(count * entry_bytes)),
            )?;
        }
        reply.bulk(key);
        let mut received = Received::Reply;
        let mut change = Change::new(call.node);
        let mark = reply.begin_array();
        let count = if let Wanted::History(after) = wanted {
            self.give_history(group, stream, after, now_ms, reply, &mut change)
        } else {
            if !self.no_ack || !idle.is_empty() || self.is_7_0 {
                received = Received::Pending;
            }
            let claimed = self.give_idle(&idle, stream, now_ms, reply, &mut change);
            let rest = Delivery {
                limit: self.limit - idle.len(),
                ..*self
            };
            claimed + rest.give_new(group, stream, now_ms, reply, &mut change)
        };
        reply.end_array(mark, count);
        if reply.has_overflowed() {
            // This fails the reply of the call too, before the entries count as delivered.
            call.reply.append(reply);
            return Err(limit::stop());
        }
        if let bytes @ 1.. = call.transaction.reply_room(reply.len()) {
            call.reserve_bytes(bytes)?;
        }
        attempt.finish(call, key, change, received)?;
        Ok(true)
    }

    fn load_key(&self, call: &Call<'_, '_>, key: &[u8], wanted: Wanted) -> CommandResult {
        let entry = call
            .transaction
            .find(call.database, key)
            .filter(|it| it.has_cold_pages());
        if let Some(stream) = entry.and_then(|it| it.stream())
            && let Some(group) = stream.group(self.group)
        {
            self.load(group, stream, wanted, call.transaction.now_ms())?;
        }
        Ok(())
    }

    /// Loads the entries to deliver. Returns those among them that `CLAIM` takes.
    fn load<'g>(
        &self,
        group: &'g Group,
        stream: StreamView<'_>,
        wanted: Wanted,
        now_ms: u64,
    ) -> Result<Vec<(StreamId, &'g Pending)>, CommandError> {
        let (loader, mut idle) = (self.loader, Vec::new());
        if let (Wanted::New, Some(min_idle_ms)) = (wanted, self.min_idle_ms) {
            idle = self.longest_idle(group, stream, now_ms.checked_sub(min_idle_ms))?;
        }
        match wanted {
            Wanted::History(after) => loader.load_ids(stream, self.history(group, after))?,
            Wanted::New if stream.cold_blocks().is_some() => {
                let new = loader.indices_after(
                    stream,
                    group.state().last_delivered,
                    self.limit - idle.len(),
                )?;
                loader.load_next(stream, new, Direction::Forward)?;
                loader.load(stream.cold_for_mark())?;
            }
            _ => {}
        }
        Ok(idle)
    }

    /// Returns the ids of the consumer's pending entries that are delivered again.
    fn history(&self, group: &Group, after: StreamId) -> impl Iterator<Item = StreamId> {
        let above = (Bound::Excluded(after), Bound::Unbounded);
        let ids = group
            .consumer(self.consumer)
            .into_iter()
            .flat_map(move |it| it.pending().range(above));
        ids.copied()
            .filter(move |id| is_held(group, *id))
            .take(self.limit)
    }

    /// Returns the pending entries that were last delivered no later than `until_ms` and still exist, the oldest
    /// deliveries first.
    fn longest_idle<'g>(
        &self,
        group: &'g Group,
        stream: StreamView<'_>,
        until_ms: Option<u64>,
    ) -> Result<Vec<(StreamId, &'g Pending)>, CommandError> {
        let mut idle = Vec::new();
        for (seen, (delivered_ms, id)) in group.delivered_since(0).enumerate() {
            if idle.len() == self.limit || Some(delivered_ms) > until_ms {
                break;
            }
            self.offload_policy.allow_elements(seen)?;
            if self.loader.fields(stream, id)?.is_some() {
                idle.extend(group.pending().get(&id).map(|pending| (id, pending)));
            }
        }
        Ok(idle)
    }

    /// Returns the time until an entry may be idle for long enough; `None` without `CLAIM`. No change of the key tells
    /// of that moment.
    fn next_claim(&self, call: &Call<'_, '_>, key: &[u8]) -> Option<Duration> {
        let min_idle_ms = self.min_idle_ms?;
        let now_ms = call.transaction.now_ms();
        let stream = call.transaction.find(call.database, key)?.stream()?;
        // Those that are idle for longer were deleted, or they would have been delivered.
        let since_ms = (now_ms + 1).saturating_sub(min_idle_ms);
        let oldest = stream.group(self.group)?.delivered_since(since_ms).next();
        let longest = oldest.map_or(0, |(delivered_ms, _)| now_ms.saturating_sub(delivered_ms));
        Some(Duration::from_millis(min_idle_ms - longest).max(LOOKS_APART))
    }

    /// Delivers entries that are pending for any consumer to this one. Returns their number.
    fn give_idle(
        &self,
        idle: &[(StreamId, &Pending)],
        stream: StreamView<'_>,
        now_ms: u64,
        reply: &mut ReplyWriter<'_>,
        change: &mut Change,
    ) -> usize {
        let mut count = 0;
        let entries = idle
            .iter()
            .filter_map(|(id, before)| Some((*id, stream.fields(*id)?, before)));
        for (id, fields, before) in entries {
            if !self.budget.take(reply.len()) {
                break;
            }
            count += 1;
            let idle_ms = now_ms.saturating_sub(before.state().delivery_time());
            write_claimed(reply, (id, fields), idle_ms, before.deliveries);
            let pending = PendingState {
                consumer: self.consumer,
                delivered_ms: now_ms,
                deliveries: delivered_again(before.deliveries),
            };
            change.pending(self.group, id, &pending);
        }
        count
    }

    /// Delivers the entries after the last one that the group received. Returns their number.
    fn give_new(
        &self,
        group: &Group,
        stream: StreamView<'_>,
        now_ms: u64,
        reply: &mut ReplyWriter<'_>,
        change: &mut Change,
    ) -> usize {
        let mut state = group.state();
        let progress = Progress::of(stream, self.is_7_0);
        let new = stream.indices(Bound::Excluded(state.last_delivered), Bound::Unbounded);
        let pending = PendingState {
            consumer: self.consumer,
            delivered_ms: now_ms,
            deliveries: 1,
        };
        let mut count = 0;
        for (id, fields) in stream.entries(new).take(self.limit) {
            if !self.budget.take(reply.len()) {
                break;
            }
            progress.advance(&mut state, id);
            match self.min_idle_ms {
                Some(_) => write_claimed(reply, (id, fields), 0, 0),
                None => write_entry(reply, (id, fields)),
            }
            if !self.no_ack {
                change.pending(self.group, id, &pending);
            }
            count += 1;
        }
        if count > 0 {
            change.group(self.group, &state);
        }
        count
    }

    /// Delivers pending entries of the consumer again. Returns their number.
    fn give_history(
        &self,
        group: &Group,
        stream: StreamView<'_>,
        after: StreamId,
        now_ms: u64,
        reply: &mut ReplyWriter<'_>,
        change: &mut Change,
    ) -> usize {
        let mut count = 0;
        for id in self.history(group, after) {
            if !self.budget.take(reply.len()) {
                break;
            }
            count += 1;
            let Some(fields) = stream.fields(id) else {
                // The entry was deleted: only its id is returned.
                reply.array(2);
                write_id(reply, id);
                reply.null_array();
                continue;
            };
            write_entry(reply, (id, fields));
            let before = group.pending().get(&id);
            let pending = PendingState {
                consumer: self.consumer,
                delivered_ms: now_ms,
                deliveries: delivered_again(before.map_or(0, |pending| pending.deliveries)),
            };
            change.pending(self.group, id, &pending);
        }
        count
    }
}
