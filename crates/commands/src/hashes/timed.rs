//! Reading or setting fields together with their expiry: `HGETEX`, `HSETEX`, `HGETDEL`.

use coterie_executor::working_memory::check_reply;
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_protocol::Request;
use coterie_protocol::text::parse_i64;
use coterie_store::effect::{Effect, Kind};
use coterie_store::element_effect;
use hashbrown::{HashMap, HashSet};

use super::expiry::{Change, NOT_POSITIVE, change_fields, fields, resolve};
use super::{hash, hash_of};
use crate::expiry::{Form, MILLISECONDS, SECONDS, UNIX_MILLISECONDS, UNIX_SECONDS};

/// The differences between the options of `HGETEX` and `HSETEX`.
struct Grammar {
    command: &'static str,
    /// Number of arguments for each field.
    width: usize,
    /// The option about expiry that takes no time, and its meaning.
    timeless: (&'static str, Expiry),
    has_conditions: bool,
}

const GETTING: Grammar = Grammar {
    command: "hgetex",
    width: 1,
    timeless: ("PERSIST", Expiry::Remove),
    has_conditions: false,
};
const SETTING: Grammar = Grammar {
    command: "hsetex",
    width: 2,
    timeless: ("KEEPTTL", Expiry::Keep),
    has_conditions: true,
};

/// A change to the expiry of the named fields.
#[derive(Clone, Copy)]
enum Expiry {
    Keep,
    Remove,
    /// They expire at this time, in Unix milliseconds.
    At(u64),
    /// The time has passed, so they are deleted.
    Passed,
}

/// The options, which may come in any order.
#[derive(Default)]
struct Options {
    /// Positions of the fields, with their values if there are any.
    fields: std::ops::Range<usize>,
    expiry: Option<Expiry>,
    /// `FXX` or `FNX`: whether all fields must exist, or none may.
    must_exist: Option<bool>,
    /// `XX` or `NX` of Valkey: the same for the key.
    key_must_exist: Option<bool>,
}

impl Options {
    fn parse(request: Request<'_>, grammar: &Grammar, now_ms: u64) -> Result<Self, CommandError> {
        let mut options = Options::default();
        let mut at = 2;
        while let Some(word) = request.get(at) {
            let is = |name: &str| word.eq_ignore_ascii_case(name.as_bytes());
            let (timeless, meaning) = grammar.timeless;
            let form = form_of(word);
            at += 1;
            if is("FIELDS") {
                at = options.read_fields(request, at, grammar)?;
            } else if (form.is_some() || is(timeless)) && options.expiry.is_some() {
                return Err(CommandError::err(format_args!(
                    "Only one of EX, PX, EXAT, PXAT or {timeless} arguments can be specified"
                )));
            } else if let Some(form) = form {
                let text = request
                    .get(at)
                    .ok_or(CommandError::line("ERR missing expire time"))?;
                let time = resolve(form, text, now_ms, grammar.command)?;
                options.expiry = Some(if time > now_ms {
                    Expiry::At(time)
                } else {
                    Expiry::Passed
                });
                at += 1;
            } else if is(timeless) {
                options.expiry = Some(meaning);
            } else if grammar.has_conditions && (is("XX") || is("NX")) {
                if options.key_must_exist.replace(is("XX")) == Some(is("NX")) {
                    return Err(CommandError::Syntax);
                }
            } else if !grammar.has_conditions || !is("FXX") && !is("FNX") {
                return Err(CommandError::quoting("ERR unknown argument: ", word, ""));
            } else if options.must_exist.replace(is("FXX")).is_some() {
                return Err(CommandError::line(
                    "ERR Only one of FXX or FNX arguments can be specified",
                ));
            }
        }
        if options.fields.is_empty() {
            return Err(CommandError::line("ERR missing FIELDS argument"));
        }
        Ok(options)
    }

