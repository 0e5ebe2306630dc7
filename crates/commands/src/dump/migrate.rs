//! `MIGRATE`: moves keys to another server. No lock is held meanwhile: a key that changes on its way is sent again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coterie_executor::node::Node;
use coterie_executor::reply::bulk;
use coterie_executor::session::{Origin, Session};
use coterie_executor::spec::Positions;
use coterie_executor::{CommandError, Control, Deferred, execute_one};
use coterie_protocol::remote::{self, Reply};
use coterie_protocol::text::parse_i64;
use coterie_protocol::{OwnedRequest, Request, RespVersion, frame};
use coterie_rdb::dump::without_field_expiry;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Index of the first option.
const OPTIONS: usize = 6;
/// Number of times that a key is sent before it counts as too busy.
const TRIES: usize = 5;
/// Number of bytes that the target's reply may have for each word of the command.
const REPLY_BYTES_PER_WORD: usize = 1024;
/// Number of bytes that have to be sent within the time limit.
const STEP_BYTES: usize = 64 << 10;
/// Number of fields of a hash that one command names.
const FIELDS_AT_ONCE: usize = 1024;

const NO_CONNECTION: CommandError =
    CommandError::line("IOERR error or timeout connecting to the client");
const NOT_WRITTEN: CommandError =
    CommandError::line("IOERR error or timeout writing to target instance");
const NOT_READ: CommandError =
    CommandError::line("IOERR error or timeout reading to target instance");

#[derive(Default)]
struct Options {
    copies: bool,
    replaces: bool,
    /// Indices of the arguments of `AUTH`.
    login: std::ops::Range<usize>,
    keys: Positions,
}

impl Options {
    fn parse(request: Request<'_>) -> Result<Options, CommandError> {
        let mut options = Options::default();
        options.keys.range = 3..4;
        let mut index = OPTIONS;
        while let Some(word) = request.get(index) {
            index += 1;
            match &word.to_ascii_lowercase()[..] {
                b"copy" => options.copies = true,
                b"replace" => options.replaces = true,
                b"auth" if index < request.len() => {
                    (options.login, index) = (index..index + 1, index + 1)
                }
                b"auth2" if index + 1 < request.len() => {
                    (options.login, index) = (index..index + 2, index + 2)
                }
                b"keys" if request.arg(3).is_empty() => {
                    (options.keys.range, index) = (index..request.len(), request.len())
                }
                b"keys" => {
                    return Err(CommandError::err(
                        "When using MIGRATE KEYS option, the key argument must be set to the empty string",
                    ));
                }
                _ => return Err(CommandError::Syntax),
            }
        }
        Ok(options)
    }
}

/// Returns the positions of the keys.
pub fn keys(request: Request<'_>) -> Positions {
    Options::parse(request).map_or_else(|_| Positions::default().after(3), |options| options.keys)
}

pub fn migrate(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let options = Options::parse(call.request)?;
    let number = |index| parse_i64(call.request.arg(index)).ok_or(CommandError::NotInteger);
    let (limit_ms, _database) = (number(5)?, number(4)?);
    if call.transaction.is_some() {
        return Err(CommandError::err(
            "MIGRATE can't be part of a transaction or a script",
        ));
    }
    let mut migration = Migration {
        node: call.node.clone(),
        session: Session::of(Origin {
            resp: RespVersion::Resp2,
            ..call.session.origin.internal()
        }),
        request: call.request.into(),
        options,
        limit: Duration::from_millis(if limit_ms > 0 { limit_ms as u64 } else { 1000 }),
        target: None,
    };
    let moved = async move { migration.run().await };
    Ok(call.defer(moved, |reply, has_keys| match has_keys {
        true => reply.ok(),
        false => reply.simple("NOKEY"),
    }))
}

/// Fields of a hash by the time at which they expire, in Unix milliseconds.
type Expiring = BTreeMap<i64, Vec<Vec<u8>>>;

struct Migration {
    node: Arc<Node>,
    /// Reads and deletes the keys, wherever they are in a cluster.
    session: Session,
    request: OwnedRequest,
    options: Options,
    limit: Duration,
    /// `None` until there is a key to send.
    target: Option<BufReader<TcpStream>>,
}

