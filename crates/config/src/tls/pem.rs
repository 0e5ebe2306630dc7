//! Normalizes PEM files. The parser skips a section unless its first line begins exactly with the marker.

use crate::text;

/// Returns the text without what editors and `cat` leave in it: byte-order marks, also between certificates, UTF-16,
/// indentation, and two markers on one line.
pub(super) fn normalize(bytes: &[u8]) -> String {
    let bytes = text::plain(bytes).unwrap_or(bytes.into());
    let text = String::from_utf8_lossy(&bytes)
        .replace('\u{feff}', "")
        .replace("----------BEGIN ", "-----\n-----BEGIN ")
        .replace(" X509 CERTIFICATE-----", " CERTIFICATE-----");
    text.lines().flat_map(|line| [line.trim(), "\n"]).collect()
}