    /// Parses the number of fields at this position. Returns the position after them.
    fn read_fields(
        &mut self,
        request: Request<'_>,
        at: usize,
        grammar: &Grammar,
    ) -> Result<usize, CommandError> {
        if !self.fields.is_empty() {
            return Err(CommandError::line(
                "ERR FIELDS keyword specified multiple times",
            ));
        }
        let count = request
            .get(at)
            .ok_or(CommandError::Arity(grammar.command.into()))?;
        let count = parse_i64(count);
        let count = count.filter(|count| (1..=i32::MAX.into()).contains(count));
        let count = count.ok_or(CommandError::line("ERR invalid number of fields"))?;
        self.fields = at + 1..at + 1 + count as usize * grammar.width;
        if self.fields.end > request.len() {
            return Err(CommandError::line("ERR wrong number of arguments"));
        }
        Ok(self.fields.end)
    }
}

/// Returns the format of the time that follows an option; `None` if the option takes none.
pub(crate) fn form_of(word: &[u8]) -> Option<Form> {
    let forms = [
        ("EX", SECONDS),
        ("PX", MILLISECONDS),
        ("EXAT", UNIX_SECONDS),
        ("PXAT", UNIX_MILLISECONDS),
    ];
    let found = forms
        .iter()
        .find(|(name, _)| word.eq_ignore_ascii_case(name.as_bytes()));
    found.map(|(_, form)| *form)
}

/// `HSETEX`: sets fields and their expiry, on request only if all or none of them exist.
pub fn hsetex(call: &mut Call<'_, '_>) -> CommandResult {
    let request = call.request;
    let (key, kind) = (request.arg(1), Kind::Hash);
    let options = Options::parse(request, &SETTING, call.transaction.now_ms())?;
    let expiry = options.expiry.unwrap_or(Expiry::Remove);
    let pairs = options
        .fields
        .step_by(2)
        .map(|at| (request.arg(at), request.arg(at + 1)));
    let merges = call.transaction.is_eventually_consistent();
    let hash = hash(call)?;
    let having = |field: &[u8]| hash.filter(|hash| hash.value(field).is_some());
    let fails = |must_exist| {
        pairs
            .clone()
            .any(|(field, _)| having(field).is_some() != must_exist)
    };
    if options.key_must_exist == Some(hash.is_none()) || options.must_exist.is_some_and(fails) {
        call.reply.integer(0);
        return Ok(());
    }
    let fields = pairs.clone().map(|it| it.0);
    let mut gone = HashSet::new();
    let effects = pairs.filter_map(|(field, value)| {
        let at = match expiry {
            Expiry::Keep => having(field).and_then(|hash| hash.expire_at(field)),
            Expiry::Remove => None,
            Expiry::At(at) => Some(at),
            Expiry::Passed => {
                // In an eventually consistent database, another replica may have the field already.
                let deletes = (merges || having(field).is_some()) && gone.insert(field);
                return deletes.then_some(Effect::ElementDelete {
                    kind,
                    key,
                    element: field,
                });
            }
        };
        Some(element_effect(kind, key, (field, value, at)))
    });
    let effects: Vec<_> = effects.collect();
    if !effects.is_empty() {
        call.reserve(&effects, 0)?;
        call.transaction.apply_all(call.database, &effects);
    }
    call.notify_fields("hset", key, fields.clone());
    match expiry {
        Expiry::At(_) => call.notify_fields("hexpire", key, fields),
        Expiry::Passed => {
            call.notify_fields("hdel", key, fields);
            call.notify_if_deleted(key);
        }
        Expiry::Keep | Expiry::Remove => {}
    }
    call.reply.integer(1);
    Ok(())
}

/// `HGETEX`: returns the values of fields, and can set or remove their expiry.
pub fn hgetex(call: &mut Call<'_, '_>) -> CommandResult {
    let request = call.request;
    hash_of(call.transaction.find(call.database, request.arg(1)))?;
    let options = Options::parse(request, &GETTING, call.transaction.now_ms())?;
    let fields: Vec<_> = options.fields.map(|at| request.arg(at)).collect();
    get(call, &fields, options.expiry.unwrap_or(Expiry::Keep))
}

/// `HGETDEL`: returns the values of fields, and deletes them.
pub fn hgetdel(call: &mut Call<'_, '_>) -> CommandResult {
    hash_of(call.transaction.find(call.database, call.request.arg(1)))?;
    let fields = fields(call.request, 2, NOT_POSITIVE)?;
    get(call, &fields, Expiry::Passed)
}

fn get(call: &mut Call<'_, '_>, fields: &[&[u8]], expiry: Expiry) -> CommandResult {
    let hash = hash_of(call.transaction.get(call.database, call.request.arg(1)))?;
    let mut changes = HashMap::new();
    let mut bytes = 0;
    call.reply.array(fields.len());
    for &field in fields {
        let is_gone = matches!(changes.get(field), Some(Change::Gone));
        let Some(value) = hash.filter(|_| !is_gone).and_then(|hash| hash.value(field)) else {
            call.reply.null();
            continue;
        };
        bytes += value.len();
        call.offload_policy.allow_bytes(bytes)?;
        check_reply(call.node, bytes)?;
        call.reply.bulk(&value);
        let change = match expiry {
            Expiry::At(at) => Change::Until(value.to_vec(), at),
            Expiry::Passed => Change::Gone,
            Expiry::Remove if hash.is_some_and(|hash| hash.expire_at(field).is_some()) => {
                Change::Lasting(value.to_vec())
            }
            Expiry::Remove | Expiry::Keep => continue,
        };
        changes.insert(field, change);
    }
    let length = hash.map_or(0, |hash| hash.len());
    // A repeated field gets its expiry again, but loses it or its value only once.
    let mut seen = HashSet::new();
    let named = fields.iter().copied().filter(|it| {
        changes.contains_key(it) && (matches!(expiry, Expiry::At(_)) || seen.insert(*it))
    });
    call.reserve_for_reply()?;
    change_fields(call, &changes, named, length)
}
