//! A connection to a source: TCP or TLS, logged in, with a limit on its silence.

use std::convert::Infallible;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BytesMut};
use coterie_base::offload::try_offload;
use coterie_config::tls::{Failure, named_side, tool_side};
use coterie_config::{Address, Config};
use coterie_executor::node::Node;
use coterie_protocol::remote::{self, Reply};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::TlsConnector;

use super::trouble::{Trouble, shown};

const CONNECTED_WITHIN: Duration = Duration::from_secs(5);
/// Interval at which a wait notices that its limit has changed.
const RECHECK_EVERY: Duration = Duration::from_secs(1);
/// It is below the least `repl-timeout` of a master.
const KEPT_ALIVE_EVERY: Duration = Duration::from_millis(500);
/// Room for one read.
const READ_BYTES: usize = 256 << 10;
/// Size of the largest reply to a question.
const REPLY_BYTES_MAX: usize = 16 << 20;
/// Largest number of elements in such a reply.
const REPLY_ELEMENTS_MAX: usize = 1 << 16;

trait Socket: AsyncRead + AsyncWrite + Unpin + Send + Sync {}
impl<S: AsyncRead + AsyncWrite + Unpin + Send + Sync> Socket for S {}

/// The text of a reply, or the line of an error.
pub(crate) type Answer = Result<String, String>;

/// How long a source may be silent.
pub(crate) enum Patience {
    Fixed(Duration),
    /// The present `repl-timeout` of a node, so that `CONFIG SET` reaches a copy that is under way.
    Configured(Arc<Node>),
}

impl Patience {
    pub(crate) fn limit(&self) -> Duration {
        match self {
            Patience::Fixed(limit) => *limit,
            Patience::Configured(node) => {
                Duration::from_secs(node.config.load().repl_timeout.into())
            }
        }
    }

    /// Waits for some work; `None` if that takes too long.
    async fn wait_for<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let (began, mut work) = (Instant::now(), pin!(work));
        let mut left = self.limit();
        loop {
            if let Ok(done) = timeout(left.min(RECHECK_EVERY), &mut work).await {
                return Some(done);
            }
            left = self.limit().saturating_sub(began.elapsed());
            if left.is_zero() {
                return None;
            }
        }
    }
}

/// A connection to a source.
pub(crate) struct Connection {
    /// Bytes that were received and not used yet.
    pub(crate) input: BytesMut,
    pub(crate) patience: Patience,
    socket: Box<dyn Socket>,
    address: Address,
}

impl Connection {
    /// Connects, and logs in with `masteruser` and `masterauth`.
    pub(crate) async fn open(config: Arc<Config>, address: &Address) -> Result<Self, Trouble> {
        let credentials = (config.masteruser.as_str(), config.masterauth.expose());
        Self::log_in(
            config.clone(),
            address,
            credentials,
            "check 'masteruser' and 'masterauth'",
        )
        .await
    }

    /// Connects to another region, and logs in with a user and a password unless that is empty.
    pub(crate) async fn open_as(
        config: Arc<Config>,
        address: &Address,
        credentials: (&str, &str),
    ) -> Result<Self, Trouble> {
        Self::log_in(
            config,
            address,
            credentials,
            "the credentials are wrong, or it has ended the link",
        )
        .await
    }

    async fn log_in(
        config: Arc<Config>,
        address: &Address,
        (user, password): (&str, &str),
        way: &str,
    ) -> Result<Self, Trouble> {
        let socket = timeout(CONNECTED_WITHIN, dial(config, address)).await;
        let socket = socket.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        let failed = |error| Trouble::Broken(format!("can't connect to {address}: {error}"));
        let mut connection = Connection {
            input: BytesMut::new(),
            patience: Patience::Fixed(CONNECTED_WITHIN),
            socket: socket.map_err(failed)?,
            address: address.clone(),
        };
        if !password.is_empty() {
            let mut words = vec!["AUTH", user, password];
            words.retain(|word| !word.is_empty());
            if let Err(line) = connection.ask(&words).await? {
                // The rest of an error may quote the password.
                let code = line.split(' ').next().unwrap_or_default();
                return Err(
                    connection.broken(format_args!("rejected authentication ({code}): {way}"))
                );
            }
        }
        Ok(connection)
    }

    /// Returns the failure of this connection. The text continues a sentence that begins with the source.
    pub(crate) fn broken(&self, what: impl std::fmt::Display) -> Trouble {
        Trouble::Broken(format!("{} {what}", self.address))
    }

    /// Returns the failure for an error of the source, with the way on.
    pub(crate) fn refused(&self, command: &str, line: &str) -> Trouble {
        let way = match line.split(' ').next() {
            Some("NOAUTH") => " Set 'masterauth'",
            Some("NOPERM") => {
                ". Give 'masteruser' the permissions +psync +replconf +info +time +cluster|nodes"
            }
            _ => "",
        };
        self.broken(format_args!("refuses {command}: {line}{way}"))
    }

    /// Sends a command.
    pub(crate) async fn send(&mut self, words: &[&str]) -> Result<(), Trouble> {
        let words = Vec::from_iter(words.iter().map(|word| word.as_bytes()));
        self.send_bytes(&words).await
    }

    /// Sends a command whose arguments need not be text.
    pub(crate) async fn send_bytes(&mut self, words: &[&[u8]]) -> Result<(), Trouble> {
        let mut out = Vec::new();
        remote::encode(words, &mut out);
        self.write(&out).await
    }

