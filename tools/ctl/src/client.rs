//! A blocking connection to a node, over the Redis protocol.

use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use clap::Args;
use coterie_protocol::{Frame, remote};

use crate::tls::{self, Disagreement, OptionError, Tls};

/// Default time limit for connecting, and for each read or write.
const PATIENCE: Duration = Duration::from_secs(10);
/// Largest accepted answer in bytes. The topology of a cluster with 16384 partitions is far smaller.
const ANSWER_BYTES_MAX: usize = 256 << 20;
/// Largest number of elements in a reply of [`Client::call_resp2`].
const RESP2_ELEMENTS_MAX: usize = 1 << 20;
/// Number of times that a full node is asked for a reserved connection. It may have room again by then, or be flooded.
const RESERVE_TRIES: usize = 3;

/// Options that say which node to ask.
#[derive(Args, Clone)]
pub struct Target {
    /// Address of any node of the cluster, or a redis:// or rediss:// URL
    #[arg(
        short,
        long,
        value_name = "HOST:PORT",
        default_value = "127.0.0.1:6379",
        env = "COTERIE_CTL_ADDRESS",
        hide_env_values = true,
        value_parser = address
    )]
    #[arg(help_heading = "Connection options")]
    pub address: String,
    /// User to log in as, instead of the default user
    #[arg(long, value_name = "NAME", env = "COTERIE_CTL_USER")]
    #[arg(help_heading = "Connection options")]
    pub user: Option<String>,
    /// Password of the user
    #[arg(long, env = "COTERIE_CTL_PASSWORD", hide_env_values = true)]
    #[arg(help_heading = "Connection options")]
    pub password: Option<String>,
    #[command(flatten)]
    pub tls: Tls,
}

/// Refuses an address with credentials, which messages would show. Those in a URL for `--address` are options by now.
pub fn address(text: &str) -> Result<String, &'static str> {
    match crate::habits::parse(text) {
        Some((address, options)) if options.is_empty() => Ok(address),
        None if !text.contains('@') => Ok(text.to_owned()),
        _ => Err("expected HOST:PORT; a user and a password have their own options"),
    }
}

impl Target {
    /// Returns the name of the user. An empty variable counts as not set.
    pub fn user_name(&self) -> &str {
        self.named_user().unwrap_or("default")
    }

    /// Returns the user, if one was given.
    pub fn named_user(&self) -> Option<&str> {
        self.user.as_deref().filter(|name| !name.is_empty())
    }

    /// Returns the password to send, if a login is needed. A user with `nopass` takes any.
    pub fn login_password(&self) -> Option<&str> {
        self.password.as_deref().or(self.named_user().map(|_| ""))
    }
}

/// Error of a request to a node.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    #[error("{address}: {source}")]
    Connection { address: String, source: io::Error },
    #[error("{0}")]
    Refused(String),
    #[error("{0} did not respond like a Coterie node")]
    Unexpected(String),
    #[error(transparent)]
    TlsOptions(#[from] OptionError),
    #[error("{address}: {source}")]
    Tls {
        address: String,
        source: Disagreement,
    },
}

impl ClientError {
    /// Whether the error is temporary, so that a retry at this or another node may succeed.
    pub fn is_passing(&self) -> bool {
        match self {
            ClientError::Connection { .. } => true,
            ClientError::Refused(error) => error.starts_with("LOADING"),
            ClientError::Unexpected(_) | ClientError::TlsOptions(_) | ClientError::Tls { .. } => {
                false
            }
        }
    }

    /// Whether a node may have refused the connection because of `maxclients`. A port for TLS just closes it.
    fn may_be_full(&self, target: &Target) -> bool {
        use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
        match self {
            ClientError::Refused(error) => error.starts_with("ERR max number of clients"),
            ClientError::Connection { source, .. } => {
                target.tls.tls
                    && matches!(source.kind(), BrokenPipe | ConnectionReset | UnexpectedEof)
            }
            _ => false,
        }
    }

    /// Returns the error for a failure of the connection to an address.
    pub fn at(address: &str, source: io::Error) -> ClientError {
        let address = address.to_owned();
        if let Some(source) = Disagreement::of(&source) {
            return ClientError::Tls { address, source };
        }
        let source = match source.kind() {
            io::ErrorKind::InvalidData => return ClientError::Unexpected(address),
            // The system's words for a time limit are "Resource temporarily unavailable".
            io::ErrorKind::WouldBlock => io::ErrorKind::TimedOut.into(),
            // The words of the TLS library are for programmers.
            io::ErrorKind::UnexpectedEof => io::ErrorKind::UnexpectedEof.into(),
            _ => source,
        };
        ClientError::Connection { address, source }
    }
}