impl Migration {
    /// Returns whether any key existed. A key that the target refuses stays, and the others are moved all the same.
    async fn run(&mut self) -> Result<bool, CommandError> {
        let mut outcome = Ok(false);
        for index in self.options.keys.clone() {
            let key = self.request.request().arg(index).to_vec();
            match self.move_key(&key).await {
                Ok(existed) => outcome = outcome.map(|any| any || existed),
                Err(error) if self.target.is_some() => outcome = outcome.and(Err(error)),
                Err(error) => return Err(error),
            }
        }
        outcome
    }

    async fn move_key(&mut self, key: &[u8]) -> Result<bool, CommandError> {
        for tries in 0..TRIES {
            self.session.end_transaction();
            self.here(&[b"WATCH", key]).await?;
            // These come first, so that a field which expires in between is not in the value.
            let expiring = self.expiring_fields(key).await?;
            let dumped = self.here(&[b"DUMP", key]).await?;
            let left = self.here(&[b"PTTL", key]).await?;
            let (Some(value), Some(left_ms @ -1..)) = (bulk(&dumped), integer(&left)) else {
                if tries == 0 {
                    return Ok(false);
                }
                // The target keeps it: another `MIGRATE` may have deleted it here, and that is the only copy.
                return Err(CommandError::quoting(
                    "ERR The key '",
                    key,
                    "' was deleted or has expired in transit, and the target has its last value",
                ));
            };
            let plain = without_field_expiry(value);
            let value = plain.as_deref().unwrap_or(value);
            let ttl = if left_ms < 0 { 0 } else { left_ms.max(1) }.to_string();
            let restore: [&[u8]; 5] = [b"RESTORE", key, ttl.as_bytes(), value, b"REPLACE"];
            let replaces = self.options.replaces || tries > 0;
            self.there(&restore[..4 + usize::from(replaces)]).await?;
            self.send_expiry(key, &expiring).await?;
            if self.options.copies {
                return Ok(true);
            }
            self.here(&[b"MULTI"]).await?;
            self.here(&[b"DEL", key]).await?;
            if !self.here(&[b"EXEC"]).await?.starts_with(b"*-1") {
                return Ok(true);
            }
        }
        Err(CommandError::quoting(
            "TRYAGAIN The key '",
            key,
            "' keeps changing: it was not removed here, and the target has an older value",
        ))
    }

    /// Returns the fields of a hash that expire. Redis and Valkey have no common payload for their times.
    async fn expiring_fields(&mut self, key: &[u8]) -> Result<Expiring, CommandError> {
        let mut expiring = Expiring::new();
        if self.here(&[b"TYPE", key]).await? != b"+hash\r\n" {
            return Ok(expiring);
        }
        let listed = self.here(&[b"HKEYS", key]).await?;
        let listed = frame::elements(&listed).unwrap_or_default();
        let fields: Vec<&[u8]> = listed.into_iter().filter_map(bulk).collect();
        for some in fields.chunks(FIELDS_AT_ONCE) {
            let count = some.len().to_string();
            let head: [&[u8]; 4] = [b"HPEXPIRETIME", key, b"FIELDS", count.as_bytes()];
            let times = self.here(&[&head[..], some].concat()).await?;
            for (field, time) in some.iter().zip(frame::elements(&times).unwrap_or_default()) {
                if let Some(at @ 0..) = integer(time) {
                    expiring.entry(at).or_default().push(field.to_vec());
                }
            }
        }
        Ok(expiring)
    }

    /// Has fields expire on the target.
    async fn send_expiry(&mut self, key: &[u8], expiring: &Expiring) -> Result<(), CommandError> {
        for (at, fields) in expiring {
            for some in fields.chunks(FIELDS_AT_ONCE) {
                let (at, count) = (at.to_string(), some.len().to_string());
                let mut words: Vec<&[u8]> = vec![
                    b"HPEXPIREAT",
                    key,
                    at.as_bytes(),
                    b"FIELDS",
                    count.as_bytes(),
                ];
                words.extend(some.iter().map(Vec::as_slice));
                match self.there(&words).await {
                    Err(_) if self.target.is_some() => {
                        return Err(CommandError::quoting(
                            "ERR The target refuses HPEXPIREAT: the hash '",
                            key,
                            "' stays here, and the fields of the target's copy don't expire",
                        ));
                    }
                    sent => sent?,
                }
            }
        }
        Ok(())
    }

