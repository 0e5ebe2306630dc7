//! The functions of expressions.

use std::ops::RangeInclusive;

use jiff::ZonedDateTime;
use memchr::memmem;

use super::time;
use crate::error::{Result, at_most, invalid};
use crate::geo::Point;
use crate::text::lower;
use crate::value::Value;

/// Repeated formatting can double a text at each step.
const FORMATTED_BYTES_MAX: usize = 1 << 20;

pub(crate) struct Function {
    name: &'static str,
    body: Body,
}

enum Body {
    /// The result is NaN for anything but a number.
    Math(fn(f64) -> f64),
    /// The result is null for anything but a time from 1970 to 9999.
    Date(fn(&ZonedDateTime) -> i64),
    General(RangeInclusive<usize>, fn(&Arguments<'_>) -> Result<Value>),
}

const fn math(name: &'static str, body: fn(f64) -> f64) -> Function {
    Function {
        name,
        body: Body::Math(body),
    }
}

const fn date(name: &'static str, body: fn(&ZonedDateTime) -> i64) -> Function {
    Function {
        name,
        body: Body::Date(body),
    }
}

const fn general(
    name: &'static str,
    counts: RangeInclusive<usize>,
    body: fn(&Arguments<'_>) -> Result<Value>,
) -> Function {
    Function {
        name,
        body: Body::General(counts, body),
    }
}

static FUNCTIONS: [Function; 30] = [
    math("abs", f64::abs),
    math("ceil", f64::ceil),
    math("exp", f64::exp),
    math("floor", f64::floor),
    math("log", f64::ln),
    math("log2", f64::log2),
    math("sqrt", f64::sqrt),
    date("minute", |time| start_of(60, time)),
    date("hour", |time| start_of(3600, time)),
    date("day", |time| start_of(86_400, time)),
    date("month", |time| {
        start_of(86_400, time) - i64::from(time.day() - 1) * 86_400
    }),
    date("year", |time| time.year().into()),
    date("dayofweek", |time| {
        time.weekday().to_sunday_zero_offset().into()
    }),
    date("dayofmonth", |time| time.day().into()),
    date("dayofyear", |time| (time.day_of_year() - 1).into()),
    date("monthofyear", |time| (time.month() - 1).into()),
    general("timefmt", 1..=2, |arguments| {
        let format = arguments.text_or(1, b"%FT%TZ")?;
        Ok(arguments.values[0]
            .to_number()
            .and_then(|seconds| time::format(seconds, format))
            .map_or(Value::Null, Value::text))
    }),
    general("parsetime", 2..=2, |arguments| {
        Ok(time::parse(arguments.text(0)?, arguments.text(1)?)
            .map_or(Value::Null, |seconds| Value::Number(seconds as f64)))
    }),
    general("lower", 1..=1, |arguments| {
        Ok(arguments
            .text(0)
            .map_or(Value::Null, |text| Value::text(lower(text))))
    }),
    general("upper", 1..=1, |arguments| {
        Ok(arguments.text(0).map_or(Value::Null, upper))
    }),
    general("strlen", 1..=1, |arguments| {
        Ok(Value::Number(arguments.text(0)?.len() as f64))
    }),
    general("startswith", 2..=2, |arguments| {
        Ok(Value::truth(
            arguments.text(0)?.starts_with(arguments.text(1)?),
        ))
    }),
    general("contains", 2..=2, contains),
    general("substr", 3..=3, substr),
    general("format", 1..=usize::MAX, format),
    general("split", 1..=3, split),
    general("to_number", 1..=1, |arguments| {
        arguments.number(0).map(Value::Number)
    }),
    general("to_str", 1..=1, |arguments| {
        Ok(Value::text(
            arguments.values[0].to_text().unwrap_or_default(),
        ))
    }),
    general("geodistance", 2..=4, geodistance),
    general("matched_terms", 0..=1, matched_terms),
];

/// Rounds a time down to a multiple of some seconds.
fn start_of(seconds: i64, time: &ZonedDateTime) -> i64 {
    time.timestamp().as_second() / seconds * seconds
}

impl Function {
    pub(super) fn named(name: &str) -> Option<&'static Function> {
        FUNCTIONS.iter().find(|function| function.name == name)
    }

    pub(super) fn takes(&self, count: usize) -> bool {
        match &self.body {
            Body::Math(_) | Body::Date(_) => count == 1,
            Body::General(counts, _) => counts.contains(&count),
        }
    }

    pub(super) fn call(&self, values: &[Value]) -> Result<Value> {
        match &self.body {
            Body::Math(body) => Ok(Value::Number(values[0].to_number().map_or(f64::NAN, body))),
            Body::Date(body) => {
                let time = values[0]
                    .to_number()
                    .filter(|seconds| *seconds >= 0.0)
                    .and_then(time::at);
                Ok(time.map_or(Value::Null, |time| Value::Number(body(&time) as f64)))
            }
            Body::General(_, body) => body(&Arguments {
                function: self.name,
                values,
            }),
        }
    }
}

struct Arguments<'a> {
    function: &'static str,
    values: &'a [Value],
}

impl<'a> Arguments<'a> {
    fn mistyped(&self, at: usize, wanted: &str) -> crate::Error {
        invalid!(
            "Invalid type for argument {at} in function '{}': it must be a {wanted}",
            self.function
        )
    }

