//! Adding each message of a producer once: `IDMP` and `IDMPAUTO` of `XADD`, `XCFGSET`, `XIDMPRECORD`.
//!
//! The receipt for a message is written in one change with its entry, so no restart or failover separates the two.

use std::collections::BTreeSet;

use coterie_executor::node::Node;
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_protocol::{ReplyWriter, Request};
use coterie_store::{Idempotence, Producers, Receipts, StreamId, StreamView};
use xxhash_rust::xxh3::{xxh3_64, xxh3_128_with_seed};

use super::change::Change;
use super::id::id;
use super::{integer, stream};

const SECONDS_MAX: u64 = 86_400;
const RECEIPTS_MAX: u64 = 10_000;
/// Number of expired receipts that a new one removes. More than one, so that a backlog shrinks.
const SWEPT: usize = 16;

/// The arguments of `IDMP` or `IDMPAUTO`.
#[derive(Clone, Copy)]
pub struct Sender<'a> {
    producer: &'a [u8],
    /// The producer's id of the message; `None` if the content identifies it.
    message: Option<&'a [u8]>,
}

impl<'a> Sender<'a> {
    /// Parses the option at this position, if it is one of the two. Also returns the position of the next argument.
    pub fn parse(request: Request<'a>, at: usize) -> Result<Option<(Self, usize)>, CommandError> {
        let is = |name: &[u8]| request.arg(at).eq_ignore_ascii_case(name);
        let (option, producer, message) = match (request.get(at + 1), request.get(at + 2)) {
            (Some(producer), _) if is(b"idmpauto") => ("IDMPAUTO", producer, None),
            (Some(producer), Some(message)) if is(b"idmp") => ("IDMP", producer, Some(message)),
            _ => return Ok(None),
        };
        let empty = |what| {
            CommandError::err(format_args!(
                "syntax error, {option} requires a non-empty {what} ID"
            ))
        };
        if producer.is_empty() {
            return Err(empty("producer"));
        }
        if message.is_some_and(<[u8]>::is_empty) {
            return Err(empty("idempotent"));
        }
        let next = at + 2 + usize::from(message.is_some());
        Ok(Some((Sender { producer, message }, next)))
    }

    /// Returns the receipt for an entry with these fields and values.
    pub(crate) fn receipt(self, fields: Request<'_>) -> Receipt<'a> {
        let name = match self.message {
            Some(message) => Producers::name(self.producer, message),
            None => Producers::name(self.producer, &content_hash(fields)),
        };
        Receipt {
            producer: self.producer,
            name,
        }
    }
}

/// Hashes fields with their values, whatever their order. Stored receipts contain it, so it must never change.
fn content_hash(fields: Request<'_>) -> [u8; 16] {
    let pairs = fields
        .iter()
        .step_by(2)
        .zip(fields.iter().skip(1).step_by(2));
    let hashes = pairs.map(|(field, value)| xxh3_128_with_seed(value, xxh3_64(field)));
    hashes.fold(0, u128::wrapping_add).to_be_bytes()
}

/// The proof that a message of a producer was added.
pub struct Receipt<'a> {
    producer: &'a [u8],
    name: Vec<u8>,
}

impl Receipt<'_> {
    /// Returns the id of the entry, if the stream has this receipt and it still holds.
    pub fn find(&self, stream: StreamView<'_>, now_ms: u64) -> Option<StreamId> {
        let state = stream.idempotence().unwrap_or_default();
        stream
            .producers()
            .id(&self.name)
            .filter(|id| state.holds(*id, now_ms))
    }

    /// Stores the receipt for an entry, and removes some that have expired and those that the producer has too many.
    pub fn store(
        &self,
        stream: Option<StreamView<'_>>,
        id: StreamId,
        now_ms: u64,
        change: &mut Change,
    ) {
        let mut state = stream.and_then(StreamView::idempotence).unwrap_or_default();
        if let Some(producers) = stream.map(StreamView::producers) {
            let expired = producers
                .all()
                .iter()
                .take_while(|(id, _)| !state.holds(*id, now_ms));
            let own = producers.of(self.producer);
            let count = own.len() + usize::from(producers.id(&self.name).is_none());
            let surplus = own
                .iter()
                .take(count.saturating_sub(state.receipts_max as usize));
            let gone: BTreeSet<&[u8]> = expired
                .take(SWEPT)
                .chain(surplus)
                .map(|(_, name)| &**name)
                .collect();
            for name in gone.into_iter().filter(|name| *name != self.name) {
                change.unset(name.to_vec());
            }
        }
        state.added = state.added.saturating_add(1);
        change.idempotence(&state);
        change.receipt(self.name.clone(), id);
    }
}

/// Returns the change that counts a repeated add. Being a write, this also holds the reply back until the first add is durable.
pub fn count_duplicate(node: &Node, stream: StreamView<'_>) -> Change {
    let mut change = Change::new(node);
    let mut state = stream.idempotence().unwrap_or_default();
    state.duplicates = state.duplicates.saturating_add(1);
    change.idempotence(&state);
    change
}

