//! Mutual TLS around a connection between nodes, if `tls-cluster` asks for it.

use std::io;
use std::net::IpAddr;

use coterie_config::tls::{Certificates, Failure, HANDSHAKE};
use coterie_protocol::internal::handshake::Side;
use coterie_protocol::internal::{Reason, Refusal};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite, BufReader};

use super::error::Ended;

/// The receiving half of a connection, with or without TLS.
pub(super) type ReadHalf = Box<dyn AsyncRead + Send + Sync + Unpin>;
/// The sending half of a connection. With TLS, what is written may wait in it until it is flushed.
pub(super) type WriteHalf = Box<dyn AsyncWrite + Send + Sync + Unpin>;

/// Bytes read from the socket at once. The library by itself asks for a few kilobytes at a time.
const READ_BYTES: usize = 64 << 10;
/// First bytes of TLS records with an alert, and with a step of the handshake.
const RECORD_KINDS: [u8; 2] = [21, HANDSHAKE];
const ADVICE: &str =
    "'tls-cluster' must be the same on all nodes, unless those with TLS have 'tls-optional'";

/// Performs this node's side of the TLS handshake if there are certificates. Returns the halves to use from then on.
pub(super) async fn wrap(
    certificates: Option<&Certificates>,
    (read, write): (ReadHalf, WriteHalf),
    side: Side,
    peer: IpAddr,
) -> io::Result<(ReadHalf, WriteHalf)> {
    let Some(certificates) = certificates else {
        return Ok((read, write));
    };
    let mut read = BufReader::with_capacity(READ_BYTES, read);
    // With or without TLS, the dialler speaks first.
    if matches!(side, Side::Acceptor)
        && certificates.is_optional()
        && read.fill_buf().await?.first() != Some(&HANDSHAKE)
    {
        return Ok((Box::new(read), write));
    }
    let stream = tokio::io::join(read, write);
    let stream = match side {
        Side::Dialler => Box::pin(certificates.connect_node(peer, stream)).await?,
        Side::Acceptor => Box::pin(certificates.accept_node(stream)).await?,
    };
    let (read, write) = tokio::io::split(stream);
    Ok((Box::new(read), Box::new(write)))
}

/// Turns an error during a handshake into the refusal that it stands for, if it is one of TLS.
pub(super) fn explain(error: io::Error) -> Ended {
    let Some(failure) = Failure::of(&error) else {
        return Ended::Io(error);
    };
    // A certificate proves membership, as the secret does.
    let unproven = Refusal::new(Reason::Secret, failure.to_string());
    match failure {
        Failure::NotTls => Refusal::new(Reason::Garbage, format!("{failure}: {ADVICE}")).into(),
        Failure::Refused(_) => Ended::Refused(unproven),
        _ => Ended::Refusing(unproven),
    }
}

/// Returns whether a TLS handshake has ended because the peer does not speak TLS.
pub(super) fn is_not_tls(ended: &Ended) -> bool {
    matches!(ended, Ended::Refusing(refusal) if refusal.reason == Reason::Garbage)
}

/// Returns the refusal of a peer whose first bytes are TLS where none is expected.
pub(super) fn unexpected(first: &[u8]) -> Option<Refusal> {
    let is_tls = matches!(first, [kind, 3, ..] if RECORD_KINDS.contains(kind));
    let detail = || format!("the peer speaks TLS, and this node does not: {ADVICE}");
    is_tls.then(|| Refusal::new(Reason::Garbage, detail()))
}
