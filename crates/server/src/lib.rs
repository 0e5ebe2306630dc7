//! The ports of clients: RESP connections, native clients, forwarded requests, and data over HTTP and gRPC.
//! `README.md` describes connections, and lists the further pages.
//!
//! It must not know of the handlers of commands, which it reaches through the executor.
//!
//! This crate is internal, and may change in any version.

// These comments are read in the source, where private items are at hand.
#![allow(rustdoc::private_intra_doc_links)]

pub(crate) mod admission;
pub mod api;
mod batched_io;
mod buffers;
mod connection;
pub(crate) mod encrypted;
pub mod forwarded;
mod listener;
pub mod native;
mod output;
mod reserve;
mod socket;
mod window;
pub mod workers;

use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use coterie_base::supervision::supervised;
use coterie_config::Config;
use coterie_executor::cluster::ports::PortKind;
use coterie_executor::node::Node;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use admission::Arrival;
use encrypted::Encryption;
pub use listener::ListenError;
use workers::{Worker, Workers};

/// A server that accepts connections until it is dropped or stopped.
pub struct Server {
    acceptors: JoinSet<()>,
    /// Thread that accepts connections. Nothing else runs on it, so new clients are accepted even if all workers are
    /// blocked.
    accepting: Worker,
    workers: Arc<Workers>,
}

impl Server {
    /// Starts the threads.
    pub fn without_ports(node: &Node) -> Result<Server, StartError> {
        let accepting = Worker::start("accept".to_owned())?;
        let workers = Arc::new(Workers::start(node.config.load().thread_count())?);
        node.threads.store(workers.count(), Relaxed);
        if let Some(links) = node.replication().and_then(|it| it.transport.strand()) {
            links.set_workers(&workers.hosts());
        }
        Ok(Server {
            acceptors: JoinSet::new(),
            accepting,
            workers,
        })
    }

    /// Opens the configured sockets for Redis clients.
    pub fn open_resp_ports(&mut self, node: &Arc<Node>) -> Result<(), StartError> {
        let config = node.config.load_full();
        // The sockets belong to the runtime that they are opened in.
        let runtime = self.accepting.handle().clone();
        let _entered = runtime.enter();
        let listeners = open_ports(node, &config)?;
        let threads = self.workers.count();
        for Port {
            listener,
            kind,
            encryption,
        } in listeners
        {
            if let Ok(address) = listener.local_addr() {
                let tls = encryption.is_some();
                if !kind.is_sentinel && (!tls || config.port == 0) {
                    node.port.store(address.port().into(), Relaxed);
                }
                let how = if tls { " with TLS" } else { "" };
                let role = if kind.is_sentinel {
                    " as a sentinel"
                } else {
                    ""
                };
                tracing::info!(%address, threads, "ready to accept connections{role}{how}");
            }
            let shared = node.clone();
            self.accept(node, (listener, kind), move |stream, arrival| {
                listener::serve_tcp(stream, encryption.clone(), shared.clone(), arrival)
            });
        }
        if let Some(path) = &config.unixsocket {
            let listener = listener::bind_unix(path, config.unixsocketperm)?;
            let name = path.display().to_string();
            tracing::info!(path = name, "ready to accept connections");
            let (listener, node, workers) =
                (Arc::new(listener), node.clone(), self.workers.clone());
            self.acceptors.spawn(supervised("accept-unix", move || {
                let (node, workers) = (node.clone(), workers.clone());
                listener::accept_unix(listener.clone(), name.clone(), node, workers)
            }));
        }
        Ok(())
    }

    /// Opens a port of another protocol, whose connections `serve` takes on the workers. Returns its addresses.
    pub(crate) fn add_port<F: Future<Output = ()> + Send + 'static>(
        &mut self,
        node: &Arc<Node>,
        (port, kind): (u16, PortKind),
        serve: impl Fn(TcpStream, Arrival) -> F + Clone + Send + 'static,
    ) -> Result<Vec<SocketAddr>, ListenError> {
        let runtime = self.accepting.handle().clone();
        let _entered = runtime.enter();
        let mut addresses = Vec::new();
        for listener in listener::bind_tcp(&node.config.load(), port)? {
            addresses.extend(listener.local_addr().ok());
            self.accept(node, (listener, kind), serve.clone());
        }
        Ok(addresses)
    }

    fn accept<F: Future<Output = ()> + Send + 'static>(
        &mut self,
        node: &Arc<Node>,
        (listener, kind): (TcpListener, PortKind),
        serve: impl Fn(TcpStream, Arrival) -> F + Clone + Send + 'static,
    ) {
        let (listener, node, workers) = (Arc::new(listener), node.clone(), self.workers.clone());
        let accepting = supervised("accept", move || {
            let (node, workers) = (node.clone(), workers.clone());
            listener::accept_tcp(listener.clone(), kind, serve.clone(), node, workers)
        });
        self.acceptors.spawn_on(accepting, self.accepting.handle());
    }

    /// Stops accepting connections, and ends all connections at their next await point.
    pub async fn stop(mut self) {
        self.acceptors.shutdown().await;
        self.accepting.stop();
        if let Ok(workers) =
            Arc::try_unwrap(self.workers).map_err(|_| tracing::debug!("workers still in use"))
        {
            workers.stop();
        }
    }
}

/// A TCP socket that clients connect to.
struct Port {
    listener: TcpListener,
    kind: PortKind,
    /// `None` without TLS.
    encryption: Option<Arc<Encryption>>,
}

/// Opens `port`, `tls-port` and `sentinel-port` at each address.
fn open_ports(node: &Node, config: &Config) -> Result<Vec<Port>, ListenError> {
    let mut ports = Vec::new();
    let certificates = node.certificates.get().cloned();
    let encryption = certificates.map(|it| Arc::new(Encryption::new(it)));
    let wanted = [
        (config.port, PortKind::PLAIN),
        (config.tls_port, PortKind::TLS),
        (config.sentinel_port, PortKind::sentinel(config)),
    ];
    for (number, kind) in wanted {
        if kind.is_tls && encryption.is_none() {
            continue;
        }
        for listener in listener::bind_tcp(config, number)? {
            let encryption = encryption.clone().filter(|_| kind.is_tls);
            ports.push(Port {
                listener,
                kind,
                encryption,
            });
        }
    }
    Ok(ports)
}

/// Why the server could not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A listening socket could not be opened.
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// A thread could not be started.
    #[error("can't start a worker thread: {0}")]
    Thread(#[from] std::io::Error),
}

#[cfg(test)]
coterie_base::unit_tests!();
