//! Codes of error replies as names of counters. A script may put any bytes into a code, and `INFO` returns them.

/// A byte that is not UTF-8 is kept as this private-use character plus its value.
const ESCAPE: u32 = 0x10_FE00;

/// Returns the name under which a code is counted. Like Redis, replaces what would break a line of `INFO`.
pub(crate) fn name_of(code: &[u8]) -> String {
    let escaped = |byte: &u8| char::from_u32(ESCAPE + u32::from(*byte));
    let safe = |letter| {
        if "#:\r\n".contains(letter) {
            '_'
        } else {
            letter
        }
    };
    let mut name = String::with_capacity(code.len());
    for chunk in code.utf8_chunks() {
        name.extend(chunk.valid().chars().map(safe));
        name.extend(chunk.invalid().iter().filter_map(escaped));
    }
    name
}

/// Returns a text with the original bytes of the codes in it.
pub fn with_original_bytes(text: String) -> Vec<u8> {
    if text.is_ascii() {
        return text.into_bytes();
    }
    let mut bytes = Vec::with_capacity(text.len());
    for letter in text.chars() {
        match u32::from(letter).checked_sub(ESCAPE) {
            Some(byte @ 0x80..=0xff) => bytes.push(byte as u8),
            _ => bytes.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
    bytes
}
