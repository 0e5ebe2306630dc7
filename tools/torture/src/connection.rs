//! A blocking connection to the node of a host, made on that host so that no cut link is in its way.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use redis_protocol::resp2::decode::decode;
pub use redis_protocol::resp2::types::OwnedFrame as Frame;

use crate::network::Remote;

/// The port for clients on every host.
pub const PORT: u16 = 6379;
/// Time after which a client gives up on a reply.
const PATIENCE: Duration = Duration::from_secs(15);

pub struct Connection {
    stream: TcpStream,
    received: Vec<u8>,
}

impl Connection {
    pub fn open(host: &Remote) -> io::Result<Self> {
        let address = SocketAddr::from((host.address(), PORT));
        let stream =
            host.run(move || TcpStream::connect_timeout(&address, Duration::from_secs(1)))?;
        stream.set_nodelay(true)?;
        stream.set_write_timeout(Some(PATIENCE))?;
        let connection = Connection {
            stream,
            received: Vec::new(),
        };
        connection.wait_at_most(PATIENCE)?;
        Ok(connection)
    }

    pub fn wait_at_most(&self, time: Duration) -> io::Result<()> {
        self.stream.set_read_timeout(Some(time))
    }

    /// Sends commands in one write. Spaces separate the words of each, except between backticks.
    pub fn send(&mut self, lines: &[impl AsRef<str>]) -> io::Result<()> {
        let mut bytes = Vec::new();
        for line in lines {
            let mut words = Vec::new();
            for (at, part) in line.as_ref().split('`').enumerate() {
                match at % 2 {
                    0 => words.extend(part.split_ascii_whitespace()),
                    _ => words.push(part),
                }
            }
            write!(bytes, "*{}\r\n", words.len())?;
            for word in words {
                write!(bytes, "${}\r\n{word}\r\n", word.len())?;
            }
        }
        self.stream.write_all(&bytes)
    }

    pub fn receive(&mut self) -> io::Result<Frame> {
        let (frame, length) = self.peek()?;
        self.received.drain(..length);
        Ok(frame)
    }

    pub fn receive_encoded(&mut self) -> io::Result<Vec<u8>> {
        let (_, length) = self.peek()?;
        Ok(self.received.drain(..length).collect())
    }

    /// Waits for a whole reply, and returns it with its length.
    fn peek(&mut self) -> io::Result<(Frame, usize)> {
        let mut chunk = [0; 16 << 10];
        loop {
            if self.received.ends_with(b"\r\n")
                && let Some(reply) = decode(&self.received).map_err(io::Error::other)?
            {
                return Ok(reply);
            }
            match self.stream.read(&mut chunk) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(count) => self.received.extend_from_slice(&chunk[..count]),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Executes commands as a pipeline, and fails if one of them does.
    pub fn call(&mut self, lines: &[impl AsRef<str>]) -> io::Result<Vec<Frame>> {
        self.send(lines)?;
        let reply = |line: &str, frame| match frame {
            Frame::Error(error) => Err(io::Error::other(format!("{line:.40}: {error}"))),
            frame => Ok(frame),
        };
        lines
            .iter()
            .map(|line| reply(line.as_ref(), self.receive()?))
            .collect()
    }
}

/// A client that moves to the next host after an error, and now and then without one.
pub struct Roaming {
    hosts: Vec<Remote>,
    connection: Option<Connection>,
    successes: usize,
}

impl Roaming {
    /// Long enough for a busy machine, but it does not sit out a long fault at a frozen node.
    const PATIENCE: Duration = Duration::from_secs(4);
    const MOVES_EVERY: usize = 50;

    pub fn new(hosts: Vec<Remote>) -> Self {
        Roaming {
            hosts,
            connection: None,
            successes: 0,
        }
    }

    pub fn attempt<T>(
        &mut self,
        request: impl FnOnce(&mut Connection) -> io::Result<T>,
    ) -> io::Result<T> {
        let mut connection = self
            .connection
            .take()
            .map_or_else(|| self.connect_to_next(), Ok)?;
        let result = request(&mut connection)?;
        self.successes += 1;
        self.connection = (!self.successes.is_multiple_of(Self::MOVES_EVERY)).then_some(connection);
        Ok(result)
    }

    fn connect_to_next(&mut self) -> io::Result<Connection> {
        self.hosts.rotate_left(1);
        let connection = Connection::open(&self.hosts[0])?;
        connection.wait_at_most(Self::PATIENCE)?;
        Ok(connection)
    }
}

/// Returns the scalars of a reply, however deep they are nested.
pub fn scalars(frame: &Frame) -> Vec<&Frame> {
    match frame {
        Frame::Array(items) => items.iter().flat_map(scalars).collect(),
        scalar => vec![scalar],
    }
}

/// Returns a reply as text, with spaces between its parts.
pub fn text(frame: &Frame) -> String {
    match frame {
        Frame::SimpleString(bytes) | Frame::BulkString(bytes) => {
            String::from_utf8_lossy(bytes).into_owned()
        }
        Frame::Error(error) => error.clone(),
        Frame::Integer(number) => number.to_string(),
        Frame::Array(items) => items.iter().map(text).collect::<Vec<_>>().join(" "),
        Frame::Null => "nil".to_owned(),
    }
}

/// Returns the words of a text that are numbers.
pub fn numbers(text: &str) -> Vec<i64> {
    text.split(' ')
        .filter_map(|word| word.parse().ok())
        .collect()
}
