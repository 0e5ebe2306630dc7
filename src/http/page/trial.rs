//! `/api/try`: sends a request to the HTTP API within this process, so that it needs neither `api-port` nor CORS.
//!
//! The response travels as data. A value's own media type thus never applies to the console's origin.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::uri::PathAndQuery;
use axum::http::{HeaderName, HeaderValue, Method, header};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use coterie_executor::node::Node;
use coterie_server::api::console::Console;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};
use tokio::time::timeout;

use super::ANSWERED_WITHIN;
use crate::http::Site;
use crate::http::refusal::Refusal;
use crate::http::visitor::Visitor;

/// Time after which a response, such as a watch, is cut off.
const PATIENCE: Duration = Duration::from_secs(5);
const RESPONSE_BYTES_MAX: usize = 1 << 20;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Trial {
    method: String,
    /// Path and query.
    target: String,
    #[serde(default)]
    headers: BTreeMap<String, String>,
    #[serde(default)]
    body: String,
}

impl Trial {
    /// In HTTP/1.0, a response has no chunks and ends with its connection.
    fn encode(&self) -> Result<String, Refusal> {
        let method: Method = (self.method.parse()).map_err(|_| Refusal::Parameter("method"))?;
        let target = self.target.parse::<PathAndQuery>().ok();
        let target = target.filter(|_| self.target.starts_with('/'));
        let target = target.ok_or(Refusal::Parameter("target"))?;
        let mut head = format!("{method} {target} HTTP/1.0\r\nHost: localhost\r\n");
        for (name, value) in &self.headers {
            let is_free = name.parse().is_ok_and(|it| !is_reserved(&it));
            if !is_free || value.parse::<HeaderValue>().is_err() {
                return Err(Refusal::Parameter("headers"));
            }
            head += &format!("{name}: {value}\r\n");
        }
        let (length, body) = (self.body.len(), &self.body);
        Ok(format!("{head}Content-Length: {length}\r\n\r\n{body}"))
    }
}

fn is_reserved(name: &HeaderName) -> bool {
    use header::{AUTHORIZATION, CONNECTION, CONTENT_LENGTH, HOST, TRANSFER_ENCODING};
    [
        AUTHORIZATION,
        CONNECTION,
        CONTENT_LENGTH,
        HOST,
        TRANSFER_ENCODING,
    ]
    .contains(name)
}

/// Returns the response with its head in Base64, and whether it is complete.
pub async fn trial(
    State(site): State<Arc<Site>>,
    visitor: Visitor,
    Json(trial): Json<Trial>,
) -> Result<Json<Value>, Refusal> {
    let exchanging = exchange(site.node.clone(), visitor.console()?, trial.encode()?);
    let outcome = site.console.run(ANSWERED_WITHIN, exchanging).await;
    let outcome = outcome.ok().filter(|it| !it.0.is_empty());
    let (response, is_complete) = outcome.ok_or(Refusal::Unanswered)?;
    let response = BASE64_STANDARD.encode(response);
    Ok(Json(
        json!({ "response": response, "isComplete": is_complete }),
    ))
}

async fn exchange(node: Arc<Node>, console: Console, request: String) -> (Vec<u8>, bool) {
    let ((mut client, server), mut response) = (duplex(request.len() + 4096), Vec::new());
    let asking = async {
        client.write_all(request.as_bytes()).await?;
        let mut bounded = client.take(RESPONSE_BYTES_MAX as u64);
        bounded.read_to_end(&mut response).await
    };
    let caller = console.client();
    let both = async { tokio::join!(asking, console.serve(server)).0 };
    let read = timeout(PATIENCE, both)
        .await
        .inspect_err(|_| node.clients.kill(&caller));
    (response, matches!(read, Ok(Ok(..RESPONSE_BYTES_MAX))))
}
