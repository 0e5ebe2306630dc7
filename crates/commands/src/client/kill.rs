//! `CLIENT KILL`.

use std::future::ready;

use coterie_executor::{CommandError, Control, Deferred};
use coterie_protocol::text::parse_i64;
use futures_util::future::OptionFuture;

use super::as_one_redis;
use super::filter::Filter;

pub fn kill(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let request = call.request;
    if request.len() == 3 {
        let filter = Filter::of_address(request.arg(2));
        if end_clients(call, &filter) == 0 {
            return Err(CommandError::err("No such client"));
        }
        return Ok(call.defer_ok(ready(Ok(()))));
    }
    let filter = Filter::parse(call.node, request.iter().skip(2), true)?;
    let here = end_clients(call, &filter);
    let others = OptionFuture::from((!filter.is_local()).then(|| as_one_redis(call)));
    let total = async move {
        let replies = others.await.unwrap_or_default();
        let counts =
            (replies.iter()).filter_map(|it| parse_i64(it.strip_prefix(b":")?.trim_ascii()));
        Ok(here + counts.sum::<i64>())
    };
    Ok(call.defer(total, |reply, total| reply.integer(total)))
}

fn end_clients(call: &mut Control<'_, '_>, filter: &Filter<'_>) -> i64 {
    let clients = filter.select(call);
    for client in &clients {
        if client.id == call.session.origin.client.id {
            // The reply is sent first.
            call.session.close_after_reply = true;
        } else {
            call.node.clients.kill(client);
        }
    }
    clients.len() as i64
}
