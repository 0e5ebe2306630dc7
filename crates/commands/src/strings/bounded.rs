//! `INCREX`: a counter with bounds and an expiry.

use coterie_base::events::EventClasses;
use coterie_base::long_double;
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_protocol::text::parse_i64;
use coterie_protocol::{ReplyWriter, Request, RespVersion, Stamp};
use coterie_store::Entry;
use coterie_store::effect::{Effect, StringEncoding};
use rustc_apfloat::Float;
use rustc_apfloat::ieee::X87DoubleExtended;

use super::set::{Expiry, TimeForm};
use crate::value::string_of;

/// The increment, and with it the kind of number.
#[derive(Clone, Copy)]
enum Increment {
    Integer(i64),
    Fraction(X87DoubleExtended),
}

/// The options as the client wrote them. Each may be given once.
#[derive(Default)]
struct Options<'a> {
    increment: Option<Increment>,
    lower: Option<&'a [u8]>,
    upper: Option<&'a [u8]>,
    /// `SATURATE`: a result beyond a bound becomes that bound, instead of changing nothing.
    saturates: bool,
    expiry: Option<Expiry<'a>>,
    /// `ENX`: an expiry that the key has stays.
    keeps_expiry: bool,
    /// `XX` or `NX`: whether the key must exist, or must not.
    must_exist: Option<bool>,
}

impl<'a> Options<'a> {
    fn parse(request: Request<'a>) -> Result<Self, CommandError> {
        let mut options = Options::default();
        let mut words = request.iter().skip(2);
        while let Some(word) = words.next() {
            let is = |name: &[u8]| word.eq_ignore_ascii_case(name);
            let mut value = || words.next().ok_or(CommandError::Syntax);
            let is_repeated = match TimeForm::of(word) {
                Some(form) => options.expiry.replace(Expiry::At(form, value()?)).is_some(),
                None if is(b"PERSIST") => options.expiry.replace(Expiry::Remove).is_some(),
                None if is(b"ENX") => std::mem::replace(&mut options.keeps_expiry, true),
                None if is(b"NX") || is(b"XX") => options.must_exist.replace(is(b"XX")).is_some(),
                None if is(b"SATURATE") => std::mem::replace(&mut options.saturates, true),
                None if is(b"LBOUND") => options.lower.replace(value()?).is_some(),
                None if is(b"UBOUND") => options.upper.replace(value()?).is_some(),
                None if is(b"BYINT") => {
                    let by = Increment::Integer(integer(value()?, "Increment")?);
                    options.increment.replace(by).is_some()
                }
                None if is(b"BYFLOAT") => {
                    let by = finite(fraction(value()?, "Increment")?, "BYFLOAT increment")?;
                    options.increment.replace(Increment::Fraction(by)).is_some()
                }
                None => return Err(CommandError::Syntax),
            };
            if is_repeated || options.keeps_expiry && matches!(options.expiry, Some(Expiry::Remove))
            {
                return Err(CommandError::Syntax);
            }
        }
        Ok(options)
    }

    /// Returns whether `NX` and `XX` allow a change.
    fn allow(&self, exists: bool) -> bool {
        self.must_exist.is_none_or(|must| must == exists)
    }

    /// Parses the bounds with `parse`. Those that are missing are the limits of the type.
    fn bounds<N: PartialOrd + Copy>(
        &self,
        parse: fn(&[u8], &str) -> Result<N, CommandError>,
        (min, max): (N, N),
    ) -> Result<(N, N), CommandError> {
        let lower = self.lower.map_or(Ok(min), |text| parse(text, "LBOUND"))?;
        let upper = self.upper.map_or(Ok(max), |text| parse(text, "UBOUND"))?;
        if lower > upper {
            return Err(CommandError::line(
                "ERR LBOUND can't be greater than UBOUND",
            ));
        }
        Ok((lower, upper))
    }

    /// Returns the expiry in Unix milliseconds, if one is given.
    fn time(&self, now_ms: u64) -> Result<Option<u64>, CommandError> {
        match self.expiry {
            Some(Expiry::At(form, text)) => form.resolve(text, now_ms, "increx").map(Some),
            _ if self.keeps_expiry => {
                Err(CommandError::line("ERR ENX flag requires an expiration"))
            }
            _ => Ok(None),
        }
    }
}

fn integer(text: &[u8], name: &str) -> Result<i64, CommandError> {
    parse_i64(text)
        .ok_or_else(|| CommandError::err(format_args!("{name} is not an integer or out of range")))
}

fn fraction(text: &[u8], name: &str) -> Result<X87DoubleExtended, CommandError> {
    long_double::parse(text)
        .ok_or_else(|| CommandError::err(format_args!("{name} is not a valid float")))
}

fn finite(number: X87DoubleExtended, name: &str) -> Result<X87DoubleExtended, CommandError> {
    if long_double::is_finite(number) {
        return Ok(number);
    }
    Err(CommandError::err(format_args!("{name} cannot be Infinity")))
}

