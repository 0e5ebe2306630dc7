//! Points in time and durations, as people read and write them.

use std::ops::RangeInclusive;

use jiff::Timestamp;

/// Reads a time of RFC 3339, or Unix milliseconds.
pub fn parse(text: &str) -> Result<u64, &'static str> {
    let written = || {
        text.parse::<Timestamp>()
            .ok()?
            .as_millisecond()
            .try_into()
            .ok()
    };
    let time_ms = text.parse().ok().or_else(written);
    time_ms.ok_or("write it like 2026-03-01T14:30:00Z or 2026-03-01T15:30:00.250+01:00, or as Unix milliseconds")
}

/// Reads a duration like `7d`, as milliseconds.
pub fn parse_duration(text: &str) -> Result<u64, &'static str> {
    let units = [
        ('s', 1),
        ('m', 60),
        ('h', 3600),
        ('d', 86_400),
        ('w', 604_800),
    ];
    let read = |(unit, seconds): (char, u64)| {
        let count: u64 = text.strip_suffix(unit)?.parse().ok()?;
        count.checked_mul(seconds * 1000).filter(|it| *it > 0)
    };
    let duration_ms = units.into_iter().find_map(read);
    duration_ms.ok_or("write a number above 0 and one of the units s, m, h, d and w, like 7d")
}

/// Returns Unix milliseconds as a time in UTC.
pub fn show(time_ms: u64) -> String {
    let time = i64::try_from(time_ms).ok();
    let time = time.and_then(|it| Timestamp::from_millisecond(it).ok());
    time.map_or_else(|| time_ms.to_string(), |it| format!("{it:.3}"))
}

/// Returns ranges of times, in their order, with those joined that overlap.
pub fn show_ranges(ranges: impl Iterator<Item = RangeInclusive<u64>>) -> String {
    let mut joined: Vec<(u64, u64)> = Vec::new();
    for (from, until) in ranges
        .filter(|it| !it.is_empty())
        .map(RangeInclusive::into_inner)
    {
        match joined.last_mut() {
            Some(last) if (last.0..=last.1).contains(&from) => last.1 = last.1.max(until),
            _ => joined.push((from, until)),
        }
    }
    let texts = joined
        .iter()
        .map(|(from, until)| format!("{} to {}", show(*from), show(*until)));
    let texts: Vec<String> = texts.collect();
    if texts.is_empty() {
        "no point in time that all partitions cover".to_owned()
    } else {
        texts.join(", ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_needs_its_zone() {
        assert_eq!(parse("1970-01-01T01:00:01.5+01:00"), Ok(1500));
        assert_eq!(
            parse("1500").map(show).as_deref(),
            Ok("1970-01-01T00:00:01.500Z")
        );
        for wrong in ["2026-03-01T14:30:00", "1969-12-31T23:59:59Z", "-1", ""] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_duration_needs_its_unit() {
        assert_eq!(parse_duration("90s"), Ok(90_000));
        assert_eq!(parse_duration("2w"), parse_duration("336h"));
        for wrong in ["7", "d", "0d", "-1d", "1.5h", "1M", "99999999999999w"] {
            assert!(parse_duration(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn ranges_that_overlap_are_shown_as_one() {
        let shown = show_ranges([1..=2, 1..=5, RangeInclusive::new(9, 6), 7..=8].into_iter());
        assert_eq!(
            shown,
            format!("{} to {}, {} to {}", show(1), show(5), show(7), show(8))
        );
    }
}
