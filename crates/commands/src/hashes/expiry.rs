//! Expiry of hash fields, as in Redis 7.4.
//!
//! An expired field is missing for every command, and `HLEN` does not count it. A change of a field's expiry writes the
//! field again with its value: in a cluster, the last write of either wins.

use coterie_base::events::EventClasses;
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_protocol::Request;
use coterie_protocol::text::parse_i64;
use coterie_rdb::FIELD_EXPIRY_MAX;
use coterie_store::effect::{Effect, Kind};
use coterie_store::element_effect;
use hashbrown::HashMap;

use super::{hash, hash_of};
use crate::expiry::{Form, MILLISECONDS, SECONDS, UNIX_MILLISECONDS, UNIX_SECONDS};

const NO_FIELD: i64 = -2;
const NO_EXPIRY: i64 = -1;
const CONDITION_FAILED: i64 = 0;
const DONE: i64 = 1;
const DELETED: i64 = 2;

/// Condition for a new expiry to replace the present one. A field without an expiry lives for ever.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Condition {
    Always,
    NoTime,
    SomeTime,
    Greater,
    Less,
    /// `XX LT`.
    SomeTimeAndLess,
}

impl Condition {
    fn parse(word: &[u8]) -> Option<Self> {
        match &word.to_ascii_lowercase()[..] {
            b"nx" => Some(Condition::NoTime),
            b"xx" => Some(Condition::SomeTime),
            b"gt" => Some(Condition::Greater),
            b"lt" => Some(Condition::Less),
            _ => None,
        }
    }

    /// Parses `XX GT` or `XX LT`, which Valkey accepts and sends to its replicas.
    fn parse_pair(first: &[u8], second: &[u8]) -> Option<Self> {
        use Condition::{Greater, Less, SomeTime};
        match (Self::parse(first)?, Self::parse(second)?) {
            (SomeTime, Greater) | (Greater, SomeTime) => Some(Greater),
            (SomeTime, Less) | (Less, SomeTime) => Some(Condition::SomeTimeAndLess),
            _ => None,
        }
    }

    fn holds(self, present: Option<u64>, next: u64) -> bool {
        match self {
            Condition::Always => true,
            Condition::NoTime => present.is_none(),
            Condition::SomeTime => present.is_some(),
            Condition::Greater => present.is_some_and(|at| next > at),
            Condition::Less => present.is_none_or(|at| next < at),
            Condition::SomeTimeAndLess => present.is_some_and(|at| next < at),
        }
    }
}

/// Parses the word `FIELDS` at `index`, the number of fields, and the fields themselves.
pub(super) fn fields<'c>(
    request: Request<'c>,
    index: usize,
    not_positive: &'static str,
) -> Result<Vec<&'c [u8]>, CommandError> {
    let word = request.get(index).unwrap_or_default();
    if !word.eq_ignore_ascii_case(b"fields") {
        return Err(CommandError::line(
            "ERR Mandatory argument FIELDS is missing or not at the right position",
        ));
    }
    let count = request.get(index + 1).and_then(parse_i64);
    let count = count.filter(|count| *count > 0);
    let count = count.ok_or(CommandError::line(not_positive))?;
    let fields: Vec<_> = request.iter().skip(index + 2).collect();
    if fields.len() as i64 != count {
        return Err(CommandError::line(
            "ERR The `numfields` parameter must match the number of arguments",
        ));
    }
    Ok(fields)
}

/// `HEXPIRE`: lets fields expire after some seconds.
pub fn hexpire(call: &mut Call<'_, '_>) -> CommandResult {
    set_times(call, SECONDS, "hexpire")
}

/// `HPEXPIRE`: lets fields expire after some milliseconds.
pub fn hpexpire(call: &mut Call<'_, '_>) -> CommandResult {
    set_times(call, MILLISECONDS, "hpexpire")
}

/// `HEXPIREAT`: lets fields expire at a Unix time in seconds.
pub fn hexpireat(call: &mut Call<'_, '_>) -> CommandResult {
    set_times(call, UNIX_SECONDS, "hexpireat")
}

/// `HPEXPIREAT`: lets fields expire at a Unix time in milliseconds.
pub fn hpexpireat(call: &mut Call<'_, '_>) -> CommandResult {
    set_times(call, UNIX_MILLISECONDS, "hpexpireat")
}

/// Change to a field: its value with a new expiry or without one, or its deletion.
pub(super) enum Change {
    Lasting(Vec<u8>),
    Until(Vec<u8>, u64),
    Gone,
}

