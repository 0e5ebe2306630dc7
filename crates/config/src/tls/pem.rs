//! Normalizes PEM files. The parser skips a section unless its first line begins exactly with the marker.

use coterie_base::text::{self, Unreadable};

/// Returns the text without what editors and `cat` leave in it: byte-order marks, also between certificates, UTF-16,
/// indentation, and two markers on one line.
pub(super) fn normalize(bytes: &[u8]) -> Result<String, Unreadable> {
    let text = String::from_utf8_lossy(&text::plain(bytes)?)
        .replace('\u{feff}', "")
        .replace("----------BEGIN ", "-----\n-----BEGIN ")
        .replace(" X509 CERTIFICATE-----", " CERTIFICATE-----");
    Ok(text.lines().flat_map(|line| [line.trim(), "\n"]).collect())
}
