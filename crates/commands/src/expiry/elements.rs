//! Expiry of hash fields as in Redis 7.4, and of set members as in 8.12. Members are fields without values here.
//!
//! An expired field is missing for every command, and `HLEN` does not count it. A change of a field's expiry writes the
//! field again with its value: in a cluster, the last write of either wins.

use coterie_base::events::EventClasses;
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_protocol::Request;
use coterie_protocol::internal::Capability;
use coterie_protocol::text::parse_i64;
use coterie_rdb::FIELD_EXPIRY_MAX;
use coterie_store::effect::{Effect, Kind};
use coterie_store::{Entry, HashView, element_effect};
use hashbrown::HashMap;

use super::Form;
use crate::value::hash_of;

const NO_FIELD: i64 = -2;
const NO_EXPIRY: i64 = -1;
const CONDITION_FAILED: i64 = 0;
const DONE: i64 = 1;
const DELETED: i64 = 2;

/// The differences between the commands of hashes and those of sets.
pub(crate) struct Family {
    kind: Kind,
    class: EventClasses,
    /// The word before the number of elements.
    pub(super) keyword: &'static str,
    /// The names of an element and of that number in errors.
    pub(super) noun: &'static str,
    count: &'static str,
    /// The events for a new expiry, for a removed one, and for a deletion.
    events: [&'static str; 3],
}

pub(crate) const FIELDS: &Family = &Family {
    kind: Kind::Hash,
    class: EventClasses::HASH,
    keyword: "FIELDS",
    noun: "field",
    count: "numFields",
    events: ["hexpire", "hpersist", "hdel"],
};
pub(crate) const MEMBERS: &Family = &Family {
    kind: Kind::Set,
    class: EventClasses::SET,
    keyword: "MEMBERS",
    noun: "member",
    count: "numMembers",
    events: ["sexpire", "spersist", "srem"],
};

impl Family {
    /// Returns the elements of an entry; an error if it holds another type.
    fn of<'e>(&self, entry: Option<&'e Entry>) -> Result<Option<HashView<'e>>, CommandError> {
        match self.kind {
            Kind::Hash => hash_of(entry),
            kind => entry
                .map(|it| it.as_fields(kind).ok_or(CommandError::WrongType))
                .transpose(),
        }
    }

    /// The same for the call's key. Counts the access (LRU or LFU).
    fn get<'t>(&self, call: &'t mut Call<'_, '_>) -> Result<Option<HashView<'t>>, CommandError> {
        self.of(call.transaction.get(call.database, call.request.arg(1)))
    }

    pub(super) fn is_keyword(&self, word: &[u8]) -> bool {
        word.eq_ignore_ascii_case(self.keyword.as_bytes())
    }

    pub(super) fn missing_keyword(&self) -> CommandError {
        CommandError::err(format_args!("missing {} argument", self.keyword))
    }

    pub(super) fn repeated_keyword(&self) -> CommandError {
        CommandError::err(format_args!(
            "{} keyword specified multiple times",
            self.keyword
        ))
    }
}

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

/// Parses the keyword after the key, the number of fields, and the fields themselves.
pub(crate) fn fields<'c>(
    request: Request<'c>,
    family: &Family,
) -> Result<Vec<&'c [u8]>, CommandError> {
    let Family { keyword, noun, .. } = family;
    if !family.is_keyword(request.get(2).unwrap_or_default()) {
        return Err(CommandError::err(format_args!(
            "Mandatory argument {keyword} is missing or not at the right position"
        )));
    }
    let count = request.get(3).and_then(parse_i64);
    let count = count.filter(|count| *count > 0);
    let count = count.ok_or_else(|| {
        CommandError::err(format_args!("Number of {noun}s must be a positive integer"))
    })?;
    let fields: Vec<_> = request.iter().skip(4).collect();
    if fields.len() as i64 != count {
        return Err(CommandError::err(format_args!(
            "The `num{noun}s` parameter must match the number of arguments"
        )));
    }
    Ok(fields)
}

