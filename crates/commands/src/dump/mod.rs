//! `DUMP` and `RESTORE`: values in the serialization format of Redis.

pub(crate) mod append;
pub(crate) mod loader;
mod migrate;
mod table;

use coterie_base::events::EventClasses;
use coterie_base::working_memory::{Consumer, Reservation};
use coterie_config::Config;
use coterie_executor::admission::resources::check_allocation;
use coterie_executor::{Call, CommandError, CommandResult, working_memory};
use coterie_protocol::Incarnation;
use coterie_protocol::internal::Capability;
use coterie_protocol::text::parse_i64;
use coterie_rdb::AnyValue;
use coterie_store::effect::{Effect, Kind, StringEncoding};
use coterie_store::value::module::Partial;
use coterie_store::value::siblings;
use coterie_store::{AccessClock, Entry, ListChange, ListView, insert_changes};

use crate::keys::{Copied, Value};
use crate::value::{is_compact, is_compact_set, is_compact_sorted_set};
use crate::whole_values;

pub use table::COMMANDS;

/// A payload is verified, decoded, logged and stored.
const PAYLOAD_PASSES: usize = 4;

fn dump(call: &mut Call<'_, '_>) -> CommandResult {
    let config = call.node.config.load();
    let now_ms = call.transaction.now_ms();
    let loader = call.loader();
    let key = call.request.arg(1);
    // This counts the hit or miss and the use of the key, which `find` does not.
    call.transaction.get(call.database, key);
    match call.transaction.find(call.database, key) {
        None => call.reply.null(),
        Some(entry) => {
            let bytes = match entry.module() {
                Some(value) => {
                    call.offload_policy.allow_bytes(value.rdb_work())?;
                    // The fields, their compressed form and the payload exist at once.
                    3 * value.encoded_bytes_max()
                }
                None => 2 * entry.value_bytes(),
            };
            let mut memory = working_memory::reserve(call.node, bytes)?;
            loader.load_whole(entry)?;
            let is_compact = is_held_compactly(entry, &config);
            let is_redis_7 = config.redis_version.is_before_7_2();
            let payload = coterie_rdb::dump::encode_module(entry).unwrap_or_else(|| {
                coterie_rdb::dump::encode(entry, is_compact, is_redis_7, now_ms)
            });
            memory.iter_mut().for_each(|it| it.resize(payload.len()));
            call.reply.bulk(&payload);
        }
    }
    Ok(())
}

/// Whether Redis would store a hash, set or sorted set in its compact encoding for small ones.
fn is_held_compactly(entry: &Entry, config: &Config) -> bool {
    entry.hash().is_some_and(|hash| is_compact(hash, config))
        || entry.set().is_some_and(|set| is_compact_set(set, config))
        || (entry.sorted_set()).is_some_and(|set| is_compact_sorted_set(set, config))
}

/// Options of `RESTORE`.
#[derive(Default)]
struct Options {
    replaces: bool,
    is_absolute: bool,
    idle_seconds: Option<i64>,
    frequency: Option<u8>,
}

impl Options {
    fn parse(call: &Call<'_, '_>) -> Result<Self, CommandError> {
        let number = |text| parse_i64(text).ok_or(CommandError::NotInteger);
        let mut options = Options::default();
        let mut words = call.request.iter().skip(4);
        while let Some(word) = words.next() {
            let is = |name: &[u8]| word.eq_ignore_ascii_case(name);
            if is(b"replace") {
                options.replaces = true;
            } else if is(b"absttl") {
                options.is_absolute = true;
            } else if is(b"idletime")
                && options.frequency.is_none()
                && let Some(seconds) = words.next()
            {
                let seconds = number(seconds)?;
                if seconds < 0 {
                    return Err(CommandError::line(
                        "ERR Invalid IDLETIME value, must be >= 0",
                    ));
                }
                options.idle_seconds = Some(seconds);
            } else if is(b"freq")
                && options.idle_seconds.is_none()
                && let Some(count) = words.next()
            {
                let count = u8::try_from(number(count)?).map_err(|_| {
                    CommandError::line("ERR Invalid FREQ value, must be >= 0 and <= 255")
                })?;
                options.frequency = Some(count);
            } else {
                return Err(CommandError::Syntax);
            }
        }
        Ok(options)
    }