/// `INCREX`: adds to a number within bounds, and can set the expiry. Returns the number and what was added.
pub fn increx(call: &mut Call<'_, '_>) -> CommandResult {
    let options = Options::parse(call.request)?;
    match options.increment.unwrap_or(Increment::Integer(1)) {
        Increment::Integer(by) => add_integer(call, &options, by),
        Increment::Fraction(by) => add_fraction(call, &options, by),
    }
}

fn add_integer(call: &mut Call<'_, '_>, options: &Options<'_>, by: i64) -> CommandResult {
    let (lower, upper) = options.bounds(integer, (i64::MIN, i64::MAX))?;
    let time = options.time(call.transaction.now_ms())?;
    let found = string_of(call.transaction.get(call.database, call.request.arg(1)))?;
    let old = found.map_or(Some(0), |entry| parse_i64(entry.value()));
    let old = old.ok_or(CommandError::NotInteger)?;
    let new = match old.checked_add(by) {
        Some(sum) if (lower..=upper).contains(&sum) => Some(sum),
        _ => options
            .saturates
            .then(|| old.saturating_add(by).clamp(lower, upper)),
    };
    let new = new.filter(|_| options.allow(found.is_some()));
    let added = new.map_or(Some(0), |new| new.checked_sub(old));
    let added = added.ok_or(CommandError::line("ERR applied increment would overflow"))?;
    if let Some(new) = new {
        store(
            call,
            options,
            time,
            itoa::Buffer::new().format(new),
            Some(added),
        )?;
    }
    call.reply.array(2);
    call.reply.integer(new.unwrap_or(old));
    call.reply.integer(added);
    Ok(())
}

fn add_fraction(
    call: &mut Call<'_, '_>,
    options: &Options<'_>,
    by: X87DoubleExtended,
) -> CommandResult {
    let largest = X87DoubleExtended::largest();
    let (lower, upper) = options.bounds(fraction, (-largest, largest))?;
    let time = options.time(call.transaction.now_ms())?;
    let found = string_of(call.transaction.get(call.database, call.request.arg(1)))?;
    let old = found.map_or(Some(long_double::ZERO), |entry| {
        long_double::parse(entry.value())
    });
    let old = finite(old.ok_or(CommandError::NotFloat)?, "value")?;
    let sum = (old + by).value;
    let within = sum.max(lower).min(upper);
    let new = (options.saturates || within == sum && sum.is_finite()).then_some(within);
    let new = new.filter(|_| options.allow(found.is_some()));
    let added = new.map_or(Some(long_double::ZERO), |new| long_double::add(new, -old));
    let added = added.ok_or(CommandError::line(
        "ERR applied increment would be Infinity",
    ))?;
    let text = long_double::format(new.unwrap_or(old));
    if new.is_some() {
        store(call, options, time, &text, None)?;
    }
    call.reply.array(2);
    write_fraction(call.reply, &text);
    write_fraction(call.reply, &long_double::format(added));
    Ok(())
}

/// Writes a number with all its digits, which may be more than a double has.
fn write_fraction(reply: &mut ReplyWriter<'_>, text: &str) {
    match reply.version() {
        RespVersion::Resp2 => reply.bulk(text.as_bytes()),
        RespVersion::Resp3 => reply.raw(format!(",{text}\r\n").as_bytes()),
    }
}

/// Stores the new number with its expiry. `delta` is what was added to an integer.
fn store(
    call: &mut Call<'_, '_>,
    options: &Options<'_>,
    time: Option<u64>,
    number: &str,
    delta: Option<i64>,
) -> CommandResult {
    let (key, value) = (call.request.arg(1), number.as_bytes());
    let found = call.transaction.find(call.database, key);
    let (exists, before) = (found.is_some(), found.and_then(Entry::expire_at));
    let time = time.filter(|_| !options.keeps_expiry || before.is_none());
    if time.is_some_and(|at| at <= call.transaction.now_ms()) {
        if exists {
            call.transaction
                .apply(call.database, &Effect::Delete { key });
            call.notify(EventClasses::GENERIC, "del", key);
        }
        return Ok(());
    }
    let persists = before.is_some() && matches!(options.expiry, Some(Expiry::Remove));
    let at = time.or(before).filter(|_| !persists);
    let effects = match delta {
        // In an eventually consistent database, concurrent increments must add up. The merge determines base and total.
        Some(delta) if call.transaction.is_eventually_consistent() => {
            let (base, total) = (Stamp::ZERO, 0);
            let count = Effect::Count {
                key,
                base,
                total,
                delta,
            };
            let expiry = (at != before).then_some(Effect::ExpireAt { key, at });
            std::iter::once(count).chain(expiry).collect()
        }
        _ => vec![Effect::Put {
            key,
            value,
            encoding: delta.map_or(StringEncoding::of_text(value), |_| StringEncoding::Int),
            expire_at: at,
        }],
    };
    call.reserve(&effects, 0)?;
    call.transaction.apply_all(call.database, &effects);
    call.notify(
        EventClasses::STRING,
        delta.map_or("incrbyfloat", |_| "incrby"),
        key,
    );
    if time.is_some() || persists {
        call.notify(
            EventClasses::GENERIC,
            if persists { "persist" } else { "expire" },
            key,
        );
    }
    Ok(())
}
