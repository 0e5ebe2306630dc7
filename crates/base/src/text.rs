//! Text files as people and editors write them: byte-order marks, UTF-16, line ends, quoted words.

use std::borrow::Cow;

/// Error for a text that starts like UTF-16 but is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the file starts like UTF-16 text, but is invalid. Save it as UTF-8")]
pub struct NotUtf16;

/// Normalizes the text of a file: removes a byte-order mark, and converts UTF-16 to UTF-8 and the line ends of old Macs
/// (CR) to LF. Line ends of Windows (CRLF) stay, as every reader here accepts them. So do bytes that are not UTF-8.
///
/// # Errors
/// The text starts like UTF-16 but is invalid.
pub fn plain(bytes: &[u8]) -> Result<Cow<'_, [u8]>, NotUtf16> {
    let text = match bytes {
        [0xef, 0xbb, 0xbf, text @ ..] => Cow::Borrowed(text),
        [0xff, 0xfe, text @ ..] => Cow::Owned(from_utf16(text, u16::from_le_bytes)?),
        [0xfe, 0xff, text @ ..] => Cow::Owned(from_utf16(text, u16::from_be_bytes)?),
        // UTF-16 without a byte-order mark, recognized by two ASCII characters at the start.
        [1..=127, 0, 1..=127, 0, ..] => Cow::Owned(from_utf16(bytes, u16::from_le_bytes)?),
        [0, 1..=127, 0, 1..=127, ..] => Cow::Owned(from_utf16(bytes, u16::from_be_bytes)?),
        text => Cow::Borrowed(text),
    };
    if !text.contains(&b'\r') || text.contains(&b'\n') {
        return Ok(text);
    }
    let unix = |&byte: &u8| if byte == b'\r' { b'\n' } else { byte };
    Ok(text.iter().map(unix).collect())
}

/// Returns the only word of a file, such as a secret, without the white space around it. Without a byte-order mark the
/// word may be any bytes, and is not converted.
pub fn word(bytes: &[u8]) -> Cow<'_, [u8]> {
    let marks: [&[u8]; 3] = [b"\xef\xbb\xbf", b"\xff\xfe", b"\xfe\xff"];
    let is_marked = marks.iter().any(|mark| bytes.starts_with(mark));
    match plain(bytes) {
        Ok(Cow::Owned(text)) if is_marked => Cow::Owned(text.trim_ascii().to_vec()),
        Ok(Cow::Borrowed(text)) => Cow::Borrowed(text.trim_ascii()),
        _ => Cow::Borrowed(bytes.trim_ascii()),
    }
}

fn from_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<Vec<u8>, NotUtf16> {
    let (pairs, []) = bytes.as_chunks::<2>() else {
        return Err(NotUtf16);
    };
    let units = pairs.iter().map(|&pair| unit(pair));
    let text: Result<String, _> = char::decode_utf16(units).collect();
    text.map(String::into_bytes).map_err(|_| NotUtf16)
}

/// Whether `isspace` of C is true for this byte.
pub fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t'..=b'\r')
}

/// Splits a text at spaces, with the quoting rules of inline requests. `None` if a quote is not closed, or is followed
/// directly by something other than a space.
pub fn split_quoted(text: &[u8]) -> Option<Vec<Vec<u8>>> {
    let mut words = Vec::new();
    let mut rest = text;
    loop {
        let skipped = rest.iter().take_while(|&&byte| is_space(byte)).count();
        rest = &rest[skipped..];
        if rest.is_empty() {
            return Some(words);
        }
        let mut word = Vec::new();
        rest = split_word(rest, &mut word)?;
        words.push(word);
    }
}

/// Reads one word and returns the rest of the text.
fn split_word<'t>(mut rest: &'t [u8], word: &mut Vec<u8>) -> Option<&'t [u8]> {
    while let [byte, after @ ..] = rest {
        match byte {
            b'"' | b'\'' => {
                rest = split_quote(after, *byte, word)?;
                let is_end = rest.first().is_none_or(|&byte| is_space(byte));
                return is_end.then_some(rest);
            }
            byte if is_space(*byte) => return Some(rest),
            byte => word.push(*byte),
        }
        rest = after;
    }
    Some(rest)
}

