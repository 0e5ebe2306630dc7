//! Timeout arguments of blocking commands.

use std::time::Duration;

use coterie_base::long_double;
use coterie_executor::CommandError;
use coterie_protocol::text::{parse_f64, parse_i64};
use rustc_apfloat::ieee::X87DoubleExtended;
use rustc_apfloat::{Float, Round, Status};

/// Parses a timeout in seconds, rounded up to milliseconds; `None` for 0, which means no limit.
///
/// # Errors
/// The text is not a number, or it is negative or too large.
pub fn timeout(text: &[u8]) -> Result<Option<Duration>, CommandError> {
    // The precision of Redis takes arithmetic in software. Except at the extremes, it changes a wait by a millisecond at most.
    if text.len() <= 32
        && let Some(seconds @ 0.0..1e9) = parse_f64(text)
    {
        let milliseconds = (seconds * 1000.0).ceil() as u64;
        return Ok((milliseconds > 0).then(|| Duration::from_millis(milliseconds)));
    }
    let seconds = long_double::parse(text).ok_or(CommandError::line(
        "ERR timeout is not a float or out of range",
    ))?;
    let thousand = X87DoubleExtended::from_u128(1000).value;
    let mut is_exact = false;
    let rounded = (seconds * thousand)
        .value
        .to_i128_r(64, Round::TowardPositive, &mut is_exact);
    let milliseconds = match u64::try_from(rounded.value) {
        Ok(milliseconds) if !rounded.status.contains(Status::INVALID_OP) => milliseconds,
        Ok(_) => return Err(CommandError::line("ERR timeout is out of range")),
        Err(_) => return Err(CommandError::line("ERR timeout is negative")),
    };
    Ok((milliseconds > 0).then(|| Duration::from_millis(milliseconds)))
}

/// Parses the milliseconds of `BLOCK`; 0 means for ever (`None`).
pub(crate) fn milliseconds(text: &[u8]) -> Result<Option<Duration>, CommandError> {
    let timeout = parse_i64(text).ok_or(CommandError::line(
        "ERR timeout is not an integer or out of range",
    ))?;
    let timeout =
        u64::try_from(timeout).map_err(|_| CommandError::line("ERR timeout is negative"))?;
    Ok((timeout > 0).then(|| Duration::from_millis(timeout)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_are_rounded_up_to_milliseconds() {
        let read = |text: &str| {
            let timeout = timeout(text.as_bytes());
            timeout.map_err(|error| error.to_string())
        };
        let milliseconds = |n| Ok(Some(Duration::from_millis(n)));
        assert_eq!(read("0"), Ok(None));
        assert_eq!(read("-0.0001"), Ok(None));
        assert_eq!(read("0.00001"), milliseconds(1));
        assert_eq!(read("1.0001"), milliseconds(1001));
        assert_eq!(read("5"), milliseconds(5000));
        assert_eq!(read("1e3"), milliseconds(1_000_000));
        let negative = Err("ERR timeout is negative".to_owned());
        assert_eq!(read("-1"), negative);
        assert_eq!(read("-1e30"), negative);
        assert_eq!(read("1e30"), Err("ERR timeout is out of range".to_owned()));
        assert_eq!(
            read("x"),
            Err("ERR timeout is not a float or out of range".to_owned())
        );
    }
}
