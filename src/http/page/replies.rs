//! Takes replies of commands apart, and turns their bytes into text of bounded size.

use std::fmt::Write;

use coterie_protocol::Frame;

/// Number of bytes shown of a name, an element or an argument.
pub const SHOWN_BYTES: usize = 1024;

/// Returns the elements of an array; none for other replies.
pub fn elements(reply: &Frame) -> &[Frame] {
    match reply {
        Frame::Array { data, .. } => data,
        _ => &[],
    }
}

/// Returns the bytes of a string; none for other replies.
pub fn bytes(reply: &Frame) -> &[u8] {
    match reply {
        Frame::BlobString { data, .. } | Frame::SimpleString { data, .. } => data,
        _ => &[],
    }
}

/// Returns the value of an integer; `None` for other replies.
pub fn integer(reply: &Frame) -> Option<i64> {
    match reply {
        Frame::Number { data, .. } => Some(*data),
        _ => None,
    }
}

/// Returns the beginning of a string as text.
pub fn shown(reply: &Frame) -> String {
    text(bytes(reply), SHOWN_BYTES)
}

/// Returns up to `limit` bytes as text, with a note of what is left out. Bytes that are no UTF-8, or that would be
/// invisible or turn the text around, are written as `\xNN`.
pub fn text(bytes: &[u8], limit: usize) -> String {
    let (head, rest) = bytes.split_at(bytes.len().min(limit));
    let mut text = String::new();
    for chunk in head.utf8_chunks() {
        for character in chunk.valid().chars() {
            match is_deceptive(character) {
                true => escape(character.encode_utf8(&mut [0; 4]).as_bytes(), &mut text),
                false => text.push(character),
            }
        }
        escape(chunk.invalid(), &mut text);
    }
    if !rest.is_empty() {
        // Writing to a string can't fail.
        let _ = write!(text, "… ({} more bytes)", rest.len());
    }
    text
}

fn is_deceptive(character: char) -> bool {
    match character {
        '\n' | '\t' => false,
        '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{feff}' => true,
        '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => true,
        _ => character.is_control(),
    }
}

fn escape(bytes: &[u8], text: &mut String) {
    for byte in bytes {
        let _ = write!(text, "\\x{byte:02x}");
    }
}
