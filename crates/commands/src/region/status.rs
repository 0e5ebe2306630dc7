//! `COTERIE.REGION STATUS`, which a node answers from memory, also without its cluster.

use coterie_executor::{CommandResult, Control};
use coterie_feeds::regions::summary::Summary;

pub(super) fn status(call: &mut Control<'_, '_>) -> CommandResult {
    let node = call.node;
    let (region, summary) = (node.region.state().unwrap_or_default(), Summary::of(node));
    let promotion = region
        .fork
        .as_ref()
        .filter(|it| !it.is_planned && it.applied_until_ms > 0);
    let numbers = [
        ("generation", Some(region.generation)),
        ("lag-ms", summary.lag_ms),
        (
            "max-lag-ms",
            Some(node.config.load().region_max_lag_ms.into()),
        ),
        (
            "partitions",
            Some(node.engine.store().layout().count().into()),
        ),
        (
            "copied-partitions",
            summary.copied_partitions.map(u64::from),
        ),
        (
            "missing-ms",
            promotion.map(|it| it.promoted_ms.saturating_sub(it.applied_until_ms)),
        ),
    ];
    let texts = [
        ("role", Some(summary.role.to_owned())),
        ("peer", summary.peer),
        ("error", summary.error),
        ("peer-error", summary.peer_error),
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
