//! `/api/keys` and `/api/value`: the browser of keys, by ordinary commands that only read.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Query, State};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use coterie_protocol::Frame;
use serde::Deserialize;
use serde_json::{Value, json};

use super::ANSWERED_WITHIN;
use super::replies::{SHOWN_BYTES, bytes, elements, integer, shown, text};
use crate::http::Site;
use crate::http::refusal::Refusal;
use crate::http::visitor::Visitor;

/// Number of elements shown of a value; also about the number of keys in one answer.
const ROWS: usize = 100;
/// Bytes of elements after which no further one is read.
const READ_BYTES_MAX: usize = 8 << 20;
/// No range of a stream can begin after this id.
const LAST_ID: &str = "18446744073709551615-18446744073709551615";
/// Number of bytes shown of a string.
const STRING_BYTES: usize = 64 * 1024;
/// Number of fields shown of a stream's entry.
const FIELDS_MAX: usize = 16;
/// Longest key that can be opened: its name has to fit into an address.
const KEY_BYTES_MAX: usize = 8 * SHOWN_BYTES;
/// Highest number of steps of a scan in one request, which bounds the search for a rare pattern.
const STEPS_MAX: usize = 200;

/// Parameters of `/api/keys`.
#[derive(Deserialize)]
pub struct Search {
    #[serde(default)]
    db: u16,
    pattern: Option<String>,
    cursor: Option<String>,
}

/// Parameters of `/api/value`.
#[derive(Deserialize)]
pub struct Choice {
    #[serde(default)]
    db: u16,
    /// The key in Base64 for URLs, since it may be any bytes.
    id: String,
}

/// Returns the next keys that match a pattern, and the cursor to go on from; "0" at the end.
pub async fn keys(
    State(site): State<Arc<Site>>,
    mut visitor: Visitor,
    Query(search): Query<Search>,
) -> Result<Json<Value>, Refusal> {
    visitor.select(search.db)?;
    let searching = async move {
        let pattern = search.pattern.as_deref().unwrap_or("*").as_bytes();
        let cursor = search.cursor.as_deref().unwrap_or("0").as_bytes();
        let (names, cursor) = scan(&mut visitor, cursor, pattern).await?;
        let keys: Vec<Value> = names.iter().map(key).collect();
        Ok(Json(
            json!({ "keys": keys, "cursor": text(&cursor, SHOWN_BYTES) }),
        ))
    };
    site.data.run(ANSWERED_WITHIN, searching).await?
}

fn key(name: &Frame) -> Value {
    let can_open = bytes(name).len() <= KEY_BYTES_MAX;
    let id = can_open.then(|| BASE64_URL_SAFE_NO_PAD.encode(bytes(name)));
    json!({ "name": shown(name), "id": id })
}

/// Repeats `SCAN` until it has found enough. Returns what it found, and its last cursor.
async fn scan(
    visitor: &mut Visitor,
    cursor: &[u8],
    pattern: &[u8],
) -> Result<(Vec<Frame>, Vec<u8>), Refusal> {
    let (mut found, mut cursor) = (Vec::new(), cursor.to_vec());
    let count = ROWS.to_string();
    for _ in 0..STEPS_MAX {
        let words: [&[u8]; 6] = [
            b"SCAN",
            &cursor,
            b"MATCH",
            pattern,
            b"COUNT",
            count.as_bytes(),
        ];
        let reply = visitor.call(&words).await?;
        let [next, step] = elements(&reply) else {
            break;
        };
        found.extend_from_slice(elements(step));
        cursor = bytes(next).to_vec();
        if cursor == b"0" || found.len() >= ROWS {
            break;
        }
    }
    Ok((found, cursor))
}

/// Returns a key's type, size and time to live, and the beginning of its value as rows of text.
pub async fn value(
    State(site): State<Arc<Site>>,
    mut visitor: Visitor,
    Query(choice): Query<Choice>,
) -> Result<Json<Value>, Refusal> {
    visitor.select(choice.db)?;
    let key = BASE64_URL_SAFE_NO_PAD.decode(&choice.id);
    let key = key.map_err(|_| Refusal::Parameter("id"))?;
    let reading = async move {
        let kind = shown(&visitor.call(&[b"TYPE", &key]).await?);
        let (measure, rows) = beginning(&mut visitor, &kind, &key).await?;
        let measure = Vec::from_iter(measure.split(' ').map(str::as_bytes).chain([&key[..]]));
        let size = integer(&visitor.call(&measure).await?);
        let ttl_ms = integer(&visitor.call(&[b"PTTL", &key]).await?).filter(|ms| *ms >= 0);
        Ok(Json(
            json!({ "type": kind, "size": size, "ttlMs": ttl_ms, "rows": rows }),
        ))
    };
    site.data.run(ANSWERED_WITHIN, reading).await?
}