/// Change to a field: its value with a new expiry or without one, or its deletion.
pub(crate) enum Change {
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
fn conditional_fields<'c>(
    request: Request<'c>,
    family: &Family,
) -> Result<(Condition, Vec<&'c [u8]>), CommandError> {
    let (mut condition, mut is_ambiguous, mut fields) = (None, false, None);
    let mut at = 3;
    if family.kind == Kind::Hash
        && let Some(both) = Condition::parse_pair(request.arg(3), request.arg(4))
    {
        (condition, at) = (Some(both), 5);
    }
    while let Some(word) = request.get(at) {
        at += 1;
        if family.is_keyword(word) {
            if fields.is_some() {
                return Err(family.repeated_keyword());
            }
            at += 1 + fields
                .insert(counted_fields(request.skip(at), family)?)
                .len();
        } else if let Some(given) = Condition::parse(word) {
            is_ambiguous |= *condition.get_or_insert(given) != given;
        } else {
            return Err(CommandError::quoting("ERR unknown argument: ", word, ""));
        }
    }
    let fields = fields.ok_or_else(|| family.missing_keyword())?;
    if is_ambiguous {
        return Err(CommandError::err("Multiple condition flags specified"));
    }
    Ok((condition.unwrap_or(Condition::Always), fields))
}

/// Parses a number and as many fields, which other arguments may follow.
fn counted_fields<'c>(words: Request<'c>, family: &Family) -> Result<Vec<&'c [u8]>, CommandError> {
    let Family { keyword, noun, .. } = family;
    let count = words.get(0).and_then(parse_i64);
    let count = count.filter(|count| *count <= i32::MAX.into());
    let error = match count.and_then(|count| usize::try_from(count).ok()) {
        _ if words.len() < 2 => {
            format!("{keyword} requires at least num{noun}s and one {noun} argument")
        }
        None | Some(0) => format!("Parameter `{}` should be greater than 0", family.count),
        Some(count) if count >= words.len() => "wrong number of arguments".to_owned(),
        Some(count) => return Ok(words.iter().skip(1).take(count).collect()),
    };
    Err(CommandError::err(error))
}

/// `HEXPIRE`, `SEXPIRE` and their relatives.
pub(crate) fn set_times(
    call: &mut Call<'_, '_>,
    family: &Family,
    form: Form,
    command: &str,
) -> CommandResult {
    if family.kind == Kind::Set {
        call.node.require(Capability::NewerRedis)?;
    }
    family.get(call)?;
    let now_ms = call.transaction.now_ms();
    let at = resolve(form, call.request.arg(2), now_ms, command)?;
    let (condition, fields) = conditional_fields(call.request, family)?;
    let hash = family.get(call)?;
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
    change_fields(call, family, &changes, changed(&fields, &replies), length)?;
    reply(call, &replies);
    Ok(())
}

/// Applies the changes of a call, which are all of one kind, and sends their event with the `named` fields.
/// `length` is the number of fields before.
pub(crate) fn change_fields<'f>(
    call: &mut Call<'_, '_>,
    family: &Family,
    changes: &HashMap<&[u8], Change>,
    named: impl Iterator<Item = &'f [u8]>,
    length: usize,
) -> CommandResult {
    let [expire, persist, delete] = family.events;
    let event = match changes.values().next() {
        None => return Ok(()),
        Some(Change::Until(..)) => expire,
        Some(Change::Lasting(_)) => persist,
        Some(Change::Gone) => delete,
    };
    let key = call.request.arg(1);
    let kind = family.kind;
    let omits_values = kind == Kind::Hash && call.transaction.may_omit_values();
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
    call.transaction
        .notify_subkeys(call.database, family.class, event, key, named);
    if event == delete && changes.len() == length {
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

/// `HPERSIST` and `SPERSIST`.
pub(crate) fn persist(call: &mut Call<'_, '_>, family: &Family) -> CommandResult {
    family.get(call)?;
    let fields = fields(call.request, family)?;
    let hash = family.get(call)?;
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
    change_fields(call, family, &persisted, changed(&fields, &replies), length)?;
    reply(call, &replies);
    Ok(())
}

/// `HTTL`, `STTL` and their relatives.
pub(crate) fn reply_with_expiries(
    call: &mut Call<'_, '_>,
    family: &Family,
    form: Form,
) -> CommandResult {
    let now_ms = call.transaction.now_ms();
    let key = call.request.arg(1);
    family.of(call.transaction.peek_quietly(call.database, key))?;
    let fields = fields(call.request, family)?;
    let hash = family.of(call.transaction.peek(call.database, key))?;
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
