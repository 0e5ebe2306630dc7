//! `COTERIE.REGION STATUS`, which a node answers from memory, also without its cluster.

use crate::executor::{CommandResult, Control};
use crate::node::region::Role;
use crate::regions::control::standby_status;

pub(super) fn status(call: &mut Control<'_, '_>) -> CommandResult {
    let node = call.node;
    let (region, contact) = (
        node.region.state().unwrap_or_default(),
        node.region.contact(),
    );
    let link = standby_status(node, &region);
    let lag_ms = match &link {
        Some(link) => link.lag_ms.filter(|_| link.is_complete),
        None => (region.has_standby && contact.applied_until_ms > 0)
            .then(|| call.now_ms.saturating_sub(contact.applied_until_ms)),
    };
    let promotion = region
        .fork
        .as_ref()
        .filter(|it| !it.is_planned && it.applied_until_ms > 0);
    let numbers = [
        ("generation", Some(region.generation)),
        ("lag-ms", lag_ms),
        (
            "partitions",
            Some(node.engine.store().layout().count().into()),
        ),
        (
            "copied-partitions",
            link.as_ref().map(|it| it.copied_partitions.into()),
        ),
        (
            "missing-ms",
            promotion.map(|it| it.promoted_ms.saturating_sub(it.applied_until_ms)),
        ),
    ];
    let role = match (region.role, &region.link) {
        (Role::Primary, None) => "none",
        (role, _) => role.name(),
    };
    let peer = region
        .link
        .as_ref()
        .and_then(|it| contact.address.as_ref().or(it.peer.first()));
    let present =
        |error: &str| (region.link.is_some() && !error.is_empty()).then(|| error.to_owned());
    let texts = [
        ("role", Some(role.to_owned())),
        ("peer", peer.map(ToString::to_string)),
        (
            "error",
            present(&contact.error).or(link.filter(|it| !it.is_up).and_then(|it| it.error)),
        ),
        ("peer-error", present(&contact.peer_error)),
        (
            "unsent-writes",
            region.rewind.as_ref().and_then(|it| it.saved.clone()),
        ),
    ];
    call.reply.map(texts.len() + numbers.len());
    for (name, text) in texts {
        call.reply.bulk(name.as_bytes());
        match text {
            Some(text) => call.reply.bulk(text.as_bytes()),
            None => call.reply.null(),
        }
    }
    for (name, number) in numbers {
        call.reply.bulk(name.as_bytes());
        match number {
            Some(number) => call.reply.integer(number as i64),
            None => call.reply.null(),
        }
    }
    Ok(())
}
