//! `/api/slow-log`: the newest entries of this node's slow log.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use coterie_protocol::Frame;
use serde_json::{Value, json};

use super::ANSWERED_WITHIN;
use super::replies::{elements, integer, shown};
use crate::http::Site;
use crate::http::refusal::Refusal;
use crate::http::visitor::Visitor;

/// Returns the entries, newest first. Passwords were left out when they were logged.
pub async fn slow_log(
    State(site): State<Arc<Site>>,
    mut visitor: Visitor,
) -> Result<Json<Value>, Refusal> {
    let asking = async move { visitor.call(&[b"SLOWLOG", b"GET", b"25"]).await };
    let reply = site.data.run(ANSWERED_WITHIN, asking).await??;
    Ok(Json(elements(&reply).iter().filter_map(entry).collect()))
}

fn entry(reply: &Frame) -> Option<Value> {
    let [_, at, microseconds, arguments, address, ..] = elements(reply) else {
        return None;
    };
    let words: Vec<String> = elements(arguments).iter().map(shown).collect();
    Some(json!({
        "at": integer(at),
        "microseconds": integer(microseconds),
        "command": words.join(" "),
        "client": shown(address),
    }))
}
