//! The deadline of a call. A command that has begun runs to its end regardless.

use std::time::Duration;

use hyper::HeaderMap;
use hyper::header::HeaderName;
use tonic::Status;

static TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");

/// Returns the time that a call may take.
pub fn of(headers: &HeaderMap) -> Result<Option<Duration>, Status> {
    let Some(header) = headers.get(&TIMEOUT) else {
        return Ok(None);
    };
    match parse(header.as_bytes()) {
        None => Err(Status::invalid_argument(
            "grpc-timeout must be a number and a unit, such as 500m.",
        )),
        Some(Duration::ZERO) => Err(Status::deadline_exceeded(
            "The deadline had already passed. Nothing was done.",
        )),
        time => Ok(time),
    }
}

pub fn exceeded() -> Status {
    Status::deadline_exceeded("The deadline has passed. A write may still take effect.")
}

fn parse(text: &[u8]) -> Option<Duration> {
    let (unit, digits) = text.split_last()?;
    let unit = match unit {
        b'H' => Duration::from_secs(3600),
        b'M' => Duration::from_secs(60),
        b'S' => Duration::from_secs(1),
        b'm' => Duration::from_millis(1),
        b'u' => Duration::from_micros(1),
        b'n' => Duration::from_nanos(1),
        _ => return None,
    };
    unit.checked_mul(str::from_utf8(digits).ok()?.parse().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeout_is_a_number_and_a_unit() {
        for (text, micros) in [
            ("2H", 7_200_000_000),
            ("2M", 120_000_000),
            ("2S", 2_000_000),
            ("2m", 2000),
            ("2u", 2),
            ("2000n", 2),
        ] {
            assert_eq!(parse(text.as_bytes()), Some(Duration::from_micros(micros)));
        }
        for text in ["", "S", "5", "5s", "-5S", "1.5S", "99999999999H"] {
            assert_eq!(parse(text.as_bytes()), None, "{text}");
        }
    }
}
