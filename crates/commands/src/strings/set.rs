//! Reading and setting whole strings, with or without an expiry.

use coterie_base::events::EventClasses;
use coterie_executor::working_memory::check_reply;
use coterie_executor::{Call, CommandError, CommandResult, KeyFlags};
use coterie_protocol::Request;
use coterie_protocol::text::parse_i64;
use coterie_store::Entry;
use coterie_store::effect::{Effect, StringEncoding};

use super::compare::Comparison;
use crate::value::string_of;

/// Condition under which `SET` takes effect.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Condition<'a> {
    Always,
    IfMissing,
    IfPresent,
    /// The old string compares with this value or digest as asked.
    Compared(Comparison, &'a [u8]),
}

/// Format of an expiry: relative or absolute, in seconds or milliseconds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct TimeForm {
    absolute: bool,
    seconds: bool,
}

impl TimeForm {
    const EX: TimeForm = TimeForm::new(false, true);
    const PX: TimeForm = TimeForm::new(false, false);
    const EXAT: TimeForm = TimeForm::new(true, true);
    const PXAT: TimeForm = TimeForm::new(true, false);

    const fn new(absolute: bool, seconds: bool) -> TimeForm {
        TimeForm { absolute, seconds }
    }

    /// Returns the format that an option name stands for.
    pub fn of(word: &[u8]) -> Option<TimeForm> {
        let forms: [(&[u8], TimeForm); 4] = [
            (b"EX", TimeForm::EX),
            (b"PX", TimeForm::PX),
            (b"EXAT", TimeForm::EXAT),
            (b"PXAT", TimeForm::PXAT),
        ];
        forms
            .into_iter()
            .find(|(name, _)| word.eq_ignore_ascii_case(name))
            .map(|(_, form)| form)
    }

    /// Parses an expiry. Returns it in Unix milliseconds. `command` is named in the error.
    pub fn resolve(self, text: &[u8], now_ms: u64, command: &str) -> Result<u64, CommandError> {
        let number = parse_i64(text).ok_or(CommandError::NotInteger)?;
        let unit = if self.seconds { 1000 } else { 1 };
        let base = if self.absolute { 0 } else { now_ms as i64 };
        Some(number)
            .filter(|number| *number > 0)
            .and_then(|number| number.checked_mul(unit)?.checked_add(base))
            .map(|at| at as u64)
            .ok_or_else(|| {
                CommandError::err(format_args!("invalid expire time in '{command}' command"))
            })
    }
}

/// Expiry option of `SET` and `GETEX`.
#[derive(Clone, Copy)]
pub enum Expiry<'a> {
    /// No option: `SET` removes the expiry, `GETEX` keeps it.
    Unsaid,
    /// `KEEPTTL`: keeps the expiry.
    Keep,
    /// `PERSIST`: removes the expiry.
    Remove,
    /// `EX`, `PX`, `EXAT` or `PXAT`, with the time as the client wrote it.
    At(TimeForm, &'a [u8]),
}

impl Expiry<'_> {
    fn is_unsaid(&self) -> bool {
        matches!(self, Expiry::Unsaid)
    }
}

/// Parses the option at `index` into `expiry` if it is `EX`, `PX`, `EXAT` or `PXAT`. Returns the number of its
/// arguments; `None` if it is no such option, or if another expiry option came before. The same option may be repeated.
fn read_time<'a>(request: Request<'a>, index: usize, expiry: &mut Expiry<'a>) -> Option<usize> {
    let form = TimeForm::of(request.arg(index))?;
    let time = request.get(index + 1)?;
    let allowed = match *expiry {
        Expiry::Unsaid => true,
        Expiry::At(earlier, _) => earlier == form,
        Expiry::Keep | Expiry::Remove => false,
    };
    *expiry = Expiry::At(form, time);
    allowed.then_some(2)
}

/// The options of `SET`, of which `MSETEX` has some.
pub struct SetOptions<'a> {
    pub condition: Condition<'a>,
    pub get: bool,
    pub expiry: Expiry<'a>,
}

impl<'a> SetOptions<'a> {
    /// Parses the arguments from `index` on.
    pub fn parse(request: Request<'a>, mut index: usize) -> Result<Self, CommandError> {
        let mut options = SetOptions {
            condition: Condition::Always,
            get: false,
            expiry: Expiry::Unsaid,
        };
        while index < request.len() {
            index += options.read(request, index).ok_or(CommandError::Syntax)?;
        }
        Ok(options)
    }

    /// Returns the expiry in Unix milliseconds, if one is given. `command` is named in the error.
    pub fn time(&self, now_ms: u64, command: &str) -> Result<Option<u64>, CommandError> {
        match self.expiry {
            Expiry::At(form, text) => form.resolve(text, now_ms, command).map(Some),
            _ => Ok(None),
        }
    }

