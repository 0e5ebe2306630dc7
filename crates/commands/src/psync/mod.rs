//! `PSYNC`, `SYNC` and `REPLCONF`: a Redis server becomes a replica of this node.

pub(crate) mod report;
mod table;

use std::sync::Arc;

use coterie_executor::admission::region::check_complete;
use coterie_executor::admission::restore::check_finished;
use coterie_executor::feeds::outbound::Replica;
use coterie_executor::session::ReplyMode;
use coterie_executor::session::replica::{Handshake, Server};
use coterie_executor::{CommandError, CommandResult, Control};
use coterie_feeds::redis_replication::outbound::link;
use coterie_protocol::text::parse_i64;
use coterie_rdb::StreamFormat;
use coterie_rdb::export::Format;
use coterie_rdb::tap::AmbiguousStreams;

use crate::acl;

pub use table::COMMANDS;

/// Longest address that a replica may announce, in bytes.
const HOST_BYTES_MAX: usize = 255;

/// `REPLCONF option value …`. As in Redis, `ACK` and `GETACK` get no reply.
fn replconf(call: &mut Control<'_, '_>) -> CommandResult {
    let request = call.request;
    if request.len().is_multiple_of(2) {
        return Err(CommandError::Syntax);
    }
    let handshake = call.session.handshake.get_or_insert_default();
    if request.iter().skip(1).eq([&b"capa"[..], b"psync2"])
        && handshake.wanted.server == Server::Unknown
    {
        handshake.wanted.server = Server::EarlierCoterie;
    }
    for index in (1..request.len()).step_by(2) {
        let (name, value) = (request.arg(index), request.arg(index + 1));
        let is_acknowledgement = name.eq_ignore_ascii_case(b"ack");
        if !is_acknowledgement && !name.eq_ignore_ascii_case(b"getack") {
            set_option(handshake, name, value)?;
            continue;
        }
        let offset = parse_i64(value).and_then(|it| u64::try_from(it).ok());
        if let Some((replica, offset)) =
            (handshake.replica.as_ref()).zip(offset.filter(|_| is_acknowledgement))
        {
            call.node.feeds.acknowledge(replica, offset, call.now_ms);
        }
        if call.transaction.is_none() {
            return Ok(());
        }
    }
    call.reply.ok();
    Ok(())
}

/// Applies an option of `REPLCONF`.
fn set_option(handshake: &mut Handshake, name: &[u8], value: &[u8]) -> CommandResult {
    let is = |word: &[u8]| value.eq_ignore_ascii_case(word);
    let number = || parse_i64(value).ok_or(CommandError::NotInteger);
    match &name.to_ascii_lowercase()[..] {
        b"listening-port" => {
            handshake.port = u16::try_from(number()?).map_err(|_| CommandError::NotInteger)?
        }
        b"ip-address" => {
            let is_plain = |byte: &u8| byte.is_ascii_graphic() && !b",=".contains(byte);
            if value.len() > HOST_BYTES_MAX || !value.iter().all(is_plain) {
                return Err(CommandError::err(
                    "REPLCONF ip-address needs a host name or an address",
                ));
            }
            handshake.host = Some(String::from_utf8_lossy(value).into_owned());
        }
        b"capa" if is(b"eof") => handshake.wanted.takes_mark = true,
        b"capa" if is(b"minimal-backlen") => {
            handshake.wanted.streams = Some(AmbiguousStreams::Minimal)
        }
        b"capa" if is(b"padded-backlen") => {
            handshake.wanted.streams = Some(AmbiguousStreams::Padded)
        }
        b"capa" if is(b"stream-receipts") => {
            handshake.wanted.stream_format = StreamFormat::Receipts
        }
        b"capa" if is(b"stream-releases") => {
            handshake.wanted.stream_format = StreamFormat::Releases
        }
        b"capa" if is(b"lossless") => handshake.wanted.is_lossless = true,
        b"capa" if is(b"psync2") => handshake.wanted.takes_id = true,
        // Redis tells no version. It has this from 8.0 on.
        b"capa" if is(b"rdb-channel-repl") => {
            (handshake.format, handshake.wanted.server) = (Format::Redis8, Server::Redis8)
        }
        b"capa" if is(b"field-expiry") => handshake.format = Format::Redis8,
        b"capa" if is(b"member-expiry") => handshake.wanted.takes_member_expiry = true,
        b"capa" if is(b"coterie") => handshake.wanted.server = Server::Coterie,
        b"capa" => {}
        // Only Valkey tells its version.
        b"version" => {
            if handshake.wanted.server == Server::Unknown {
                handshake.wanted.server = Server::Valkey;
            }
            let major = value.split(|byte| *byte == b'.').next().and_then(parse_i64);
            if major >= Some(9) {
                handshake.format = Format::Valkey9;
            }
        }
        b"rdb-only" => handshake.wanted.is_copy_only = number()? != 0,
        b"rdb-filter-only" if is(b"functions") || is(b"") => {
            handshake.wanted.lacks_keys = true;
            handshake.wanted.lacks_libraries = value.is_empty();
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
    check_complete(call.node)?;
    check_finished(call.node)?;
    let client = call.session.origin.client.clone();
    let handshake = call.session.handshake.get_or_insert_default();
    if handshake.replica.is_some() {
        return Ok(());
    }
    let mut wanted = handshake.wanted;
    if wanted.lacks_keys && !wanted.takes_mark && !wanted.is_copy_only {
        return Err(CommandError::err(
            "Filtered replica requires EOF capability",
        ));
    }
    let peer = client.address.rsplit_once(':').map_or("", |(host, _)| host);
    let host = (handshake.host.take()).unwrap_or_else(|| peer.trim_matches(['[', ']']).to_owned());
    client.details.lock().is_replica = true;
    // The handshake of Redis 7.4, which has the expiry of fields, is that of 7.0. Nor does 8.12 tell that it has that of members.
    let (is_redis, config) = (
        wanted.server != Server::Valkey && history.is_some(),
        call.node.config.load(),
    );
    let is_at_least = |major, minor| is_redis && config.replica_version.is_at_least(major, minor);
    if is_at_least(7, 4) && handshake.format == Format::Redis7 {
        handshake.format = Format::Redis8;
    }
    // Such a client may keep the file as a backup.
    let is_tool = history.is_none() || wanted.is_copy_only;
    wanted.is_lossless |= is_tool && handshake.format == Format::Redis7 && wanted.streams.is_none();
    if wanted.is_lossless {
        handshake.format = Format::Redis8;
    }
    let address = (host, handshake.port);
    let mut replica = Replica::new(client, address, handshake.format, !wanted.is_copy_only);
    replica.acknowledges = replica.follows && history.is_some();
    replica.is_coterie = wanted.server == Server::Coterie;
    replica.has_member_expiry = wanted.takes_member_expiry
        || wanted.is_lossless
        || replica.is_coterie
        || is_at_least(8, 12);
    drop(config);
    let replica = Arc::new(replica);
    handshake.stream = Some(link::begin(call.node, replica.clone(), wanted, history));
    handshake.replica = Some(replica);
    call.session.reply_mode = ReplyMode::Off;
    Ok(())
}