/// `XCFGSET`: sets how long and how many receipts a stream keeps. A change drops all that it has.
pub fn xcfgset(call: &mut Call<'_, '_>) -> CommandResult {
    let key = call.request.arg(1);
    stream(call.transaction, call.database, key)?.ok_or(CommandError::NoSuchKey)?;
    let [seconds, receipts_max] = limits(call)?;
    let stream = stream(call.transaction, call.database, key)?.ok_or(CommandError::NoSuchKey)?;
    let before = stream.idempotence().unwrap_or_default();
    let state = Idempotence {
        seconds: seconds.unwrap_or(before.seconds),
        receipts_max: receipts_max.unwrap_or(before.receipts_max),
        ..before
    };
    let mut change = Change::new(call.node);
    if state != before {
        let receipts = stream.producers().all();
        call.offload_policy.allow_elements(receipts.len())?;
        receipts
            .iter()
            .for_each(|(_, name)| change.unset(name.to_vec()));
        change.idempotence(&state);
    }
    change.make(call, key)?;
    call.reply.ok();
    Ok(())
}

/// Parses the options of `XCFGSET`: the seconds, and the number of receipts.
fn limits(call: &Call<'_, '_>) -> Result<[Option<u64>; 2], CommandError> {
    const OPTIONS: [(&str, u64, &str); 2] = [
        ("IDMP-DURATION", SECONDS_MAX, "seconds"),
        ("IDMP-MAXSIZE", RECEIPTS_MAX, "entries"),
    ];
    let request = call.request;
    let mut limits = [None; 2];
    for at in (2..request.len()).step_by(2) {
        let index = OPTIONS
            .iter()
            .position(|(name, ..)| request.arg(at).eq_ignore_ascii_case(name.as_bytes()));
        let index = index
            .filter(|_| at + 1 < request.len())
            .ok_or(CommandError::Syntax)?;
        let (name, max, unit) = OPTIONS[index];
        if limits[index].is_some() {
            return Err(CommandError::err(format_args!(
                "{name} specified multiple times"
            )));
        }
        let limit = u64::try_from(integer(call, at + 1)?).unwrap_or(0);
        if !(1..=max).contains(&limit) {
            return Err(CommandError::err(format_args!(
                "{name} must be between 1 and {max} {unit}"
            )));
        }
        limits[index] = Some(limit);
    }
    if limits == [None; 2] {
        return Err(CommandError::line(
            "ERR At least one parameter must be specified",
        ));
    }
    Ok(limits)
}

/// `XIDMPRECORD`: stores the receipt for an entry that exists. Redis writes this into its append-only files.
pub fn xidmprecord(call: &mut Call<'_, '_>) -> CommandResult {
    let refusal = |text| Err(CommandError::line(text));
    let request = call.request;
    let (key, producer, message) = (request.arg(1), request.arg(2), request.arg(3));
    let now_ms = call.transaction.now_ms();
    let id = id(request.arg(4))?;
    let loader = call.loader();
    let stream = stream(call.transaction, call.database, key)?.ok_or(CommandError::NoSuchKey)?;
    if producer.is_empty() {
        return refusal("ERR producer ID must be non-empty");
    }
    if message.is_empty() {
        return refusal("ERR idempotent ID must be non-empty");
    }
    if loader.fields(stream, id)?.is_none() {
        return refusal("ERR No such message in stream");
    }
    let name = Producers::name(producer, message);
    let receipt = Receipt { producer, name };
    let mut change = Change::new(call.node);
    match receipt.find(stream, now_ms) {
        None => receipt.store(Some(stream), id, now_ms, &mut change),
        Some(known) if known == id => {}
        Some(_) => {
            return refusal("ERR IID already exists for this producer with a different stream ID");
        }
    }
    change.make(call, key)?;
    call.reply.ok();
    Ok(())
}

/// Number of pairs that [`describe`] writes.
pub const DESCRIBED: usize = 6;

/// Writes the pairs of `XINFO STREAM` about receipts.
pub fn describe(
    reply: &mut ReplyWriter<'_>,
    producers: &Producers,
    state: &Idempotence,
    now_ms: u64,
) {
    let is_alive = |receipts: &&Receipts| {
        receipts
            .last()
            .is_some_and(|(id, _)| state.holds(*id, now_ms))
    };
    let held = producers
        .all()
        .iter()
        .rev()
        .take_while(|(id, _)| state.holds(*id, now_ms));
    let pairs: [_; DESCRIBED] = [
        ("idmp-duration", state.seconds),
        ("idmp-maxsize", state.receipts_max),
        (
            "pids-tracked",
            producers.each().filter(is_alive).count() as u64,
        ),
        ("iids-tracked", held.count() as u64),
        ("iids-added", state.added),
        ("iids-duplicates", state.duplicates),
    ];
    for (name, number) in pairs {
        reply.bulk(name.as_bytes());
        reply.integer(number as i64);
    }
}