/// Returns the command that tells the size of a value of this type, and the value's first rows.
async fn beginning(
    visitor: &mut Visitor,
    kind: &str,
    key: &[u8],
) -> Result<(&'static str, Vec<Vec<String>>), Refusal> {
    let measure = match kind {
        "string" => {
            let end = (STRING_BYTES - 1).to_string();
            let head = visitor
                .call(&[b"GETRANGE", key, b"0", end.as_bytes()])
                .await?;
            return Ok(("STRLEN", vec![vec![text(bytes(&head), STRING_BYTES)]]));
        }
        "ReJSON-RL" => return Ok(("MEMORY USAGE", document(visitor, key).await?)),
        "list" => "LLEN",
        "set" => "SCARD",
        "hash" => "HLEN",
        "zset" => "ZCARD",
        "stream" => "XLEN",
        "none" => return Err(Refusal::NoKey),
        _ => return Ok(("MEMORY USAGE", Vec::new())),
    };
    // One element at a time, since each may be large.
    let (mut all, mut next, mut read) = (Vec::new(), Some("0".to_owned()), 0);
    for _ in 0..STEPS_MAX {
        let Some(place) = next.filter(|_| all.len() < ROWS && read < READ_BYTES_MAX) else {
            break;
        };
        let reply = visitor.call(&request(kind, key, place.as_bytes())).await?;
        read += size(&reply);
        next = take(kind, &reply, &mut all);
    }
    all.truncate(ROWS);
    Ok((measure, all))
}

/// Returns the beginning of a JSON document as one row, or none if it is too large to be read for that.
async fn document(visitor: &mut Visitor, key: &[u8]) -> Result<Vec<Vec<String>>, Refusal> {
    let memory = integer(&visitor.call(&[b"MEMORY", b"USAGE", key]).await?);
    if memory.is_none_or(|it| it > READ_BYTES_MAX as i64) {
        return Ok(Vec::new());
    }
    let whole = visitor.call(&[b"JSON.GET", key]).await?;
    Ok(vec![vec![text(bytes(&whole), STRING_BYTES)]])
}

/// Returns the request for the element of a collection at an index, a cursor or an id.
fn request<'a>(kind: &str, key: &'a [u8], place: &'a [u8]) -> Vec<&'a [u8]> {
    match kind {
        "list" => vec![b"LRANGE", key, place, place],
        "zset" => vec![b"ZRANGE", key, place, place, b"WITHSCORES"],
        "set" => vec![b"SSCAN", key, place, b"COUNT", b"1"],
        "hash" => vec![b"HSCAN", key, place, b"COUNT", b"1"],
        _ => vec![b"XRANGE", key, place, b"+", b"COUNT", b"1"],
    }
}

/// Adds the rows in the reply to [`request`]. Returns the place of the next one; `None` at the end.
fn take(kind: &str, reply: &Frame, all: &mut Vec<Vec<String>>) -> Option<String> {
    let width = if matches!(kind, "hash" | "zset") {
        2
    } else {
        1
    };
    match (kind, elements(reply)) {
        (_, []) => None,
        ("set" | "hash", [cursor, cells]) => {
            all.extend(rows(elements(cells), width));
            Some(shown(cursor)).filter(|cursor| cursor != "0")
        }
        ("stream", [only]) => {
            let row = entry(only)?;
            let next = (row[0] != LAST_ID).then(|| format!("({}", row[0]));
            all.push(row);
            next
        }
        (_, cells) => {
            all.extend(rows(cells, width));
            Some(all.len().to_string())
        }
    }
}

/// Returns the bytes of all strings in a reply.
fn size(reply: &Frame) -> usize {
    bytes(reply).len() + elements(reply).iter().map(size).sum::<usize>()
}

fn rows(cells: &[Frame], width: usize) -> Vec<Vec<String>> {
    let rows = cells.chunks(width).take(ROWS);
    rows.map(|row| row.iter().map(shown).collect()).collect()
}

/// Returns the row of a stream's entry: its id, and a line for each field.
fn entry(reply: &Frame) -> Option<Vec<String>> {
    let [id, fields] = elements(reply) else {
        return None;
    };
    let pairs = rows(elements(fields), 2).into_iter().take(FIELDS_MAX);
    let mut lines: Vec<String> = pairs.map(|pair| pair.join(": ")).collect();
    if let more @ 1.. = elements(fields).len() / 2 - lines.len() {
        lines.push(format!("… ({more} more fields)"));
    }
    Some(vec![shown(id), lines.join("\n")])
}
