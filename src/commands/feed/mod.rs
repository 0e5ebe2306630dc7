//! A node as the master of Redis replicas: `PSYNC`, `SYNC` and `REPLCONF`. See `docs/internals/feeds.md`.

mod barrier;
mod copy;
mod leaders;
mod link;
mod pump;
pub(super) mod report;
mod table;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use coterie_protocol::text::parse_i64;
use tokio::sync::mpsc;

use super::session::ReplyMode;
use super::{CommandError, CommandResult, Control, acl};
use crate::node::feed::Replica;
use crate::store::rdb::export::Format;
use crate::store::tap::AmbiguousStreams;
use link::Wanted;

pub(super) use barrier::wait;
pub(crate) use barrier::wait_before_stop;
pub use table::COMMANDS;

/// Longest address that a replica may announce, in bytes.
const HOST_BYTES_MAX: usize = 255;

/// Why a feed or a copy can't go on.
#[derive(Debug, thiserror::Error)]
enum FeedError {
    #[error("{0}")]
    Source(String),
    #[error("another node does not answer")]
    Silent,
    #[error("another node is too old to serve Redis replicas, or sent a malformed message")]
    Malformed,
    #[error("some partitions have no reachable leader")]
    Leaderless,
    #[error("other nodes did not confirm in time that the snapshot would contain all writes")]
    Unvouched,
    #[error("can't write the RDB snapshot to the data directory: {0}")]
    Spool(#[from] std::io::Error),
    #[error(
        "the encoding of a stream depends on the server that will load the file: use coterie-ctl export --for, \
         or set redis-version 7.0.15 if that server is older than Redis 8.8 and Valkey 9.1"
    )]
    AmbiguousStream,
    #[error("the replica disconnected")]
    Left,
}

/// State of a connection that is a replica, or is about to become one.
#[derive(Default)]
pub struct Handshake {
    host: Option<String>,
    port: u16,
    format: Format,
    wanted: Wanted,
    replica: Option<Arc<Replica>>,
    /// The bytes to send in place of replies, until the connection's task takes them. It closes the connection after the last.
    pub(crate) stream: Option<mpsc::Receiver<Bytes>>,
}

impl Handshake {
    /// Returns whether the connection has sent `PSYNC` or `SYNC`.
    pub(super) fn is_replica(&self) -> bool {
        self.replica.is_some()
    }

    /// Returns whether the connection is a replica that has to be heard from.
    pub(crate) fn is_owing(&self) -> bool {
        (self.replica.as_ref()).is_some_and(|it| it.is_owing.load(Relaxed))
    }

    /// Takes in an option of `REPLCONF`.
    fn set(&mut self, name: &[u8], value: &[u8]) -> CommandResult {
        let is = |word: &[u8]| value.eq_ignore_ascii_case(word);
        let number = || parse_i64(value).ok_or(CommandError::NotInteger);
        match &name.to_ascii_lowercase()[..] {
            b"listening-port" => {
                self.port = u16::try_from(number()?).map_err(|_| CommandError::NotInteger)?
            }
            b"ip-address" => {
                let is_plain = |byte: &u8| byte.is_ascii_graphic() && !b",=".contains(byte);
                if value.len() > HOST_BYTES_MAX || !value.iter().all(is_plain) {
                    return Err(CommandError::err(
                        "REPLCONF ip-address needs a host name or an address",
                    ));
                }
                self.host = Some(String::from_utf8_lossy(value).into_owned());
            }
            b"capa" if is(b"eof") => self.wanted.takes_mark = true,
            b"capa" if is(b"minimal-backlen") => {
                self.wanted.streams = Some(AmbiguousStreams::Minimal)
            }
            b"capa" if is(b"padded-backlen") => {
                self.wanted.streams = Some(AmbiguousStreams::Padded)
            }
            b"capa" if is(b"psync2") => self.wanted.takes_id = true,
            // Redis tells no version. It has the first of these from 8.0 on.
            b"capa" if is(b"rdb-channel-repl") || is(b"field-expiry") => {
                self.format = Format::Redis8
            }
            b"capa" => {}
            // Only Valkey tells its version.
            b"version" => {
                let major = value.split(|byte| *byte == b'.').next().and_then(parse_i64);
                if major >= Some(9) {
                    self.format = Format::Valkey9;
                }
            }
            b"rdb-only" => self.wanted.is_copy_only = number()? != 0,
            b"rdb-filter-only" if is(b"functions") || is(b"") => {
                self.wanted.lacks_keys = true;
                self.wanted.lacks_libraries = value.is_empty();
            }
            b"rdb-filter-only" => {
                return Err(CommandError::quoting(
                    "ERR Unsupported rdb-filter-only option: ",
                    value,
                    "",
                ));
            }
            _ => {
                return Err(CommandError::quoting(
                    "ERR Unrecognized REPLCONF option: ",
                    name,
                    "",
                ));
            }
        }
        Ok(())
    }
}