impl coterie_cluster::doctor::Connection for Client {
    type Error = ClientError;

    fn call(&mut self, words: &[&str]) -> Result<Frame, ClientError> {
        Client::call(self, words)
    }

    fn unexpected(&self) -> ClientError {
        Client::unexpected(self)
    }

    fn refusal(error: &ClientError) -> Option<&str> {
        match error {
            ClientError::Refused(text) => Some(text),
            _ => None,
        }
    }
}

/// A socket, with or without TLS.
pub trait Stream: Read + Write + Send {}

impl<T: Read + Write + Send> Stream for T {}

/// Connection to a node that waits for the answers to what it sends.
pub struct Client {
    address: String,
    stream: Box<dyn Stream>,
}

impl Client {
    /// Connects and logs in.
    pub fn connect(target: &Target) -> Result<Client, ClientError> {
        Client::connect_within(target, PATIENCE)
    }

    /// Connects and logs in, with `patience` as the time limit for connecting and for each read or write. At a node
    /// that has reached `maxclients`, it takes a reserved connection.
    pub fn connect_within(target: &Target, patience: Duration) -> Result<Client, ClientError> {
        let connect = || Client::open(target, patience)?.log_in(target);
        let mut connected = connect();
        for _ in 0..RESERVE_TRIES {
            if connected.as_ref().is_err_and(|it| it.may_be_full(target)) {
                // An error behind the reserved connection, such as a wrong password, is the one to report.
                connected = match Client::open_by(open_reserved, target, patience) {
                    Ok(client) => return client.log_in(target),
                    Err(_) => connect(),
                };
            }
        }
        connected
    }

    fn log_in(mut self, target: &Target) -> Result<Client, ClientError> {
        match target.login_password() {
            Some(password) => self.call(&["HELLO", "3", "AUTH", target.user_name(), password])?,
            None => self.call(&["HELLO", "3"])?,
        };
        Ok(self)
    }

    /// Connects and logs in to any Redis, in RESP2.
    pub fn connect_resp2(target: &Target, patience: Duration) -> Result<Client, ClientError> {
        let mut client = Client::open(target, patience)?;
        if let Some(password) = target.login_password() {
            let user = target.named_user();
            let words: Vec<&str> = ["AUTH"].into_iter().chain(user).chain([password]).collect();
            client.call(&words)?;
        }
        Ok(client)
    }

    /// Connects without a word, so that the server may be any Redis, and speaks RESP2.
    pub fn open(target: &Target, patience: Duration) -> Result<Client, ClientError> {
        Client::open_by(open, target, patience)
    }

    fn open_by(open: Open, target: &Target, patience: Duration) -> Result<Client, ClientError> {
        let encryption = target.tls.begin(&target.address)?;
        let stream = open(&target.address, patience).and_then(|socket| {
            Ok::<Box<dyn Stream>, _>(match encryption {
                Some(connection) => Box::new(tls::shake_hands(connection, socket)?),
                None => Box::new(socket),
            })
        });
        Ok(Client {
            address: target.address.clone(),
            stream: stream.map_err(|source| ClientError::at(&target.address, source))?,
        })
    }

    /// Sends a command and waits for its answer.
    pub fn call(&mut self, words: &[&str]) -> Result<Frame, ClientError> {
        let words = words.iter().map(|word| word.as_bytes()).collect();
        let answers = self.call_all(&[words])?;
        self.only_answer(answers)
    }

    /// The same for a command that may take any time. After each time limit, it waits on if the node `is_alive`.
    pub fn call_patiently(
        &mut self,
        words: &[&str],
        is_alive: &dyn Fn(&str) -> bool,
    ) -> Result<Frame, ClientError> {
        let sent = self.send(&[words.iter().map(|word| word.as_bytes()).collect()]);
        sent.map_err(|source| ClientError::at(&self.address, source))?;
        let answers = self.receive(1, is_alive)?;
        self.only_answer(answers)
    }

    fn only_answer(&self, mut answers: Vec<Frame>) -> Result<Frame, ClientError> {
        match answers.pop() {
            Some(Frame::SimpleError { data, .. }) => Err(ClientError::Refused(data)),
            answer => answer.ok_or_else(|| self.unexpected()),
        }
    }

    /// Sends commands at once and waits for their answers, of which each may be an error. Nothing is read before all
    /// are sent, so the answers must be short enough for the socket's buffers.
    pub fn call_all(&mut self, commands: &[Vec<&[u8]>]) -> Result<Vec<Frame>, ClientError> {
        let sent = self.send(commands);
        sent.map_err(|source| ClientError::at(&self.address, source))?;
        self.receive(commands.len(), &|_| false)
    }

