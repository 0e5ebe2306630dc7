//! Errors of the transport between nodes.

use std::io;

use coterie_protocol::internal::{FrameError, Refusal};

/// Reason why a message was not queued.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SendError {
    /// There is no connection now.
    #[error("the link is down")]
    Down,
    /// The buffer is full; [`Link::writable`](super::Link::writable) waits for room.
    #[error("the link's buffer is full")]
    Busy,
    /// The message exceeds the size limit of frames.
    #[error("the message is larger than the limit")]
    TooLarge,
}

/// Reason why a call got no reply.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The call was not queued.
    #[error(transparent)]
    Send(#[from] SendError),
    /// The connection broke after the call was queued; whether it arrived is unknown.
    #[error("the connection broke")]
    Broken,
    /// The deadline passed; whether the call arrived is unknown.
    #[error("no reply in time")]
    Timeout,
    /// The peer, or this node, refused the connection.
    #[error("refused: {0}")]
    Refused(Refusal),
    /// Dialling failed.
    #[error("can't connect: {0}")]
    Unreachable(String),
}

/// Why a datagram was not sent.
#[derive(Debug, thiserror::Error)]
pub enum DatagramError {
    /// The peer has not introduced itself in a handshake yet, or is not on loopback while there is
    /// no cluster secret.
    #[error("the peer is not known yet")]
    Unknown,
    /// The payload exceeds the size limit of datagrams.
    #[error("the datagram is larger than the limit")]
    TooLarge,
    /// The transport is stopped.
    #[error("the transport is stopped")]
    Stopped,
    /// The socket reported an error.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Reason why a connection ended.
#[derive(Debug, thiserror::Error)]
pub(super) enum Ended {
    #[error("it was closed by the peer")]
    ByPeer,
    #[error("it was closed by this node")]
    Here,
    #[error("nothing was received for too long")]
    Silent,
    #[error("the peer is not reading from the connection")]
    Stuck,
    #[error("the handshake took too long")]
    Handshake,
    #[error(transparent)]
    Io(#[from] io::Error),
    /// This node refuses the peer.
    #[error("{0}")]
    Refusing(#[from] Refusal),
    /// The peer refuses this node.
    #[error("refused by the peer: {0}")]
    Refused(Refusal),
}

impl From<FrameError> for Ended {
    fn from(error: FrameError) -> Self {
        use coterie_protocol::internal::Reason;
        let reason = match error {
            FrameError::TooLarge { .. } => Reason::TooLarge,
            FrameError::TooSmall(_) | FrameError::Checksum | FrameError::Kind(_) => Reason::Garbage,
        };
        Ended::Refusing(Refusal::new(reason, error.to_string()))
    }
}
