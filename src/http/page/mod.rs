//! The cluster page: its files, and the JSON that its script asks for.

mod cluster;
mod events;
mod findings;
mod history;
mod keys;
mod load;
mod nodes;
mod replies;
mod slow_log;
mod survey;

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::http::header;
use axum::middleware::map_request_with_state;
use axum::routing::get;

use super::Site;
use super::refusal::Refusal;
use super::visitor::Visitor;
pub use history::{History, sample};
pub use survey::answer;

/// Time for the commands of one request.
const ANSWERED_WITHIN: Duration = Duration::from_secs(10);

const SCRIPT: &str = "text/javascript; charset=utf-8";

/// Path, media type and content of each file.
#[rustfmt::skip]
const FILES: [(&str, &str, &str); 9] = [
    ("/", "text/html; charset=utf-8", include_str!("assets/index.html")),
    ("/page.css", "text/css; charset=utf-8", include_str!("assets/page.css")),
    ("/icon.svg", "image/svg+xml", include_str!("assets/icon.svg")),
    ("/main.js", SCRIPT, include_str!("assets/main.js")),
    ("/elements.js", SCRIPT, include_str!("assets/elements.js")),
    ("/requests.js", SCRIPT, include_str!("assets/requests.js")),
    ("/cluster.js", SCRIPT, include_str!("assets/cluster.js")),
    ("/load.js", SCRIPT, include_str!("assets/load.js")),
    ("/keys.js", SCRIPT, include_str!("assets/keys.js")),
];

/// Returns the routes of the page.
pub fn routes(site: &Arc<Site>) -> Router<Arc<Site>> {
    let mut routes = Router::new()
        .route("/api/cluster", get(cluster::cluster))
        .route("/api/nodes", get(nodes::nodes))
        .route("/api/findings", get(findings::findings))
        .route("/api/events", get(events::events))
        .route("/api/load", get(load::of_node))
        .route("/api/cluster-load", get(load::of_cluster))
        .route("/api/slow-log", get(slow_log::slow_log))
        .route("/api/keys", get(keys::keys))
        .route("/api/value", get(keys::value));
    for (path, media_type, content) in FILES {
        let file = move || async move { ([(header::CONTENT_TYPE, media_type)], content) };
        routes = routes.route(path, get(file));
    }
    routes.route_layer(map_request_with_state(site.clone(), admit))
}

/// Guards the files too, so that a browser asks for the password when the page is opened.
async fn admit(visitor: Visitor, request: Request) -> Result<Request, Refusal> {
    visitor.check_host(request.headers())?;
    Ok(request)
}
