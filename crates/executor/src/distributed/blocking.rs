//! Blocking commands over several partitions: a transaction whenever a key may have data, and no lock in between.
//!
//! Such a client is served after those that block on the key alone.

use std::collections::BTreeSet;

use coterie_cluster::transport::endpoint::encode;
use coterie_protocol::{OwnedRequest, Request};
use coterie_store::{Entry, Kind};
use futures_util::future::select_all;
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_128;

use super::courier::Courier;
use super::message::{AWAIT, Blocked, MALFORMED};
use super::transaction::Transaction;
use crate::clients::blocked::End;
use crate::delay::Delay;
use crate::reply::{error, error_line};
use crate::session::Origin;
use crate::table::Registry;
use crate::waiting::{Absence, UNBLOCKED, ended, nothing, outlasts, until};
use crate::{Call, CommandResult, Wait};

/// Executes a blocking command.
pub(super) async fn execute(mut transaction: Transaction, since: Instant) -> Vec<u8> {
    let (node, origin) = (transaction.node.clone(), transaction.origin.clone());
    let output = transaction.clone().execute().await;
    let Some(mut blocked) = output.blocked else {
        return output.reply;
    };
    transaction.operation = None;
    transaction.request.request = OwnedRequest::new(&blocked.words);
    let deadline = blocked
        .timeout
        .and_then(|timeout| since.checked_add(timeout));
    let _counted = deadline.map(|_| node.statistics.limited_waits.enter());
    let absence = Absence::of(&node, origin.clone(), transaction.request.request.clone());

    // Clients that compete for the same elements take turns, or each element would start a transaction for all of them.
    let subject = (
        origin.database,
        blocked.kind,
        BTreeSet::from_iter(&blocked.keys),
        // One that needs many elements must not hold up those that need fewer.
        elements_awaited(transaction.request.request.request()),
    );
    let queue = node.distributed.queue(xxh3_128(&encode(&subject)));
    let mut turn = None;
    loop {
        let ready = async {
            if turn.is_none() && blocked.kind != Kind::Stream as u8 {
                turn = queue.acquire().await.ok();
            }
            await_data(&transaction, &blocked).await;
        };
        tokio::select! {
            biased;
            end = ended(&absence, deadline) => return match end {
                End::Unblocked => error(origin.resp, UNBLOCKED),
                End::Served(refusal, _) => refusal,
                End::TimedOut => nothing(origin.resp),
            },
            () = ready => {}
            () = until(blocked.anew_after.and_then(|after| Instant::now().checked_add(after))) => {}
        }
        if let Some(refusal) = absence.refusal(&node) {
            return refusal;
        }
        let output = transaction.clone().execute().await;
        match output.blocked {
            Some(still) => blocked = still,
            None if outlasts(&node, transaction.request.request.request(), &output.reply) => {
                Delay::Moving.over(&node).await
            }
            None => return output.reply,
        }
    }
}

/// Waits in the queue of each key until one of them has data.
async fn await_data(transaction: &Transaction, blocked: &Blocked) {
    // Another client, so that `CLIENT UNBLOCK` ends the whole command instead of one wait.
    let (node, origin) = (&transaction.node, &transaction.origin);
    let courier = Courier::new(
        node,
        &Origin {
            database: origin.database,
            ..Origin::of_caller(node, &origin.client.address)
        },
    );
    let reads = match blocked.kind == Kind::Stream as u8 {
        true => transaction.request.by_stream(),
        false if blocked.keys.len() == 1 => vec![transaction.request.request.clone()],
        false => Vec::new(),
    };
    let mut waits = Vec::new();
    for (index, key) in blocked.keys.iter().enumerate() {
        let mut request = OwnedRequest::new(&[AWAIT.as_bytes(), key, &[blocked.kind]]);
        reads
            .get(index)
            .into_iter()
            .flat_map(|it| it.request().iter())
            .for_each(|word| request.push(word));
        waits.push(Box::pin(courier.send(vec![request])));
    }
    if waits.is_empty() || error_line(&select_all(waits).await.0.into_bytes()).is_some() {
        Delay::Moving.over(node).await;
    }
}

/// Returns the client's request within an [`AWAIT`], or any other request as it is.
pub(crate) fn awaited(request: Request<'_>) -> Request<'_> {
    request.skip(if request.name() == AWAIT.as_bytes() {
        3
    } else {
        0
    })
}

fn elements_awaited(request: Request<'_>) -> usize {
    (Registry::installed().elements_awaited)(awaited(request))
}

/// Returns whether an entry of the kind that a request waits for may have as many elements as it needs. Waking it for fewer
/// would have it try again and again.
pub(crate) fn has_enough(request: Request<'_>, entry: &Entry) -> bool {
    let needed = elements_awaited(request);
    needed == 1 || entry.is_cold() || entry.list().is_some_and(|list| list.len() >= needed)
}

/// Handles [`AWAIT`].
pub fn handle_await(call: &mut Call<'_, '_>) -> CommandResult {
    let kind = call
        .request
        .arg(2)
        .first()
        .copied()
        .and_then(Kind::from_u8)
        .ok_or(MALFORMED)?;
    let key = call.request.arg(1);
    if kind == Kind::Stream || elements_awaited(call.request) > 1 {
        call.load_values(call.database, &[key])?;
    }
    let entry = call.transaction.find(call.database, key);
    let has_data = match kind {
        Kind::Stream => (Registry::installed().stream_has_reply)(
            awaited(call.request),
            key,
            entry,
            call.transaction.now_ms(),
        ),
        _ => entry.is_some_and(|entry| entry.kind() == kind && has_enough(call.request, entry)),
    };
    if !has_data {
        return call.wait(Wait::new(kind, None, 1..2));
    }
    call.reply.ok();
    Ok(())
}
