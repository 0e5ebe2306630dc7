//! `CLIENT LIST` and `CLIENT INFO`: a line for each client.

use std::sync::Arc;

use coterie_executor::clients::Client;
use coterie_executor::session::client_info::{describe, write_line};
use coterie_executor::{CommandError, CommandResult, Control, Deferred};
use coterie_protocol::ReplyWriter;
use coterie_protocol::text::parse_i64;

use super::filter::Filter;

/// Number of clients that are shown before other connections of the thread have their turn.
const SLICE: usize = 64;
pub fn info(call: &mut Control<'_, '_>) -> CommandResult {
    let line = own_line(call);
    call.reply.verbatim("txt", line.as_bytes());
    Ok(())
}

pub fn list(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let clients = selected(call)?;
    // Other clients are shown as they were between two batches, but this one in the middle of a batch.
    let (own_id, own_line) = (call.session.origin.client.id, own_line(call));
    let (version, now_ms) = (call.reply.version(), call.now_ms);
    Ok(Box::pin(async move {
        let mut text = String::new();
        for slice in clients.chunks(SLICE) {
            for client in slice {
                if client.id == own_id {
                    text.push_str(&own_line);
                } else {
                    write_line(&mut text, client, now_ms, None);
                }
            }
            tokio::task::yield_now().await;
        }
        let mut reply = Vec::with_capacity(text.len() + 32);
        ReplyWriter::new(&mut reply, version).verbatim("txt", text.as_bytes());
        reply
    }))
}

/// Returns the clients that the options select.
fn selected(call: &Control<'_, '_>) -> Result<Vec<Arc<Client>>, CommandError> {
    let request = call.request;
    if request.len() > 3 && request.arg(2).eq_ignore_ascii_case(b"id") {
        parse_i64(request.arg(3)).ok_or_else(|| CommandError::err("Invalid client ID"))?;
        // Ids alone are Redis' form: it takes any number, and keeps their order.
        let ids: Option<Vec<i64>> = request.iter().skip(3).map(parse_i64).collect();
        if let Some(ids) = ids {
            let ids = ids.into_iter().filter_map(|id| u64::try_from(id).ok());
            return Ok(ids.filter_map(|id| call.node.clients.get(id)).collect());
        }
    }
    Ok(Filter::parse(call.node, request.iter().skip(2), false)?.select(call))
}

fn own_line(call: &Control<'_, '_>) -> String {
    let client = &call.session.origin.client;
    client.buffers.set_output_bytes(call.unsent_bytes);
    describe(call.session, call.request, call.now_ms)
}