/// Reads up to the closing quote and returns the rest of the text.
fn split_quote<'t>(mut rest: &'t [u8], quote: u8, word: &mut Vec<u8>) -> Option<&'t [u8]> {
    loop {
        rest = match rest {
            [] => return None,
            [b'\\', b'x', high, low, after @ ..]
                if quote == b'"' && high.is_ascii_hexdigit() && low.is_ascii_hexdigit() =>
            {
                let digit = |byte: u8| char::from(byte).to_digit(16).unwrap_or_default() as u8;
                word.push(digit(*high) << 4 | digit(*low));
                after
            }
            [b'\\', escaped, after @ ..] if quote == b'"' => {
                word.push(match escaped {
                    b'n' => b'\n',
                    b'r' => b'\r',
                    b't' => b'\t',
                    b'b' => 8,
                    b'a' => 7,
                    other => *other,
                });
                after
            }
            [b'\\', b'\'', after @ ..] if quote == b'\'' => {
                word.push(b'\'');
                after
            }
            [byte, after @ ..] if *byte == quote => return Some(after),
            [byte, after @ ..] => {
                word.push(*byte);
                after
            }
        };
    }
}

/// Puts a word in quotes, as [`split_quoted`] reads them, if it would be read differently without them.
pub fn quoted(word: &str) -> Cow<'_, str> {
    let is_plain = |byte: u8| byte > b' ' && !matches!(byte, b'"' | b'\'' | b'#' | 127);
    if !word.is_empty() && word.bytes().all(is_plain) {
        return Cow::Borrowed(word);
    }
    let mut text = String::from("\"");
    for character in word.chars() {
        match character {
            '"' | '\\' => text.extend(['\\', character]),
            '\n' => text += "\\n",
            '\r' => text += "\\r",
            '\t' => text += "\\t",
            character if character.is_ascii_control() => {
                text += &format!("\\x{:02x}", u32::from(character));
            }
            character => text.push(character),
        }
    }
    (text + "\"").into()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Encodes a text in UTF-16, with this byte order.
    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn a_text_is_the_same_however_it_is_saved() {
        let text = "port 1\r\n# \u{e9} \u{1f600}\n";
        let marked = format!("\u{feff}{text}");
        for saved in [
            text.into(),
            marked.clone().into_bytes(),
            utf16(&marked, u16::to_le_bytes),
            utf16(&marked, u16::to_be_bytes),
            utf16(text, u16::to_le_bytes),
            utf16(text, u16::to_be_bytes),
        ] {
            assert_eq!(plain(&saved).unwrap(), text.as_bytes());
        }
        assert_eq!(*plain(b"a\rb\r").unwrap(), *b"a\nb\n");
        assert_eq!(*plain(b"caf\xe9").unwrap(), *b"caf\xe9");
        assert_eq!(*plain(b"").unwrap(), *b"");
        assert_eq!(plain(b"\xff\xfea"), Err(NotUtf16));
        assert_eq!(plain(b"\xff\xfe\x00\xd8"), Err(NotUtf16));
    }

    #[test]
    fn a_word_without_a_mark_may_be_any_bytes() {
        assert_eq!(*word(b"\xef\xbb\xbfsecret\r\n"), *b"secret");
        assert_eq!(
            *word(&utf16("\u{feff}secret\n", u16::to_le_bytes)),
            *b"secret"
        );
        for bytes in [&b"a\rb"[..], b"a\0b\0", b"\xff\xfe1", b"\xe9"] {
            assert_eq!(*word(bytes), *bytes);
        }
    }

    proptest! {
        #[test]
        fn what_is_quoted_is_one_word(words in prop::collection::vec(any::<String>(), 0..4)) {
            let line: Vec<_> = words.iter().map(|word| quoted(word)).collect();
            let read = split_quoted(line.join(" ").as_bytes()).unwrap();
            let read: Vec<_> = read.into_iter().map(|word| String::from_utf8(word).unwrap()).collect();
            prop_assert_eq!(read, words);
        }

        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in any::<Vec<u8>>()) {
            let _ = (plain(&bytes), split_quoted(&bytes));
        }
    }
}