/// Parses an expiry. Returns it in Unix milliseconds. `command` is named in the error.
pub(crate) fn resolve(
    form: Form,
    text: &[u8],
    now_ms: u64,
    command: &str,
) -> Result<u64, CommandError> {
    let time = parse_i64(text).ok_or(CommandError::NotInteger)?;
    if time < 0 {
        return Err(CommandError::line("ERR invalid expire time, must be >= 0"));
    }
    let at = form
        .resolve(time, now_ms)
        .filter(|at| *at <= FIELD_EXPIRY_MAX as i64);
    at.map(|at| at as u64).ok_or_else(|| {
        CommandError::err(format_args!("invalid expire time in '{command}' command"))
    })
}

/// Parses what follows the time: the fields and a condition, in any order.
fn conditional_fields(request: Request<'_>) -> Result<(Condition, Vec<&[u8]>), CommandError> {
    let (mut condition, mut is_ambiguous, mut fields) = (None, false, None);
    let mut at = 3;
    if let Some(both) = Condition::parse_pair(request.arg(3), request.arg(4)) {
        (condition, at) = (Some(both), 5);
    }
    while let Some(word) = request.get(at) {
        at += 1;
        if word.eq_ignore_ascii_case(b"fields") {
            if fields.is_some() {
                return Err(CommandError::err("FIELDS keyword specified multiple times"));
            }
            at += 1 + fields.insert(counted_fields(request.skip(at))?).len();
        } else if let Some(given) = Condition::parse(word) {
            is_ambiguous |= *condition.get_or_insert(given) != given;
        } else {
            return Err(CommandError::quoting("ERR unknown argument: ", word, ""));
        }
    }
    let fields = fields.ok_or(CommandError::line("ERR missing FIELDS argument"))?;
    if is_ambiguous {
        return Err(CommandError::err("Multiple condition flags specified"));
    }
    Ok((condition.unwrap_or(Condition::Always), fields))
}

/// Parses a number and as many fields, which other arguments may follow.
fn counted_fields(words: Request<'_>) -> Result<Vec<&[u8]>, CommandError> {
    let count = words.get(0).and_then(parse_i64);
    let error = match count.and_then(|count| usize::try_from(count).ok()) {
        _ if words.len() < 2 => "ERR FIELDS requires at least numfields and one field argument",
        None | Some(0) => "ERR Parameter `numFields` should be greater than 0",
        Some(count) if count >= words.len() => "ERR wrong number of arguments",
        Some(count) => return Ok(words.iter().skip(1).take(count).collect()),
    };
    Err(CommandError::line(error))
}

fn set_times(call: &mut Call<'_, '_>, form: Form, command: &str) -> CommandResult {
    hash(call)?;
    let now_ms = call.transaction.now_ms();
    let at = resolve(form, call.request.arg(2), now_ms, command)?;
    let (condition, fields) = conditional_fields(call.request)?;
    let hash = hash(call)?;
    let mut changes: HashMap<&[u8], Change> = HashMap::new();
    let mut replies = Vec::with_capacity(fields.len());
    for &field in &fields {
        let value = hash.and_then(|hash| hash.value(field));
        let present = match changes.get(field) {
            Some(Change::Gone) => None,
            Some(Change::Until(_, at)) => Some(Some(*at)),
            Some(Change::Lasting(_)) => Some(None),
            None => value.and_then(|_| Some(hash?.expire_at(field))),
        };
        replies.push(match (present, value) {
            (Some(present), Some(_)) if !condition.holds(present, at) => CONDITION_FAILED,
            (Some(_), Some(_)) if at <= now_ms => {
                changes.insert(field, Change::Gone);
                DELETED
            }
            (Some(_), Some(value)) => {
                changes.insert(field, Change::Until(value.to_vec(), at));
                DONE
            }
            _ => NO_FIELD,
        });
    }
    let length = hash.map_or(0, |hash| hash.len());
    change_fields(call, &changes, changed(&fields, &replies), length)?;
    reply(call, &replies);
    Ok(())
}