    /// Returns the access bits that `IDLETIME` or `FREQ` ask for; `None` if the eviction policy does not use them.
    fn access(&self, clock: &AccessClock) -> Option<u32> {
        if clock.counts_uses() {
            self.frequency.map(|count| clock.used(count))
        } else {
            self.idle_seconds
                .map(|seconds| clock.idle_for(seconds as u64))
        }
    }
}

fn restore(call: &mut Call<'_, '_>) -> CommandResult {
    let options = Options::parse(call)?;
    let request = call.request;
    store(
        call,
        request.arg(1),
        request.arg(2),
        request.arg(3),
        &options,
    )
}

fn store(
    call: &mut Call<'_, '_>,
    key: &[u8],
    ttl: &[u8],
    payload: &[u8],
    options: &Options,
) -> CommandResult {
    let database = call.database;
    let is_there = call.transaction.peek(database, key).is_some();
    if is_there && !options.replaces {
        return Err(CommandError::line(
            "BUSYKEY Target key name already exists.",
        ));
    }
    let ttl = parse_i64(ttl).ok_or(CommandError::NotInteger)?;
    if ttl < 0 {
        return Err(CommandError::line("ERR Invalid TTL value, must be >= 0"));
    }
    let (value, _memory) = decode(call, payload)?;
    // A backup's siblings follow its policy at once, and a partition that is still strict would drop them.
    call.keeps_siblings()?;
    let now_ms = call.transaction.now_ms();
    // A sum that overflows lies far in the past, as in Redis.
    let expire_at = match ttl {
        0 => None,
        at if options.is_absolute => Some(at),
        ttl => Some(ttl.wrapping_add(now_ms as i64)),
    };
    let is_over = expire_at.is_some_and(|at| at <= now_ms as i64);
    let Some(value) = kept(value, now_ms, call.transaction.incarnation()).filter(|_| !is_over)
    else {
        return end(call, key, is_there);
    };
    let copied = Copied {
        value,
        expire_at: expire_at.map(|at| at as u64),
    };
    let old = call.transaction.overwritten_kind(database, key);
    whole_values::write(call, key, copied.effects(key))?;
    if let Some(access) = options.access(&call.transaction.moment().access) {
        call.transaction.set_access(database, key, access);
    }
    if is_there {
        call.notify(EventClasses::NEW, "new", key);
    }
    call.notify(EventClasses::GENERIC, "restore", key);
    call.transaction.notify_overwritten(database, key, old);
    call.reply.ok();
    Ok(())
}

/// Handles an expiry in the past: nothing is restored, and the key to be replaced is deleted.
fn end(call: &mut Call<'_, '_>, key: &[u8], is_there: bool) -> CommandResult {
    if is_there || call.transaction.is_eventually_consistent() {
        call.transaction
            .apply(call.database, &Effect::Delete { key });
    }
    if is_there {
        call.notify(EventClasses::GENERIC, "del", key);
    }
    call.reply.ok();
    Ok(())
}

/// Returns what the cluster version must have before a value is stored.
fn capability_of(value: &AnyValue) -> Option<Capability> {
    match value {
        AnyValue::Module(module) => Partial::split(&**module).1.capability(),
        AnyValue::Core(coterie_rdb::Value::Elements {
            kind: Kind::Set,
            elements,
            ..
        }) => {
            (elements.iter().any(|(_, _, until)| until.is_some())).then_some(Capability::NewerRedis)
        }
        AnyValue::Core(_) => None,
    }
}

