//! Parses the JSON of a request as editors and shells save it, and names the usual mistakes.

use std::borrow::Cow;
use std::sync::Arc;

use coterie_base::text;
use hyper::HeaderMap;
use hyper::body::Incoming;
use serde::Deserialize;

use super::{ApiError, Connection, body};

/// Deepest nesting of JSON.
const DEPTH_MAX: usize = 128;

/// Turns the UTF-8 of a body into its content.
pub type Parser<T> = fn(&[u8]) -> Result<T, ApiError>;

/// Reads a body, whatever its declared type. With a byte-order mark, it may be UTF-16, as PowerShell writes it.
pub async fn read<T: Send + 'static>(
    connection: &Arc<Connection>,
    headers: &HeaderMap,
    body: &mut Incoming,
    parse: Parser<T>,
) -> Result<T, ApiError> {
    let bytes = body::read(connection, headers, body).await?;
    body::convert(bytes.len(), move || parse(&decode(&bytes)?)).await
}

fn decode(bytes: &[u8]) -> Result<Cow<'_, [u8]>, ApiError> {
    text::decode(bytes)
        .map_err(|error| ApiError::invalid(format!("The body can't be read: {error}.")))
}

/// Parses JSON in UTF-8.
pub fn parse<'b, T: Deserialize<'b>>(json: &'b [u8]) -> Result<T, ApiError> {
    check_depth(json)?;
    serde_json::from_slice(json).map_err(|error| {
        // The error may quote a whole string.
        let reason = format!("{:.300}", error.to_string());
        ApiError::invalid(match error.is_data() {
            true => format!("The JSON in the body has the wrong form: {reason}."),
            false => format!(
                "The body is not valid JSON: {reason}.{}",
                advice(json, &error)
            ),
        })
    })
}

/// Returns the likely cause of a syntax error, after a space.
fn advice(json: &[u8], error: &serde_json::Error) -> &'static str {
    let mut lines = json.split(|byte| *byte == b'\n');
    let line = lines
        .nth(error.line().saturating_sub(1))
        .unwrap_or_default();
    let rest = line
        .get(error.column().saturating_sub(1)..)
        .unwrap_or_default();
    match rest {
        _ if json.trim_ascii().is_empty() => " It is empty.",
        _ if str::from_utf8(json).is_err() => " It is not UTF-8: save it in that encoding.",
        [b'/' | b'#', ..] => " JSON has no comments.",
        [b'\'', ..] => {
            " JSON needs double quotes, and the command prompt of Windows keeps single ones."
        }
        [b'@', ..] => " To have curl send a file, use --data-binary @FILE.",
        [0x80..=0xff, ..] => {
            " It has a typographic quote or another special character outside a string."
        }
        _ if !json.contains(&b'"') => " It has no double quotes, so a shell may have removed them.",
        _ => "",
    }
}

/// `serde_json` has a limit too, but not for raw values and ignored fields.
fn check_depth(json: &[u8]) -> Result<(), ApiError> {
    if memchr::memchr2_iter(b'[', b'{', json)
        .nth(DEPTH_MAX)
        .is_none()
    {
        return Ok(());
    }
    let (mut depth, mut in_string, mut is_escaped) = (0_usize, false, false);
    for byte in json {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => in_string = !in_string,
            b'[' | b'{' if !in_string => depth += 1,
            b']' | b'}' if !in_string => depth = depth.saturating_sub(1),
            _ => {}
        }
        if depth > DEPTH_MAX {
            let message = format!("The JSON in the body is nested deeper than {DEPTH_MAX} levels.");
            return Err(ApiError::invalid(message));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_syntax_error_names_its_likely_cause() {
        for (json, cause) in [
            (&b" "[..], "empty"),
            (b"{\"a\":\"\xe9\"}", "not UTF-8"),
            (b"{\n  // why\n  \"a\": 1}", "comments"),
            (b"'{a:1}'", "Windows"),
            (b"{a:b}", "a shell"),
            (b"{\"a\":1,}", "trailing comma"),
            ("{\"a\":\u{201c}b\u{201d}}".as_bytes(), "typographic"),
        ] {
            let message = parse::<serde_json::Value>(json).unwrap_err().message;
            assert!(message.contains(cause), "{message}");
        }
    }

    #[test]
    fn only_open_brackets_outside_strings_count_as_depth() {
        let is_allowed = |text: String| check_depth(text.as_bytes()).is_ok();
        let deep = "[".repeat(DEPTH_MAX);
        assert!(is_allowed(format!("{deep}],[")));
        assert!(is_allowed(format!(r#"["\"{deep}"]"#)));
        assert!(!is_allowed(format!(r#"["\\",{deep}"#)));
    }
}
