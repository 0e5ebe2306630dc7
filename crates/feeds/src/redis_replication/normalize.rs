//! Rewrites the forms of commands that Redis or Valkey replicate and log, but that a client may not send here.
//!
//! The source has executed each of them, so none needs to be validated.

use coterie_protocol::text::parse_i64;
use coterie_protocol::{OwnedRequest, Request};
use coterie_rdb::FIELD_EXPIRY_MAX;

/// The forms of changes to indexes that can be repeated. Definitions are copied later than the snapshot, and each master of
/// a cluster tells of them. Suggestions are keys, and only lose the underscore.
const INDEX_CHANGES: &[(&str, &str)] = &[
    ("FT.CREATE", "FT._CREATEIFNX"),
    ("FT._CREATEIFNX", "FT._CREATEIFNX"),
    ("FT._ALTERIFNX", "FT._ALTERIFNX"),
    ("FT.DROPINDEX", "FT._DROPINDEXIFX"),
    ("FT._DROPINDEXIFX", "FT._DROPINDEXIFX"),
    ("FT._DROPIFX", "FT._DROPIFX"),
    ("FT._ALIASADDIFNX", "FT._ALIASADDIFNX"),
    ("FT.ALIASDEL", "FT._ALIASDELIFX"),
    ("FT._ALIASDELIFX", "FT._ALIASDELIFX"),
    ("FT.ALIASUPDATE", "FT.ALIASUPDATE"),
    ("FT.SYNUPDATE", "FT.SYNUPDATE"),
    ("FT.DICTADD", "FT.DICTADD"),
    ("FT.DICTDEL", "FT.DICTDEL"),
    ("FT.SUGADD", "FT.SUGADD"),
    ("FT.SUGDEL", "FT.SUGDEL"),
];

/// Redis sends the commands of its search module with or without a leading underscore.
fn unprefixed(name: &[u8]) -> &[u8] {
    name.strip_prefix(b"_").unwrap_or(name)
}

/// Returns a command with the same effect; `None` if this one can stay as it is.
pub fn normalize(request: Request<'_>) -> Option<OwnedRequest> {
    let name = request.get(0)?;
    if is(name, "RESTORE-ASKING") {
        // `MIGRATE` of a Redis Cluster sends this.
        Some(replace(request, 0, b"RESTORE"))
    } else if let Some((_, form)) = INDEX_CHANGES.iter().find(|it| is(unprefixed(name), it.0)) {
        Some(replace(request, 0, form.as_bytes()))
    } else if is(name, "TOPK._ADD_SEEDED") {
        without_seed(b"TOPK.ADD", request)
    } else if is(name, "TOPK._INCRBY_SEEDED") {
        without_seed(b"TOPK.INCRBY", request)
    } else if is(name, "BITCONVERT") {
        // Bitmaps are strings here, so all that remains is that a missing key becomes an empty one.
        Some(OwnedRequest::new(&[&b"SETNX"[..], request.get(1)?, b""]))
    } else if is(name, "BITROAROP") {
        Some(replace(request, 0, b"BITOP"))
    } else if is(name, "LSET") {
        // Both servers use only the lower 32 bits of the index.
        let index = parse_i64(request.get(2)?).filter(|it| i32::try_from(*it).is_err())?;
        Some(replace(request, 2, (index as i32).to_string().as_bytes()))
    } else if is(name, "HPERSIST") || is(name, "HGETDEL") {
        // Valkey does not look at this word.
        (!is(request.get(2)?, "FIELDS")).then(|| replace(request, 2, b"FIELDS"))
    } else if is(name, "HPEXPIREAT") {
        let time = field_expiry(request.get(2)?)?;
        with_options(&[name, request.arg(1), time.as_bytes()], request.skip(3))
    } else if is(name, "HSETEX") {
        with_options(&[name, request.get(1)?], request.skip(2))
    } else if is(name, "MSETEX") {
        let pairs = usize::try_from(parse_i64(request.get(1)?)?).ok();
        let end = 2 + 2 * pairs.filter(|pairs| *pairs < request.len() / 2)?;
        let words = Vec::from_iter(request.iter());
        Some(OwnedRequest::new(
            &[&words[..end], &distinct(&words[end..])].concat(),
        ))
    } else {
        None
    }
}

fn is(word: &[u8], name: &str) -> bool {
    word.eq_ignore_ascii_case(name.as_bytes())
}

fn replace(request: Request<'_>, index: usize, word: &[u8]) -> OwnedRequest {
    let mut words = Vec::from_iter(request.iter());
    words[index] = word;
    OwnedRequest::new(&words)
}

/// Redis 8.12 tells the seed of its random numbers. A top-k list here draws fewer of them, with the same distribution of counts.
fn without_seed(name: &[u8], request: Request<'_>) -> Option<OwnedRequest> {
    let mut unseeded = OwnedRequest::new(&[name, request.get(1)?]);
    request.iter().skip(3).for_each(|word| unseeded.push(word));
    Some(unseeded)
}

fn field_expiry(text: &[u8]) -> Option<String> {
    Some(parse_i64(text)?.min(FIELD_EXPIRY_MAX as i64).to_string())
}

/// Builds a command on hash fields. `rest` has its options, and then its fields.
fn with_options(head: &[&[u8]], rest: Request<'_>) -> Option<OwnedRequest> {
    let rest = Vec::from_iter(rest.iter());
    let (options, fields) = rest.split_at(rest.iter().position(|word| is(word, "FIELDS"))?);
    let time;
    let mut options = distinct(options);
    if let [.., unit, text] = &mut options[..]
        && is(unit, "PXAT")
    {
        time = field_expiry(text)?;
        *text = time.as_bytes();
    }
    Some(OwnedRequest::new(&[head, &options, fields].concat()))
}

/// Returns each option once, and behind them the last expiry. Valkey allows repetitions.
fn distinct<'w>(mut options: &[&'w [u8]]) -> Vec<&'w [u8]> {
    const FLAGS: [&str; 7] = ["NX", "XX", "GT", "LT", "FNX", "FXX", "KEEPTTL"];
    let (mut kept, mut expiry) = (Vec::new(), Vec::new());
    while let Some(&word) = options.split_off_first() {
        let is_any = |names: &[&str]| names.iter().any(|name| is(word, name));
        if is_any(&["EX", "PX", "EXAT", "PXAT"]) {
            expiry = vec![word];
            expiry.extend(options.split_off_first());
        } else if !is_any(&FLAGS) || !options.iter().any(|later| later.eq_ignore_ascii_case(word)) {
            kept.push(word);
        }
    }
    [kept, expiry].concat()
}
