//! The client's side of the handshake, and a reader of frames.

use std::net::SocketAddr;

use bytes::Bytes;
use coterie_protocol::NodeId;
use coterie_protocol::internal::codec::{self, DecodeError, Event, FrameDecoder};
use coterie_protocol::internal::handshake::{
    Challenge, Hello, Introduction, IntroductionError, Side, Transcript,
};
use coterie_protocol::internal::{
    Frame, Kind, NEWEST_VERSION, OLDEST_SERVER_VERSION, OLDEST_VERSION, PREAMBLE, Reason, Refusal,
    frame,
};
use futures_util::StreamExt;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_util::codec::FramedRead;

use crate::error::ConnectError;
use crate::login::log_in;
use crate::options::Options;

/// The halves of a socket, with or without TLS.
pub(crate) type Reader = Box<dyn AsyncRead + Send + Sync + Unpin>;
pub(crate) type Writer = Box<dyn AsyncWrite + Send + Sync + Unpin>;

/// A connection after its handshake.
pub(crate) struct Opened {
    pub(crate) reader: FrameReader,
    pub(crate) writer: Writer,
    /// The node at the other end.
    pub(crate) node: NodeId,
}

/// The receiving half of a connection.
pub(crate) struct FrameReader(FramedRead<Reader, FrameDecoder>);

impl FrameReader {
    /// Creates a reader with the size limit of the handshake.
    pub(crate) fn new(half: Reader) -> FrameReader {
        FrameReader(codec::framed(half))
    }

    /// Returns the next frame and its body. A `Refuse` frame becomes [`ConnectError::Refused`].
    /// Calls `heard` whenever bytes have arrived.
    pub(crate) async fn next(&mut self, heard: impl Fn()) -> Result<(Frame, Bytes), ConnectError> {
        while let Some(event) = self.0.next().await {
            match event {
                Ok(Event::Frame(frame, body)) if frame.kind == Kind::Refuse => {
                    return Err(ConnectError::Refused(Refusal::decode(&body)));
                }
                Ok(Event::Frame(frame, body)) => return Ok((frame, body)),
                Ok(Event::Received(_)) => heard(),
                Ok(_) => {}
                Err(DecodeError::Io(error)) => return Err(error.into()),
                Err(DecodeError::Frame(error)) => return Err(error.into()),
                Err(other) => return Err(garbage(other.to_string())),
            }
        }
        Err(std::io::Error::from(std::io::ErrorKind::UnexpectedEof).into())
    }
}

pub(crate) fn garbage(detail: impl Into<String>) -> ConnectError {
    ConnectError::Refusing(Refusal::new(Reason::Garbage, detail))
}

/// Checks the version of the internal protocol that a server has chosen.
pub(crate) fn check_version(version: u16) -> Result<(), ConnectError> {
    let detail = match version {
        OLDEST_SERVER_VERSION..=NEWEST_VERSION => return Ok(()),
        ..OLDEST_SERVER_VERSION => {
            "the server runs a version before 0.1.15: upgrade it first".to_owned()
        }
        _ => format!("version {version} of the internal protocol is not supported"),
    };
    Err(ConnectError::Refusing(Refusal::new(
        Reason::Version,
        detail,
    )))
}

/// Connects to a node and performs the handshake.
pub(crate) async fn dial(address: SocketAddr, options: &Options) -> Result<Opened, ConnectError> {
    if options.secret.is_some() && options.logs_in() {
        let detail = "the cluster secret can't be combined with a user or TLS";
        return Err(ConnectError::Refusing(Refusal::new(Reason::Secret, detail)));
    }
    let is_anonymous = options.secret.is_none() && !options.logs_in();
    if is_anonymous && !address.ip().to_canonical().is_loopback() {
        let detail =
            "without a user or a cluster secret, a client connects to nodes over loopback only";
        return Err(ConnectError::Refusing(Refusal::new(
            Reason::Loopback,
            detail,
        )));
    }
    let limit = options.connect_timeout;
    let connected = timeout(limit, TcpStream::connect(address)).await;
    let stream = connected.map_err(|_| ConnectError::Timeout)??;
    stream.set_nodelay(true)?;
    let opened = match options.logs_in() {
        true => timeout(limit, log_in(stream, options)).await,
        false => timeout(limit, shake(stream, options)).await,
    };
    let mut opened = opened.map_err(|_| ConnectError::Timeout)??;
    opened.reader.0.decoder_mut().body_limit = options.body_limit;
    Ok(opened)
}

async fn shake(stream: TcpStream, options: &Options) -> Result<Opened, ConnectError> {
    let (reader, mut writer) = stream.into_split();
    let mut reader = FrameReader::new(Box::new(reader));
    let hello = Hello {
        oldest: OLDEST_VERSION,
        newest: NEWEST_VERSION,
        nonce: rand::random(),
    }
    .encode();
    let mut bytes = PREAMBLE.to_vec();
    frame::encode(Kind::Hello, 0, 0, &hello, &mut bytes);
    writer.write_all(&bytes).await?;
    let challenge = hear(&mut reader, Kind::Challenge).await?;
    let version = Challenge::decode(&challenge)
        .ok_or(ConnectError::Malformed)?
        .version;
    check_version(version)?;
    let transcript = Transcript {
        hello: &hello,
        challenge: &challenge,
    };
    let key = options.secret.clone().unwrap_or_default();
    let me = Introduction::client(rand::random());
    bytes.clear();
    let proof = transcript.introduce(Side::Dialler, &me, &key);
    frame::encode(Kind::Proof, 0, 0, &proof, &mut bytes);
    writer.write_all(&bytes).await?;
    let welcome = hear(&mut reader, Kind::Welcome).await?;
    let who = transcript
        .verify(Side::Acceptor, &welcome, &key)
        .map_err(|error| match error {
            IntroductionError::Secret => {
                ConnectError::Refusing(Refusal::new(Reason::Secret, error.to_string()))
            }
            IntroductionError::Malformed => ConnectError::Malformed,
        })?;
    Ok(Opened {
        reader,
        writer: Box::new(writer),
        node: who.node,
    })
}

async fn hear(reader: &mut FrameReader, kind: Kind) -> Result<Bytes, ConnectError> {
    let (frame, body) = reader.next(|| {}).await?;
    if frame.kind == kind {
        Ok(body)
    } else {
        Err(garbage(format!("{:?} instead of {kind:?}", frame.kind)))
    }
}
