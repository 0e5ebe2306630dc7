//! `CLIENT MAINT_NOTIFICATIONS`: tells clients that ask for it to move, when their node is drained or about to stop.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use coterie_cluster::topology::{Member, MemberState};
use coterie_executor::clients::{Client, Destination};
use coterie_executor::cluster::endpoints::Endpoints;
use coterie_executor::cluster::{ClusterView, Liveness};
use coterie_executor::node::Node;
use coterie_executor::{CommandError, CommandResult, Control};
use coterie_protocol::{ReplyWriter, RespVersion};
use tokio::time::{sleep, timeout};

/// Time from one look at the node's state and its clients to the next; a multiple of the thread's other ticks.
const INTERVAL: Duration = Duration::from_millis(200);

/// `CLIENT MAINT_NOTIFICATIONS (ON [MOVING-ENDPOINT-TYPE type] | OFF)`. Libraries send it unasked, and take an error
/// for a server without notices.
pub fn ask_for_notices(call: &mut Control<'_, '_>) -> CommandResult {
    let words = call.request.iter().skip(2).map(<[u8]>::to_ascii_lowercase);
    let words: Vec<Vec<u8>> = words.collect();
    let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
    let wanted = match words[..] {
        [b"off"] => None,
        [b"on"] => Some(Destination::Ip),
        [b"on", b"moving-endpoint-type", kind] => Some(destination(kind)?),
        _ => return Err(CommandError::Syntax),
    };
    if wanted.is_some() && call.node.config.load().maintenance_notice == 0 {
        return Err(CommandError::err(
            "Maintenance notifications are off: see the setting maintenance-notice",
        ));
    }
    if wanted.is_some() && call.session.origin.resp != RespVersion::Resp3 {
        return Err(CommandError::err("Maintenance notifications need RESP3"));
    }
    call.session.origin.client.details.lock().awaits_notice = wanted;
    call.reply.ok();
    Ok(())
}

/// A node announces one address and one name, so internal and external ones are the same.
fn destination(word: &[u8]) -> Result<Destination, CommandError> {
    match word {
        b"internal-ip" | b"external-ip" => Ok(Destination::Ip),
        b"internal-fqdn" | b"external-fqdn" => Ok(Destination::Hostname),
        b"none" => Ok(Destination::Unnamed),
        _ => Err(CommandError::Syntax),
    }
}

/// Gives notice to clients, also to new ones, whenever the node is being drained or replaced.
pub async fn give_notice_of_drains(node: Arc<Node>) {
    let mut began_ms = None;
    loop {
        coterie_base::clock::next_tick(INTERVAL).await;
        if gives_notices(&node) {
            let view = ClusterView::of(&node);
            let own = view.topology.members.get(&view.own);
            if own.is_none_or(|own| own.state != MemberState::Normal) {
                give_notice(&node, &view, *began_ms.get_or_insert(node.now_ms()));
            } else {
                began_ms = None;
            }
        }
    }
}

/// Gives notice to clients, and waits until those are gone or their time is up. A node that has failed stops at once.
pub async fn give_notice_of_stop(node: &Node) {
    if !gives_notices(node) || node.failure().is_some() {
        return;
    }
    let told = give_notice(node, &ClusterView::of(node), node.now_ms());
    let gone = async {
        while told.iter().any(|id| node.clients.get(*id).is_some()) {
            sleep(INTERVAL).await;
        }
    };
    let limit = Duration::from_secs(node.config.load().maintenance_notice.into());
    if timeout(limit, gone).await.is_err() {
        tracing::info!(
            "some clients did not reconnect elsewhere in time after the maintenance notification"
        );
    }
}

/// With `redirect = moved`, another node would only send a client back.
fn gives_notices(node: &Node) -> bool {
    let config = node.config.load();
    config.maintenance_notice > 0 && !config.redirects() && node.others().is_some()
}

/// Sends `MOVING` to every client that awaits it and can follow it. Returns their ids.
///
/// The notice's number is the time at which the node began to leave. Clients act once on equal numbers, and some ignore one
/// that is not above the last from that address, behind which may be any node.
fn give_notice(node: &Node, view: &ClusterView, began_ms: u64) -> Vec<u64> {
    let config = node.config.load();
    let mut told = Vec::new();
    for client in node.clients.all() {
        let awaited = client.details.lock().awaits_notice;
        let Some(wanted) = awaited.filter(|_| client.outbox.version() == RespVersion::Resp3) else {
            continue;
        };
        let endpoint = endpoint(node, view, &client, wanted);
        // At a null that it has not asked for, node-redis ends its process.
        if endpoint.is_none() && wanted != Destination::Unnamed {
            continue;
        }
        if client
            .details
            .lock()
            .awaits_notice
            .take_if(|it| *it == wanted)
            .is_none()
        {
            continue;
        }
        let mut message = Vec::new();
        let mut writer = ReplyWriter::new(&mut message, RespVersion::Resp3);
        writer.push(4);
        writer.bulk(b"MOVING");
        writer.integer(began_ms as i64);
        writer.integer(config.maintenance_notice.into());
        match endpoint {
            Some(endpoint) => writer.bulk(endpoint.as_bytes()),
            None => writer.null(),
        }
        client.deliver(&message.into(), &config.client_output_buffer_limit.normal);
        told.push(client.id);
    }
    told
}

/// Returns where a client is to go, if any member can be named as it wants.
///
/// Only members on the port that it uses now will do: redis-py takes the host from a notice, and keeps its port. All
/// connections from one machine get the same member, so that the notices of a pool agree.
fn endpoint(
    node: &Node,
    view: &ClusterView,
    client: &Client,
    wanted: Destination,
) -> Option<String> {
    let local: SocketAddr = client.local_address.parse().ok()?;
    let remote: SocketAddr = client.address.parse().ok()?;
    let endpoints = Endpoints::of(node, client);
    let named = |member: &Member| {
        let host = match (wanted, endpoints.ip(member)) {
            (Destination::Unnamed, _) => return None,
            (Destination::Ip, IpAddr::V4(ip)) => ip.to_string(),
            // No spelling of an IPv6 address suits all clients: some split at the first colon, and others keep brackets.
            _ => member.hostname.clone()?,
        };
        Some(format!("{host}:{}", local.port()))
    };
    let fit = view.topology.members.iter().filter(|(id, member)| {
        **id != view.own
            && member.state == MemberState::Normal
            && view.peer(**id).liveness == Liveness::Up
            && endpoints.port(**id, member) == local.port()
    });
    let fit: Vec<String> = fit.filter_map(|(_, member)| named(member)).collect();
    let machine = crc32fast::hash(remote.ip().to_string().as_bytes()) as usize;
    fit.get(machine.checked_rem(fit.len())?).cloned()
}