    /// Sends a command whose answer is no frame, and returns the connection to read it from.
    pub fn into_answer(mut self, words: &[&[u8]]) -> Result<Box<dyn Stream>, ClientError> {
        let sent = self.send(&[words.to_vec()]);
        sent.map_err(|source| ClientError::at(&self.address, source))?;
        Ok(self.stream)
    }

    /// Sends a command on a connection in RESP2, and returns its reply, which may be an error.
    pub fn call_resp2(&mut self, words: &[&[u8]]) -> Result<remote::Reply, ClientError> {
        let reply = self
            .send(&[words.to_vec()])
            .and_then(|()| self.receive_resp2());
        reply.map_err(|source| ClientError::at(&self.address, source))
    }

    fn receive_resp2(&mut self) -> io::Result<remote::Reply> {
        let (mut unread, mut chunk) = (Vec::new(), [0; 16 << 10]);
        loop {
            match self.stream.read(&mut chunk)? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                read => unread.extend_from_slice(&chunk[..read]),
            }
            match remote::decode_resp2(&unread, RESP2_ELEMENTS_MAX) {
                Ok(Some((reply, _))) => return Ok(reply),
                Ok(None) if unread.len() < ANSWER_BYTES_MAX => {}
                Ok(None) | Err(_) => return Err(io::ErrorKind::InvalidData.into()),
            }
        }
    }

    fn send(&mut self, commands: &[Vec<&[u8]>]) -> io::Result<()> {
        let mut request = Vec::new();
        for words in commands {
            remote::encode(words, &mut request);
        }
        self.stream.write_all(&request)?;
        self.stream.flush()
    }

    fn receive(
        &mut self,
        count: usize,
        is_alive: &dyn Fn(&str) -> bool,
    ) -> Result<Vec<Frame>, ClientError> {
        let failed = |source| ClientError::at(&self.address, source);
        let mut answers = Vec::with_capacity(count);
        let mut unread = Vec::new();
        let mut chunk = [0; 16 << 10];
        while answers.len() < count {
            let read = match self.stream.read(&mut chunk) {
                Err(error)
                    if error.kind() == io::ErrorKind::WouldBlock && is_alive(&self.address) =>
                {
                    continue;
                }
                read => read.map_err(failed)?,
            };
            if read == 0 {
                return Err(failed(io::ErrorKind::UnexpectedEof.into()));
            }
            unread.extend_from_slice(&chunk[..read]);
            if tls::is_alert(&unread) {
                let (address, source) = (self.address.clone(), Disagreement::NeedsTls);
                return Err(ClientError::Tls { address, source });
            }
            // Every answer ends in a line end. Checking for it first avoids parsing a long answer after each read.
            if unread.ends_with(b"\r\n") {
                take_answers(&mut unread, &mut answers).map_err(failed)?;
            }
        }
        Ok(answers)
    }

    /// Returns the error for an answer of an unexpected form.
    pub fn unexpected(&self) -> ClientError {
        ClientError::Unexpected(self.address.clone())
    }
}

/// Decodes the complete answers at the start of `unread`, and removes them from there.
fn take_answers(unread: &mut Vec<u8>, answers: &mut Vec<Frame>) -> io::Result<()> {
    let mut used = 0;
    while used < unread.len() {
        match remote::decode_resp3(&unread[used..]) {
            Ok(Some((answer, length))) => {
                answers.push(answer);
                used += length;
            }
            Ok(None) if unread.len() < ANSWER_BYTES_MAX => break,
            Ok(None) | Err(_) => return Err(io::ErrorKind::InvalidData.into()),
        }
    }
    unread.drain(..used);
    Ok(())
}

/// A way to open a socket to an address.
type Open = fn(&str, Duration) -> io::Result<TcpStream>;

/// Opens one of the connections that a node has beyond `maxclients`.
fn open_reserved(address: &str, patience: Duration) -> io::Result<TcpStream> {
    let (mut socket, mut answer) = (open(address, patience)?, [0; 5]);
    socket.write_all(remote::RESERVE_REQUEST)?;
    socket.read_exact(&mut answer)?;
    match &answer {
        b"+OK\r\n" => Ok(socket),
        _ => Err(io::ErrorKind::ConnectionRefused.into()),
    }
}

fn open(address: &str, patience: Duration) -> io::Result<TcpStream> {
    let mut last = io::Error::new(io::ErrorKind::NotFound, "no such address");
    for address in address.to_socket_addrs()? {
        match TcpStream::connect_timeout(&address, patience) {
            Ok(stream) => {
                stream.set_nodelay(true)?;
                stream.set_read_timeout(Some(patience))?;
                stream.set_write_timeout(Some(patience))?;
                return Ok(stream);
            }
            Err(error) => last = error,
        }
    }
    Err(last)
}
