//! The HTTP port: health checks, metrics for Prometheus, and the console.
//!
//! Its thread never locks a partition, so it answers while a script holds one. What needs data runs on a second thread.

mod data_thread;
mod health;
mod listener;
mod metrics;
mod page;
mod refusal;
mod starting;
mod visitor;

use std::io;
use std::net::TcpListener;
use std::sync::Arc;

use axum::Router;
use axum::http::{HeaderValue, header};
use axum::middleware::map_response;
use axum::response::Response;
use axum::routing::get;
use coterie_base::lock::Mutex;
use coterie_base::supervision::supervised;
use coterie_cluster::transport::endpoint::Endpoints;
use coterie_executor::node::Node;
use coterie_server::workers::Worker;

use data_thread::DataThread;
use listener::Tls;
pub use listener::bind;
use page::{History, Watches};
pub(crate) use starting::while_starting;

/// The page may load its own files and ask its own node, and can't turn text into markup.
const CONTENT_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'";

/// An HTTP port that is served until this is dropped or stopped.
pub struct Http {
    serving: Worker,
    reading: Worker,
}

/// Why the HTTP port could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    /// A listening socket could not be opened.
    #[error("can't listen for HTTP on {address} (http-bind, http-port): {source}")]
    Listen {
        /// Address and port, as configured.
        address: String,
        /// Error of the system.
        source: io::Error,
    },
    /// A thread could not be started, or could not take a socket over.
    #[error("can't serve HTTP: {0}")]
    Thread(#[from] io::Error),
}

/// State that all requests share.
struct Site {
    node: Arc<Node>,
    data: DataThread,
    /// The same thread with places of its own, so that blocked commands hold up no metrics.
    console: DataThread,
    watches: Watches,
    history: Arc<Mutex<History>>,
}

/// Answers what the HTTP ports of other nodes ask.
pub(crate) fn register(endpoints: &Endpoints, node: &Arc<Node>) {
    health::register(endpoints, node);
    page::register(endpoints, node);
}

impl Http {
    /// Serves the sockets that [`bind`] has opened. Without any, starts nothing and returns `None`.
    pub fn start(node: &Arc<Node>, listeners: Vec<TcpListener>) -> Result<Option<Http>, HttpError> {
        if listeners.is_empty() {
            return Ok(None);
        }
        let serving = Worker::start("http".to_owned())?;
        let reading = Worker::start("http-data".to_owned())?;
        let site = Arc::new(Site {
            node: node.clone(),
            data: DataThread::new(reading.handle().clone()),
            console: DataThread::new(reading.handle().clone()),
            watches: Watches::default(),
            history: History::of(node).clone(),
        });
        for listener in &listeners {
            tracing::info!(address = %listener.local_addr()?, "serving HTTP");
        }
        accept_all(&serving, node, listeners, &routes(site.clone()))?;
        let sample = supervised("sample-load", move || page::sample(site.clone()));
        serving.handle().spawn(sample);
        Ok(Some(Http { serving, reading }))
    }

    /// Closes the sockets and ends the threads.
    pub fn stop(self) {
        self.serving.stop();
        self.reading.stop();
    }
}

/// Has a worker serve these sockets until it stops.
fn accept_all(
    worker: &Worker,
    node: &Node,
    listeners: Vec<TcpListener>,
    routes: &Router,
) -> io::Result<()> {
    let tls = Tls::of(node);
    // The sockets belong to the runtime that they are registered in.
    let _entered = worker.handle().enter();
    for listener in listeners {
        let listener = Arc::new(tokio::net::TcpListener::from_std(listener)?);
        let (routes, tls) = (routes.clone(), tls.clone());
        tokio::spawn(supervised("accept-http", move || {
            listener::accept(listener.clone(), routes.clone(), tls.clone())
        }));
    }
    Ok(())
}

fn routes(site: Arc<Site>) -> Router {
    Router::new()
        .route("/health/live", get(health::live))
        .route("/health/ready", get(health::ready))
        .route("/health/leader", get(health::leader))
        .route("/metrics", get(metrics::metrics))
        .merge(page::routes(&site))
        .layer(map_response(confine))
        .with_state(site)
}

/// Tells browsers to store no answer, and to show none to other sites.
async fn confine(mut response: Response) -> Response {
    let resource_policy = header::HeaderName::from_static("cross-origin-resource-policy");
    for (name, value) in [
        (header::CONTENT_SECURITY_POLICY, CONTENT_POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::CACHE_CONTROL, "no-store"),
        (resource_policy, "same-origin"),
    ] {
        let value = HeaderValue::from_static(value);
        response.headers_mut().insert(name, value);
    }
    response
}
