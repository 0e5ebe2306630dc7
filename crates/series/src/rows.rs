//! The result of a range, and the forms in which replies have samples and named entries.

use coterie_protocol::text::DoubleFormat;
use coterie_protocol::{ReplyWriter, RespVersion};
use coterie_types::command::{Outcome, Resources};

use crate::sample::Sample;

/// The time to write a number into a reply.
const NUMBER_NANOSECONDS: usize = 50;

/// Appends rows, each a timestamp and its values as little-endian words.
pub struct RowWriter<'a> {
    pub out: &'a mut Vec<u8>,
    pub host: &'a dyn Resources,
    /// The values of a row.
    pub width: usize,
    /// How many more rows are wanted.
    pub left: u64,
}

impl RowWriter<'_> {
    /// Begins a row, whose values must follow.
    #[inline]
    pub fn begin(&mut self, time: u64) -> Outcome {
        let bytes = (1 + self.width) * size_of::<u64>();
        if self.out.capacity() - self.out.len() < bytes {
            let more = (self.out.len() / 2).max(16 * bytes);
            self.host
                .allow_work(more / size_of::<u64>() * NUMBER_NANOSECONDS)?;
            self.host.reserve(more)?;
            self.out.reserve_exact(more);
        }
        self.left -= 1;
        self.out.extend(time.to_le_bytes());
        Ok(())
    }

    #[inline]
    pub fn value(&mut self, value: f64) {
        self.out.extend(value.to_le_bytes());
    }
}

/// Reads rows of one value.
pub fn samples(rows: &[u8]) -> impl Iterator<Item = Sample> {
    let pairs = rows.as_chunks().0.as_chunks().0.iter();
    pairs.map(|[time, value]| Sample {
        time: u64::from_le_bytes(*time),
        value: f64::from_le_bytes(*value),
    })
}

/// Reads rows as their timestamps and values.
pub fn decode(
    rows: &[u8],
    width: usize,
) -> impl ExactSizeIterator<Item = (u64, impl Iterator<Item = f64>)> {
    let rows = rows.as_chunks().0.chunks_exact(1 + width);
    rows.map(|row| {
        let values = row[1..].iter().copied().map(f64::from_le_bytes);
        (u64::from_le_bytes(row[0]), values)
    })
}

pub fn write_rows(rows: &[u8], width: usize, reply: &mut ReplyWriter<'_>) {
    let rows = decode(rows, width);
    reply.array(rows.len());
    for (time, values) in rows {
        reply.array(1 + width);
        reply.integer(time.cast_signed());
        values.for_each(|it| write_value(it, reply));
    }
}

pub fn write_sample(sample: Option<Sample>, reply: &mut ReplyWriter<'_>) {
    let Some(sample) = sample else {
        return reply.array(0);
    };
    reply.array(2);
    reply.integer(sample.time.cast_signed());
    write_value(sample.value, reply);
}

/// In RESP2 it is a simple string, in scientific notation below 1 and where zeros would fill more than 16 digits.
pub fn write_value(value: f64, reply: &mut ReplyWriter<'_>) {
    if reply.version() != RespVersion::Resp2 {
        return reply.double_in(DoubleFormat::Shortest, value);
    }
    let mut buffer = ryu::Buffer::new();
    let text = buffer.format(value.abs());
    let sign = if value.is_sign_negative() && !value.is_nan() {
        "+-"
    } else {
        "+"
    };
    let mut write = |parts: &[&str]| {
        [sign]
            .iter()
            .chain(parts)
            .chain(&["\r\n"])
            .for_each(|it| reply.raw(it.as_bytes()))
    };
    match value.abs() {
        0.0 | 1.0..1e16 => write(&[text.strip_suffix(".0").unwrap_or(text)]),
        f64::INFINITY => write(&["Infinity"]),
        _ => match (text.strip_prefix("0."), text.split_once('e')) {
            (Some(fraction), _) => {
                let (first, rest) = fraction.trim_start_matches('0').split_at(1);
                let point = if rest.is_empty() { "" } else { "." };
                write(&[
                    first,
                    point,
                    rest,
                    "E-",
                    itoa::Buffer::new().format(fraction.len() - rest.len()),
                ]);
            }
            (_, Some((digits, "16"))) if digits.len() == 18 => write(&[&digits[..1], &digits[2..]]),
            (_, Some((digits, exponent))) => write(&[digits, "E", exponent]),
            _ => write(&[text]),
        },
    }
}

/// Begins a map, which in RESP2 is an array with an array for each entry.
pub fn begin_entries(count: usize, reply: &mut ReplyWriter<'_>) {
    match reply.version() {
        RespVersion::Resp2 => reply.array(count),
        _ => reply.map(count),
    }
}

/// Begins one of its entries, whose fields must follow.
pub fn begin_entry(name: &[u8], fields: usize, reply: &mut ReplyWriter<'_>) {
    if reply.version() == RespVersion::Resp2 {
        reply.array(1 + fields);
        reply.bulk(name);
    } else {
        reply.bulk(name);
        reply.array(fields);
    }
}