    /// Parses one option. Returns the number of its arguments; `None` if the option is invalid at this place.
    fn read(&mut self, request: Request<'a>, index: usize) -> Option<usize> {
        let word = request.arg(index);
        let is = |name: &[u8]| word.eq_ignore_ascii_case(name);
        if is(b"NX") && matches!(self.condition, Condition::Always | Condition::IfMissing) {
            self.condition = Condition::IfMissing;
        } else if is(b"XX") && matches!(self.condition, Condition::Always | Condition::IfPresent) {
            self.condition = Condition::IfPresent;
        } else if is(b"GET") {
            self.get = true;
        } else if is(b"KEEPTTL") && matches!(self.expiry, Expiry::Unsaid | Expiry::Keep) {
            self.expiry = Expiry::Keep;
        } else if let Some(comparison) = Comparison::of(word) {
            let allowed = match self.condition {
                Condition::Compared(earlier, _) => earlier == comparison,
                other => other == Condition::Always,
            };
            self.condition = Condition::Compared(comparison, request.get(index + 1)?);
            return allowed.then_some(2);
        } else {
            return read_time(request, index, &mut self.expiry);
        }
        Some(1)
    }
}

/// `GET`: returns the string at a key.
pub fn get(call: &mut Call<'_, '_>) -> CommandResult {
    match call.transaction.may_have_stubs() {
        true => get_or_load(call),
        false => get_loaded(call),
    }
}

#[inline(never)]
fn get_or_load(call: &mut Call<'_, '_>) -> CommandResult {
    let (database, key) = (call.database, call.request.arg(1));
    if let Some(value) = call.transaction.get_hot_string(database, key) {
        call.offload_policy.allow_bytes(value.len())?;
        call.reply.bulk(value);
        return Ok(());
    }
    let found = call.transaction.find(database, key);
    if found.is_some_and(Entry::is_cold) {
        call.load_values(database, &[key])?;
    }
    get_loaded(call)
}

#[inline(always)]
fn get_loaded(call: &mut Call<'_, '_>) -> CommandResult {
    let entry = call.transaction.get(call.database, call.request.arg(1));
    match string_of(entry)?.map(|it| it.value()) {
        Some(value) => {
            call.offload_policy.allow_bytes(value.len())?;
            call.reply.bulk(value);
        }
        None => call.reply.null(),
    }
    Ok(())
}

/// Whether a `SET` has no options except an expiry. The others depend on the old value.
pub fn is_unconditional(request: Request<'_>) -> bool {
    match request.len() {
        3 => true,
        5 => TimeForm::of(request.arg(3)).is_some(),
        _ => false,
    }
}

/// Returns how a `SET` accesses its key: only the option `GET` returns the old value, and a comparison looks at it.
pub fn key_flags(request: Request<'_>) -> KeyFlags {
    let options = || request.iter().skip(3);
    if options().any(|word| word.eq_ignore_ascii_case(b"get")) {
        KeyFlags::RW | KeyFlags::ACCESS | KeyFlags::UPDATE
    } else if options().any(|word| Comparison::of(word).is_some()) {
        KeyFlags::RW | KeyFlags::UPDATE
    } else {
        KeyFlags::OW | KeyFlags::UPDATE
    }
}

/// `SET`: sets a key to a string.
pub fn set(call: &mut Call<'_, '_>) -> CommandResult {
    if call.request.len() == 3 {
        store(call, call.request.arg(2), None);
        call.reply.ok();
        return Ok(());
    }
    set_with_options(call)
}

fn set_with_options(call: &mut Call<'_, '_>) -> CommandResult {
    let options = SetOptions::parse(call.request, 3)?;
    let time = options.time(call.transaction.now_ms(), "set")?;
    if options.get {
        call.transaction.count_lookups();
    }
    let old = call.transaction.get(call.database, call.request.arg(1));
    let exists = old.is_some();
    let expire_at = match options.expiry {
        Expiry::Keep => old.and_then(Entry::expire_at),
        _ => time,
    };
    if options.get {
        match string_of(old)? {
            Some(old) => {
                call.offload_policy.allow_bytes(old.value().len())?;
                check_reply(call.node, old.value().len())?;
                call.reply.bulk(old.value());
            }
            None => call.reply.null(),
        }
    }
    let sets = match options.condition {
        Condition::Always => true,
        Condition::IfMissing => !exists,
        Condition::IfPresent => exists,
        Condition::Compared(comparison, given) => comparison.holds(
            string_of(old)?.map(Entry::value),
            given,
            call.offload_policy,
        )?,
    };
    let is_past = time.is_some_and(|at| at <= call.transaction.now_ms());
    if options.get {
        call.reserve_for_reply()?;
    }
    if sets && is_past && !call.node.acts_as_redis_7_0() {
        discard(call, exists);
    } else if sets {
        store(call, call.request.arg(2), expire_at);
        if time.is_some() {
            call.notify(EventClasses::GENERIC, "expire", call.request.arg(1));
        }
    }
    match (options.get, sets) {
        (true, _) => {}
        (false, true) => call.reply.ok(),
        (false, false) => call.reply.null(),
    }
    Ok(())
}

/// Deletes the call's key, in place of storing a value that has expired already.
fn discard(call: &mut Call<'_, '_>, exists: bool) {
    let key = call.request.arg(1);
    if exists || call.transaction.is_eventually_consistent() {
        call.transaction
            .apply(call.database, &Effect::Delete { key });
    }
    if exists {
        call.notify(EventClasses::GENERIC, "del", key);
    }
}

