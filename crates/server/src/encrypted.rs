//! Clients of `tls-port`: the handshake before their connection, and the farewell after it.

use std::collections::HashMap;
use std::mem::{Discriminant, discriminant};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use coterie_base::lock::Mutex;
use coterie_config::CertificateUser;
use coterie_config::acl::Account;
use coterie_config::tls::{Certificates, Failure, HANDSHAKE, common_name};
use coterie_executor::clients::Client;
use coterie_executor::node::Node;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use crate::admission::{self, Arrival, PROTECTED, Registered, is_denied};
use crate::connection::Stream;
use crate::socket::Socket;

/// Time limit of a handshake.
const HANDSHAKE_WITHIN: Duration = Duration::from_secs(10);
/// Time limit for sending what is left when a connection ends.
const FAREWELL_WITHIN: Duration = Duration::from_secs(1);
/// Shortest time between two warnings of the same kind of failure.
const WARNING_PAUSE: Duration = Duration::from_secs(10);

/// State that the connections of the TLS port share.
pub struct Encryption {
    certificates: Arc<Certificates>,
    acceptor: fn(&Certificates) -> TlsAcceptor,
    /// When each kind of failure was last warned of. A client that retries in a loop must not flood the log.
    warned: Mutex<HashMap<Discriminant<Failure>, Instant>>,
}

impl Stream for Box<TlsStream<TcpStream>> {}

/// Returns the user that a client's certificate logs in. The handshake has verified the certificate.
fn certified_user(node: &Node, stream: &TlsStream<TcpStream>) -> Option<Arc<Account>> {
    if node.config.load().tls_auth_clients_user != CertificateUser::CommonName {
        return None;
    }
    let name = common_name(stream.get_ref().1.peer_certificates()?.first()?)?;
    node.acl.get(&name).filter(|it| it.user().is_on)
}

async fn serve_plain(mut stream: TcpStream, registered: Registered, is_denied: bool) {
    if is_denied {
        let _ = timeout(FAREWELL_WITHIN, stream.write_all(PROTECTED.as_bytes())).await;
        return;
    }
    match stream.into_std().and_then(Socket::new) {
        Ok(socket) => admission::serve(socket, registered).await,
        Err(error) => tracing::debug!(%error, "connection lost before it was served"),
    }
}

impl Encryption {
    /// Serves clients with these certificates.
    pub fn new(certificates: Arc<Certificates>) -> Self {
        Encryption {
            certificates,
            acceptor: Certificates::acceptor,
            warned: Mutex::default(),
        }
    }

    /// The same for clients that negotiate a version of HTTP.
    pub(crate) fn for_http(certificates: Arc<Certificates>) -> Self {
        Encryption {
            acceptor: Certificates::http_acceptor,
            ..Encryption::new(certificates)
        }
    }

    /// Serves a client until it leaves.
    pub async fn serve(&self, mut stream: TcpStream, node: Arc<Node>, arrival: Arrival) {
        node.statistics.connections.fetch_add(1, Relaxed);
        let is_denied = is_denied(&node, arrival.is_local);
        // One client too many is not told why: that would cost the handshake that the limit is to spare.
        let Some(mut registered) =
            Registered::or_reserved(node.clone(), arrival, &mut stream).await
        else {
            return;
        };
        if self.is_skipped(&stream, &mut registered).await {
            return Box::pin(serve_plain(stream, registered, is_denied)).await;
        }
        let Some(mut stream) = Box::pin(self.shake(stream, &registered.client)).await else {
            return;
        };
        if is_denied {
            let _ = timeout(FAREWELL_WITHIN, stream.write_all(PROTECTED.as_bytes())).await;
        } else {
            node.await_users().await;
            let user = certified_user(&node, &stream);
            let mut connection = registered.connection(stream, user);
            connection.serve().await;
            stream = connection.into_stream();
        }
        drop(registered);
        // Without TLS' own farewell, clients take the end for a cut connection.
        let _ = timeout(FAREWELL_WITHIN, stream.shutdown()).await;
    }

    /// Returns whether a client may do without TLS, and does. It may be silent for long, as those in a pool are.
    pub(crate) async fn is_skipped(&self, stream: &TcpStream, registered: &mut Registered) -> bool {
        if !self.certificates.is_optional() {
            return false;
        }
        let mut first = [0];
        let is_skipped = tokio::select! {
            peeked = stream.peek(&mut first) => matches!(peeked, Ok(1)),
            () = registered.client.killed() => false,
        } && first != [HANDSHAKE];
        if is_skipped {
            registered.skip_tls();
        }
        is_skipped
    }

    /// Performs the handshake. The stream is large, and boxed so that the task has it once.
    pub async fn shake(
        &self,
        stream: TcpStream,
        client: &Client,
    ) -> Option<Box<TlsStream<TcpStream>>> {
        let accepted = (self.acceptor)(&self.certificates).accept(stream);
        let shaken = tokio::select! {
            shaken = timeout(HANDSHAKE_WITHIN, accepted) => shaken,
            () = client.killed() => return None,
        };
        let error = match shaken {
            Ok(Ok(stream)) => return Some(Box::new(stream)),
            Ok(Err(error)) => error,
            Err(late) => late.into(),
        };
        match Failure::of(&error).filter(|failure| self.is_news(failure)) {
            Some(failure) => {
                tracing::warn!(
                    address = client.address,
                    "TLS handshake with a client failed: {failure}"
                );
            }
            None => {
                tracing::debug!(address = client.address, %error, "TLS handshake with a client failed")
            }
        }
        None
    }

    fn is_news(&self, failure: &Failure) -> bool {
        let (mut warned, kind) = (self.warned.lock(), discriminant(failure));
        let last = warned.get(&kind);
        let is_news = last.is_none_or(|last| last.elapsed() >= WARNING_PAUSE);
        if is_news {
            warned.insert(kind, Instant::now());
        }
        is_news
    }
}
