//! Formats and parses times in UTC, with the formats of `strftime`.

use jiff::civil::Date;
use jiff::fmt::strtime::{self, BrokenDownTime};
use jiff::tz::{Offset, TimeZone};
use jiff::{Timestamp, ZonedDateTime};

const FORMAT_BYTES_MAX: usize = 1024;
const ZONE_BYTES_MAX: usize = 64;

/// Returns `None` beyond the year 9999.
pub(super) fn at(seconds: f64) -> Option<ZonedDateTime> {
    let time = Timestamp::from_second(seconds as i64).ok();
    Some(
        time.filter(|_| seconds.is_finite())?
            .to_zoned_datetime(TimeZone::UTC),
    )
}

pub(super) fn format(seconds: f64, format: &[u8]) -> Option<String> {
    let format = Some(format).filter(|it| (1..=FORMAT_BYTES_MAX).contains(&it.len()))?;
    strtime::format(in_c_locale(format), &at(seconds)?).ok()
}

/// Returns the seconds since 1970. Parts that the format lacks are as in a zeroed `struct tm`.
pub(super) fn parse(text: &[u8], format: &[u8]) -> Option<i64> {
    let format = with_zone_names(&in_c_locale(format), text)?;
    let (parsed, _) = BrokenDownTime::parse_prefix(format, text).ok()?;
    if let Some(time) = parsed.timestamp() {
        return Some(time.as_second());
    }
    let (date, days) = match parsed.to_date() {
        Ok(date) => (date, 0),
        Err(_) => {
            let first = Date::new(
                parsed.year().unwrap_or(1900),
                parsed.month().unwrap_or(1),
                1,
            );
            (first.ok()?, i64::from(parsed.day().unwrap_or(0)) - 1)
        }
    };
    let [hour, minute, second] =
        [parsed.hour(), parsed.minute(), parsed.second()].map(|it| it.unwrap_or(0));
    let time = Offset::UTC.to_timestamp(date.at(hour, minute, second, 0));
    Some(time.ok()?.as_second() + days * 86_400)
}

/// Spells out the conversions that depend on a locale.
fn in_c_locale(format: &[u8]) -> Vec<u8> {
    let (mut plain, mut bytes) = (Vec::with_capacity(format.len()), format.iter());
    while let Some(&byte) = bytes.next() {
        match (byte == b'%').then(|| bytes.next()).flatten() {
            Some(b'c') => plain.extend(b"%a %b %e %T %Y"),
            Some(b'r') => plain.extend(b"%I:%M:%S %p"),
            Some(b'x') => plain.extend(b"%D"),
            Some(b'X') => plain.extend(b"%T"),
            other => plain.extend([&byte].into_iter().chain(other)),
        }
    }
    plain
}

/// Replaces each `%Z` by the word that a text has in its place, which `strptime` skips.
fn with_zone_names(format: &[u8], text: &[u8]) -> Option<Vec<u8>> {
    let (mut literal, mut bytes) = (Vec::with_capacity(format.len()), format.iter());
    while let Some(&byte) = bytes.next() {
        match (byte == b'%').then(|| bytes.next()).flatten() {
            Some(b'Z') if format.len() <= FORMAT_BYTES_MAX => {
                let (_, read) = BrokenDownTime::parse_prefix(&literal, text).ok()?;
                let name = text[read..].iter();
                literal.extend(
                    name.take_while(|it| it.is_ascii_graphic() && **it != b'%')
                        .take(ZONE_BYTES_MAX),
                );
            }
            other => literal.extend([&byte].into_iter().chain(other)),
        }
    }
    Some(literal)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEAP_DAY: i64 = 1_709_211_905;

    #[test]
    fn formats_are_those_of_the_c_locale() {
        for (form, text) in [
            ("%c", "Thu Feb 29 13:05:05 2024"),
            ("%x %X", "02/29/24 13:05:05"),
            ("%F %r %%c", "2024-02-29 01:05:05 PM %c"),
            ("%Y %j %T %z", "2024 060 13:05:05 +0000"),
            ("%s", "1709211905"),
            ("%a, %d %b %Y %T %Z", "Thu, 29 Feb 2024 13:05:05 UTC"),
            ("%Z %F %%Z %Z %T", "UTC 2024-02-29 %Z UTC 13:05:05"),
        ] {
            let shown = format(LEAP_DAY as f64, form.as_bytes());
            assert_eq!(shown.as_deref(), Some(text));
            assert_eq!(parse(text.as_bytes(), form.as_bytes()), Some(LEAP_DAY));
        }
    }

    #[test]
    fn missing_and_excess_days_count_from_the_start_of_the_month() {
        assert_eq!(parse(b"1970-02 and more", b"%Y-%m"), Some(30 * 86_400));
        assert_eq!(parse(b"1970-02-30", b"%F"), Some(60 * 86_400));
    }
}
