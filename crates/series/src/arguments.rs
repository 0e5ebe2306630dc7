//! Reads arguments as Redis' module does: it looks for each option's word, and ignores what it doesn't know.

use coterie_protocol::Request;
use coterie_protocol::text::parse_i64;
use coterie_types::command::Outcome;

use crate::sample::{Interval, TIME_MAX};

pub fn is(argument: &[u8], word: &str) -> bool {
    argument.eq_ignore_ascii_case(word.as_bytes())
}

pub fn position(arguments: Request<'_>, word: &str) -> Option<usize> {
    arguments.iter().position(|it| is(it, word))
}

/// Returns the arguments after the first occurrence of a word.
pub fn after<'a>(arguments: Request<'a>, word: &str) -> Option<Request<'a>> {
    position(arguments, word).map(|at| arguments.skip(at + 1))
}

pub fn time(argument: &[u8]) -> Option<u64> {
    parse_i64(argument)?.try_into().ok()
}

/// Reads the first two arguments.
pub fn interval(arguments: Request<'_>) -> Outcome<Interval> {
    let from = match arguments.arg(0) {
        b"-" => 0,
        text => time(text).ok_or(error!("wrong fromTimestamp"))?,
    };
    let to = match arguments.arg(1) {
        b"+" => TIME_MAX,
        text => time(text).ok_or(error!("wrong toTimestamp"))?,
    };
    Ok(Interval { from, to })
}

/// Reads the value of a sample: a finite number in the syntax of JSON, or NaN.
pub fn value(argument: &[u8]) -> Option<f64> {
    let value: f64 = str::from_utf8(argument).ok()?.parse().ok()?;
    if value.is_nan() {
        return Some(f64::NAN);
    }
    let unsigned = argument.strip_prefix(b"-").unwrap_or(argument);
    let digits = unsigned.iter().take_while(|it| it.is_ascii_digit()).count();
    let is_lax = matches!(
        unsigned.split_at(digits),
        ([] | [b'0', _, ..], _) | (_, [b'.'] | [b'.', b'e' | b'E', ..])
    );
    (value.is_finite() && !is_lax).then_some(value)
}
