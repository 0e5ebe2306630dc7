//! Accepts connections and hands them to the workers.

use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsFd, AsRawFd};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use coterie_config::Config;
use coterie_config::listen::{self, ListenAddress};
use coterie_executor::cluster::ports::PortKind;
use coterie_executor::node::Node;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpStream, UnixListener};

use crate::admission::{Arrival, admit};
use crate::encrypted::Encryption;
use crate::socket::Socket;
use crate::workers::Workers;

/// Pause after an accept has failed, usually for lack of file descriptors.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

/// Why a listening socket could not be opened.
#[derive(Debug, thiserror::Error)]
#[error("can't listen on {address}: {source}")]
pub struct ListenError {
    address: String,
    #[source]
    source: io::Error,
}

/// Opens a port at the configured addresses. An address with a leading `-` may be missing on this machine.
pub fn bind_tcp(config: &Config, port: u16) -> Result<Vec<TcpListener>, ListenError> {
    let mut listeners = Vec::new();
    if port == 0 {
        return Ok(listeners);
    }
    for word in &config.bind {
        let listen = |address| {
            let listener = listen::listen(address, config.tcp_backlog)?;
            TcpListener::from_std(listener)
        };
        let opened =
            ListenAddress::read(word, port).and_then(|listen_address| listen_address.open(listen));
        let opened = opened.map_err(|source| ListenError {
            address: format!("{}:{port}", word.trim_start_matches('-')),
            source,
        })?;
        listeners.extend(opened);
    }
    Ok(listeners)
}

/// Opens the configured Unix socket. A socket file that is left over from an earlier run is replaced.
pub fn bind_unix(path: &Path, mode: u32) -> Result<UnixListener, ListenError> {
    use std::os::unix::fs::{FileTypeExt, PermissionsExt};
    let open = || {
        if std::fs::symlink_metadata(path).is_ok_and(|meta| meta.file_type().is_socket()) {
            std::fs::remove_file(path)?;
        }
        let listener = UnixListener::bind(path)?;
        if mode != 0 {
            std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode))?;
        }
        Ok(listener)
    };
    open().map_err(|source| ListenError {
        address: path.display().to_string(),
        source,
    })
}

/// Accepts TCP connections for ever, and runs `serve` for each on a worker.
pub async fn accept_tcp<F: Future<Output = ()> + Send + 'static>(
    listener: Arc<TcpListener>,
    kind: PortKind,
    serve: impl Fn(std::net::TcpStream, Arrival) -> F,
    node: Arc<Node>,
    workers: Arc<Workers>,
) {
    loop {
        match listener.accept().await {
            Ok((stream, peer)) => match prepare_tcp(stream, &node) {
                Ok((stream, local)) => {
                    // Assigned here, so that ids are in order of arrival.
                    let id = node.clients.next_id();
                    let is_busy = node.scripts.is_busy();
                    let arrival = Arrival::over_tcp(id, (peer, local), kind, stream.as_raw_fd());
                    let served = serve(stream, arrival);
                    workers.spawn(is_busy, served).await;
                }
                Err(error) => tracing::debug!(%error, "connection lost before it was served"),
            },
            Err(error) => {
                tracing::warn!(%error, "accept failed");
                tokio::time::sleep(ACCEPT_RETRY).await;
            }
        }
    }
}

/// Serves a Redis client, with TLS if there is `encryption`.
pub async fn serve_tcp(
    stream: std::net::TcpStream,
    encryption: Option<Arc<Encryption>>,
    node: Arc<Node>,
    arrival: Arrival,
) {
    let error = match encryption {
        Some(encryption) => match TcpStream::from_std(stream) {
            // Boxed, so that the tasks of other clients keep no room for TLS.
            Ok(stream) => return Box::pin(encryption.serve(stream, node, arrival)).await,
            Err(error) => error,
        },
        None => match Socket::new(stream) {
            Ok(socket) => return admit(socket, node, arrival).await,
            Err(error) => error,
        },
    };
    tracing::debug!(%error, "connection lost before a worker could serve it");
}

fn prepare_tcp(stream: TcpStream, node: &Node) -> io::Result<(std::net::TcpStream, SocketAddr)> {
    stream.set_nodelay(true)?;
    let keepalive_seconds = node.config.load().tcp_keepalive;
    if keepalive_seconds > 0 {
        let interval = Duration::from_secs((keepalive_seconds / 3).max(1).into());
        let keepalive = TcpKeepalive::new()
            .with_time(Duration::from_secs(keepalive_seconds.into()))
            .with_interval(interval);
        SockRef::from(&stream).set_tcp_keepalive(&keepalive.with_retries(3))?;
    }
    let local = stream.local_addr()?;
    Ok((stream.into_std()?, local))
}

/// Accepts connections to the Unix socket for ever.
pub async fn accept_unix(
    listener: Arc<UnixListener>,
    path: String,
    node: Arc<Node>,
    workers: Arc<Workers>,
) {
    loop {
        match listener
            .accept()
            .await
            .and_then(|(stream, _)| stream.into_std())
        {
            Ok(stream) => {
                let id = node.clients.next_id();
                let (node, address) = (node.clone(), format!("{path}:0"));
                let is_busy = node.scripts.is_busy();
                let served = async move {
                    if let Ok(stream) = Socket::new(stream) {
                        let arrival = Arrival {
                            id,
                            local_address: address.clone(),
                            address,
                            is_local: true,
                            port_kind: PortKind::PLAIN,
                            descriptor: stream.as_fd().as_raw_fd(),
                        };
                        admit(stream, node, arrival).await;
                    }
                };
                workers.spawn(is_busy, served).await;
            }
            Err(error) => {
                tracing::warn!(%error, "accept failed");
                tokio::time::sleep(ACCEPT_RETRY).await;
            }
        }
    }
}
