//! `COTERIE.BACKUP DONE`: records the time of the last good backup, for monitoring.

use std::sync::Arc;

use super::{Field, Outcome, number, reply};
use crate::aside::try_aside;
use crate::executor::{CommandError, CommandResult, Control, consensus};
use crate::node::{Node, last_backup};

pub fn done(call: &mut Control<'_, '_>) -> Outcome {
    let node = call.node.clone();
    // A time in the future would silence the alert.
    let time_ms = number(call, 2)?.min(node.now_ms());
    Ok(reply(call, async move {
        // As a task, it keeps its turn until the file is written even if the client goes away.
        let recorded = tokio::spawn(record(node, time_ms)).await;
        recorded.map_err(CommandError::err)??;
        Ok(vec![("time", Field::Number(time_ms))])
    }))
}

async fn record(node: Arc<Node>, time_ms: u64) -> CommandResult {
    if node.agreed.is_begun() {
        let draft = |_: &Node| Ok((last_backup::entries(time_ms), ()));
        return consensus::agree_for_node(&node, draft).await;
    }
    if node.others().is_some() {
        return Err(consensus::NOT_BEGUN);
    }
    // The semaphore is never closed.
    let _turn = node.agreed.turn.acquire().await;
    let node = node.clone();
    let saved = try_aside(move || last_backup::save(&node, time_ms)).await;
    saved.map_err(CommandError::err)?.map_err(|error| {
        let name = last_backup::NAME;
        CommandError::err(format_args!("Can't write the file '{name}': {error}"))
    })
}
