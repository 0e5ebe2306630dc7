//! Formats and parses times in UTC, with the formats of `strftime`.

use std::fmt::Write;

use chrono::format::{Parsed, StrftimeItems, parse_and_remainder};
use chrono::{DateTime, NaiveDate, Utc};

const FORMAT_BYTES_MAX: usize = 1024;

pub(super) fn at(seconds: f64) -> Option<DateTime<Utc>> {
    DateTime::from_timestamp(seconds as i64, 0).filter(|_| seconds.is_finite())
}

pub(super) fn format(seconds: f64, format: &[u8]) -> Option<String> {
    let format = str::from_utf8(format)
        .ok()
        .filter(|format| (1..=FORMAT_BYTES_MAX).contains(&format.len()))?;
    let mut text = String::new();
    write!(text, "{}", at(seconds)?.format(format)).ok()?;
    Some(text)
}

/// Returns the seconds since 1970. Parts that the format lacks are as in a zeroed `struct tm`.
pub(super) fn parse(text: &[u8], format: &[u8]) -> Option<i64> {
    let mut parsed = Parsed::new();
    parse_and_remainder(
        &mut parsed,
        str::from_utf8(text).ok()?,
        StrftimeItems::new(str::from_utf8(format).ok()?),
    )
    .ok()?;
    if let Some(seconds) = parsed.timestamp() {
        return Some(seconds);
    }
    let date = parsed.to_naive_date().ok().or_else(|| {
        let first = NaiveDate::from_ymd_opt(
            parsed.year().unwrap_or(1900),
            parsed.month().unwrap_or(1),
            1,
        )?;
        first
            .pred_opt()?
            .checked_add_days(chrono::Days::new(parsed.day().unwrap_or(0).into()))
    })?;
    let hour = 12 * parsed.hour_div_12().unwrap_or(0) + parsed.hour_mod_12().unwrap_or(0);
    let time = date.and_hms_opt(
        hour,
        parsed.minute().unwrap_or(0),
        parsed.second().unwrap_or(0).min(59),
    )?;
    Some(time.and_utc().timestamp())
}
