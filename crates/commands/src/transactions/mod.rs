//! Transactions: `MULTI`, `EXEC`, `DISCARD`, `WATCH`, `UNWATCH`.

mod cluster;
mod conditions;
mod exec;
mod indexes;
mod parts;
mod table;

use std::sync::Arc;

use coterie_engine::Scope;
use coterie_executor::batch::held::Named;
use coterie_executor::local::transaction::Opening;
use coterie_executor::offload::narrowing;
use coterie_executor::session::multi::{Seen, Watched};
use coterie_executor::{CommandError, CommandResult, Control, Deferred};
use coterie_protocol::{ReplyWriter, Request};

pub use table::COMMANDS;

/// Reply to `EXEC` after a queued command was refused.
const ABORTED: CommandError =
    CommandError::line("EXECABORT Transaction discarded because of previous errors.");

fn multi(call: &mut Control<'_, '_>) -> CommandResult {
    if call.session.queue.is_some() {
        return Err(CommandError::line("ERR MULTI calls can not be nested"));
    }
    call.session.queue = Some(Arc::default());
    call.reply.ok();
    Ok(())
}

fn discard(call: &mut Control<'_, '_>) -> CommandResult {
    if call.session.queue.is_none() {
        return Err(CommandError::line("ERR DISCARD without MULTI"));
    }
    call.session.end_transaction();
    call.reply.ok();
    Ok(())
}

fn unwatch(call: &mut Control<'_, '_>) -> CommandResult {
    call.session.watched.clear();
    call.reply.ok();
    Ok(())
}

fn watch(
    opening: Opening<'_>,
    request: Request<'_>,
    out: &mut Vec<u8>,
) -> Result<Option<Deferred>, CommandError> {
    let Opening {
        node,
        session,
        batch,
        ..
    } = opening;
    if session.queue.is_some() {
        return Err(CommandError::line("ERR WATCH inside MULTI is not allowed"));
    }
    if batch.routes.is_some() {
        let watched = cluster::watch(node, session, request, out);
        // Later commands must not find a key that had expired for its fingerprint.
        batch.moment = node.moment(&batch.config);
        return watched;
    }
    let (database, moment) = (session.origin.database, batch.moment);
    let mut keys = request.iter().skip(1);
    let named = || Named {
        keys: Some(request.iter().skip(1).collect()),
        writes: false,
        narrows: true,
        lets_others_write: false,
    };
    let (way, scope) = (
        (&mut *batch, &session.offload_policy),
        Scope::Keys(&mut keys),
    );
    let payload = &mut session.payload;
    let mut transaction = narrowing::begin(node, way, (scope, named), moment, payload)?;
    for key in request.iter().skip(1) {
        let is_it = |watched: &Watched| watched.database == database && watched.key == key;
        if !session.watched.iter().any(is_it) {
            session.watched.push(Watched {
                database,
                key: key.to_vec(),
                seen: Seen::Here(transaction.watch(database, key)),
            });
        }
    }
    drop(transaction);
    ReplyWriter::new(out, session.origin.resp).ok();
    Ok(None)
}
