//! `COTERIE.REGION` and `COTERIE.WAITREGION`: their arguments and replies. `crates/feeds/src/regions/control/` does the work.

mod metadata;
mod status;
mod table;

use std::net::SocketAddr;

use coterie_config::Address;
use coterie_executor::feeds::region::LINK_USER;
use coterie_executor::{CommandError, CommandResult, Control, Deferred};
use coterie_feeds::regions::control::answer::Request;
use coterie_feeds::regions::control::{operations, wait};
use tokio::time::timeout_at;

use crate::acl::admit_copy;

pub use table::COMMANDS;

const HELP: &[&str] = &[
    "FOLLOW <host> <port> [AUTH <username> <password>]",
    "    Make this empty cluster or former primary the standby of the primary at that address. The",
    "    credentials are used once, and not stored.",
    "    Reply: OK once the link exists. The copy follows in the background.",
    "STATUS",
    "    Return the state of this side, as this node knows it.",
    "    Reply: a map of the `role`, the `generation`, the address of the `peer`, `lag-ms` and its",
    "    limit `max-lag-ms`, the number of `partitions` and of `copied-partitions` on a standby,",
    "    and the present `error` and `peer-error`. After a promotion, `missing-ms` is the period",
    "    before it whose writes may be missing. On a former primary, `unsent-writes` says where",
    "    those were saved. A field that is unknown or does not apply is null.",
    "SWITCHOVER",
    "    Make this standby the primary and the primary its standby, without losing a write.",
    "    Reply: OK, also if this side is the primary already.",
    "ABORT",
    "    Give up the interrupted switchover of this standby, so that the primary accepts writes again.",
    "    Reply: OK.",
    "PROMOTE",
    "    Make this standby the primary without the consent of the other side. Writes that have not",
    "    arrived are missing afterwards.",
    "    Reply: OK, also if this side is the primary already.",
    "UNLINK [FORCE]",
    "    End the link. This side keeps its data and accepts writes. FORCE is needed if its copy is",
    "    incomplete, or if it is sealed or fenced.",
    "    Reply: OK.",
    "PEER <version> <message>",
    "    Answer a message of another region. Only servers send this.",
    "    Reply: a binary message.",
];

fn help(call: &mut Control<'_, '_>) -> CommandResult {
    crate::help::help(call.reply, "COTERIE.REGION", HELP);
    Ok(())
}

fn follow(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let words: Result<Vec<_>, _> = call.request.iter().skip(2).map(str::from_utf8).collect();
    let (host, port, user, password) = match words.map_err(|_| CommandError::Syntax)?[..] {
        [host, port] => (host, port, "", ""),
        // An empty password would skip the login, and a user with `nopass` takes any.
        [host, port, auth, user, ""] if auth.eq_ignore_ascii_case("auth") => {
            (host, port, user, "-")
        }
        [host, port, auth, user, password] if auth.eq_ignore_ascii_case("auth") => {
            (host, port, user, password)
        }
        _ => return Err(CommandError::Syntax),
    };
    let address = Address::read(host, port).ok_or(CommandError::line(
        "ERR Invalid host or port of the primary",
    ))?;
    let (node, user, password) = (call.node.clone(), user.to_owned(), password.to_owned());
    let linked = async move { Ok(operations::follow(&node, address, (&user, &password)).await?) };
    Ok(call.defer_ok(linked))
}

fn switchover(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let node = call.node.clone();
    Ok(call.defer_ok(async move { Ok(operations::switch_over(&node).await?) }))
}

fn abort(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let node = call.node.clone();
    Ok(call.defer_ok(async move { Ok(operations::abort(&node).await?) }))
}

fn promote(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let node = call.node.clone();
    Ok(call.defer_ok(async move { Ok(operations::promote(&node).await?) }))
}

fn unlink(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let is_forced = match call.request.len() {
        2 => false,
        3 if call.request.arg(2).eq_ignore_ascii_case(b"force") => true,
        _ => return Err(CommandError::Syntax),
    };
    let node = call.node.clone();
    Ok(call.defer_ok(async move { Ok(operations::unlink(&node, is_forced).await?) }))
}

fn peer(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    admit_copy(call)?;
    let origin = &call.session.origin;
    let address = origin.client.address.parse::<SocketAddr>();
    let host = address
        .map(|it| it.ip().to_canonical().to_string())
        .unwrap_or_default();
    let request = Request::decode(call.request.arg(2), call.request.arg(3), &host)?;
    // A connection that outlives its link must not get another.
    if request.asks_for_link()
        && origin
            .user
            .as_ref()
            .is_some_and(|it| it.name() == LINK_USER.as_bytes())
    {
        return Err(CommandError::line(
            "NOPERM The user of a link can't create another",
        ));
    }
    let node = call.node.clone();
    let answer = async move { Ok(request.answer(&node).await?) };
    Ok(call.defer(answer, |reply, answer: Vec<u8>| reply.bulk(&answer)))
}

fn wait_for_standby(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let (node, deadline) = (call.node.clone(), crate::wait::deadline(call, 1)?);
    let waited = async move {
        let has_all = match deadline {
            Some(deadline) => timeout_at(deadline, wait::wait(&node))
                .await
                .unwrap_or(Ok(false)),
            None => wait::wait(&node).await,
        };
        Ok(has_all?)
    };
    Ok(call.defer(waited, |reply, has_all: bool| reply.integer(has_all.into())))
}
