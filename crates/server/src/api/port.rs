//! Admits the connections of the API port, serves them with hyper, and ends them gracefully.

use std::convert::Infallible;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use coterie_executor::cluster::ports::PortKind;
use coterie_executor::node::Node;
use futures_util::FutureExt as _;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::connection::STREAMS_MAX;
use super::wire::{LINGER, Stream, Wire};
use super::{ApiError, Connection, dispatch};
use crate::admission::{Arrival, Registered};
use crate::encrypted::Encryption;
use crate::{Server, StartError};

/// Largest head of a request.
const HEAD_BYTES_MAX: u32 = 64 * 1024;
/// Time for the requests in progress to end when their connection is to be closed.
const DRAIN_WITHIN: Duration = Duration::from_secs(5);
const LINGERING_MAX: usize = 16;
/// Maximum number of HTTP/2 streams that a client may open and cancel before the server has seen them, as when deadlines pass
/// during a pause of the node. Each is kept with its headers, and one more ends the connection.
const CANCELLED_MAX: usize = 2 * STREAMS_MAX as usize;

/// State that the connections of the API port share.
pub struct ApiPort {
    node: Arc<Node>,
    /// `None` without TLS.
    encryption: Option<Encryption>,
    stopping: CancellationToken,
    connections: TaskTracker,
    /// Bounds the descriptors of refused clients that may still be sending their request.
    lingering: Semaphore,
}

impl ApiPort {
    /// Opens `api-port`, if it is set, and has the server's workers serve it.
    pub fn open(node: &Arc<Node>, server: &mut Server) -> Result<Arc<ApiPort>, StartError> {
        let config = node.config.load_full();
        let kind = PortKind::api(&config);
        let certificates = node.certificates.get().filter(|_| kind.is_tls);
        let port = Arc::new(ApiPort {
            node: node.clone(),
            encryption: certificates.map(|it| Encryption::for_http(it.clone())),
            stopping: CancellationToken::new(),
            connections: TaskTracker::new(),
            lingering: Semaphore::new(LINGERING_MAX),
        });
        let shared = port.clone();
        let admit = move |stream, arrival| {
            shared.clone().admit(stream, arrival).map(|admitted| {
                if let Err(error) = admitted {
                    tracing::debug!(%error, "connection lost before it was served");
                }
            })
        };
        for address in server.add_port(node, (config.api_port, kind), admit)? {
            tracing::info!(%address, tls = kind.is_tls, "serving the HTTP and gRPC API");
        }
        Ok(port)
    }

    /// Takes no more requests, and waits for those in progress.
    pub async fn drain(&self) {
        self.stopping.cancel();
        self.connections.close();
        // The server's stop ends what is left.
        let _ = timeout(DRAIN_WITHIN, self.connections.wait()).await;
    }

    async fn admit(
        self: Arc<Self>,
        stream: std::net::TcpStream,
        arrival: Arrival,
    ) -> io::Result<()> {
        let stream = TcpStream::from_std(stream)?;
        self.node.statistics.connections.fetch_add(1, Relaxed);
        let Some(mut registered) = Registered::new(self.node.clone(), arrival) else {
            return self.refuse(stream).await;
        };
        // Erasing the type spares a second copy of hyper's code.
        let stream: Box<dyn Stream> = match &self.encryption {
            None => Box::new(stream),
            Some(it) if it.is_skipped(&stream, &mut registered).await => Box::new(stream),
            Some(encryption) => {
                match Box::pin(encryption.shake(stream, &registered.client)).await {
                    Some(stream) => stream,
                    None => return Ok(()),
                }
            }
        };
        // Each token has its own lock, which every poll of the connection takes.
        let (stopping, tracked) = (self.stopping.child_token(), self.connections.token());
        if !stopping.is_cancelled() {
            let connection = Connection::new(self.node.clone(), registered, stopping, tracked);
            serve(stream, Arc::new(connection)).await;
        }
        Ok(())
    }

    /// Turns away a client above `maxclients`.
    async fn refuse(&self, mut stream: TcpStream) -> io::Result<()> {
        if self.encryption.is_some() {
            return stream.shutdown().await;
        }
        stream
            .write_all(&ApiError::too_many_clients().to_http1())
            .await?;
        stream.shutdown().await?;
        if let Ok(_permit) = self.lingering.try_acquire() {
            let _ = timeout(LINGER, tokio::io::copy(&mut stream, &mut tokio::io::sink())).await;
        }
        Ok(())
    }
}

/// Answers the requests of one connection.
pub(super) async fn serve(stream: Box<dyn Stream>, connection: Arc<Connection>) {
    let (builder, client) = (builder(connection.request_timeout()), connection.client());
    let shared = connection.clone();
    let service = service_fn(move |request| {
        // hyper reads again before it polls the answer, and `Wire` must not start a timer then.
        shared.awaits_head.store(false, Relaxed);
        dispatch::answer(shared.clone(), request).map(Ok::<_, Infallible>)
    });
    let wire = TokioIo::new(Wire::new(stream, connection.clone()));
    let mut serving = pin!(builder.serve_connection(wire, service));
    tokio::select! {
        biased;
        () = client.killed() => {
            connection.stopping.cancel();
            // It may have been evicted for that memory, and must not keep it while keys are evicted instead.
            if connection.holds_memory() {
                return;
            }
        }
        () = connection.stopping.cancelled() => {}
        served = serving.as_mut() => {
            if let Err(error) = served {
                tracing::debug!(address = client.address, %error, "API connection ended");
            }
            return;
        }
    }
    serving.as_mut().graceful_shutdown();
    let _ = timeout(DRAIN_WITHIN, serving).await;
}

fn builder(request_timeout: Duration) -> Builder<TokioExecutor> {
    let mut builder = Builder::new(TokioExecutor::new());
    // `Wire` times the head instead, without a timer for each request. It also tells when a client has left.
    builder
        .http1()
        .half_close(true)
        .header_read_timeout(None::<Duration>)
        .max_buf_size(HEAD_BYTES_MAX as usize);
    // A client that stalls within a head can't answer a ping.
    builder
        .http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(2 * request_timeout)
        .keep_alive_timeout(2 * request_timeout)
        .max_header_list_size(HEAD_BYTES_MAX)
        .max_pending_accept_reset_streams(CANCELLED_MAX)
        .max_concurrent_streams(STREAMS_MAX);
    builder
}
