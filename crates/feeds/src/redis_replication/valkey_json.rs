//! Rewrites the commands that valkey-json replicates and logs verbatim, but that have another effect in Redis and here.

use coterie_protocol::text::parse_i64;
use coterie_protocol::{OwnedRequest, Request};

/// The internal commands with the effects of Valkey's `JSON.CLEAR` and `JSON.DEL`.
pub const CLEAR: &str = "coterie.valkeyjsonclear";
pub const DEL: &str = "coterie.valkeyjsondel";

/// Returns a command with the effect that this one has in Valkey; `None` if that is the same everywhere.
pub fn translate(request: Request<'_>) -> Option<OwnedRequest> {
    let is = |name: &str| request.name().eq_ignore_ascii_case(name.as_bytes());
    let renamed = |name: &str| {
        let mut renamed = OwnedRequest::new(&[name]);
        request.iter().skip(1).for_each(|word| renamed.push(word));
        renamed
    };
    if is("JSON.CLEAR") {
        Some(renamed(CLEAR))
    } else if is("JSON.DEL") || is("JSON.FORGET") {
        Some(renamed(DEL))
    } else if is("JSON.ARRTRIM") {
        // Negative indexes don't count from the end.
        let (start, stop): (&[u8], &[u8]) =
            match (parse_i64(request.get(3)?)?, parse_i64(request.get(4)?)?) {
                (_, ..0) => (b"1", b"0"),
                (..0, _) => (b"0", request.arg(4)),
                _ => return None,
            };
        Some(OwnedRequest::new(&[
            request.name(),
            request.arg(1),
            request.arg(2),
            start,
            stop,
        ]))
    } else {
        None
    }
}