    /// Executes a command on this server. Returns its encoded reply.
    async fn here(&mut self, words: &[&[u8]]) -> Result<Vec<u8>, CommandError> {
        let reply = execute_one(&self.node, &mut self.session, &OwnedRequest::new(words)).await;
        match reply.error() {
            Some(error) => Err(CommandError::quoting("", error.trim_ascii(), "")),
            None => Ok(reply.bytes),
        }
    }

    /// Executes a command on the target. The connection is dropped if it fails.
    async fn there(&mut self, words: &[&[u8]]) -> Result<(), CommandError> {
        let mut target = match self.target.take() {
            Some(target) => target,
            None => self.connect().await?,
        };
        let reply = exchange(&mut target, words, self.limit).await?;
        self.target = Some(target);
        accepted(&reply)
    }

    async fn connect(&mut self) -> Result<BufReader<TcpStream>, CommandError> {
        let request = self.request.request();
        let host = String::from_utf8_lossy(request.arg(1)).into_owned();
        let port = parse_i64(request.arg(2)).and_then(|port| u16::try_from(port).ok());
        let connecting = timeout(
            self.limit,
            TcpStream::connect((host, port.ok_or(NO_CONNECTION)?)),
        );
        let stream = connecting
            .await
            .ok()
            .and_then(Result::ok)
            .ok_or(NO_CONNECTION)?;
        stream.set_nodelay(true).map_err(|_| NO_CONNECTION)?;
        let mut target = BufReader::new(stream);
        if !self.options.login.is_empty() {
            let mut login: Vec<&[u8]> = vec![b"AUTH"];
            login.extend(self.options.login.clone().map(|index| request.arg(index)));
            accepted(&exchange(&mut target, &login, self.limit).await?)?;
        }
        accepted(&exchange(&mut target, &[b"SELECT", request.arg(4)], self.limit).await?)?;
        Ok(target)
    }
}

/// Returns the number on the only line of a reply.
fn integer(line: &[u8]) -> Option<i64> {
    line.trim_ascii().get(1..).and_then(parse_i64)
}

/// Sends a command whose reply is one line, or an array with at most an element for each word.
async fn exchange(
    target: &mut BufReader<TcpStream>,
    words: &[&[u8]],
    limit: Duration,
) -> Result<Reply, CommandError> {
    let mut bytes = Vec::new();
    remote::encode(words, &mut bytes);
    for step in bytes.chunks(STEP_BYTES) {
        let written = timeout(limit, target.write_all(step)).await;
        written.ok().and_then(Result::ok).ok_or(NOT_WRITTEN)?;
    }
    match timeout(limit, read_reply(target, words.len())).await {
        Ok(Some(Reply::BulkString(_) | Reply::Null) | None) | Err(_) => Err(NOT_READ),
        Ok(Some(reply)) => Ok(reply),
    }
}

/// Reads the reply to a command with this many words.
async fn read_reply(target: &mut BufReader<TcpStream>, words: usize) -> Option<Reply> {
    let mut input = Vec::new();
    while input.len() < words * REPLY_BYTES_PER_WORD {
        let consumed = input.len();
        input.extend_from_slice(target.fill_buf().await.ok().filter(|it| !it.is_empty())?);
        if let Some((reply, length)) = remote::decode_resp2(&input, words).ok()? {
            target.consume(length - consumed);
            return Some(reply);
        }
        target.consume(input.len() - consumed);
    }
    None
}

fn accepted(reply: &Reply) -> Result<(), CommandError> {
    match reply {
        Reply::Error(error) => Err(CommandError::quoting(
            "ERR Target instance replied with error: ",
            error.as_bytes().trim_ascii(),
            "",
        )),
        _ => Ok(()),
    }
}
