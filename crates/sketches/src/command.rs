//! Handles arguments, keys, writes and replies for the commands of all sketches.

use std::ops::RangeBounds;

use coterie_protocol::text::{DoubleFormat, parse_f64, parse_i64};
use coterie_protocol::{ReplyWriter, Request};
use coterie_types::Value;
use coterie_types::command::{Call, Error, Outcome};

use crate::patch;
use crate::sketch::{Header, Sketch};

/// The time to reach a random word of an array, in nanoseconds.
pub const PROBE_NS: usize = 20;

#[inline]
pub fn ensure(condition: bool, error: &'static str) -> Outcome {
    if condition {
        Ok(())
    } else {
        Err(Error::line(error))
    }
}

#[inline]
pub fn ensure_arity(condition: bool) -> Outcome {
    if condition { Ok(()) } else { Err(Error::Arity) }
}

#[inline]
pub fn integer(text: &[u8], error: &'static str) -> Outcome<i64> {
    parse_i64(text).ok_or(Error::line(error))
}

/// Parses an integer, which must fit both its type and a range.
#[inline]
pub fn integer_in<T: TryFrom<i64> + PartialOrd>(
    text: &[u8],
    range: impl RangeBounds<T>,
    error: &'static str,
) -> Outcome<T> {
    within(integer(text, error)?, range, error)
}

#[inline]
pub fn within<T: TryFrom<i64> + PartialOrd>(
    number: i64,
    range: impl RangeBounds<T>,
    error: &'static str,
) -> Outcome<T> {
    let number = T::try_from(number).ok().filter(|it| range.contains(it));
    number.ok_or(Error::line(error))
}

#[inline]
pub fn double(text: &[u8], error: &'static str) -> Outcome<f64> {
    parse_f64(text).ok_or(Error::line(error))
}

/// Parses a number above 0 and below 1.
pub fn probability(text: &[u8], error: &'static str) -> Outcome<f64> {
    let number = double(text, error)?;
    ensure(number > 0.0 && number < 1.0, error).map(|()| number)
}

/// Returns what follows the first occurrence of a keyword.
pub fn after<'a>(options: Request<'a>, keyword: &str) -> Option<Request<'a>> {
    let place = options
        .iter()
        .position(|it| it.eq_ignore_ascii_case(keyword.as_bytes()))?;
    Some(options.skip(place + 1))
}

/// Returns the pairs of arguments that follow the key.
#[inline]
pub fn pairs(request: Request<'_>) -> Outcome<impl ExactSizeIterator<Item = (&[u8], &[u8])>> {
    ensure_arity(request.len().is_multiple_of(2))?;
    Ok((1..request.len() / 2).map(move |it| (request.arg(2 * it), request.arg(2 * it + 1))))
}

/// Returns the sketch of the first key.
#[inline]
pub fn find<'a, H: Header>(call: &Call<'a, '_>) -> Outcome<Option<&'a Sketch<H>>> {
    call.get(call.request.arg(1))
}

/// Like [`find`], but a missing key is an error.
#[inline]
pub fn existing<'a, H: Header>(call: &Call<'a, '_>) -> Outcome<&'a Sketch<H>> {
    source(call, call.request.arg(1))
}

#[inline]
pub fn source<'a, H: Header>(call: &Call<'a, '_>, key: &[u8]) -> Outcome<&'a Sketch<H>> {
    call.get(key)?.ok_or(Error::line(H::MISSING))
}

/// Fails if the first key has a value of any type.
pub fn ensure_vacant(call: &Call<'_, '_>, error: &'static str) -> Outcome {
    match call.host.get(call.request.arg(1)) {
        Ok(None) => Ok(()),
        Ok(Some(_)) | Err(Error::WrongType) => Err(Error::line(error)),
        Err(other) => Err(other),
    }
}

/// Gives the first key a new sketch, if there is room for all its pages (K5).
pub fn create<H: Header>(call: &mut Call<'_, '_>, sketch: &Sketch<H>) -> Outcome {
    /// The encoder skips this many bytes of unwritten pages in a nanosecond.
    const SKIPPED_BYTES: usize = 256;
    call.host.allow_memory(sketch.allocated_bytes())?;
    call.host.allow_work(sketch.array.len() / SKIPPED_BYTES)?;
    call.writes.put(call.request.arg(1), sketch);
    Ok(())
}

/// Lists a patch for the first key.
#[inline]
pub fn log<H: Header>(
    call: &mut Call<'_, '_>,
    old: &H,
    new: &H,
    put_runs: impl FnOnce(&mut Vec<u8>),
) {
    let header = (!std::ptr::eq(old, new) && old != new).then_some(new);
    call.writes.edit(H::TAG, call.request.arg(1), |out| {
        patch::put(out, header, put_runs)
    });
}

/// Changes much of the first key's sketch, in a copy, and lists the difference. A draft would take more memory.
pub fn rewrite<H: Header>(
    call: &mut Call<'_, '_>,
    old: &Sketch<H>,
    change: impl FnOnce(&mut Sketch<H>) -> Outcome,
) -> Outcome {
    call.host.allow_work(old.array.len())?;
    call.host
        .reserve(old.allocated_bytes() + old.encoded_bytes_max())?;
    let mut new = old.clone();
    change(&mut new)?;
    log(call, &old.header, &new.header, |out| {
        patch::put_difference(out, &old.array, &new.array)
    });
    Ok(())
}

/// Replies with an array that has an element for each argument after the key.
#[inline]
pub fn reply_each<'a>(
    call: &mut Call<'a, '_>,
    mut reply: impl FnMut(&mut Call<'a, '_>, &'a [u8]) -> Outcome,
) -> Outcome {
    let arguments = call.request.skip(2);
    call.reply.array(arguments.len());
    arguments.iter().try_for_each(|it| reply(call, it))
}

pub fn reply_count(reply: &mut ReplyWriter<'_>, count: u64) {
    reply.integer(count.try_into().unwrap_or(i64::MAX));
}

pub fn reply_double(reply: &mut ReplyWriter<'_>, number: f64) {
    reply.double_in(DoubleFormat::Shortest, number);
}

pub fn reply_counts(reply: &mut ReplyWriter<'_>, counts: &[(&str, u64)]) {
    reply.map(counts.len());
    for (name, count) in counts {
        reply.simple(name);
        reply_count(reply, *count);
    }
}
