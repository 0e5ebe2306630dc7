//! `/metrics`: figures for Prometheus, under the names of redis_exporter where it has them, else as `coterie_…`.

mod certificates;
mod cluster;
mod commands;
mod exposition;
mod fields;
mod keys;
mod region;
mod requests;
mod server;
mod storage;
mod tier;

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse, Response};

use super::Site;
use super::refusal::Refusal;
use super::visitor::Visitor;
use exposition::Exposition;

/// Time to count the keys. After that, a scrape goes without them: the other figures matter most when a node is held up.
const COUNTED_WITHIN: Duration = Duration::from_secs(2);

/// Answers a scrape.
pub async fn metrics(State(site): State<Arc<Site>>, visitor: Visitor) -> Result<Response, Refusal> {
    visitor.check_right(&["INFO"])?;
    let node = site.node.clone();
    let counting = async move { keys::count(&node) };
    let counted = site.data.run(COUNTED_WITHIN, counting).await.ok();

    let (node, mut out) = (&site.node, Exposition::default());
    server::write(node, &mut out);
    certificates::write(node, &mut out);
    fields::write(node, &mut out);
    keys::write(node, counted.as_deref(), &mut out);
    commands::write(node, &mut out);
    requests::write(node, &mut out);
    storage::write(node, &mut out);
    tier::write(node, counted.as_deref(), &mut out);
    cluster::write(node, &mut out);
    region::write(node, &mut out);
    let headers = [(header::CONTENT_TYPE, exposition::CONTENT_TYPE)];
    Ok((headers, out.into_text()).into_response())
}
