//! Ids, sizes and foreign bytes as text for people.

use std::fmt::Write as _;

/// Number of digits shown of a node id: enough to tell nodes apart.
const ID_DIGITS: usize = 8;
/// Advice on how to use a removed node again.
pub const USE_AGAIN: &str =
    "To use it again, stop it, and start it with an empty data directory and --join";

/// Returns the first digits of a node id.
pub fn short(id: &str) -> &str {
    id.get(..ID_DIGITS).unwrap_or(id)
}

/// Returns any bytes as text that a terminal only shows, escaped as `redis-cli` reads them between double quotes.
pub fn escaped(bytes: &[u8]) -> String {
    let mut text = String::new();
    let hexadecimal = |text: &mut String, bytes: &[u8]| {
        for byte in bytes {
            // Writing to a string can't fail.
            let _ = write!(text, "\\x{byte:02x}");
        }
    };
    for chunk in bytes.utf8_chunks() {
        for letter in chunk.valid().chars() {
            match letter {
                '\\' | '"' => text.extend(['\\', letter]),
                _ if steers(letter) => {
                    hexadecimal(&mut text, letter.encode_utf8(&mut [0; 4]).as_bytes());
                }
                _ => text.push(letter),
            }
        }
        hexadecimal(&mut text, chunk.invalid());
    }
    text
}

/// Whether a character steers a terminal, breaks a line, is invisible, or turns the direction of text.
fn steers(letter: char) -> bool {
    letter.is_control()
        || matches!(letter, '\u{61c}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}')
        || matches!(letter, '\u{2060}'..='\u{2069}' | '\u{feff}')
}

/// Returns a number of bytes for people.
pub fn size(bytes: u64) -> String {
    let units = [("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];
    match units.into_iter().find(|(_, unit)| bytes >= *unit) {
        Some((name, unit)) => format!("{:.1} {name}", bytes as f64 / unit as f64),
        None => format!("{bytes} B"),
    }
}
