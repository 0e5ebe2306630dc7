//! Answers at the HTTP port while a node starts, which may wait for other nodes without a time limit.

use std::net::TcpListener;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::middleware::map_response;
use axum::routing::get;
use coterie_executor::node::Node;
use coterie_server::workers::Worker;
use tokio::sync::watch;

use super::{HttpError, accept_all, confine, health};

/// Runs `start`, which blocks and reports why the node is not ready. Meanwhile the node is live, and all other requests
/// get that reason. Later connections wait in the sockets for [`Http`](super::Http).
pub(crate) fn while_starting<T>(
    node: &Node,
    listeners: &[TcpListener],
    start: impl FnOnce(watch::Sender<String>) -> T,
) -> Result<T, HttpError> {
    let (report, reason) = watch::channel("The node is starting.".to_owned());
    if listeners.is_empty() {
        return Ok(start(report));
    }
    let routes = Router::new()
        .route("/health/live", get(health::live))
        .fallback(not_ready)
        .layer(map_response(confine))
        .with_state(reason);
    let copies = listeners.iter().map(TcpListener::try_clone);
    let copies = copies.collect::<Result<_, _>>()?;
    let serving = Worker::start("http".to_owned())?;
    let started = accept_all(&serving, node, copies, &routes).map(|()| start(report));
    serving.stop();
    Ok(started?)
}

async fn not_ready(State(reason): State<watch::Receiver<String>>) -> (StatusCode, String) {
    health::not_ready(&reason.borrow())
}
