//! Recognizes an idempotent `XADD` that has added nothing at its source.

use coterie_protocol::Request;

/// Returns whether a source's command is such a duplicate, which Redis passes on with `*` in place of an ID.
///
/// It must not be executed: the receipt may have expired since, or have Redis' hash of the content.
pub fn is_repeated_add(request: Request<'_>) -> bool {
    let is = |at: usize, names: &[&str]| {
        let word = request.get(at).unwrap_or_default();
        names
            .iter()
            .any(|it| word.eq_ignore_ascii_case(it.as_bytes()))
    };
    if !is(0, &["xadd"]) {
        return false;
    }
    let (mut at, mut is_idempotent) = (2, false);
    loop {
        is_idempotent |= is(at, &["idmp", "idmpauto"]);
        at += if is(at, &["nomkstream", "keepref", "delref", "acked"]) {
            1
        } else if is(at, &["idmpauto", "limit"]) {
            2
        } else if is(at, &["maxlen", "minid"]) {
            2 + usize::from(is(at + 1, &["=", "~"]))
        } else if is(at, &["idmp"]) {
            3
        } else {
            return is_idempotent && is(at, &["*"]);
        };
    }
}