/// Sets the call's key to a string.
fn store(call: &mut Call<'_, '_>, value: &[u8], expire_at: Option<u64>) {
    let key = call.request.arg(1);
    let old = call.transaction.overwritten_kind(call.database, key);
    let effect = Effect::Put {
        key,
        value,
        encoding: StringEncoding::of(value),
        expire_at,
    };
    match call.offload_policy.shared(value) {
        Some(value) => call
            .transaction
            .put_large(call.database, key, value, expire_at),
        None => call.transaction.apply(call.database, &effect),
    }
    call.transaction.notify_overwritten(call.database, key, old);
    call.notify(EventClasses::STRING, "set", key);
}

/// `SETNX`: sets a key to a string, unless the key exists.
pub fn setnx(call: &mut Call<'_, '_>) -> CommandResult {
    let missing = call
        .transaction
        .get(call.database, call.request.arg(1))
        .is_none();
    if missing {
        store(call, call.request.arg(2), None);
    }
    call.reply.integer(missing.into());
    Ok(())
}

/// `SETEX`: sets a key to a string that expires after some seconds.
pub fn setex(call: &mut Call<'_, '_>) -> CommandResult {
    set_for(call, TimeForm::EX, "setex")
}

/// `PSETEX`: sets a key to a string that expires after some milliseconds.
pub fn psetex(call: &mut Call<'_, '_>) -> CommandResult {
    set_for(call, TimeForm::PX, "psetex")
}

fn set_for(call: &mut Call<'_, '_>, form: TimeForm, command: &str) -> CommandResult {
    let expire_at = form.resolve(call.request.arg(2), call.transaction.now_ms(), command)?;
    store(call, call.request.arg(3), Some(expire_at));
    call.notify(EventClasses::GENERIC, "expire", call.request.arg(1));
    call.reply.ok();
    Ok(())
}

/// `GETSET`: sets a key to a string, and returns the old one.
pub fn getset(call: &mut Call<'_, '_>) -> CommandResult {
    call.transaction.count_lookups();
    match string_of(call.transaction.get(call.database, call.request.arg(1)))? {
        Some(old) => {
            call.offload_policy.allow_bytes(old.value().len())?;
            check_reply(call.node, old.value().len())?;
            call.reply.bulk(old.value());
        }
        None => call.reply.null(),
    }
    call.reserve_for_reply()?;
    store(call, call.request.arg(2), None);
    Ok(())
}

/// `GETDEL`: returns the string at a key, and deletes the key.
pub fn getdel(call: &mut Call<'_, '_>) -> CommandResult {
    call.transaction.count_lookups();
    let key = call.request.arg(1);
    let Some(entry) = string_of(call.transaction.get(call.database, key))? else {
        call.reply.null();
        return Ok(());
    };
    check_reply(call.node, entry.value().len())?;
    call.reply.bulk(entry.value());
    call.reserve_for_reply()?;
    call.transaction
        .apply(call.database, &Effect::Delete { key });
    call.notify(EventClasses::GENERIC, "del", key);
    Ok(())
}

/// `GETEX`: returns the string at a key, and can set or remove the expiry.
pub fn getex(call: &mut Call<'_, '_>) -> CommandResult {
    let expiry = parse_getex(call.request)?;
    call.transaction.count_lookups();
    let now_ms = call.transaction.now_ms();
    let key = call.request.arg(1);
    let Some(entry) = string_of(call.transaction.get(call.database, key))? else {
        call.reply.null();
        return Ok(());
    };
    let effect = match expiry {
        Expiry::Unsaid | Expiry::Keep => None,
        Expiry::Remove => entry
            .expire_at()
            .map(|_| Effect::ExpireAt { key, at: None }),
        Expiry::At(form, text) => Some(match form.resolve(text, now_ms, "getex")? {
            at if at <= now_ms => Effect::Delete { key },
            at => Effect::ExpireAt { key, at: Some(at) },
        }),
    };
    check_reply(call.node, entry.value().len())?;
    call.reply.bulk(entry.value());
    if let Some(effect) = effect {
        call.reserve_for_reply()?;
        call.transaction.apply(call.database, &effect);
        let name = match effect {
            Effect::Delete { .. } => "del",
            Effect::ExpireAt { at: None, .. } => "persist",
            _ => "expire",
        };
        call.notify(EventClasses::GENERIC, name, key);
    }
    Ok(())
}

fn parse_getex<'a>(request: Request<'a>) -> Result<Expiry<'a>, CommandError> {
    let mut expiry = Expiry::Unsaid;
    let mut index = 2;
    while index < request.len() {
        let persists = request.arg(index).eq_ignore_ascii_case(b"PERSIST");
        if persists && (expiry.is_unsaid() || matches!(expiry, Expiry::Remove)) {
            expiry = Expiry::Remove;
            index += 1;
        } else {
            index += read_time(request, index, &mut expiry).ok_or(CommandError::Syntax)?;
        }
    }
    Ok(expiry)
}