/// Converts a decoded value to its stored form; `None` for a hash or set whose elements have all expired.
pub(crate) fn kept(value: AnyValue, now_ms: u64, incarnation: Incarnation) -> Option<Value> {
    let value = match value {
        AnyValue::Core(value) => value,
        AnyValue::Module(it) => return Some(Value::Module(it.data_type().tag(), it.encoded())),
    };
    Some(match value {
        coterie_rdb::Value::String(value) => {
            let encoding = StringEncoding::of(&value);
            Value::String(value, encoding)
        }
        coterie_rdb::Value::List(values) => positioned(None, values, incarnation)?,
        coterie_rdb::Value::Elements {
            kind,
            mut elements,
            attributes,
        } => {
            elements.retain(|(_, _, until)| until.is_none_or(|at| at > now_ms));
            if elements.is_empty() && matches!(kind, Kind::Hash | Kind::Set) {
                return None;
            }
            // Only writes to an eventually consistent database have an incarnation, and only such a database keeps siblings.
            let fields = elements
                .iter()
                .map(|(field, value, _)| (&field[..], &value[..]));
            if kind == Kind::Hash
                && incarnation == Incarnation::default()
                && let Some(newest) = siblings::newest(fields)
            {
                return Some(Value::String(newest.to_vec(), StringEncoding::of(newest)));
            }
            Value::Collection(kind, elements, attributes)
        }
    })
}

/// Gives values their positions at the end of a list; `None` if its elements would have to move.
fn positioned(
    list: Option<ListView<'_>>,
    values: Vec<Vec<u8>>,
    incarnation: Incarnation,
) -> Option<Value> {
    let end = list.map_or(0, |list| list.len());
    // Positions do not depend on values, so those need not be copied.
    let changes = insert_changes(list, end, &vec![&[][..]; values.len()], incarnation);
    let mut elements = Vec::with_capacity(values.len());
    let mut values = values.into_iter();
    for change in changes {
        let ListChange::Set(position, _) = change else {
            return None;
        };
        elements.push((position.as_bytes().to_vec(), values.next()?, None));
    }
    Some(Value::Collection(Kind::List, elements, Vec::new()))
}

/// Decodes a payload. A short one can have enough elements to make the command a long one.
fn decode(call: &Call<'_, '_>, payload: &[u8]) -> Result<(AnyValue, Reservation), CommandError> {
    // An offloaded request starts over, so a payload that is likely to take long is not decoded first.
    call.offload_policy
        .allow_bytes(PAYLOAD_PASSES * payload.len())?;
    let verified = coterie_rdb::verified(payload).map_err(CommandError::err)?;
    if let Some(bytes) = coterie_rdb::bitmap_bytes(verified) {
        call.offload_policy.allow_bytes(bytes)?;
        check_allocation(call.node, call.transaction, bytes)?;
    }
    let memory = call
        .node
        .engine
        .working_memory()
        .reservation(Consumer::Command);
    let (value, memory) = coterie_rdb::decode_reserved(verified, memory)?;
    let value = value.map_err(|error| match (&error, coterie_rdb::module_type(payload)) {
        (coterie_rdb::DecodeError::Module, Some(name)) => {
            CommandError::err(format!("{error} (type {name})"))
        }
        // The checksum is right, so the module may well have written this.
        (coterie_rdb::DecodeError::Malformed, Some(name))
            if let Some(version) = coterie_rdb::module_version(payload) =>
        {
            CommandError::err(format!(
                "{error}: this variant of {name} is not supported (encoding {version})"
            ))
        }
        _ => CommandError::err(error),
    })?;
    if let Some(capability) = capability_of(&value) {
        call.node.require(capability)?;
    }
    let core = match &value {
        AnyValue::Core(core) => core,
        AnyValue::Module(module) => {
            match module.data_type().tag() {
                // A backup may have it from before its database became eventually consistent.
                tag if tag != Partial::TAG && coterie_rdb::exact::is_head(payload) => {}
                tag => call.allow_type(tag)?,
            }
            check_allocation(call.node, call.transaction, module.allocated_bytes())?;
            call.offload_policy
                .allow_bytes(module.encoded_bytes_max())?;
            return Ok((value, memory));
        }
    };
    call.offload_policy.allow_elements(match core {
        coterie_rdb::Value::String(_) => 0,
        coterie_rdb::Value::List(values) => values.len(),
        coterie_rdb::Value::Elements {
            elements,
            attributes,
            ..
        } => elements.len() + attributes.len(),
    })?;
    Ok((value, memory))
}