    fn text(&self, at: usize) -> Result<&'a [u8]> {
        match &self.values[at] {
            Value::Text(text) => Ok(text),
            _ => Err(self.mistyped(at, "string")),
        }
    }

    fn text_or(&self, at: usize, default: &'a [u8]) -> Result<&'a [u8]> {
        if at < self.values.len() {
            self.text(at)
        } else {
            Ok(default)
        }
    }

    fn number(&self, at: usize) -> Result<f64> {
        self.values[at]
            .to_number()
            .ok_or_else(|| self.mistyped(at, "number"))
    }
}

fn upper(text: &[u8]) -> Value {
    str::from_utf8(text).map_or_else(
        |_| Value::text(text.to_ascii_uppercase()),
        |text| Value::text(text.to_uppercase()),
    )
}

/// Counts the occurrences of a text, also those that overlap.
fn contains(arguments: &Arguments<'_>) -> Result<Value> {
    let (text, sought) = (arguments.text(0)?, arguments.text(1)?);
    let finder = memmem::Finder::new(sought);
    let (mut count, mut at) = (0, 0);
    while let Some(found) = text.get(at..).and_then(|rest| finder.find(rest)) {
        let period = found + 1;
        (count, at) = (count + 1, at + period);
        // After two occurrences that overlap, one more period of the text makes another, so nothing is compared twice.
        while count > 1
            && period < sought.len()
            && text[at - 1 + sought.len()..].starts_with(&sought[sought.len() - period..])
        {
            (count, at) = (count + 1, at + period);
        }
    }
    Ok(Value::Number(count as f64))
}

/// Takes bytes from an offset. A negative offset counts from the end, and a negative length leaves that many off it.
fn substr(arguments: &Arguments<'_>) -> Result<Value> {
    let text = arguments.text(0)?;
    let place = |number: f64, size: usize| {
        let number = number.trunc();
        let place = if number < 0.0 {
            size as f64 + number
        } else {
            number
        };
        (place >= 0.0).then(|| (place as usize).min(size))
    };
    let rest = &text[place(arguments.number(1)?, text.len()).unwrap_or(text.len())..];
    Ok(Value::text(
        &rest[..place(arguments.number(2)?, rest.len()).unwrap_or(0)],
    ))
}

fn format(arguments: &Arguments<'_>) -> Result<Value> {
    let mut bytes = arguments.text(0)?.iter();
    let mut values = arguments.values[1..].iter();
    let mut out = Vec::new();
    while let Some(&byte) = bytes.next() {
        match (byte == b'%').then(|| bytes.next()) {
            None | Some(Some(b'%')) => out.push(byte),
            Some(Some(b's')) => {
                let value = values
                    .next()
                    .ok_or_else(|| invalid!("Not enough arguments for format"))?;
                out.extend_from_slice(value.to_text().as_deref().unwrap_or(b"(null)"));
            }
            Some(_) => return Err(invalid!("Unknown format specifier passed")),
        }
        at_most(
            out.len(),
            FORMATTED_BYTES_MAX,
            "The length of a formatted text",
        )?;
    }
    Ok(Value::text(out))
}

fn split(arguments: &Arguments<'_>) -> Result<Value> {
    let set = |bytes: &[u8]| {
        let mut set = [false; 256];
        bytes.iter().for_each(|&byte| set[usize::from(byte)] = true);
        move |byte: &u8| set[usize::from(*byte)]
    };
    let (separates, strips) = (
        set(arguments.text_or(1, b",")?),
        set(arguments.text_or(2, b" ")?),
    );
    let parts = arguments.text(0)?.split(separates).filter_map(|part| {
        let start = part.iter().position(|byte| !strips(byte))?;
        Some(Value::text(
            &part[start..=part.iter().rposition(|byte| !strips(byte))?],
        ))
    });
    Ok(Value::List(parts.collect()))
}

/// Cuts the list of terms, which the parser has put before the arguments. It is null if no term has matched.
fn matched_terms(arguments: &Arguments<'_>) -> Result<Value> {
    let terms = arguments.values[0].items();
    let count = match arguments.values.len() {
        1 => terms.len(),
        _ => terms.len().min(arguments.number(1)? as usize),
    };
    Ok(if count == 0 {
        Value::Null
    } else {
        Value::List(terms[..count].into())
    })
}

/// Returns the meters between two places, each of which is a text or two numbers.
fn geodistance(arguments: &Arguments<'_>) -> Result<Value> {
    let mut values = arguments.values.iter();
    let mut point = || match values.next()? {
        Value::Text(text) if let Some(point) = Point::parse(text) => Some(point),
        longitude => Point::new(longitude.to_number()?, values.next()?.to_number()?),
    };
    let distance = point()
        .zip(point())
        .map(|(one, other)| (one.distance(other) * 100.0).round() / 100.0);
    Ok(Value::Number(distance.unwrap_or(f64::NAN)))
}
