//! Accepts HTTP connections, and bounds their number, their buffers and the time for a request to arrive.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use coterie_config::Config;
use coterie_config::descriptors::HTTP_CONNECTIONS_MAX;
use coterie_config::listen::{self, ListenAddress};
use coterie_config::tls::{Certificates, HANDSHAKE};
use coterie_executor::node::Node;
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

use super::HttpError;

/// Pause after an accept has failed, usually for lack of file descriptors.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);
/// Time for the head of a request to arrive.
const HEAD_WITHIN: Duration = Duration::from_secs(30);
/// Largest head of a request. Browsers send the cookies of all ports of a host.
const HEAD_BYTES_MAX: usize = 64 * 1024;

/// The addresses of a connection, which each of its requests carries.
#[derive(Clone, Copy)]
pub(super) struct Ends {
    pub peer: SocketAddr,
    pub local: SocketAddr,
    pub is_tls: bool,
}

/// The port's use of TLS.
#[derive(Clone)]
pub(super) enum Tls {
    Off,
    /// Each client chooses, because the console needs TLS, and probes have no certificate.
    Offered(Arc<Certificates>),
    Required(Arc<Certificates>),
}

impl Tls {
    pub fn of(node: &Node) -> Tls {
        let config = node.config.load();
        match node.certificates.get().cloned() {
            Some(certificates) if config.tls_http && !config.tls_optional => {
                Tls::Required(certificates)
            }
            Some(certificates) if config.tls_http || config.has_only_tls_port() => {
                Tls::Offered(certificates)
            }
            _ => Tls::Off,
        }
    }

    async fn serve(self, stream: TcpStream, ends: Ends, routes: Router) {
        match self {
            Tls::Off => serve(stream, ends, routes).await,
            Tls::Required(certificates) => serve_tls(stream, ends, routes, certificates).await,
            Tls::Offered(certificates) => {
                let mut first = [0];
                let peeked = tokio::time::timeout(HEAD_WITHIN, stream.peek(&mut first)).await;
                match (peeked, first) {
                    (Ok(Ok(1)), [HANDSHAKE]) => serve_tls(stream, ends, routes, certificates).await,
                    (Ok(Ok(1)), _) => serve(stream, ends, routes).await,
                    _ => tracing::debug!(peer = %ends.peer, "an HTTP client sent nothing"),
                }
            }
        }
    }
}

/// Opens the configured sockets; none if there is no `http-port`.
pub fn bind(config: &Config) -> Result<Vec<std::net::TcpListener>, HttpError> {
    let mut listeners = Vec::new();
    let port = config.http_port;
    if port == 0 {
        return Ok(listeners);
    }
    for word in &config.http_bind {
        let listen = |address| listen::listen(address, config.tcp_backlog);
        let opened =
            ListenAddress::read(word, port).and_then(|listen_address| listen_address.open(listen));
        listeners.extend(opened.map_err(|source| HttpError::Listen {
            address: format!("{}:{port}", word.trim_start_matches('-')),
            source,
        })?);
    }
    Ok(listeners)
}

/// Accepts connections for ever. At the limit the oldest one is closed, so that idle clients can't lock a health check
/// out.
pub(super) async fn accept(listener: Arc<TcpListener>, routes: Router, tls: Tls) {
    let mut open: VecDeque<JoinHandle<()>> = VecDeque::new();
    loop {
        let accepted = listener.accept().await.and_then(|(stream, peer)| {
            let local = stream.local_addr()?;
            Ok((
                stream,
                Ends {
                    peer,
                    local,
                    is_tls: false,
                },
            ))
        });
        let (stream, ends) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "can't accept an HTTP connection");
                tokio::time::sleep(ACCEPT_RETRY).await;
                continue;
            }
        };
        open.retain(|connection| !connection.is_finished());
        if open.len() >= HTTP_CONNECTIONS_MAX
            && let Some(oldest) = open.pop_front()
        {
            oldest.abort();
            // Its descriptor is free only once the task has ended.
            let _aborted = oldest.await;
        }
        open.push_back(tokio::spawn(tls.clone().serve(
            stream,
            ends,
            routes.clone(),
        )));
    }
}

async fn serve_tls(
    stream: TcpStream,
    mut ends: Ends,
    routes: Router,
    certificates: Arc<Certificates>,
) {
    ends.is_tls = true;
    let shaken = tokio::time::timeout(HEAD_WITHIN, certificates.acceptor().accept(stream)).await;
    match shaken.unwrap_or_else(|late| Err(late.into())) {
        Ok(stream) => serve(stream, ends, routes).await,
        Err(error) => {
            tracing::debug!(peer = %ends.peer, %error, "TLS handshake with an HTTP client failed")
        }
    }
}

/// Answers the requests of one connection.
async fn serve<S>(stream: S, ends: Ends, routes: Router)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let routes = TowerToHyperService::new(routes);
    let service = service_fn(move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(ends);
        routes.call(request)
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_WITHIN)
        .max_buf_size(HEAD_BYTES_MAX)
        .serve_connection(TokioIo::new(stream), service);
    if let Err(error) = connection.await {
        tracing::debug!(peer = %ends.peer, %error, "HTTP connection ended");
    }
}
