//! Logs in at a port for Redis clients, and switches the connection to frames.

use std::{fmt, io};

use coterie_protocol::internal::login::{SWITCH, read_welcome};
use coterie_protocol::internal::{NEWEST_VERSION, Reason, Refusal};
use coterie_protocol::remote;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use crate::error::ConnectError;
use crate::handshake::{FrameReader, Opened, Reader, Writer, check_version, garbage};
use crate::options::Options;

/// Longest reply during the login, in bytes.
const LINE_BYTES_MAX: u64 = 1024;
/// First byte of a TLS alert, which is what a `tls-port` makes of a plain request.
const TLS_ALERT: u8 = 0x15;

/// The credentials of an ACL user.
#[derive(Clone)]
pub(crate) struct User {
    pub(crate) name: Vec<u8>,
    pub(crate) password: Vec<u8>,
}

impl fmt::Debug for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "User({})", self.name.escape_ascii())
    }
}

pub(crate) async fn log_in(stream: TcpStream, options: &Options) -> Result<Opened, ConnectError> {
    let (reader, mut writer): (Reader, Writer) = match &options.tls {
        Some(tls) => {
            let stream = tls.connect(stream, &options.seeds).await;
            let (reader, writer) = tokio::io::split(stream.map_err(failure)?);
            (Box::new(reader), Box::new(writer))
        }
        None => {
            let (reader, writer) = stream.into_split();
            (Box::new(reader), Box::new(writer))
        }
    };
    let mut reader = BufReader::new(reader);
    if let Some(user) = &options.user {
        let words: [&[u8]; 3] = [b"AUTH", &user.name, &user.password];
        ask(&mut reader, &mut writer, &words).await?;
    }
    let welcome = ask(&mut reader, &mut writer, &[SWITCH.as_bytes()]).await?;
    let (version, node) = read_welcome(&welcome).ok_or(ConnectError::Malformed)?;
    check_version(version.min(NEWEST_VERSION))?;
    let reader = FrameReader::new(Box::new(reader));
    Ok(Opened {
        reader,
        writer,
        node,
    })
}

/// Sends a command whose reply is a simple string.
async fn ask(
    reader: &mut BufReader<Reader>,
    writer: &mut Writer,
    words: &[&[u8]],
) -> Result<String, ConnectError> {
    let (mut request, mut line) = (Vec::new(), Vec::new());
    remote::encode(words, &mut request);
    writer.write_all(&request).await.map_err(failure)?;
    writer.flush().await.map_err(failure)?;
    let read = reader
        .take(LINE_BYTES_MAX)
        .read_until(b'\n', &mut line)
        .await;
    match &line[..] {
        [b'+', text @ .., b'\r', b'\n'] => Ok(String::from_utf8_lossy(text).into_owned()),
        [b'-', text @ .., b'\r', b'\n'] => Err(ConnectError::Refused(refusal(
            &String::from_utf8_lossy(text),
        ))),
        [] | [b'+' | b'-', ..] => Err(failure(
            read.err().unwrap_or(io::ErrorKind::UnexpectedEof.into()),
        )),
        [TLS_ALERT, ..] => Err(garbage("this port needs TLS: set Options::tls")),
        _ => Err(garbage(
            "with a user or TLS, the seeds must be ports for Redis clients",
        )),
    }
}

fn refusal(error: &str) -> Refusal {
    if error.starts_with("ERR unknown command") {
        let detail = "this server does not let native clients log in: it is too old, a sentinel, or not Coterie";
        return Refusal::new(Reason::Version, detail);
    }
    let reason = match error.split(' ').next() {
        Some("WRONGPASS" | "NOAUTH") => Reason::Secret,
        Some("DENIED") => Reason::Loopback,
        _ => Reason::Busy,
    };
    Refusal::new(reason, error)
}

/// Tells a refused certificate, which no retry would cure, from a broken connection.
fn failure(error: io::Error) -> ConnectError {
    match error
        .get_ref()
        .and_then(|it| it.downcast_ref::<rustls::Error>())
    {
        Some(cause) => {
            let detail = format!("the TLS handshake failed: {cause}");
            ConnectError::Refusing(Refusal::new(Reason::Secret, detail))
        }
        None => error.into(),
    }
}
