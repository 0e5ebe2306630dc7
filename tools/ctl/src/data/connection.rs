//! A blocking connection in the native protocol. Unlike RESP, it reaches all keys through any node, even with
//! `redirect moved`, so the nodes' announced addresses need not be reachable.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::time::Duration;

use coterie_protocol::internal::client::{BODY_LIMIT, add_request, begin_execute, read_executed};
use coterie_protocol::internal::execute::ExecuteHead;
use coterie_protocol::internal::login::SWITCH;
use coterie_protocol::internal::{Kind, PREAMBLE, Scan, Service, frame};
use coterie_protocol::{DatabaseId, Frame, OwnedRequest, remote};

use crate::client::{Client, ClientError, Stream, Target};

/// Longest answer to [`SWITCH`], in bytes.
const LINE_BYTES_MAX: u64 = 1024;

pub struct Connection(BufReader<Box<dyn Stream>>);

impl Connection {
    /// Connects and logs in, with `patience` as the time limit for connecting and for each read or write.
    pub fn open(target: &Target, patience: Duration) -> Result<Connection, ClientError> {
        let stream = Client::connect_within(target, patience)?.into_answer(&[SWITCH.as_bytes()])?;
        let (mut stream, mut line) = (BufReader::new(stream), String::new());
        let failed = |error| ClientError::at(&target.address, error);
        (&mut stream)
            .take(LINE_BYTES_MAX)
            .read_line(&mut line)
            .map_err(failed)?;
        if line.starts_with('-') {
            let why = "this server is too old for the command, a sentinel, or not Coterie";
            return Err(ClientError::Refused(why.to_owned()));
        }
        stream
            .read_exact(&mut [0; PREAMBLE.len()])
            .map_err(failed)?;
        Ok(Connection(stream))
    }

    /// Sends a command and waits for its reply, which may be an error.
    pub fn call(&mut self, database: u16, request: &OwnedRequest) -> io::Result<Frame> {
        self.send(database, request)?;
        let bytes = self.receive()?;
        let replies = read_executed(&bytes[frame::HEADER..]).ok();
        let reply = replies.and_then(|(_, replies)| remote::decode_resp3(replies).ok()?);
        Ok(reply.ok_or(io::ErrorKind::InvalidData)?.0)
    }

    fn send(&mut self, database: u16, request: &OwnedRequest) -> io::Result<()> {
        let mut body = begin_execute(&ExecuteHead {
            database: DatabaseId(database),
            resp3: true,
            touch: true,
            ..ExecuteHead::default()
        });
        add_request(request.request(), &mut body);
        let mut bytes = Vec::new();
        frame::encode(Kind::Call, Service::Client as u8, 1, &body, &mut bytes);
        self.0.get_mut().write_all(&bytes)?;
        self.0.get_mut().flush()
    }

    /// Returns the next reply frame, with its header.
    fn receive(&mut self) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        loop {
            match frame::scan(&bytes, BODY_LIMIT).map_err(|_| io::ErrorKind::InvalidData)? {
                Scan::Complete(frame) if frame.kind == Kind::Reply => return Ok(bytes),
                // A node sends pongs while it receives a large call.
                Scan::Complete(_) => bytes.clear(),
                Scan::Incomplete(missing) => {
                    if (&mut self.0).take(missing as u64).read_to_end(&mut bytes)? < missing {
                        return Err(io::ErrorKind::UnexpectedEof.into());
                    }
                }
            }
        }
    }
}