/// Applies the changes of a call, which are all of one kind, and sends their event with the `named` fields.
/// `length` is the number of fields before.
pub(super) fn change_fields<'f>(
    call: &mut Call<'_, '_>,
    changes: &HashMap<&[u8], Change>,
    named: impl Iterator<Item = &'f [u8]>,
    length: usize,
) -> CommandResult {
    let event = match changes.values().next() {
        None => return Ok(()),
        Some(Change::Until(..)) => "hexpire",
        Some(Change::Lasting(_)) => "hpersist",
        Some(Change::Gone) => "hdel",
    };
    let key = call.request.arg(1);
    let kind = Kind::Hash;
    let omits_values = call.transaction.may_omit_values();
    let effects = changes.iter().map(|(&field, change)| match change {
        Change::Until(_, at) if omits_values => Effect::FieldExpireAt {
            key,
            field,
            at: Some(*at),
        },
        Change::Lasting(_) if omits_values => Effect::FieldExpireAt {
            key,
            field,
            at: None,
        },
        Change::Until(value, at) => element_effect(kind, key, (field, value, Some(*at))),
        Change::Lasting(value) => element_effect(kind, key, (field, value, None)),
        Change::Gone => Effect::ElementDelete {
            kind,
            key,
            element: field,
        },
    });
    let effects: Vec<_> = effects.collect();
    call.reserve(&effects, 0)?;
    call.transaction.apply_all(call.database, &effects);
    call.notify_fields(event, key, named);
    if event == "hdel" && changes.len() == length {
        call.notify(EventClasses::GENERIC, "del", key);
    }
    Ok(())
}

/// Returns the fields whose replies tell of a change.
fn changed<'f>(fields: &[&'f [u8]], replies: &[i64]) -> impl Iterator<Item = &'f [u8]> {
    fields
        .iter()
        .zip(replies)
        .filter(|it| matches!(*it.1, DONE | DELETED))
        .map(|it| *it.0)
}

fn reply(call: &mut Call<'_, '_>, numbers: &[i64]) {
    call.reply.array(numbers.len());
    numbers
        .iter()
        .for_each(|number| call.reply.integer(*number));
}

pub(super) const NOT_POSITIVE: &str = "ERR Number of fields must be a positive integer";

/// `HPERSIST`: removes the expiry of fields.
pub fn hpersist(call: &mut Call<'_, '_>) -> CommandResult {
    hash(call)?;
    let fields = fields(call.request, 2, NOT_POSITIVE)?;
    let hash = hash(call)?;
    let mut persisted = HashMap::new();
    let mut replies = Vec::with_capacity(fields.len());
    for &field in &fields {
        let value = hash.and_then(|hash| hash.value(field));
        let at = hash.and_then(|hash| hash.expire_at(field));
        replies.push(match (value, at) {
            (None, _) => NO_FIELD,
            (Some(value), Some(_)) if !persisted.contains_key(field) => {
                persisted.insert(field, Change::Lasting(value.to_vec()));
                DONE
            }
            (Some(_), _) => NO_EXPIRY,
        });
    }
    let length = hash.map_or(0, |hash| hash.len());
    change_fields(call, &persisted, changed(&fields, &replies), length)?;
    reply(call, &replies);
    Ok(())
}

/// `HTTL`: returns the remaining seconds until fields expire.
pub fn httl(call: &mut Call<'_, '_>) -> CommandResult {
    reply_with_expiries(call, SECONDS)
}

/// `HPTTL`: returns the remaining milliseconds until fields expire.
pub fn hpttl(call: &mut Call<'_, '_>) -> CommandResult {
    reply_with_expiries(call, MILLISECONDS)
}

/// `HEXPIRETIME`: returns when fields expire, as a Unix time in seconds.
pub fn hexpiretime(call: &mut Call<'_, '_>) -> CommandResult {
    reply_with_expiries(call, UNIX_SECONDS)
}

/// `HPEXPIRETIME`: returns when fields expire, as a Unix time in milliseconds.
pub fn hpexpiretime(call: &mut Call<'_, '_>) -> CommandResult {
    reply_with_expiries(call, UNIX_MILLISECONDS)
}

fn reply_with_expiries(call: &mut Call<'_, '_>, form: Form) -> CommandResult {
    let now_ms = call.transaction.now_ms();
    let key = call.request.arg(1);
    hash_of(call.transaction.peek_quietly(call.database, key))?;
    let fields = fields(call.request, 2, NOT_POSITIVE)?;
    let hash = hash_of(call.transaction.peek(call.database, key))?;
    let time = |field: &&[u8]| match hash.filter(|hash| hash.value(field).is_some()) {
        None => NO_FIELD,
        Some(hash) => hash
            .expire_at(field)
            .map_or(NO_EXPIRY, |at| form.convert_rounded_up(at, now_ms)),
    };
    let times: Vec<i64> = fields.iter().map(time).collect();
    reply(call, &times);
    Ok(())
}
