//! Reads the commands of an append-only file, with their databases. Those of a transaction come once it is whole.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::Path;

use coterie_feeds::redis_replication::normalize;
use coterie_protocol::text::parse_i64;
use coterie_protocol::{Limits, OwnedRequest, Request, Scanner};
use coterie_rdb::BYTES_MAX;

use super::ImportError;
use super::snapshot::PIECE_BYTES;

/// A command, with its place.
pub struct Logged<'a> {
    pub database: u64,
    pub offset: u64,
    pub request: Request<'a>,
}

/// A command of a transaction, behind its database and offset.
type Queued = (u64, u64, OwnedRequest);

/// The state of the connection that the file stands for.
#[derive(Default)]
struct Framing {
    database: u64,
    /// The offset of the open transaction, and its commands.
    transaction: Option<(u64, Vec<Queued>)>,
}

/// Hands the commands from an offset on to `take`. Returns the offset behind the last whole command or transaction if the file
/// is cut off.
pub fn read(
    path: &Path,
    mut offset: u64,
    mut take: impl FnMut(Logged<'_>) -> Result<(), ImportError>,
) -> Result<Option<u64>, ImportError> {
    let mut file = File::open(path).map_err(ImportError::at(path))?;
    let sought = file.seek(SeekFrom::Start(offset));
    sought.map_err(ImportError::at(path))?;
    let limits = limits();
    let (mut scanner, mut framing) = (Scanner::new(), Framing::default());
    let (mut bytes, mut used) = (Vec::new(), 0);
    loop {
        let rest: &[u8] = &bytes[used..];
        let no_command = || ImportError::NoCommand {
            path: path.to_owned(),
            offset,
        };
        let length = match rest.first() {
            None => None,
            // An annotation, such as a time stamp.
            Some(b'#') => memchr::memchr(b'\n', rest).map(|end| end + 1),
            Some(b'*') => scanner.scan(rest, &limits).map_err(|_| no_command())?,
            Some(_) => return Err(no_command()),
        };
        let Some(length) = length else {
            bytes.drain(..std::mem::take(&mut used));
            let read = (&file).take(PIECE_BYTES as u64).read_to_end(&mut bytes);
            if read.map_err(ImportError::at(path))? > 0 {
                continue;
            }
            let begun = framing.transaction.map(|(offset, _)| offset);
            return Ok(begun.or((!bytes.is_empty()).then_some(offset)));
        };
        if rest.starts_with(b"*") {
            let request = scanner.request(rest);
            let is_framed = rest[..length].ends_with(b"\r\n") && !request.is_empty();
            if !is_framed || !framing.pass(request, offset, &mut take)? {
                return Err(no_command());
            }
        }
        (used, offset) = (used + length, offset + length as u64);
    }
}

fn limits() -> Limits {
    Limits {
        bulk_bytes: BYTES_MAX,
        ..Limits::default()
    }
}

/// Reads a command from within an RDB file; `None` if it is empty or exceeds a limit.
pub fn inline(resp: &[u8]) -> Option<OwnedRequest> {
    let mut scanner = Scanner::new();
    scanner.scan(resp, &limits()).ok()??;
    let request = Some(scanner.request(resp)).filter(|it| !it.is_empty())?;
    Some(normalize(request).unwrap_or_else(|| request.into()))
}

impl Framing {
    /// Takes the next request. Returns whether it can stand here.
    fn pass(
        &mut self,
        request: Request<'_>,
        offset: u64,
        take: &mut impl FnMut(Logged<'_>) -> Result<(), ImportError>,
    ) -> Result<bool, ImportError> {
        let normalized = normalize(request);
        let request = normalized.as_ref().map_or(request, OwnedRequest::request);
        let is = |name: &[u8]| request.name().eq_ignore_ascii_case(name);
        if is(b"select") {
            let number = request.get(1).and_then(parse_i64);
            let Some(number) = number.and_then(|number| number.try_into().ok()) else {
                return Ok(false);
            };
            self.database = number;
        } else if is(b"multi") {
            return Ok(self.transaction.replace((offset, Vec::new())).is_none());
        } else if is(b"exec") {
            let (_, commands) = self.transaction.take().unwrap_or_default();
            for (database, offset, request) in commands {
                let request = request.request();
                take(Logged {
                    database,
                    offset,
                    request,
                })?;
            }
        } else if let Some((_, commands)) = &mut self.transaction {
            commands.push((self.database, offset, request.into()));
        } else {
            take(Logged {
                database: self.database,
                offset,
                request,
            })?;
        }
        Ok(true)
    }
}