/// `REPLCONF option value …`. As in Redis, `ACK` and `GETACK` get no reply.
fn replconf(call: &mut Control<'_, '_>) -> CommandResult {
    let request = call.request;
    if request.len().is_multiple_of(2) {
        return Err(CommandError::Syntax);
    }
    let handshake = call.session.handshake.get_or_insert_default();
    for index in (1..request.len()).step_by(2) {
        let (name, value) = (request.arg(index), request.arg(index + 1));
        let is_acknowledgement = name.eq_ignore_ascii_case(b"ack");
        if !is_acknowledgement && !name.eq_ignore_ascii_case(b"getack") {
            handshake.set(name, value)?;
            continue;
        }
        let offset = parse_i64(value).and_then(|it| u64::try_from(it).ok());
        if let Some((replica, offset)) =
            (handshake.replica.as_ref()).zip(offset.filter(|_| is_acknowledgement))
        {
            *replica.acknowledged.lock() = Some((offset, call.now_ms));
            call.node.feeds.acknowledged.send_replace(());
        }
        if call.transaction.is_none() {
            return Ok(());
        }
    }
    call.reply.ok();
    Ok(())
}

/// `PSYNC id offset`.
fn psync(call: &mut Control<'_, '_>) -> CommandResult {
    if call.request.len() > 3 && call.request.arg(3).eq_ignore_ascii_case(b"failover") {
        return Err(CommandError::err(
            "PSYNC FAILOVER is not supported: use REPLICAOF NO ONE",
        ));
    }
    let next = parse_i64(call.request.arg(2)).ok_or(CommandError::NotInteger)?;
    begin(call, Some((call.request.arg(1).to_vec(), next)))
}

/// `SYNC`.
fn sync(call: &mut Control<'_, '_>) -> CommandResult {
    begin(call, None)
}

/// Makes the connection a replica. `history` is the id and the next offset that it has asked for.
fn begin(call: &mut Control<'_, '_>, history: Option<(Vec<u8>, i64)>) -> CommandResult {
    if call.session.monitor {
        return Err(CommandError::err("A monitor can't become a replica"));
    }
    match call.session.handshake.as_ref().map(|it| it.wanted) {
        // Only functions. `PSYNC` could resume a stream instead, which no filter applies to.
        Some(wanted) if wanted.is_copy_only && wanted.lacks_keys && history.is_none() => {}
        Some(wanted) if wanted.is_copy_only => acl::admit_copy(call)?,
        _ => acl::admit_replica(call)?,
    }
    let client = call.session.origin.client.clone();
    let handshake = call.session.handshake.get_or_insert_default();
    if handshake.replica.is_some() {
        return Ok(());
    }
    let wanted = handshake.wanted;
    if wanted.lacks_keys && !wanted.takes_mark && !wanted.is_copy_only {
        return Err(CommandError::err(
            "Filtered replica requires EOF capability",
        ));
    }
    let peer = client.address.rsplit_once(':').map_or("", |(host, _)| host);
    let host = (handshake.host.take()).unwrap_or_else(|| peer.trim_matches(['[', ']']).to_owned());
    client.details.lock().is_replica = true;
    let address = (host, handshake.port);
    let mut replica = Replica::new(client, address, handshake.format, !wanted.is_copy_only);
    replica.acknowledges = replica.follows && history.is_some();
    let replica = Arc::new(replica);
    handshake.stream = Some(link::begin(call.node, replica.clone(), wanted, history));
    handshake.replica = Some(replica);
    call.session.reply_mode = ReplyMode::Off;
    Ok(())
}