    /// Sends empty lines for as long as it is polled. A master drops a replica that is silent while it loads a snapshot.
    pub(super) async fn keep_alive(&mut self) -> Infallible {
        loop {
            sleep(KEPT_ALIVE_EVERY).await;
            // The stream finds a broken connection, and resumes on another.
            let _ = self.write(b"\n").await;
        }
    }

    async fn write(&mut self, out: &[u8]) -> Result<(), Trouble> {
        let socket = &mut self.socket;
        let write = async {
            socket.write_all(out).await?;
            socket.flush().await
        };
        match self.patience.wait_for(write).await {
            Some(Ok(())) => Ok(()),
            Some(Err(error)) => Err(self.broken(format_args!("disconnected: {error}"))),
            None => Err(self.broken("is not reading from the connection")),
        }
    }

    /// Sends a command and reads its reply.
    pub(crate) async fn ask(&mut self, words: &[&str]) -> Result<Answer, Trouble> {
        self.send(words).await?;
        self.reply().await.map(answer)
    }

    /// The same for arguments and replies that need not be text.
    pub(crate) async fn call(&mut self, words: &[&[u8]]) -> Result<Reply, Trouble> {
        self.send_bytes(words).await?;
        self.reply().await
    }

    async fn reply(&mut self) -> Result<Reply, Trouble> {
        loop {
            skip_newlines(&mut self.input);
            let decoded = remote::decode_resp2(&self.input, REPLY_ELEMENTS_MAX).ok();
            let Some(decoded) = decoded.filter(|_| self.input.len() <= REPLY_BYTES_MAX) else {
                return Err(
                    self.broken("does not respond like a Redis server: check 'tls-replication'")
                );
            };
            match decoded {
                Some((reply, length)) => {
                    self.input.advance(length);
                    return Ok(reply);
                }
                None => self.fill().await?,
            }
        }
    }

    /// Waits for more input. Nothing is lost if this is dropped.
    pub(crate) async fn fill(&mut self) -> Result<(), Trouble> {
        self.input.reserve(READ_BYTES);
        let mut room = bytes::BufMut::limit(&mut self.input, READ_BYTES);
        let read = self.socket.read_buf(&mut room);
        match self.patience.wait_for(read).await {
            Some(Ok(0)) => Err(self.broken("has closed the connection")),
            Some(Ok(_)) => Ok(()),
            Some(Err(error)) => Err(self.broken(format_args!("disconnected: {error}"))),
            None => Err(self.silent()),
        }
    }

    /// Returns the failure of a source that has sent nothing for too long.
    pub(crate) fn silent(&self) -> Trouble {
        self.broken(format_args!("sent nothing for {:?}", self.patience.limit()))
    }
}

/// Drops the empty lines by which a source shows that it lives while it prepares a copy.
pub(crate) fn skip_newlines(input: &mut BytesMut) {
    input.advance(input.iter().take_while(|byte| **byte == b'\n').count());
}

/// Returns the text of a reply. That of an array has a line for each element.
fn answer(reply: Reply) -> Answer {
    Ok(match reply {
        Reply::Error(line) => return Err(shown(line.as_bytes())),
        Reply::SimpleString(line) => String::from_utf8_lossy(&line).trim_end().to_owned(),
        Reply::BulkString(text) => String::from_utf8_lossy(&text).into_owned(),
        Reply::Integer(number) => number.to_string(),
        Reply::Null => String::new(),
        Reply::Array(elements) => {
            let lines: Result<Vec<_>, _> = elements.into_iter().map(answer).collect();
            lines?.join("\n")
        }
    })
}

async fn dial(config: Arc<Config>, address: &Address) -> io::Result<Box<dyn Socket>> {
    #[cfg(feature = "testing")]
    if let Some(stream) = coterie_base::test_hooks::simulated::dial(config.port, address.port) {
        let (reader, writer) = stream.into_split();
        return Ok(Box::new(tokio::io::join(reader, writer)));
    }
    let socket = TcpStream::connect((address.host.as_str(), address.port)).await?;
    socket.set_nodelay(true)?;
    if !config.tls_replication {
        return Ok(Box::new(socket));
    }
    let name = match config.tls_replication_server_name.clone() {
        name if !name.is_empty() => ServerName::try_from(name)
            .map_err(|_| io::Error::other("'tls-replication-server-name' is no host name"))?,
        _ => match ServerName::try_from(address.host.clone()) {
            Ok(name) => name,
            Err(_) => socket.peer_addr()?.ip().into(),
        },
    };
    let connector = try_offload(move || connector(&config)).await??;
    let explain = |error| Failure::of(&error).map_or(error, io::Error::other);
    let stream = connector.connect(name, socket).await;
    Ok(Box::new(stream.map_err(explain)?))
}

/// Reads the certificates, which a node need not have for its own clients. Blocks on the disk.
fn connector(config: &Config) -> io::Result<TlsConnector> {
    let missing = || io::Error::other("'tls-replication' needs 'tls-ca-cert-file'");
    let authorities = config.tls_ca_cert_file.as_deref().ok_or_else(missing)?;
    let identity = (config.tls_cert_file.as_deref()).zip(config.tls_key_file.as_deref());
    let identity = identity.map(|(own, key)| [("tls-cert-file", own), ("tls-key-file", key)]);
    let client =
        (config.tls_client_cert_file.as_deref()).zip(config.tls_client_key_file.as_deref());
    let client =
        client.map(|(own, key)| [("tls-client-cert-file", own), ("tls-client-key-file", key)]);
    let identity = client.or(identity);
    let side = match config.tls_replication_server_name.is_empty() {
        true => tool_side,
        false => named_side,
    };
    let side = side(("tls-ca-cert-file", authorities), identity).map_err(io::Error::other)?;
    Ok(Arc::new(side).into())
}
