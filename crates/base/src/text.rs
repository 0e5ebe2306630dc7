//! Text files as people and editors write them: byte-order marks, line ends, quoted words.

use std::borrow::Cow;

pub use coterie_protocol::text::{is_space, split_quoted};
use encoding_rs::{Encoding, UTF_8};

/// Error for a text whose encoding can't be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unreadable {
    #[error("the text is not the {0} that its byte-order mark announces. Save it as UTF-8")]
    Malformed(&'static str),
    #[error(
        "the text has zero bytes, like UTF-32, or UTF-16 without a byte-order mark. Save it as UTF-8"
    )]
    Unmarked,
}

/// Removes a byte-order mark, and converts the UTF-16 that it may announce. Other bytes stay, since Redis takes any.
///
/// # Errors
/// Its encoding can't be read.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, [u8]>, Unreadable> {
    let text: Cow<'_, [u8]> = match Encoding::for_bom(bytes) {
        None => bytes.into(),
        Some((encoding, mark)) if encoding == UTF_8 => bytes[mark..].into(),
        Some((encoding, mark)) => {
            let text = encoding.decode_without_bom_handling_and_without_replacement(&bytes[mark..]);
            let text = text.ok_or(Unreadable::Malformed(encoding.name()))?;
            text.into_owned().into_bytes().into()
        }
    };
    match text.iter().take(2).any(|byte| *byte == 0) {
        true => Err(Unreadable::Unmarked),
        false => Ok(text),
    }
}

/// Decodes the text of a file, and converts the line ends of old Macs (CR) to LF: one comment would otherwise hide all lines.
/// Line ends of Windows (CRLF) stay, as every reader here accepts them.
///
/// # Errors
/// Its encoding can't be read.
pub fn plain(bytes: &[u8]) -> Result<Cow<'_, [u8]>, Unreadable> {
    let text = decode(bytes)?;
    if !text.contains(&b'\r') || text.contains(&b'\n') {
        return Ok(text);
    }
    let unix = |&byte: &u8| if byte == b'\r' { b'\n' } else { byte };
    Ok(text.iter().map(unix).collect())
}

/// Returns the only word of a file, such as a secret, without the white space around it. It may be any bytes.
pub fn word(bytes: &[u8]) -> Cow<'_, [u8]> {
    let text = decode(bytes).unwrap_or(bytes.into());
    text.trim_ascii().to_vec().into()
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
        ] {
            assert_eq!(plain(&saved).unwrap(), text.as_bytes());
        }
        assert_eq!(*plain(b"a\rb\r").unwrap(), *b"a\nb\n");
        assert_eq!(*plain(b"caf\xe9").unwrap(), *b"caf\xe9");
        assert_eq!(*plain(b"").unwrap(), *b"");
        for cut_short in [&b"\xff\xfea"[..], b"\xff\xfe\x00\xd8"] {
            assert_eq!(plain(cut_short), Err(Unreadable::Malformed("UTF-16LE")));
        }
        for order in [u16::to_le_bytes, u16::to_be_bytes] {
            assert_eq!(plain(&utf16(text, order)), Err(Unreadable::Unmarked));
        }
    }

    #[test]
    fn a_word_without_a_mark_may_be_any_bytes() {
        assert_eq!(*word(b"\xef\xbb\xbfsecret\r\n"), *b"secret");
        assert_eq!(*word(b"\xef\xbb\xbfcaf\xe9"), *b"caf\xe9");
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
