//! The line that describes a client in `CLIENT LIST` and `ACL LOG`.

use std::fmt::Write;
use std::sync::atomic::Ordering;

use coterie_protocol::{Request, RespVersion};

use super::Session;
use crate::clients::{Client, ClientDetails};
use crate::messaging::tracking::Mode;

/// Size of the fixed reply buffer of Redis, in bytes. `omem` only counts replies that do not fit in there.
const REPLY_CHUNK_BYTES: usize = 16 * 1024;
/// Memory of a connection without its buffers, in bytes.
const FIXED_BYTES: usize = size_of::<Session>() + size_of::<Client>();

/// Returns the line of the client that sends this request.
pub fn describe(session: &Session, request: Request<'_>, now_ms: u64) -> String {
    session.publish(now_ms);
    let argument_bytes = request.iter().map(<[u8]>::len).sum();
    let mut line = String::new();
    let client = session.origin.real_client(now_ms);
    if session.origin.sender.is_some() {
        client.details.lock().user.clone_from(&session.origin.user);
    }
    write_line(&mut line, &client, now_ms, Some(argument_bytes));
    line
}

/// Appends a client's line: the fields of Redis 7.0 in their order, and then some of later versions.
///
/// `own_arguments` is the size of the request's arguments in bytes, for the client that asks: it is the only one that
/// is shown while it executes a command. Replies of a connection are in one buffer, so `oll` is always 0, and `omem`
/// counts replies that would not fit Redis' buffer of fixed size.
pub fn write_line(text: &mut String, client: &Client, now_ms: u64, own_arguments: Option<usize>) {
    let details = client.details.lock().clone();
    let mode = client.tracking.lock().clone();
    let sizes = client.buffers.sizes();
    let seconds_since = |then_ms: u64| now_ms.saturating_sub(then_ms) / 1000;
    let argument_bytes = own_arguments.unwrap_or_default();
    // Input is not read while replies are being sent.
    let is_writing = own_arguments.is_none() && sizes.output_bytes > 0;
    let messages = client.outbox.bytes();
    let large_output = sizes.output_bytes > REPLY_CHUNK_BYTES;
    let names = details.name.len() + details.library_name.len() + details.library_version.len();
    // Writing to a string can't fail.
    let _ = writeln!(
        text,
        "id={id} addr={address} laddr={local} fd={descriptor} name={name} age={age} idle={idle} \
         flags={flags} db={database} sub={channels} psub={patterns} ssub={shard_channels} multi={multi} qbuf={qbuf} \
         qbuf-free={qbuf_free} argv-mem={argument_bytes} multi-mem={multi_bytes} rbs={rbs} rbp={rbp} obl={obl} oll=0 \
         omem={omem} tot-mem={total} events={events} cmd={command} user={user} redir={redirect} resp={resp} \
         lib-name={library} lib-ver={library_version} watch={watched} tot-net-in={input} tot-net-out={output} \
         tot-cmds={commands}{capabilities}",
        id = client.id,
        address = client.address,
        local = client.local_address,
        descriptor = client.descriptor,
        name = String::from_utf8_lossy(&details.name),
        age = seconds_since(client.connected_ms),
        idle = seconds_since(client.active_ms.load(Ordering::Relaxed)),
        flags = flags(client, &details, mode.as_ref()),
        database = details.database,
        channels = details.listens_to[0],
        patterns = details.listens_to[1],
        shard_channels = details.listens_to[2],
        multi = details.queued.map_or(-1, |count| count as i64),
        multi_bytes = sizes.queued_bytes,
        watched = details.watched,
        qbuf = sizes.query_bytes,
        qbuf_free = sizes.query_capacity.saturating_sub(sizes.query_bytes),
        rbs = sizes.output_capacity,
        rbp = sizes.output_peak,
        obl = sizes.output_bytes,
        omem = messages
            + if large_output {
                sizes.output_capacity
            } else {
                0
            },
        total = client.buffer_bytes() + argument_bytes + names + FIXED_BYTES,
        events = if is_writing { "w" } else { "r" },
        command = details.last_command,
        // A client without an account is not restricted.
        user = (details.user.as_ref())
            .map_or("(superuser)".into(), |user| String::from_utf8_lossy(
                user.name()
            )),
        redirect = mode.as_ref().map_or(-1, |mode| mode.redirect as i64),
        resp = match details.resp {
            RespVersion::Resp2 => 2,
            RespVersion::Resp3 => 3,
        },
        library = String::from_utf8_lossy(&details.library_name),
        library_version = String::from_utf8_lossy(&details.library_version),
        input = client.traffic.input_bytes.get(),
        output = client.traffic.output_bytes.get(),
        commands = client.traffic.commands.get(),
        // Some clients of Redis refuse fields that they don't know.
        capabilities = if details.follows_redirects {
            " capa=r"
        } else {
            ""
        },
    );
}

/// Returns a letter for each special property of a client, or `N` if it has none.
pub fn flags(client: &Client, details: &ClientDetails, mode: Option<&Mode>) -> String {
    let letters = [
        ('O', details.monitor),
        ('S', details.is_replica),
        ('P', details.listens_to != [0; 3]),
        ('x', details.queued.is_some()),
        ('b', details.is_shown_blocked()),
        ('t', mode.is_some()),
        ('R', mode.is_some_and(|mode| mode.is_broken)),
        ('B', mode.is_some_and(|mode| mode.broadcast)),
        ('U', client.is_unix_socket()),
        ('e', details.no_evict),
        ('T', details.no_touch),
    ];
    let flags: String = letters
        .iter()
        .filter_map(|&(letter, is_set)| is_set.then_some(letter))
        .collect();
    if flags.is_empty() { "N".into() } else { flags }
}
