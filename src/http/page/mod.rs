//! The console: its files, and the routes that its scripts use.

mod audit;
mod backfill;
mod cluster;
mod commands;
mod events;
mod files;
mod findings;
mod graphs;
mod history;
mod keys;
mod load;
mod logout;
mod node_commands;
mod nodes;
mod replies;
mod session;
mod slow_log;
mod survey;
mod trial;

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::header;
use axum::middleware::{Next, from_fn, map_request_with_state};
use axum::response::Response;
use axum::routing::{get, post};

use super::Site;
use super::listener::Ends;
use super::refusal::Refusal;
use super::visitor::Visitor;
pub use commands::Watches;
pub use history::{History, sample};
pub use survey::register;

/// Time for the commands of one request.
const ANSWERED_WITHIN: Duration = Duration::from_secs(10);

/// Largest body of a request.
const BODY_BYTES_MAX: usize = 4 << 20;

/// The routes that show no keys, values or commands, and change nothing. Like metrics, they need no TLS.
const WITHOUT_DATA: [&str; 4] = [
    "/api/cluster",
    "/api/nodes",
    "/api/load",
    "/api/cluster-load",
];

/// Returns the routes of the page.
pub fn routes(site: &Arc<Site>) -> Router<Arc<Site>> {
    let mut routes = Router::new()
        .route("/api/cluster", get(cluster::cluster))
        .route("/api/nodes", get(nodes::nodes))
        .route("/api/findings", get(findings::findings))
        .route("/api/events", get(events::events))
        .route("/api/audit", get(audit::audit))
        .route("/api/load", get(load::of_node))
        .route("/api/cluster-load", get(load::of_cluster))
        .route("/api/slow-log", get(slow_log::slow_log))
        .route("/api/keys", get(keys::keys))
        .route("/api/value", get(keys::value))
        .route("/api/graphs", get(graphs::graphs))
        .route("/api/session", get(session::session))
        .route("/api/commands", post(commands::commands))
        .route("/api/permitted", post(commands::permitted))
        .route("/api/node-command", post(node_commands::node_command))
        .route("/api/try", post(trial::trial))
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX));
    for (path, media_type, content) in files::all() {
        let file = move || async move { ([(header::CONTENT_TYPE, media_type)], content) };
        routes = routes.route(path, get(file));
    }
    routes
        .route_layer(map_request_with_state(site.clone(), admit))
        .route_layer(from_fn(omit_challenge))
        .route("/api/logout", get(logout::check).post(logout::replace))
        .route_layer(map_request_with_state(site.clone(), require_tls))
}

/// Comes before the login, so that no browser asks for a password that it would send in clear text.
async fn require_tls(State(site): State<Arc<Site>>, request: Request) -> Result<Request, Refusal> {
    let is_tls = request
        .extensions()
        .get::<Ends>()
        .is_some_and(|it| it.is_tls);
    let needs_tls =
        site.node.config.load().is_tls_only() && !WITHOUT_DATA.contains(&request.uri().path());
    match needs_tls && !is_tls {
        true => Err(Refusal::Unencrypted),
        false => Ok(request),
    }
}

/// Guards the files too, so that a browser asks for the password when the page is opened.
async fn admit(visitor: Visitor, request: Request) -> Result<Request, Refusal> {
    visitor.check_host(request.headers())?;
    match is_from_other_site(&request) {
        true => Err(Refusal::ForeignSite),
        false => Ok(request),
    }
}

/// Lets the console's script see at once that its login has ended. A challenge would hold the request behind a prompt.
async fn omit_challenge(request: Request, next: Next) -> Response {
    let is_from_script = request.headers().contains_key("x-requested-with");
    let mut response = next.run(request).await;
    if is_from_script {
        response.headers_mut().remove(header::WWW_AUTHENTICATE);
    }
    response
}

/// Other sites may only link to the console. Browsers omit `Sec-Fetch-Site` on plain HTTP, but send `Origin` with each `POST`.
fn is_from_other_site(request: &Request) -> bool {
    let field = |name| (request.headers().get(name)).map(|it| it.to_str().unwrap_or_default());
    let is_link = request.method().is_safe() && field("sec-fetch-dest") == Some("document");
    match (field("sec-fetch-site"), field("origin")) {
        (Some("same-origin" | "none"), _) | (None, None) => false,
        (Some(_), _) => !is_link,
        (None, Some(origin)) => origin
            .split_once("://")
            .is_none_or(|it| Some(it.1) != field("host")),
    }
}
