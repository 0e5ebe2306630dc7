//! `CLIENT KILL`.

use super::filter::Filter;
use crate::executor::{CommandError, CommandResult, Control};

pub fn kill(call: &mut Control<'_, '_>) -> CommandResult {
    let request = call.request;
    if request.len() == 3 {
        let filter = Filter::of_address(request.arg(2));
        if end_clients(call, &filter) == 0 {
            return Err(CommandError::err("No such client"));
        }
        call.reply.ok();
        return Ok(());
    }
    let filter = Filter::parse(call.node, request.iter().skip(2), true)?;
    let count = end_clients(call, &filter);
    call.reply.integer(count);
    Ok(())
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
